"""A store that drops the last N writes of its log at every restart: forgetful.py N."""

import json
import os
import sys
from pathlib import Path

path = Path(os.environ["TEMBLOR_DATA_DIR"], "log")
lines = path.read_text().splitlines(keepends=True) if path.exists() else []
lines = lines[: max(0, len(lines) - int(sys.argv[1]))]
path.write_text("".join(lines))
entries = {key: value for line in lines for key, value in json.loads(line)}
log = os.open(path, os.O_WRONLY | os.O_APPEND)

for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    kind = body["type"]
    reply = {"type": kind + "_ok", "in_reply_to": body["msg_id"]}
    if kind == "read":
        reply["value"] = entries.get(body["key"])
    elif kind == "scan":
        reply["entries"] = {key: value for key, value in entries.items() if value is not None}
    elif kind == "cas" and entries.get(body["key"]) != body["from"]:
        reply |= {"type": "error", "code": 22}
    elif kind in ("write", "cas", "batch"):
        writes = body.get("writes") or [[body["key"], body.get("to", body.get("value"))]]
        os.write(log, json.dumps(writes).encode() + b"\n")
        entries.update(writes)
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
