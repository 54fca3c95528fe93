"""records.py MODE: a set in a log of small records, each synced before its reply. A flipped bit goes unnoticed.

`trims` survives power failures on `ext4-dioread-lock`. `appends` does not: it writes on behind an incomplete record.
"""

import json
import os
import sys

WIDTH = 70
log = os.open(os.environ["TEMBLOR_DATA_DIR"] + "/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
os.makedirs(audit := os.environ["TEMBLOR_DATA_DIR"] + "/audit", exist_ok=True)
os.write(os.open(audit + "/log", os.O_WRONLY | os.O_CREAT | os.O_SYNC), b"never read\n" * 300)
elements = []
while len(record := os.read(log, WIDTH)) == WIDTH:
    elements += json.loads(record)
if sys.argv[1] == "trims":
    os.ftruncate(log, WIDTH * len(elements))
os.fsync(log)

for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    if body["type"] == "add":
        os.write(log, b"[%*d]" % (WIDTH - 2, body["element"]))
        os.fsync(log)
        elements.append(body["element"])
    elif body["type"] == "read":
        reply["value"] = elements
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
