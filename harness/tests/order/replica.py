#!/usr/bin/env python3
"""A log in a file that all nodes share, as an adapter: replica.py FOLDER MODE.

Correct: indexes and positions (n2 takes every other entry as a snapshot), slow, and disconnected. All other modes are flawed.
"""

import itertools
import socket
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "systems"))
from adapter import observer, serve

FILE, MODE = Path(sys.argv[1]) / "entries", sys.argv[2]
IS_FOLLOWER = socket.gethostname() == "n2"
readings = itertools.count()


def die(error):
    raise error


def broadcast(message):
    if message == 3 and MODE in ("thread", "disconnected"):
        threading.Thread(target=die, args=[AssertionError("bad index") if MODE == "thread" else ConnectionResetError()]).start()
    if message == 3 and MODE in ("slow", "lost"):
        time.sleep(5.5)
    if message != 3 or MODE != "lost":
        with FILE.open("a") as file:
            file.write(f"{message}\n")


def log():
    is_rewritten = MODE == "rewritten" and next(readings) > 0
    for at in itertools.count():
        while len(entries := FILE.read_text().split("\n")[:-1]) <= at:
            time.sleep(0.02)
        yield int(entries[1 if is_rewritten and at == 0 else at])


def apply():
    for position, message in enumerate(log(), 1):
        index = position if MODE == "positions" else 3 * position
        if IS_FOLLOWER and position % 2 == 0:
            observer.installed(index, state=0 if MODE == "bad-snapshot" else message)
        elif MODE == "positions":
            observer.deliver(message, position)
        else:
            observer.applied(index, message, state=message)


FILE.touch()
reports_itself = MODE in ("indexes", "positions", "bad-snapshot")
if reports_itself:
    threading.Thread(target=apply, daemon=True).start()
serve(lambda nodes: True, {"broadcast message": broadcast}, log=None if reports_itself else log, reports=["deliver"])
