#!/usr/bin/env python3
"""A node's own copy, and background requests. To use them, uncomment `[replicas]` and `kinds` in the description."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection
from random import randrange

from replicas import digest, main, print_copy


def connect(address: str) -> closing[HTTPConnection]:
    return closing(HTTPConnection(address, int("%PORT%"), timeout=2))


def call(server: HTTPConnection, method: str, path: str, body: str | None = None) -> str:
    server.request(method, path, body)
    reply = server.getresponse()
    content = reply.read().decode()
    if reply.status >= 300:
        raise RuntimeError(f"status {reply.status}")
    return content


def copy(address: str) -> None:
    """Replace this with a read that the node answers by itself, without asking the leader."""
    with connect(address) as server:
        print_copy({"keys": digest(call(server, "GET", "/dump?local=true"))})


# One entry for each of the `kinds`. Use keys that the workload doesn't.
main(copy, connect, {
    "put": lambda server: call(server, "PUT", f"/kv/background-{randrange(8)}", str(randrange(99))),
    "delete": lambda server: call(server, "DELETE", f"/kv/background-{randrange(8)}"),
    "compact": lambda server: call(server, "POST", "/compact"),
}, rare=["compact"])
