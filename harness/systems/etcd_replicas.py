#!/usr/bin/env python3
"""A member's own copy, and background requests from etcd's API reference. Those use keys, leases and users of their own."""

from __future__ import annotations

import json
from base64 import b64encode
from random import choice, randint, random, randrange
from typing import Any
from urllib.parse import urlsplit

from clients import Http
from replicas import at_one_position, digest, main, print_copy

Json = dict[str, Any]
EVERY_KEY = {"key": "AA==", "range_end": "AA=="}


def connect(address: str) -> Http:
    return Http(address, 2379, 1)


def call(server: Http, path: str, **body: object) -> Any:
    status, content = server.request("POST", "/v3/" + path, body)
    reply = json.loads(content.splitlines()[0])
    if status != 200 or "error" in reply:
        raise RuntimeError(content.decode())
    return reply.get("result", reply)


def auth_revision(server: Http) -> list[str]:
    """Counts the changes of users and roles. Reading those themselves would add entries to the Raft log."""
    # Some members of an older cluster may lack this metric.
    if json.loads(server.request("GET", "/version")[1])["etcdcluster"].startswith(("3.0.", "3.1.", "3.2.", "3.3.", "3.4.")):
        return []
    metrics = server.request("GET", "/metrics")[1].decode().splitlines()
    return [line.split()[1] for line in metrics if line.startswith("etcd_debugging_auth_revision ")]


def copy(address: str) -> None:
    """None of these calls asks the leader. The size and the hash of the database file may differ, so they are left out."""
    with Http(address, 2379, 5) as server:
        def read() -> Json:
            found = call(server, "kv/range", **EVERY_KEY, serializable=True)
            leases = sorted(lease["ID"] for lease in call(server, "lease/leases").get("leases", []))
            return {
                "revision": int(found["header"]["revision"]), "keys": digest(found.get("kvs")), "leases": digest(leases),
                "auth_revision": auth_revision(server),
            }

        state, position = at_one_position(lambda: int(call(server, "maintenance/status")["raftAppliedIndex"]), read)
        members = call(server, "cluster/member/list")["members"]
    # A member has no name before its first start, but it has an address.
    print_copy(state, "store", position, (urlsplit(member["peerURLs"][0]).hostname for member in members))


def text(value: str) -> str:
    return b64encode(value.encode()).decode()


def key() -> str:
    return text(f"background/{randrange(8)}")


def keys() -> Json:
    return {"key": key()} if random() < 0.7 else {"key": key(), "range_end": text("background0")}


def lease() -> int:
    return randint(1, 6)


def put() -> Json:
    options: list[Json] = [{"value": key()}, {"value": key(), "lease": lease()}, {"ignore_value": True}, {"value": key(), "ignore_lease": True}]
    return {"key": key(), "prev_kv": random() < 0.3, **choice(options)}


def revision(server: Http) -> int:
    """The current revision, or one a little before it."""
    current = int(call(server, "kv/range", key=key(), serializable=True)["header"]["revision"])
    return max(1, current - choice([0, 1, 10, 100]))


def read(at_revision: int = 0) -> Json:
    options = {"revision": at_revision, "limit": 1, "sort_order": "DESCEND", "count_only": True, "keys_only": True, "serializable": True}
    return keys() | {name: value for name, value in options.items() if random() < 0.25}


def txn(at_revision: int = 0, is_nested: bool = False) -> Json:
    def operation() -> Json:
        kind = randrange(3 if is_nested else 4)
        if kind == 0:
            return {"request_put": put()}
        if kind == 1:
            return {"request_delete_range": keys()}
        return {"request_range": read(at_revision)} if kind == 2 else {"request_txn": txn(at_revision, True)}

    targets: list[Json] = [{"target": "VERSION", "version": randrange(3)}, {"target": "VALUE", "value": key()}, {"target": "LEASE", "lease": lease()}]
    compare = keys() | choice(targets) | {"result": choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])}
    return {"compare": [compare], "success": [operation() for _ in range(randint(1, 3))], "failure": [operation() for _ in range(randrange(2))]}


def change_users(server: Http) -> None:
    """Authentication stays off, because it would lock the workload out."""
    user, role = f"user{randrange(3)}", f"role{randrange(3)}"
    changes: list[tuple[str, Json]] = [
        ("user/add", {"name": user, "options": {"no_password": True}}), ("user/delete", {"name": user}),
        ("role/add", {"name": role}), ("role/delete", {"role": role}),
        ("user/grant", {"user": user, "role": role}), ("user/revoke", {"name": user, "role": role}),
        ("role/grant", {"name": role, "perm": {"permType": "WRITE", **keys()}}), ("role/revoke", {"role": role, **keys()}),
    ]
    path, body = choice(changes)
    call(server, "auth/" + path, **body)


def move_leader(server: Http) -> None:
    call(server, "maintenance/transfer-leadership", targetID=choice(call(server, "cluster/member/list")["members"])["ID"])


main(copy, connect, {
    "put": lambda server: call(server, "kv/put", key=key(), value=key()),
    "put-options": lambda server: call(server, "kv/put", **put()),
    "large": lambda server: call(server, "kv/put", key=key(), value=text("x" * choice([10_000, 200_000]))),
    "delete": lambda server: call(server, "kv/deleterange", **keys(), prev_kv=random() < 0.3),
    "range": lambda server: call(server, "kv/range", **read(revision(server))),
    "txn": lambda server: call(server, "kv/txn", **txn()),
    "txn-at-revision": lambda server: call(server, "kv/txn", **txn(revision(server))),
    "lease": lambda server: call(server, "lease/grant", ID=lease(), TTL=choice([1, 3, 600])),
    "revoke": lambda server: call(server, "lease/revoke", ID=lease()),
    "keep-alive": lambda server: call(server, "lease/keepalive", ID=lease()),
    "users": change_users,
    "compact": lambda server: call(server, "kv/compaction", revision=revision(server), physical=random() < 0.3),
    "defragment": lambda server: call(server, "maintenance/defragment"),
    "move-leader": move_leader,
}, rare=["large", "compact", "defragment", "move-leader"], resident=True)
