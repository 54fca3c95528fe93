#!/usr/bin/env python3
"""A small replicated store with a primary and backups.

The first machine that is heard leads. It sends each change to the others before it acknowledges it, but does not wait for
those that are silent. So both sides of a partition take writes, and after it the first machine's copy replaces the others.
"""

import json
import os
import socketserver
import sys
import threading
import time
import zlib
from typing import Any

from adapter import Connection, Refused

PORT = 7000
PATIENCE = 2.0  # seconds of silence after which the next machine leads


class Client(Connection):
    """A connection to a store."""

    def __init__(self, address: str, timeout: float) -> None:
        super().__init__(address, PORT, timeout)

    def ask(self, **request: object) -> Any:
        self.send(json.dumps(request).encode() + b"\n")
        return json.loads(self.line())


def ask(address, timeout=0.5, **request):
    """Sends one request to a store and returns the answer."""
    with Client(address, timeout) as client:
        return client.ask(**request)


class Store:
    """One machine's copy. `mark` is the number of its changes and a checksum: equal copies have equal marks."""

    def __init__(self, address, addresses, log):
        self.before = addresses[:addresses.index(address)]
        self.others = [other for other in addresses if other != address]
        self.lock, self.leads, self.silent_until = threading.RLock(), False, {}
        self.values, self.mark = {}, [0, 0]
        self.log = open(log, "a", encoding="utf-8")
        for line in open(log, encoding="utf-8"):
            try:
                self.change(json.loads(line), is_new=False)
            except ValueError:  # a crash cut it short
                pass

    def change(self, change, is_new=True):
        """Makes a change: of one value, or to another copy."""
        if is_new:
            print("\n" + json.dumps(change), end="", file=self.log, flush=True)
        if "copy" in change:
            self.values, self.mark = change["copy"]
            if is_new:
                print("took the copy of another machine", flush=True)
        else:
            self.values[change["key"]] = change["value"]
            self.mark = [self.mark[0] + 1, zlib.crc32(json.dumps(change).encode(), self.mark[1])]

    def compact(self) -> "list[int]":
        """Replaces the log by one copy. Returns its sizes before and after."""
        path = self.log.name
        before = os.path.getsize(path)
        with open(path + ".new", "w", encoding="utf-8") as new:
            json.dump({"copy": [self.values, self.mark]}, new)
            new.flush()
            os.fsync(new.fileno())
        os.replace(path + ".new", path)
        self.log.close()
        self.log = open(path, "a", encoding="utf-8")
        print("compacted the log", flush=True)
        return [before, os.path.getsize(path)]

    def send(self, other, change=None):
        """Brings another copy up to date, by this change if that is all it lacks."""
        if time.monotonic() < self.silent_until.get(other, 0):
            return
        try:
            if not ask(other, do="follow", change=change, mark=self.mark):
                ask(other, do="follow", change={"copy": [self.values, self.mark]}, mark=self.mark)
        except (OSError, ValueError, Refused):
            self.silent_until[other] = time.monotonic() + PATIENCE / 2

    def answer(self, request):
        with self.lock:
            if request["do"] == "list":
                return list(self.values)
            if request["do"] == "compact":
                return self.compact()
            if request["do"] == "yield":
                self.leads = False
                return [self.values, self.mark]
            if request["do"] == "follow":
                if request["change"] and self.mark != request["mark"]:
                    self.change(request["change"])
                return self.mark == request["mark"]
            return self.lead(request) if self.leads else None

    def lead(self, request):
        """Reads a value, or changes it if it is the expected one."""
        key, found = request["key"], self.values.get(request["key"])
        if "value" in request and request.get("expected", found) == found:
            change = {"key": key, "value": request["value"]}
            self.change(change)
            for other in self.others:
                self.send(other, change)
        return {"found": found}

    def watch(self):
        """Leads once every machine before this one has been silent for long enough."""
        heard = time.monotonic() if self.before else float("-inf")
        while True:
            for other in self.before:
                try:
                    ask(other, do="follow", change=None, mark=None)
                    heard, self.leads = time.monotonic(), False
                except (OSError, ValueError, Refused):
                    pass
            with self.lock:
                if not self.leads and time.monotonic() - heard > PATIENCE:
                    self.take_over()
                for other in self.others if self.leads else []:
                    self.send(other)
            time.sleep(0.2)

    def take_over(self):
        """Leads with the longest copy there is."""
        for other in self.others:
            try:
                copy = ask(other, do="yield")
                if copy[1] > self.mark:
                    self.change({"copy": copy})
            except (OSError, ValueError, Refused):
                pass
        self.leads = True
        print("leads from version", self.mark[0], flush=True)


def run_store(address, addresses, log):
    store = Store(address, addresses.split(","), log)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                if not line.endswith(b"\n"):  # a partition cut it short
                    return
                self.wfile.write(json.dumps(store.answer(json.loads(line))).encode() + b"\n")

    threading.Thread(target=store.watch, daemon=True).start()
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer((address, PORT), Handler).serve_forever()


if __name__ == "__main__":
    run_store(*sys.argv[1:])
