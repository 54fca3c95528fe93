"""A reliable broadcast or a set: `gossip.py NAME PEERS [TRAIT...]`. Each node stores its numbers, and gossips all of them."""

import json
import os
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path

from adapter import Refused, is_restart, observer, serve

NAME, PEERS, *TRAITS = sys.argv[1:]
PORT = 7000
JOURNAL = Path(os.environ["TEMBLOR_DATA_DIR"], "numbers")
JOURNAL.touch()
numbers = [int(line) for line in JOURNAL.read_text().split()]
keeping = threading.Lock()
reads = count()


def keep(number: int) -> None:
    with keeping:
        if number in numbers or f"deaf-{NAME}" in TRAITS:
            return

        if "logs" in TRAITS:
            os.write(1, b"got %d\n" % number)
        elif "delivers" in TRAITS:
            observer.deliver(number)

        with JOURNAL.open("a") as file:
            print(number, file=file)
        numbers.append(number)


def gossip() -> None:
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", PORT))
    udp.settimeout(0.05)
    due = 0.0
    while True:
        with suppress(OSError):
            for number in json.loads(udp.recv(65_000)):
                keep(number)

        if time.monotonic() >= due:
            due = time.monotonic() + 0.1
            for peer in PEERS.split(","):
                with suppress(OSError):
                    udp.sendto(json.dumps(numbers).encode(), (peer, PORT))


def broadcast(message: int) -> None:
    with observer.broadcasting(message):
        if f"stalls-{NAME}" in TRAITS and not is_restart():
            threading.Event().wait()
        keep(message)


def read() -> dict[str, list[int]]:
    if "busy" in TRAITS and next(reads) % 3:
        raise Refused("busy")
    return {"value": numbers[1:] if f"forgets-{NAME}" in TRAITS else numbers[:]}


def is_ready(_nodes: list[str]) -> bool:
    """With `warms-up`, a node's second life never gets ready."""
    marker = JOURNAL.with_name("warmed-up")
    if "warms-up" in TRAITS and is_restart() and not marker.exists():
        marker.touch()
        threading.Event().wait()
    return True


if "logs" in TRAITS:
    if "sends" in TRAITS:
        os.write(1, b"sent %d\n" % int(NAME[1:]))
        keep(int(NAME[1:]))
    gossip()

threading.Thread(target=gossip, daemon=True).start()
requests: dict[str, Callable[..., object]] = {"add element": keep, "read": read}
reports = ["deliver"] if "delivers" in TRAITS else []
if "sends" in TRAITS:
    requests["broadcast message"] = broadcast
    reports.append("broadcast")
serve(is_ready, requests, reports=reports)
