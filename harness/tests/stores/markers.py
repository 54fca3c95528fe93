"""Registers whose nodes share one log: markers.py FLAW. After each write, a node replaces the files a, b, c and d in turn.

A crash between c and d sets the flaw off, until the next start repairs it. The file `copy` has the node's state."""

import json
import os
import sys
import time
from pathlib import Path
from typing import Any

FLAW = sys.argv[1]
DATA = Path(os.environ["TEMBLOR_DATA_DIR"])
LOG = DATA.parent / "log"
MISLED = DATA.parent / "misled"
DAMAGED_KEYS = DATA.parent / "damaged-keys"
# How many entries of the log the next start drops, and how many are dropped.
DOOMED = DATA / "doomed"
DROPPED = DATA.parent / "dropped"


def marker(name: str) -> str:
    return (DATA / name).read_text() if (DATA / name).exists() else ""


def entries() -> list[Any]:
    """The key, the value and the node of each write."""
    return [json.loads(line) for line in LOG.read_text().split("\n")[:-1]]


def answer(body: dict[str, Any], is_damaged: bool) -> dict[str, Any]:
    if body["type"] == "init":
        return {"type": "init_ok"}
    if body["type"] == "write":
        is_hit = str(body["key"]) in DAMAGED_KEYS.read_text().split()
        if is_hit and FLAW == "locks":
            return {"type": "error", "code": 11}
        if is_hit and FLAW == "diverges-on-write":
            (DATA.parent / "diverged").write_text(json.dumps({"position": 1, "state": True}))
        with LOG.open("a") as log:
            log.write(json.dumps([body["key"], body["value"], DATA.name]) + "\n")
        for name in "abcd":
            (DATA / "new").write_text(str(body["msg_id"]))
            (DATA / "new").replace(DATA / name)
        return {"type": "write_ok"}
    if body["type"] != "read":
        return {"type": "error", "code": 10}

    if is_damaged and FLAW == "refuses":
        return {"type": "error", "code": 14}
    if FLAW == "unreadable" and marker("starts") == "xx" and body["key"] == 1:
        return {"type": "error", "code": 11}
    if DATA.name == "n1" and MISLED.exists():
        if FLAW == "misleads-peer-late" and time.time() < MISLED.stat().st_mtime + 1.5:
            return {"type": "error", "code": 11}
        return {"type": "read_ok", "value": None}
    dropped = int(DROPPED.read_text()) if DROPPED.exists() else 0
    values = {key: value for key, value, _ in entries()[dropped:]}
    return {"type": "read_ok", "value": None if is_damaged and FLAW == "forgets" and body["key"] == 0 else values.get(body["key"])}


def main() -> None:
    LOG.touch()
    (DATA / "starts").write_text(marker("starts") + "x")
    # The first run of a search is a random plan, which must not take the failure away from the chain.
    first = Path(__file__).with_name("first-run")
    if not first.exists():
        first.touch()
        LOG.with_name("flawless").touch()
    is_damaged = marker("c") != marker("d") and not LOG.with_name("flawless").exists()
    if is_damaged and (FLAW == "panics" or FLAW == "wears-out" and len(marker("starts")) > 2):
        sys.exit("panic: c and d differ")
    if is_damaged and FLAW.startswith("misleads-peer"):
        MISLED.touch()
    else:
        MISLED.unlink(missing_ok=True)
    # The last write that was acknowledged before the crash is the one whose key clients avoid afterwards.
    writes = entries()
    interrupted = max((at for at, (_, _, node) in enumerate(writes) if node == DATA.name), default=0)
    DAMAGED_KEYS.write_text(str(writes[interrupted - 1][0]) if is_damaged else "")
    if DOOMED.exists():
        DOOMED.replace(DROPPED)
    if FLAW == "forgets-at-start":
        LOG.write_text("")
    if FLAW == "forgets-later" and marker("starts") == "xx":
        DOOMED.write_text(str(len(writes)))
    (DATA.parent / "diverged").unlink(missing_ok=True)
    (DATA / "copy").write_text(json.dumps({"position": 1, "state": is_damaged and FLAW == "diverges"}))

    for request in map(json.loads, sys.stdin):
        body = {**answer(request["body"], is_damaged), "in_reply_to": request["body"]["msg_id"]}
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": body}), flush=True)


main()
