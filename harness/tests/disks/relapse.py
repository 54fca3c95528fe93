#!/usr/bin/env python3
"""An echo server with a log on one node that exits at an I/O error, and aborts once it serves again: relapse.py WAY FOLDER.

The way is what the next life does about its log: it `appends` to it, `abandons` it, or
`truncates`, `overwrites` or `ignores` a torn record.
"""

import json
import os
import sys
import time
from pathlib import Path

way, marker = sys.argv[1], Path(sys.argv[2], "has-failed")
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
RECORD = 4096 if way in ("appends", "abandons") else 4099
has_failed, served = marker.exists(), 0
try:
    log = os.open("new" if has_failed and way == "abandons" else "log", os.O_RDWR | os.O_CREAT)
    if way == "truncates":
        os.ftruncate(log, os.fstat(log).st_size // RECORD * RECORD)
    torn = os.fstat(log).st_size % RECORD if way == "overwrites" else 0
    os.lseek(log, -torn, os.SEEK_END)
    Path("log").read_bytes()
    for line in sys.stdin:
        request = json.loads(line)
        body = request["body"]
        if body["type"] == "echo":
            if os.write(log, b" " * RECORD) < RECORD:
                raise OSError
            os.fsync(log)
            served += 1
        reply = {"type": body["type"] + "_ok", "echo": body.get("echo"), "in_reply_to": body["msg_id"]}
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
        if has_failed and served == 3:
            time.sleep(0.2)
            os.abort()
except OSError:
    marker.touch()
    sys.exit(1)
