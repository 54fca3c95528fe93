#!/usr/bin/env python3
"""The adapter for %NAME%. This example keeps a list in one object; replace that with calls to your library.

Leave the library's retries on, since they are under test. Raise `adapter.Refused` if it reports that nothing was written."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable
from http.client import HTTPException
from typing import TypeVar

from adapter import serve
from bucket import call

T = TypeVar("T")
KEY = "list.json"


def retried(attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + 10
    while True:
        try:
            return attempt()
        except (OSError, HTTPException):
            if time.monotonic() > deadline:
                raise  # the outcome is unknown
            time.sleep(random.uniform(0, 0.1))


def load() -> tuple[list[int], dict[str, str]]:
    """The list, and the condition under which it may be replaced."""
    reply = call("GET", KEY)
    if reply.status == 404:
        return [], {"If-None-Match": "*"}
    if reply.status != 200:
        raise HTTPException(reply.status)
    return json.loads(reply.body), {"If-Match": reply.etag}


def append(element: int) -> None:
    elements, condition = load()
    if element in elements:  # an earlier attempt has succeeded after all; without this check, a retry appends twice
        return
    reply = call("PUT", KEY, json.dumps([*elements, element]).encode(), condition)
    if reply.status != 200:
        raise HTTPException(reply.status)


serve(lambda nodes: load(), {
    "add element": lambda element: retried(lambda: append(element)),
    "read": lambda: {"value": retried(load)[0]},  # a list, not a set, so that duplicates show up
})
