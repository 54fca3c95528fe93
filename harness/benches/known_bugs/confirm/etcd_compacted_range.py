#!/usr/bin/env python3
"""etcd_compacted_range.py ETCD [control]: shows without temblor that one transaction makes the members of a healthy cluster diverge.

The transaction reads at a compacted revision, and writes a key. With `control`, it reads at the current revision.
The members listen on the loopback interface."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

NAMES = ["a", "b", "c"]
OLD, NEW = "b2xk", "bmV3"  # two keys, in Base64


def free_url() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"http://127.0.0.1:{free.getsockname()[1]}"


CLIENTS = {name: free_url() for name in NAMES}
PEERS = {name: free_url() for name in NAMES}


def start(name: str, folder: str) -> subprocess.Popen[bytes]:
    cluster = ",".join(f"{peer}={url}" for peer, url in PEERS.items())
    flags = [f"--{flag}={CLIENTS[name]}" for flag in ("listen-client-urls", "advertise-client-urls")]
    flags += [f"--{flag}={PEERS[name]}" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
    command = [sys.argv[1], f"--name={name}", f"--data-dir={folder}/{name}", f"--initial-cluster={cluster}", *flags]
    return subprocess.Popen(command, stderr=subprocess.DEVNULL)


def call(name: str, path: str, **body: object) -> Any:
    """Asks until the member answers, for up to a minute."""
    for _ in range(60):
        with suppress(OSError):
            try:
                return json.load(build_opener(ProxyHandler({})).open(f"{CLIENTS[name]}/v3/kv/{path}", json.dumps(body).encode(), 10))
            except HTTPError as error:
                return json.load(error)["message"]
        time.sleep(1)
    sys.exit(f"{name} does not answer")


with tempfile.TemporaryDirectory() as directory, ExitStack() as running:
    for member in NAMES:
        running.callback(running.enter_context(start(member, directory)).kill)
    for _ in range(3):
        call("a", "put", key=OLD)
    call("a", "compaction", revision=4)
    read = {"key": OLD, "revision": 0 if "control" in sys.argv else 2}
    reply = call("a", "txn", success=[{"request_range": read}, {"request_put": {"key": NEW}}])
    print("the transaction:", reply if isinstance(reply, str) else "succeeded")
    for member in NAMES:
        found = call(member, "range", key=NEW)
        print(f"a linearizable read at {member}: revision {found['header']['revision']}, {found.get('count', 0)} keys")
