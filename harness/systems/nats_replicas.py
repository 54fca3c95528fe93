#!/usr/bin/env python3
"""A server's own copy of its streams, and background requests from JetStream's API reference. Those use streams of their own."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from random import choice, randrange
from typing import Any

from clients import Http, Nats
from replicas import digest, main, print_copy

Json = dict[str, Any]
# A log, and a key-value bucket.
STREAMS: dict[str, Json] = {
    "LOG": {"duplicate_window": 10**9},
    "BUCKET": {"allow_rollup_hdrs": True},
}
COMPARED = ("messages", "bytes", "first_seq", "last_seq", "num_subjects")
CONSUMER = "reader"


@cache
def is_up(node: str) -> bool:
    try:
        socket.create_connection((node, 4222), 0.5).close()
    except OSError:
        return False
    return True


def members(own: str, cluster: Json) -> set[str]:
    """A follower's list leaves out the follower itself, and a server that is down may be known by its id alone."""
    servers = {own, cluster.get("leader") or own, *(peer["name"] for peer in cluster.get("replicas", []))}
    return {node for server in servers if " " not in server and is_up(node := server.rpartition("-")[0] or server)}


def copy(address: str) -> None:
    """No client can choose the replica that answers, so this compares the counters on each server's monitoring port."""
    with Http(address, 8222, 5) as server:
        found = json.loads(server.request("GET", "/jsz?accounts=1&streams=1&consumers=1&config=1")[1])
        own = json.loads(server.request("GET", "/varz")[1])["server_name"]
    for account in found.get("account_details", []):
        for stream in account.get("stream_detail", []):
            state = {field: stream["state"].get(field, 0) for field in COMPARED}
            if not state["messages"]:
                state["first_seq"] = state["last_seq"] + 1  # an empty stream may also say 0
            state["config"] = digest({**stream["config"], "metadata": None})  # the metadata names the server's version
            # Only its leader knows how far a consumer has got.
            consumers = stream.get("consumer_detail", [])
            state["consumers"] = {consumer["name"]: digest({**consumer["config"], "metadata": None}) for consumer in consumers}
            print_copy(state, stream["name"], state["last_seq"], members(own, stream.get("cluster", {})))


class Client(Nats):
    """A connection whose next message may have headers."""

    headers = ""

    def send(self, data: bytes) -> None:
        if self.headers and data.startswith(b"PUB "):
            line, _, content = data.partition(b"\r\n")
            _, subject, inbox, size = line.decode().split()
            head, self.headers = f"NATS/1.0\r\n{self.headers}\r\n\r\n", ""
            data = f"HPUB {subject} {inbox} {len(head)} {len(head) + int(size)}\r\n{head}".encode() + content
        super().send(data)

    def ask(self, subject: str, body: object = b"", headers: str = "") -> Any:
        self.headers = headers
        reply = self.request(subject, body)
        if "error" in reply:
            raise RuntimeError(reply["error"])
        return reply


def configuration(name: str) -> Json:
    replicas = min(len(os.environ["TEMBLOR_ADDRESSES"].split(",")), 3)
    return {"name": name, "subjects": [f"{name}.*"], "num_replicas": replicas, **STREAMS[name]}


@contextmanager
def connect(address: str) -> Iterator[Client]:
    with Client(address) as client:
        known = client.ask("$JS.API.STREAM.NAMES", {}).get("streams") or []
        for name in STREAMS.keys() - known:
            client.ask(f"$JS.API.STREAM.CREATE.{name}", configuration(name))
        yield client


def stream() -> str:
    return choice(list(STREAMS))


def subject(name: str) -> str:
    return f"{name}.{randrange(6)}"


def sequence(client: Client, name: str) -> int:
    """That of a recent message."""
    return max(1, client.ask(f"$JS.API.STREAM.INFO.{name}")["state"]["last_seq"] - randrange(10))


def publish_if_unchanged(client: Client) -> None:
    name = subject("BUCKET")
    last = client.get("BUCKET", last_by_subj=name)
    client.ask(name, 1, f"Nats-Expected-Last-Subject-Sequence: {last[0] if last else 0}")


def delete_message(client: Client) -> None:
    name = stream()
    client.ask(f"$JS.API.STREAM.MSG.DELETE.{name}", {"seq": sequence(client, name), "no_erase": choice([True, False])})


def purge(client: Client) -> None:
    name = stream()
    options: list[Json] = [{}, {"filter": subject(name)}, {"keep": 3}, {"seq": sequence(client, name)}]
    client.ask(f"$JS.API.STREAM.PURGE.{name}", choice(options))


def update(client: Client, **changes: int) -> None:
    name = stream()
    client.ask(f"$JS.API.STREAM.UPDATE.{name}", {**configuration(name), **changes})


def consume(client: Client) -> None:
    config = {"durable_name": CONSUMER, "ack_policy": "explicit", "ack_wait": 10**9, "max_deliver": 2}
    client.ask(f"$JS.API.CONSUMER.DURABLE.CREATE.LOG.{CONSUMER}", {"stream_name": "LOG", "config": config})
    if (fetched := client.fetch("LOG", CONSUMER)) and randrange(2):
        client.acknowledge(fetched[0])


main(copy, connect, {
    "publish": lambda client: client.ask(subject(stream()), randrange(99)),
    "large": lambda client: client.ask(subject(stream()), "x" * choice([10_000, 200_000])),
    "deduplicate": lambda client: client.ask(subject("LOG"), 1, f"Nats-Msg-Id: {randrange(99)}"),
    "expect": publish_if_unchanged,
    "rollup": lambda client: client.ask(subject("BUCKET"), 1, "Nats-Rollup: sub"),
    "delete-message": delete_message,
    "purge": purge,
    "update": lambda client: update(client, duplicate_window=choice([10**8, 10**10])),
    "limits": lambda client: update(client, max_msgs=choice([10, 200]), max_msgs_per_subject=choice([1, 5])),
    "consume": consume,
    "step-down": lambda client: client.ask(f"$JS.API.STREAM.LEADER.STEPDOWN.{stream()}"),
}, rare=["large", "purge", "update", "limits", "step-down"], resident=True)
