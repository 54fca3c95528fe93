#!/usr/bin/env python3
"""A node for `unique-ids`. The file `build` beside it names its behaviour."""

import json
import os
import sys
import uuid
from pathlib import Path

build = Path(__file__).with_name("build").read_text().strip()
for count, line in enumerate(sys.stdin):
    request = json.loads(line)
    kind = request["body"]["type"]
    body = {"type": f"{kind}_ok", "in_reply_to": request["body"]["msg_id"]}
    if kind == "generate" and build == "refusing":
        body.update(type="error", code=11)
    elif kind == "generate" and build.startswith("crashing"):
        raise RuntimeError(build)
    elif kind == "generate":
        # Only nodes on machines of their own have the same process id.
        body["id"] = {"buggy": "same", "pid": f"{os.getpid()}-{count}"}.get(build, str(uuid.uuid4()))
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": body}), flush=True)
