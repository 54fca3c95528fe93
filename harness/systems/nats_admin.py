#!/usr/bin/env python3
"""An operator's commands for NATS JetStream: `nats_admin.py ADDRESS ACTION [SERVER,SERVER [NODE]]`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from adapter import Refused, act, wait_for
from clients import Nats
from nats import (
    ADDRESS,
    CONSUMER,
    IS_BROADCAST,
    IS_QUEUE,
    REPLICAS_MAX,
    STREAM,
    create_stream,
)

ADMIN = {"user": "admin", "pass": "admin"}  # of the system account in nats.toml
NOT_A_MEMBER = 10044
Json = dict[str, Any]


def ask(subject: str, login: dict[str, str], timeout: float, **body: object) -> Any:
    with Nats(ADDRESS, **login) as client:
        client.socket.settimeout(timeout)
        return client.request(subject, body)


def order(subject: str, login: dict[str, str], **body: object) -> None:
    """A reply without an error only says that the leader has begun the work."""
    if "error" in (answer := ask(f"$JS.API.{subject}", login, 2, **body)):
        raise RuntimeError(f"{subject}: {answer['error']}")


def look(subject: str, login: dict[str, str], **body: object) -> Json:
    try:
        return ask(subject, login, 0.5, **body)
    except (OSError, Refused):  # during an election, nobody replies
        return {}


# The Raft groups: each has a `leader`, and its other peers as `replicas`.

def meta_group(**which: object) -> Json:
    """The group of all servers, as its leader or the chosen server sees it."""
    return look("$SYS.REQ.SERVER.PING.JSZ", ADMIN, **(which or {"leader_only": True})).get("data", {}).get("meta_cluster", {})


def stream_group() -> Json:
    return look(f"$JS.API.STREAM.INFO.{STREAM}", {}).get("cluster", {})


def consumer_groups() -> list[Json]:
    names = [CONSUMER] if IS_QUEUE else []
    if IS_BROADCAST:
        names = look(f"$JS.API.CONSUMER.NAMES.{STREAM}", {}).get("consumers", [])
        if not names:
            return [{}]  # without the list, nothing is known to be current
    return [look(f"$JS.API.CONSUMER.INFO.{STREAM}.{name}", {}).get("cluster", {}) for name in names]


def peers(group: Json) -> dict[str, bool]:
    """Whether each peer is current. A group without a leader knows nothing."""
    if not group.get("leader"):
        return {}
    return {group["leader"]: True} | {peer["name"]: peer["current"] and not peer.get("offline") for peer in group.get("replicas", [])}


def step_down(subject: str, login: dict[str, str], group: Callable[[], Json]) -> str:
    old = wait_for("a leader", lambda: group().get("leader"), 1)
    order(subject, login)
    new = wait_for("another leader", lambda: found if (found := group().get("leader")) != old else None)
    return f"{new} has replaced {old}"


def stream_step_down() -> str:
    return step_down(f"STREAM.LEADER.STEPDOWN.{STREAM}", {}, stream_group)


def meta_step_down() -> str:
    return step_down("META.LEADER.STEPDOWN", ADMIN, meta_group)


# Membership

def is_settled(members: set[str]) -> bool:
    """Whether the groups have only these servers, and enough of them, and all are current."""
    for found in map(peers, [stream_group(), *consumer_groups()]):
        if len(found) != min(len(members), REPLICAS_MAX) or not found.keys() <= members or not all(found.values()):
            return False
    # A leader applies a removal before a majority has it, so every server has to confirm the new size.
    sizes = (meta_group(server_name=server).get("cluster_size") for server in members)
    return peers(meta_group()) == dict.fromkeys(members, True) and all(size == len(members) for size in sizes)


def remove(servers: str, node: str) -> str:
    """Removes the node's server once the others have its data and its leadership. JetStream then takes it out of the stream."""
    members = {server for server in servers.split(",") if server.rpartition("-")[0] != node}
    for group, hand_over in [(stream_group, stream_step_down), (meta_group, meta_step_down)]:
        if not (found := peers(seen := group())):
            raise RuntimeError("there is no leader")
        if not all(found[server] for server in members & found.keys()):
            raise RuntimeError(f"not all other servers are current: {found}")
        if seen["leader"] not in members:
            hand_over()
    # After a restart, servers know a missing peer only by its id.
    meta = meta_group()
    if not peers(meta).keys() >= members:
        raise RuntimeError(f"not all other servers are known: {peers(meta)}")
    for peer in meta.get("replicas", []):
        if peer["name"] not in members:
            order("SERVER.REMOVE", ADMIN, peer=peer["name"], peer_id=peer["peer"])
    return wait_until_settled(members)


def ask_to_remove(server: str) -> str:
    """Trusts the leader's reply, as the variant `hasty` does."""
    answer = ask("$JS.API.SERVER.REMOVE", ADMIN, 2, peer=server)
    if not answer.get("success") and answer["error"]["err_code"] != NOT_A_MEMBER:
        raise RuntimeError(answer["error"])
    return f"the leader says that {server} is not a member"


def replicate(servers: str) -> str:
    """Gives the stream a replica on the new server. JetStream does that by itself only if the stream lacks one."""
    members = set(servers.split(","))
    wait_for("the new server", lambda: peers(meta_group()).keys() == members)
    config = wait_for("the stream", lambda: look(f"$JS.API.STREAM.INFO.{STREAM}", {}).get("config"), 1)
    if config["num_replicas"] < (replicas := min(len(members), REPLICAS_MAX)):
        order(f"STREAM.UPDATE.{STREAM}", {}, **{**config, "num_replicas": replicas})
    return wait_until_settled(members)


def wait_until_settled(members: set[str]) -> str:
    wait_for("current replicas on the members alone", lambda: is_settled(members))
    return f"{', '.join(sorted(members))} are the members, and all are current"


def set_up(servers: str) -> str:
    create_stream(len(servers.split(",")))
    return f"the stream {STREAM} exists"


act({
    "stream-step-down": stream_step_down, "meta-step-down": meta_step_down,
    "create-stream": set_up, "remove": remove, "ask-to-remove": ask_to_remove, "replicate": replicate,
})
