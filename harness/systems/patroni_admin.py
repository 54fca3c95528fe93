#!/usr/bin/env python3
"""An operator's commands for Patroni, through its REST API: `patroni_admin.py ADDRESS ACTION`."""

from __future__ import annotations

import json
import sys

from adapter import act, http


def ask(method: str, path: str, body: object = None) -> str:
    response = http(sys.argv[1], 8008, method, path, body, timeout=9)
    text = response.read().decode()
    if response.status != 200:
        raise RuntimeError(f"{response.status}: {text}")
    return text


def switchover(name: str) -> str:
    """Leaves the choice of the successor to Patroni. It replies once that one leads."""
    return ask("POST", "/switchover", {"leader": name})


def restart() -> str:
    """Restarts PostgreSQL, as after a change of its settings."""
    ask("POST", "/restart", {})
    return f"PostgreSQL runs since {json.loads(ask('GET', '/patroni'))['postmaster_start_time']}"


act({"switchover": switchover, "restart-postgres": restart})
