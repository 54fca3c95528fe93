"""Registers whose nodes share one log: markers.py FLAW. After each write, a node replaces the files a, b, c and d in turn.

A crash between c and d sets the flaw off, until the next start repairs it. The file `copy` has the node's state."""

import json
import os
import sys
from pathlib import Path
from typing import Any

FLAW = sys.argv[1]
DATA = Path(os.environ["TEMBLOR_DATA_DIR"])
LOG = DATA.parent / "log"
MISLED = DATA.parent / "misled"
LOCKED = DATA.parent / "locked"


def marker(name: str) -> str:
    return (DATA / name).read_text() if (DATA / name).exists() else ""


def entries() -> list[tuple[int, int]]:
    return [(key, value) for key, value in map(json.loads, LOG.read_text().split("\n")[:-1])]


def answer(body: dict[str, Any], is_damaged: bool) -> dict[str, Any]:
    if body["type"] == "init":
        return {"type": "init_ok"}
    if body["type"] == "write" and FLAW == "locks" and str(body["key"]) in LOCKED.read_text().split():
        return {"type": "error", "code": 11}
    if body["type"] == "write":
        with LOG.open("a") as log:
            log.write(json.dumps([body["key"], body["value"]]) + "\n")
        for name in "abcd":
            (DATA / "new").write_text(str(body["msg_id"]))
            (DATA / "new").replace(DATA / name)
        return {"type": "write_ok"}
    if body["type"] != "read":
        return {"type": "error", "code": 10}

    if is_damaged and FLAW == "refuses":
        return {"type": "error", "code": 14}
    if DATA.name == "n1" and MISLED.exists():
        return {"type": "read_ok", "value": None}
    values = dict(entries())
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
    if is_damaged and FLAW == "misleads-peer":
        MISLED.touch()
    else:
        MISLED.unlink(missing_ok=True)
    latest = entries()[-6:] if is_damaged else []
    LOCKED.write_text(" ".join(str(key) for key, _ in latest))
    (DATA / "copy").write_text(json.dumps({"position": 1, "state": is_damaged and FLAW == "diverges"}))

    for request in map(json.loads, sys.stdin):
        body = {**answer(request["body"], is_damaged), "in_reply_to": request["body"]["msg_id"]}
        print(json.dumps({"src": request["dest"], "dest": request["src"], "body": body}), flush=True)


main()
