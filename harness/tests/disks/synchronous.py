"""Correct registers in a log with O_DSYNC: `synchronous.py FOLDER` is the server, and `synchronous.py` its adapter."""

import json
import os
import socket
import sys
import time
from typing import Any

ADDRESS = ("127.0.0.1", 7000)


def serve(folder: str) -> None:
    os.chdir(folder)
    is_new = not os.path.exists("log")
    log = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_DSYNC, 0o644)
    if is_new:
        os.fsync(log)
        os.fsync(os.open(".", os.O_RDONLY))
    values = dict(map(json.loads, os.read(log, 1 << 20).splitlines()))

    server = socket.create_server(ADDRESS)
    while True:
        with server.accept()[0] as client:
            body = json.loads(client.recv(1000))
            reply = {"type": body["type"] + "_ok"}
            if body["type"] == "write":
                os.write(log, json.dumps([body["key"], body["value"]]).encode() + b"\n")
                values[body["key"]] = body["value"]
            if body["type"] == "read":
                reply["value"] = values.get(body["key"])
            client.sendall(json.dumps(reply).encode())


def ask(body: dict[str, Any]) -> Any:
    while True:
        try:
            with socket.create_connection(ADDRESS) as server:
                server.sendall(json.dumps(body).encode())
                return json.loads(server.recv(1000))
        except (OSError, ValueError):
            if body["type"] != "init":
                return {"type": "error", "code": 13}
            time.sleep(0.02)


if len(sys.argv) > 1:
    serve(sys.argv[1])
for request in map(json.loads, sys.stdin):
    answer = {**ask(request["body"]), "in_reply_to": request["body"]["msg_id"]}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": answer}), flush=True)
