#!/usr/bin/env python3
"""nats_limits.py NATS_SERVER [control]: shows without temblor that a message which a limit has removed comes back after a kill.

With `control`, the server is shut down instead. It listens on the loopback interface."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

with socket.create_server(("127.0.0.1", 0)) as free:
    PORT = free.getsockname()[1]


@contextmanager
def server(folder: str) -> Iterator[None]:
    with subprocess.Popen([sys.argv[1], "-a", "127.0.0.1", "-p", str(PORT), "-js", "-sd", folder], stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate() if "control" in sys.argv else process.kill()


def request(subject: str, body: object) -> Any:
    text = json.dumps(body)
    for _ in range(100):
        with suppress(OSError, StopIteration), socket.create_connection(("127.0.0.1", PORT), 5) as link, link.makefile() as lines:
            link.sendall(f'CONNECT {{"verbose":false}}\r\nSUB me 1\r\nPUB {subject} me {len(text)}\r\n{text}\r\n'.encode())
            return next(json.loads(line) for line in lines if line.startswith("{"))
        time.sleep(0.1)
    sys.exit("the server does not answer")


def show(when: str) -> None:
    state = request("$JS.API.STREAM.INFO.S", {})["state"]
    print(f"{when}: {state['messages']} messages, from {state['first_seq']} to {state['last_seq']}")


with tempfile.TemporaryDirectory() as directory:
    with server(directory):
        request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["other", "key"], "max_msgs_per_subject": 1})
        request("other", "kept")
        request("key", "old")
        request("key", "new")
        request("$JS.API.STREAM.MSG.DELETE.S", {"seq": 3, "no_erase": True})
        show("before the restart")
    with server(directory):
        show("after it")
