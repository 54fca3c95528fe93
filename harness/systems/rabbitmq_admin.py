#!/usr/bin/env python3
"""An operator's commands for RabbitMQ: `rabbitmq_admin.py ADDRESS ACTION [ARGUMENT...]`."""

from __future__ import annotations

import subprocess
import sys

import pika  # type: ignore[import-not-found]
from adapter import Connection, Refused, act, wait_for
from rabbitmq import QUEUE


def takes_clients(host: str) -> bool:
    try:
        with Connection(host, 5672):
            return True
    except Refused:
        return False


def declare(kind: str, hosts: str) -> str:
    """A queue gets replicas only on the nodes that have joined by then. A node takes clients once it has joined."""
    names = hosts.split(",")
    wait_for("all nodes to take clients", lambda: all(map(takes_clients, names)))
    size = {"x-quorum-initial-group-size": len(names)} if kind == "quorum" else {}
    with pika.BlockingConnection(pika.ConnectionParameters(sys.argv[1])) as connection:
        connection.channel().queue_declare(QUEUE, durable=True, arguments={"x-queue-type": kind, **size})
    return f"there is a {kind} queue on {hosts}"


def transfer_leadership(leader: str, successor: str) -> str:
    """Calls what `rabbitmq-queues rebalance` calls for each queue that it moves. With one queue, that would move none."""
    program = f"""
        {{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>)),
        rabbit_quorum_queue:transfer_leadership(Queue, 'rabbit@{successor}').
    """
    call = ["erl_call", "-sname", f"rabbit@{leader}", "-R", "-e"]
    said = subprocess.run(call, input=program, capture_output=True, text=True, check=False)
    if not said.stdout.startswith("{ok, {migrated, ") or f"rabbit@{successor}}}" not in said.stdout:
        raise RuntimeError(said.stdout + said.stderr)
    return f"{successor} has replaced {leader}"


act({"declare": declare, "transfer-leadership": transfer_leadership})
