"""A set in a file. The file `build` beside it names its flaw, and a temporary file."""

import json
import os
import sys
import time
from pathlib import Path

flaw, name = Path(__file__).with_name("build").read_text().split()
data = Path(os.environ["TEMBLOR_DATA_DIR"], "set")
if data.exists() and flaw == "moves":
    # A crash between the two renames loses the set.
    data.rename(data.with_name(name)).rename(data)
while data.exists() and flaw == "hangs":
    time.sleep(1)
data.touch()
for line in sys.stdin:
    request = json.loads(line)
    kind = request["body"]["type"]
    body = {"type": f"{kind}_ok", "in_reply_to": request["body"]["msg_id"]}
    if kind == "add":
        with data.open("a") as file:
            if flaw == "reserves":
                os.posix_fallocate(file.fileno(), 0, 64 << 20)
            file.write(str(request["body"]["element"]).ljust(400_000 if flaw.startswith("pads") else 0) + "\n")
    elif kind == "read":
        body["value"] = [int(word) for word in data.read_text().split()] + ([987_654] if flaw == "pads-and-invents" else [])
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": body}), flush=True)
