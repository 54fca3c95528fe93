#!/usr/bin/env python3
"""An election without a quorum, with at most one flaw: `heartbeats.py peer|truth KEY=VALUE...`.

Every node announces itself, and the lowest name that a node has heard lately is its leader. So each side of a partition
has one. `truth` exits with 1 unless exactly one node leads in the end.

    clings  a node that has led never follows again
"""

import socket
import sys
import time

from common import (
    FLAW,
    NAME,
    PORT,
    SETTINGS,
    Log,
    count_life,
    read_journal,
    record,
    start_slowly,
)

INTERVAL_S = 0.1
SILENCE_S = 0.6


def take_part() -> None:
    log = Log()
    record("starts")
    start_slowly(count_life())
    link = socket.socket(type=socket.SOCK_DGRAM)
    link.bind(("", PORT))
    link.setblocking(False)
    began = time.monotonic()
    heard: dict[str, float] = {}
    leader = ""

    while True:
        time.sleep(INTERVAL_S)
        try:
            for peer in SETTINGS["peers"].split(","):
                link.sendto(NAME.encode(), (peer, PORT))
            while True:
                heard[link.recv(100).decode()] = time.monotonic()
        except OSError:
            now = time.monotonic()

        lowest = min([NAME, *(name for name, last in heard.items() if now - last < SILENCE_S)])
        if lowest != leader and now - began > SILENCE_S and not (FLAW == "clings" and leader == NAME):
            leader = lowest
            record("leads" if leader == NAME else "follows")
            log.line("leading now" if leader == NAME else f"following {leader}")


if sys.argv[1] == "peer":
    take_part()
else:
    sys.exit(list({entry.node: entry.event for entry in read_journal()}.values()).count("leads") != 1)
