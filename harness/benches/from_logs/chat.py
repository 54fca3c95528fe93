#!/usr/bin/env python3
"""Peers that keep their messages only in memory, with at most one flaw: `chat.py peer|truth KEY=VALUE...`.

Each peer sends all that it has to the others, again and again. `truth` exits with 1 if a peer never handled a message that
another one still has in the end.

    drops  the first peer ignores the others' third messages
"""

import socket
import sys
import time

from common import FLAW, NAME, PORT, SETTINGS, Log, count_life, read_journal, record

SEND_INTERVAL_S = 0.2
# The messages of the last seconds may still be on their way.
IN_FLIGHT_S = 2.0


def is_ignored(message: str) -> bool:
    return FLAW == "drops" and NAME.endswith("1") and message.endswith("-3") and not message.startswith(NAME)


def chat() -> None:
    log = Log()
    life = count_life()
    record("starts")
    link = socket.socket(type=socket.SOCK_DGRAM)
    link.bind(("", PORT))
    link.settimeout(SEND_INTERVAL_S / 4)
    known: set[str] = set()
    count = 0
    due = 0.0

    while True:
        if time.monotonic() > due:
            count += 1
            due = time.monotonic() + SEND_INTERVAL_S
            message = f"{NAME}.{life}-{count}"
            log.line(f"sending {message}")
            for peer in SETTINGS["peers"].split(","):
                link.sendto(" ".join([*known, message]).encode(), (peer, PORT))

        try:
            messages = link.recv(65_000).decode().split()
        except OSError:
            continue
        for message in messages:
            if message not in known and not is_ignored(message):
                known.add(message)
                record("handled", message)
                log.line(f"got {message}")


def is_broken() -> bool:
    journal = read_journal()
    memories: dict[str, set[str]] = {}
    for entry in journal:
        if entry.event == "starts":
            memories[entry.node] = set()
        elif entry.time < journal[-1].time - IN_FLIGHT_S:
            memories[entry.node].add(entry.details[0])

    handled = {(entry.node, entry.details[0]) for entry in journal if entry.event == "handled"}
    return any((peer, message) not in handled for memory in memories.values() for message in memory for peer in memories)


if sys.argv[1] == "peer":
    chat()
else:
    sys.exit(is_broken())
