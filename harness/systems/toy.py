#!/usr/bin/env python3
"""The toy: registers and a set, as keys of one store."""

import json
import sys

from adapter import Pool, Refused, expect, serve
from toy_store import Client, ask

ADDRESS = sys.argv[1]
pool = Pool(lambda: Client(ADDRESS, timeout=3))


def request(key, **change):
    """Reads a key, or changes it, and returns what was there before."""
    with pool.connection() as client:
        answer = client.ask(do="lead", key=key, **change)
    if answer is None:
        raise Refused("another machine leads")
    return answer["found"]


def members():
    return {"value": [json.loads(key[8:]) for key in ask(ADDRESS, do="list") if key.startswith("element/")]}


serve(lambda _: "ready" in ask(ADDRESS, do="list") or request("ready", value=1), {
    "read key": lambda key: {"value": request(f"register/{key}")},
    "write key value": lambda key, value: request(f"register/{key}", value=value),
    "cas key from to": lambda key, old, new: expect(old, request(f"register/{key}", expected=old, value=new)),
    "delete key": lambda key: request(f"register/{key}", value=None),
    "add element": lambda element: request(f"element/{json.dumps(element)}", value=1),
    "read": members,
})
