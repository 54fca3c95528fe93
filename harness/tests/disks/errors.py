#!/usr/bin/env python3
"""A set on one node: errors.py WAY. The ways differ in what they do after an error of the disk."""

import json
import os
import sys
from pathlib import Path

way = sys.argv[1]
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
RECORD = 4096
broken = Path("broken")
if broken.exists() and way == "never-opens":
    sys.exit("error: the log is corrupt")
log = os.open("log", os.O_RDWR | os.O_CREAT)
elements = [int(word) for word in Path("log").read_bytes().replace(b"\0", b" ").split()]
has_failed = False
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "value": elements}
    if body["type"] == "add":
        try:
            if has_failed and way != "goes-on":
                raise OSError
            os.write(log, (b"%d" % body["element"]).ljust(RECORD))
            os.fsync(log)
            elements.append(body["element"])
        except OSError:
            if way == "stops-in-a-line":
                print('{"src":"n1","dest":"c1","body":{"ty', end="", flush=True)
                sys.exit(1)
            broken.touch()
            has_failed, reply = True, {"type": "error", "code": 13, "text": "the store is read-only"}
    reply["in_reply_to"] = body["msg_id"]
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
