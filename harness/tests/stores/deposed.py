"""deposed.py daemon|adapter NAME: an echo server whose leader, named in the file `leader`, is wrong after a restart."""

import json
import os
import signal
import sys
from pathlib import Path

part, name = sys.argv[1:]
leads = Path(__file__).with_name("leader").read_text() == name
starts = Path(os.environ["TEMBLOR_DATA_DIR"], "starts")

if part == "daemon":
    with starts.open("a") as file:
        file.write("+")
    print("leading" if leads else "following", flush=True)
    signal.pause()

for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    is_stale = leads and starts.exists() and starts.stat().st_size > 1
    reply = {"type": body["type"] + "_ok", "echo": "stale" if is_stale else body.get("echo"), "in_reply_to": body["msg_id"]}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
