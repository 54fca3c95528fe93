#!/usr/bin/env python3
"""replicated_adapter.py ADDRESS: passes each request to the daemon of replicated.py, on a connection of its own."""

import json
import socket
import sys
import threading
import time
from typing import Any

Json = dict[str, Any]

UNKNOWN, UNAVAILABLE = 0, 11
printing = threading.Lock()


def call(body: Json) -> Json:
    code = UNAVAILABLE
    try:
        with socket.create_connection((sys.argv[1], 7001), timeout=3) as connection:
            code = UNKNOWN
            connection.sendall(json.dumps(body).encode() + b"\n")
            with connection.makefile("rb") as file:
                return dict(json.loads(file.readline()))
    except (OSError, ValueError) as error:
        return {"type": "error", "code": code, "text": repr(error)}


def answer(request: Json) -> None:
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body.pop("msg_id")}
    if body["type"] == "init":
        while "code" in call({"type": "write", "key": "ready", "value": 1}):
            time.sleep(0.1)
    elif body["type"] != "topology":
        reply.update(call(body))
    if body["type"] == "read" and reply.get("code") == UNKNOWN:
        reply["code"] = UNAVAILABLE  # a read changes nothing
    with printing:
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=answer, args=(json.loads(line),), daemon=True).start()
