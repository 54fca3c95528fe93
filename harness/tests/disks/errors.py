#!/usr/bin/env python3
"""A set on one node: errors.py WAY. The ways differ in what they do after an error of the disk."""

import json
import os
import signal
import sys
from pathlib import Path

way = sys.argv[1]
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
RECORD = 4096
broken = Path("broken")
if broken.exists() and way == "never-opens":
    sys.exit("error: the log is corrupt")
log = os.open("log", os.O_RDWR | os.O_CREAT)
if way == "segfaults-at-damage" and os.fstat(log).st_size > 0:
    signal.raise_signal(signal.SIGSEGV)
NIL = "runtime error: invalid memory address or nil pointer dereference"
# What it logs after an error, and the signal or the code with which it then ends.
ENDS = {
    "segfaults": ("", signal.SIGSEGV),
    "bus-error": ("", signal.SIGBUS),
    "asserts": ("Assertion failed: the log is closed twice\n", signal.SIGABRT),
    "nil-panic": (f"panic: {NIL}\n", 2),
    "mapped-panic": (f"panic: {NIL}\n[signal SIGBUS: bus error code=0x2 addr=0x7f3a10]\n", 2),
    "nil-in-handler": (f"http: panic serving 127.0.0.1:1: {NIL}\n", None),
    "caught-earlier": ("", 1),
    "exits": ("error: failed to sync the log\n", 1),
    "never-opens": ("FATAL no space is left\n", None),
}
if way == "caught-earlier" and os.fstat(log).st_size == 0:
    print("Traceback (most recent call last):\nAttributeError: 'NoneType' object has no attribute 'a'", file=sys.stderr)
if way in (*ENDS, "goes-on", "swallows"):
    # A full disk may have left a part of a record.
    os.ftruncate(log, os.fstat(log).st_size // RECORD * RECORD)
    os.lseek(log, 0, os.SEEK_END)
elements = [int(word) for word in Path("log").read_bytes().replace(b"\0", b" ").split()]
has_failed = False
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "value": elements}
    if body["type"] == "add":
        try:
            if has_failed and way not in ("goes-on", "swallows"):
                raise OSError
            os.write(log, (b"%d" % body["element"]).ljust(RECORD))
            os.fsync(log)
            elements.append(body["element"])
        except OSError:
            text, end = ENDS.get(way, ("", None))
            print(text, end="", file=sys.stderr, flush=True)
            if isinstance(end, signal.Signals):
                signal.raise_signal(end)
            if end is not None:
                sys.exit(end)
            if way == "none-attribute":
                end.close()
            if way == "stops-in-a-line":
                print('{"src":"n1","dest":"c1","body":{"ty', end="", flush=True)
                sys.exit(1)
            broken.touch()
            has_failed, reply = True, {"type": "error", "code": 13, "text": "the store is read-only"}
            if way == "swallows":
                elements.append(body["element"])
                reply = {"type": "add_ok"}
    reply["in_reply_to"] = body["msg_id"]
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
