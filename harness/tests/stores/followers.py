#!/usr/bin/env python3
"""A store whose first node leads, and whose other nodes copy its log. Only a follower's own copy shows its flaw.

followers.py serve DATA ADDRESS LEADER FLAW BATCH CACHE, or followers.py requests. A connection that sends nothing but
{"op":"copy"} gets the lines for `[replicas]`.
"""

import json
import os
import signal
import socket
import socketserver
import sys
import threading
import time
from contextlib import nullcontext, suppress

from replicas import send

PORT = 7000
LAG = 4  # seconds by which a slow follower is behind


def call(address, **request):
    with socket.create_connection((address, PORT), 1) as connection:
        connection.sendall(json.dumps(request).encode() + b"\n")
        reply = connection.makefile().readline()
    if not reply:
        raise ConnectionResetError
    return json.loads(reply)


class Store:
    def __init__(self, data, leader, is_leader, flaw, batch):
        self.leader, self.is_leader = leader, is_leader
        self.flaw = "none" if is_leader else flaw
        self.batch = batch
        self.lock = threading.Lock()
        self.file = os.open(f"{data}/log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        with open(f"{data}/log") as file:
            self.log = [json.loads(line) for line in file]
        self.recovered = len(self.log)

    def append(self, entry):
        os.write(self.file, json.dumps(entry).encode().ljust(63) + b"\n")  # a kill can only tear a write between two pages
        self.log.append(entry)

    def follow(self):
        while not (self.flaw == "stuck" and self.recovered):
            with suppress(OSError):
                entries = call(self.leader, op="log", start=len(self.log))
                with self.lock:
                    for entry in entries:
                        if self.flaw != "slow" or entry["time"] < time.time() - LAG:
                            self.append(entry)
            time.sleep(0.1)

    def parts(self):
        state = {"changes": 0, "tombstones": 0}
        for number, entry in enumerate(self.log, 1):
            is_lost = self.flaw == "diverged" and number == self.recovered or self.flaw == "batch" and self.batch == 1 and number == 3
            state["changes"] += not is_lost
            state["tombstones"] += entry["op"] == "delete"
            if entry["op"] == "compact":
                state["changes"] += self.flaw == "resurrects" and state["tombstones"] > 0
                state["tombstones"] = 0
        if self.flaw == "own-name":
            state["host"] = socket.gethostname()
        return {"keys": state} if self.flaw == "members" and self.recovered else {"keys": state, "index": 0}

    def answer(self, request):
        if request["op"] not in ("log", "copy") and not self.is_leader:
            return json.dumps(call(self.leader, **request))
        with self.lock:
            if request["op"] == "log":
                return json.dumps(self.log[request["start"]:])
            if request["op"] == "copy":
                parts = self.parts().items()
                return "\n".join(json.dumps({"part": part, "position": len(self.log), "state": state}) for part, state in parts)
            self.append({"op": request["op"], "time": time.time()})
            return "{}"


def serve(data, address, leader, flaw, batch, cache):
    if cache == "0":
        sys.exit("error: the cache can't be empty")
    if cache == "1" and flaw == "tiny-cache":
        os.kill(os.getpid(), signal.SIGSEGV)
    store = Store(data, leader, address == leader, flaw, int(batch))

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with suppress(OSError, ValueError):
                self.wfile.write(store.answer(json.loads(self.rfile.readline())).encode() + b"\n")

    if not store.is_leader:
        threading.Thread(target=store.follow).start()
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer((address, PORT), Handler).serve_forever()


def refused(_):
    raise ValueError("not supported")


if sys.argv[1] == "serve":
    serve(*sys.argv[2:])
requests = {op: lambda address, op=op: call(address, op=op) for op in ("put", "append", "delete", "compact", "touch")}
send(nullcontext, {**requests, "rename": refused})
