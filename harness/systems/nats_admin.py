#!/usr/bin/env python3
"""An operator's commands for NATS JetStream: `nats_admin.py ADDRESS ACTION`."""

import sys
from collections.abc import Callable
from typing import Any

from adapter import Refused, act, wait_for
from clients import Nats

ADMIN = {"user": "admin", "pass": "admin"}  # of the system account in nats.toml


def ask(subject: str, login: "dict[str, str]", timeout: float) -> Any:
    with Nats(sys.argv[1], **login) as client:
        client.socket.settimeout(timeout)
        return client.request(subject, {})


def stream_leader() -> "str | None":
    try:
        return ask("$JS.API.STREAM.INFO.S", {}, 0.5).get("cluster", {}).get("leader")
    except (OSError, Refused):  # during an election, nobody replies
        return None


def meta_leader() -> "str | None":
    return ask("$SYS.REQ.SERVER.PING.JSZ", ADMIN, 2).get("data", {}).get("meta_cluster", {}).get("leader")


def step_down(subject: str, login: "dict[str, str]", leader: "Callable[[], str | None]") -> str:
    """The reply only says that the leader was asked, so this waits for its successor."""
    old = wait_for("a leader", leader, 1)
    answer = ask(subject, login, 2)
    if not answer.get("success"):
        raise RuntimeError(answer)
    new = wait_for("another leader", lambda: found if (found := leader()) != old else None)
    return f"{new} has replaced {old}"


act({
    "stream-step-down": lambda: step_down("$JS.API.STREAM.LEADER.STEPDOWN.S", {}, stream_leader),
    "meta-step-down": lambda: step_down("$JS.API.META.LEADER.STEPDOWN", ADMIN, meta_leader),
})
