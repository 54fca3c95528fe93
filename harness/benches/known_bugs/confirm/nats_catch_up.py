#!/usr/bin/env python3
"""nats_catch_up.py NATS_SERVER [empty] [control]: shows without temblor that two of three servers can be left without a stream leader.

A replica acknowledges a message while it is still catching up, and then the leader dies. With `empty`, the replica has missed
the whole stream instead. With `control`, it catches up first.
The servers listen on the loopback interface."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from typing import Any

NAMES = ["a", "b", "c"]
BATCHES, BATCH = 150, 2_000
WAIT = 150  # seconds
servers: dict[str, subprocess.Popen[bytes]] = {}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


PORTS = {name: free_port() for name in NAMES}
ROUTES = {name: f"nats://127.0.0.1:{free_port()}" for name in NAMES}


def start(name: str) -> None:
    flags = ["-a", "127.0.0.1", "-p", str(PORTS[name]), "-n", name, "-js", "-sd", f"{folder}/{name}", "-l", f"{folder}/{name}.log"]
    cluster = ["--cluster_name", "test", "--cluster", ROUTES[name], "--routes", ",".join(ROUTES.values())]
    servers[name] = subprocess.Popen([sys.argv[1], *flags, *cluster])


def kill(name: str) -> None:
    with servers.pop(name) as server:
        server.kill()


def request(name: str, subject: str, body: str = "", before: str = "") -> dict[str, Any]:
    """Asks until a reply has no error. The result is empty if none comes in time."""
    deadline = time.monotonic() + WAIT
    while time.monotonic() < deadline:
        with suppress(OSError), socket.create_connection(("127.0.0.1", PORTS[name]), 2) as link, link.makefile() as lines:
            link.sendall(f'CONNECT {{"verbose":false}}\r\nSUB me 1\r\n{before}PUB {subject} me {len(body)}\r\n{body}\r\n'.encode())
            reply = next((json.loads(line) for line in lines if line.startswith("{")), {"error": "closed"})
            if "error" not in reply:
                return reply
        time.sleep(0.1)
    return {}


def leader_seen_by(name: str) -> str:
    request(name, "log", "hello")
    return request(name, "$JS.API.STREAM.INFO.S")["cluster"]["leader"]


def create_stream(name: str) -> str:
    request(name, "$JS.API.STREAM.CREATE.S", json.dumps({"name": "S", "subjects": ["log"], "num_replicas": 3}))
    return leader_seen_by(name)


def interrupt_catch_up() -> tuple[str, str]:
    """Returns the stream's leader, which is down, and the server that has all its messages but the last."""
    leader = create_stream("a")
    follower, laggard = (name for name in NAMES if name != leader)
    kill(laggard)
    for _ in range(BATCHES):  # enough for the leader to compact its log
        request(leader, "log", "last", before=f"PUB log 500\r\n{'x' * 500}\r\n" * BATCH)
    assert leader_seen_by(leader) == leader, "the leader has changed; try again"
    kill(follower)
    start(laggard)
    print(f"with {follower} down and {laggard} catching up:", request(leader, "log", "new"))
    time.sleep(30 if "control" in sys.argv else 0)
    kill(leader)
    start(follower)
    return leader, follower


def leave_replica_empty() -> tuple[str, str]:
    """Returns the stream's leader, which is down, and the only other server that has its messages."""
    request("a", "$JS.API.INFO")
    time.sleep(5)  # until the servers know each other
    servers["c"].send_signal(signal.SIGSTOP)
    leader = create_stream("a")
    kill("c")
    if "control" in sys.argv:
        start("c")
        time.sleep(30)
        kill("c")
    kill(leader)
    start("c")
    return leader, "b" if leader == "a" else "a"


def show() -> None:
    for name in NAMES:
        start(name)
    leader, follower = leave_replica_empty() if "empty" in sys.argv else interrupt_catch_up()
    begun = time.monotonic()
    reply = request(follower, "log", "after") or "no acknowledgement"
    print(f"with only {leader} down, after {time.monotonic() - begun:.0f} s: {reply}")
    start(leader)
    print("with all three:", request(follower, "log", "in the end"))


with tempfile.TemporaryDirectory() as folder:
    try:
        show()
    finally:
        for running in list(servers):
            kill(running)
