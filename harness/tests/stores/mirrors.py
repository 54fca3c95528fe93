#!/usr/bin/env python3
"""An adapter that writes each key to one folder per node, and reads from that of n1. A restarted node loses its folder's keys."""

import fcntl
import sys
from pathlib import Path

from adapter import serve

here, name = Path(sys.argv[1]), sys.argv[2]
(here / name).mkdir(exist_ok=True)


def locked(handler):
    def call(*arguments):
        with (here / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return handler(*arguments)

    return call


def write(key, value):
    for folder in here.glob("n?"):
        (folder / str(key)).write_text(str(value))


def read(key):
    file = here / "n1" / str(key)
    return {"value": int(file.read_text()) if file.exists() else None}


for file in (here / name).iterdir():
    file.unlink()
serve(lambda _: True, {"write key value": locked(write), "read key": locked(read)})
