"""`striped.py FOLDER`: a correct store of registers, whose log is striped over many files.

Each file has its own steps, so the worklist is as long as a real cluster's, while a run costs little.
"""

import json
import os
import sys
from typing import Any

# temblor takes a word with many values for a random name, so these differ in two words.
STRIPES = [f"log.{first}.{second}" for first in "ghijkl" for second in "mnopqrst"]
PRECONDITION_FAILED = 22


class Store:
    def __init__(self) -> None:
        self.files = [os.open(name, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o644) for name in STRIPES]

        records = []
        for file in self.files:
            lines = os.read(file, os.fstat(file).st_size).split(b"\n")
            # A kill may have cut a record short.
            records += [json.loads(line) for line in lines if line.endswith(b"]")]
        records.sort()
        self.values = {key: value for _, key, value in records}
        self.written = len(records)

    def write(self, key: str, value: int) -> None:
        file = self.files[self.written % len(self.files)]
        os.write(file, b"\n" + json.dumps([self.written, key, value]).encode())
        os.fsync(file)
        self.written += 1
        self.values[key] = value

    def answer(self, request: dict[str, Any]) -> dict[str, Any]:
        kind = request["type"]
        key = str(request.get("key"))
        if kind == "read":
            return {"type": "read_ok", "value": self.values.get(key)}
        if kind == "cas" and self.values.get(key) != request["from"]:
            return {"type": "error", "code": PRECONDITION_FAILED}

        if kind == "cas":
            self.write(key, request["to"])
        elif kind == "write":
            self.write(key, request["value"])
        return {"type": f"{kind}_ok"}


def main() -> None:
    os.chdir(sys.argv[1])
    store = Store()
    for line in sys.stdin:
        message = json.loads(line)
        reply = store.answer(message["body"]) | {"in_reply_to": message["body"]["msg_id"]}
        print(json.dumps({"src": message["dest"], "dest": message["src"], "body": reply}), flush=True)


if __name__ == "__main__":
    main()
