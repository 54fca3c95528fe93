#!/usr/bin/env python3
"""A register for launchers to start, and its adapter.

    launched.py serve --id N [FLAG...]   listens on port 700N; server 1 keeps the value in the directory of `--data`
    launched.py ask PORT WORD...         prints a server's reply
    launched.py adapter PORT
"""

import contextlib
import json
import os
import socket
import socketserver
import sys
import threading

ARGUMENTS = sys.argv[1:]
lock = threading.Lock()


def option(name, default=None):
    return ARGUMENTS[ARGUMENTS.index(name) + 1] if name in ARGUMENTS else default


def ask(port, *words):
    with socket.create_connection(("127.0.0.1", int(port)), 1) as server:
        server.sendall(json.dumps(words).encode() + b"\n")
        return json.loads(server.makefile().readline())


def stored(key, *value):
    path = f"{option('--data', 'data')}/key-{key}"
    with lock:
        if value:
            with open(path + ".new", "w") as file:
                json.dump(value[0], file)
                file.flush()
                if "--no-sync" not in ARGUMENTS:
                    os.fsync(file.fileno())
            os.rename(path + ".new", path)
            if "--no-sync" not in ARGUMENTS:
                folder = os.open(os.path.dirname(path), os.O_RDONLY)
                os.fsync(folder)
                os.close(folder)
        with contextlib.suppress(FileNotFoundError, ValueError), open(path) as file:
            return json.load(file)
    return None


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError, ValueError):
            kind, *words = json.loads(self.rfile.readline())
            if kind == "stop":
                os._exit(0)
            elif kind == "about":
                reply = [socket.gethostname(), *ARGUMENTS[1:], os.environ.get("SETTING"), *map(read, words)]
            else:
                reply = stored(*words) if option("--id") == "1" else ask(7001, kind, *words)
            self.wfile.write(json.dumps(reply).encode() + b"\n")


def read(path):
    with open(path) as file:
        return file.read().strip()


def serve():
    data = option("--data", "data")
    if "--bootstrap" in ARGUMENTS and os.path.exists(f"{data}/founded"):
        sys.exit("the cluster exists already")
    os.makedirs(data, exist_ok=True)
    open(f"{data}/founded", "w").close()
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 7000 + int(option("--id"))), Handler)
    if "--daemonize" in ARGUMENTS and os.fork():
        os._exit(0)
    print("serving", flush=True)
    server.serve_forever()


def adapter(port):
    for line in sys.stdin:
        request = json.loads(line)
        body = request["body"]
        reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
        try:
            if body["type"] == "init":
                while not answers(port):
                    threading.Event().wait(0.05)
            elif body["type"] == "read":
                reply["value"] = ask(port, "key", body["key"])
            elif body["type"] == "write":
                ask(port, "key", body["key"], body["value"])
            else:
                reply.update(type="error", code=10)
        except (OSError, ValueError):
            reply.update(type="error", code=13)
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)


def answers(port):
    with contextlib.suppress(OSError, ValueError):
        return ask(port, "about")
    return None


if ARGUMENTS[0] == "serve":
    serve()
elif ARGUMENTS[0] == "ask":
    print(*ask(*ARGUMENTS[1:]))
else:
    adapter(ARGUMENTS[1])
