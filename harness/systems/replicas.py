"""Helpers for the command of `[replicas]`, and for background requests. See harness/docs/replicas.md in temblor's repository.

One script can serve both. Its first argument says which it is:

    main(copy, connect, {"put": put, "compact": compact}, rare=["compact"])
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager
from typing import Any, TypeVar

C = TypeVar("C")
RATE = 100  # requests a second, for all servers together
RARE = 0.05  # the weight of a rare kind; any other has 1
RECONNECT = 0.2  # seconds
printing = threading.Lock()


def digest(value: object) -> str:
    """A short hash of any JSON value. The order of an object's keys does not matter, but that of a list does."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:12]


def print_copy(state: object, part: str = "data", position: object = None, members: Iterable[str] | None = None) -> None:
    """Prints this node's copy of one part. Give the state several fields, so that a violation shows which of them differ."""
    line = {"part": part, "position": position, "state": state}
    print(json.dumps(line if members is None else {**line, "members": sorted(members)}))


def at_one_position(position: Callable[[], object], read: Callable[[], object]) -> tuple[object, object]:
    """Reads a state that takes several calls. Returns it with its position, or with `None` if that kept moving."""
    for _ in range(3):
        before, state = position(), read()
        if position() == before:
            return state, before
    return state, None


def send(
    connect: Callable[[str], AbstractContextManager[C]],
    requests: Mapping[str, Callable[[C], object]],
    rare: Collection[str] = (),
) -> None:
    """Sends the kinds of requests that this run has drawn, until temblor ends the script.

    A request has succeeded unless its function raises. Each server has its own thread, so one that hangs holds up no other."""
    random.seed(os.environ.get("TEMBLOR_SEED"))
    kinds = os.environ["TEMBLOR_KINDS"].split(",")
    if unknown := [kind for kind in kinds if kind not in requests]:
        sys.exit(f"the script has no request for {', '.join(unknown)}")
    addresses = os.environ["TEMBLOR_ADDRESSES"].split(",")
    weights = [RARE if kind in rare else 1 for kind in kinds]
    # Rare kinds stay rare even if no others were drawn.
    pause = len(addresses) / RATE / min(1, sum(weights))

    def send_to(address: str) -> None:
        while True:
            try:
                with connect(address) as connection:
                    while True:
                        attempt(random.choices(kinds, weights)[0], connection)
                        time.sleep(random.uniform(0, 2 * pause))
            except Exception as error:  # noqa: BLE001
                say(f"no connection to {address}: {error!r}")
                time.sleep(RECONNECT)

    def attempt(kind: str, connection: C) -> None:
        try:
            requests[kind](connection)
        except OSError:
            raise  # its reply may still come, so the connection is of no further use
        except Exception as error:  # noqa: BLE001
            say(f"failed {kind}: {error!r}")
        else:
            say(f"ok {kind}")

    for address in addresses:
        threading.Thread(target=send_to, args=[address]).start()


def say(line: str) -> None:
    with printing:
        print(line[:300], flush=True)


def exit_with(connection: socket.socket) -> None:
    """Ends this process when temblor closes the connection, because the round has had its time."""
    try:
        connection.recv(1)
    finally:
        os._exit(0)


def stay_resident(work: Callable[[], object]) -> None:
    """Leaves a process behind that does the work for each later round, in a fork. It ends with its machine."""
    server = socket.socket(socket.AF_UNIX)
    try:
        server.bind("\0" + os.environ["TEMBLOR_RESIDENT"])
    except (KeyError, OSError):  # temblor did not ask for one, or one is there already
        return
    server.listen()
    sys.stdout.flush()
    if os.fork():
        return

    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        with server.accept()[0] as connection:
            if os.fork():
                continue
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            threading.Thread(target=exit_with, args=[connection], daemon=True).start()
            try:
                # Programs that the work starts print to the same descriptor.
                os.dup2(connection.fileno(), sys.stdout.fileno())
                work()
                print(end="\0", flush=True)
            finally:
                os._exit(0)


def main(
    copy: Callable[[str], object],
    connect: Callable[[str], AbstractContextManager[Any]],
    requests: Mapping[str, Callable[[Any], object]],
    rare: Collection[str] = (),
    resident: bool = False,
) -> None:
    """The main function of `SCRIPT copy ADDRESS` and `SCRIPT requests`.

    `resident` saves Python's start in each round. Only what the script does before it calls `main` is then shared between rounds."""
    if sys.argv[1:2] == ["copy"] and len(sys.argv) == 3:
        # The fork comes first, or later rounds would inherit whatever this one caches.
        if resident:
            stay_resident(lambda: copy(sys.argv[2]))
        copy(sys.argv[2])
    elif sys.argv[1:] == ["requests"]:
        send(connect, requests, rare)
    else:
        sys.exit(f"usage: {sys.argv[0]} copy ADDRESS | requests")
