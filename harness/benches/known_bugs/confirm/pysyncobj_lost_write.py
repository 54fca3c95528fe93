#!/usr/bin/env python3
"""Shows without temblor that PySyncObj acknowledges a write that no replica keeps.

Three replicas share one process and an ordered queue of messages. With the argument `control`, no log is compacted."""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Callable
from importlib import import_module
from typing import Any

library, batteries = import_module("pysyncobj"), import_module("pysyncobj.batteries")
Node, Transport = import_module("pysyncobj.node").Node, import_module("pysyncobj.transport").Transport
NAMES = ["n1", "n2", "n3"]
in_flight: deque[tuple[str, str, Any]] = deque()
isolated: set[str] = set()


class Replica:
    def __init__(self, name: str) -> None:
        self.name, self.values = name, batteries.ReplList()
        self.transport = Transport(None, None, None)
        self.transport.send = self.send
        peers = [Node(other) for other in NAMES if other != name]
        settings = library.SyncObjConf(autoTick=False)
        self.raft = library.SyncObj(Node(name), peers, settings, [self.values], nodeClass=Node, transport=self.transport)
        for peer in peers:
            self.transport._onNodeConnected(peer)

    def send(self, peer: Any, message: Any) -> bool:
        if isolated.isdisjoint([self.name, peer.id]):
            in_flight.append((self.name, peer.id, message))
        return True

    def append(self, value: str) -> None:
        self.values.append(value, callback=lambda _, error: print(f"{value}: {f'error {error}' if error else 'acknowledged'}"))
        advance(0.5)


def advance(seconds: float, is_done: Callable[[], object] = lambda: False) -> None:
    """Every replica gets a tick after each message."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline and not is_done():
        if in_flight:
            sender, receiver, message = in_flight.popleft()
            replicas[receiver].transport._onMessageReceived(Node(sender), message)
        for replica in replicas.values():
            replica.raft.doTick(0)
        time.sleep(0.001)


def leaders() -> list[Replica]:
    return [replica for name, replica in replicas.items() if replica.raft._isLeader() and name not in isolated]


replicas = {name: Replica(name) for name in NAMES}
advance(30, leaders)
deposed = leaders()[0]
deposed.append("before")
isolated.add(deposed.name)
deposed.append("isolated")
advance(30, leaders)
for number in range(3):
    leaders()[0].append(f"majority {number}")
if "control" not in sys.argv:
    leaders()[0].raft.forceLogCompaction()
advance(1)
isolated.clear()
advance(3)
for name, replica in replicas.items():
    print(f"{name} has {replica.values.rawData()}")
