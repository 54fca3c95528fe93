#!/usr/bin/env python3
"""A server's own copy of the tree, and background requests from the Programmer's Guide. Those stay below /background."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from random import choice, randrange

from clients import Conflict, ZooKeeper
from replicas import at_one_position, digest, main, print_copy

EXISTS, GET_ACL, SET_ACL, GET_CHILDREN, CREATE_CONTAINER, CLOSE = 3, 6, 7, 8, 19, -11
ROOT = "/background"
STAT = struct.Struct(">qqqqiiiqiiq")
STAT_FIELDS = ("czxid", "mzxid", "ctime", "mtime", "version", "cversion", "aversion", "owner", "length", "children", "pzxid")
ALL_RIGHTS, ALL_BUT_DELETE = 31, 23


def children(session: ZooKeeper, path: str) -> list[str]:
    answer = session.call(GET_CHILDREN, session.text(path) + b"\0")
    names, at = [], 4
    while at < len(answer):
        size = int.from_bytes(answer[at:at + 4], "big")
        names.append(answer[at + 4:at + 4 + size].decode())
        at += 4 + size
    return sorted(f"{path.rstrip('/')}/{name}" for name in names)


def last_zxid(session: ZooKeeper) -> int:
    """Every reply begins with the last change that its server has applied."""
    answer = session.exchange(struct.pack(">ii", 1, EXISTS) + session.text("/") + b"\0")
    return int.from_bytes(answer[4:12], "big")


def read_tree(session: ZooKeeper) -> dict[str, str]:
    """Each server writes the nodes below /zookeeper by itself, so they are left out."""
    data, rights, stats = {}, {}, {}
    waiting = [path for path in children(session, "/") if path != "/zookeeper"]
    while waiting:
        path = waiting.pop()
        with suppress(Conflict):  # it has just been deleted
            answer = session.call(session.GET, session.text(path) + b"\0")
            data[path] = digest(answer[:-STAT.size].hex())
            stats[path] = dict(zip(STAT_FIELDS, STAT.unpack(answer[-STAT.size:])))
            if path.startswith(ROOT):
                rights[path] = session.call(GET_ACL, session.text(path))[:-STAT.size].hex()
            waiting += children(session, path) if stats[path]["children"] else []
    of_stats = {field: digest({path: stat[field] for path, stat in stats.items()}) for field in STAT_FIELDS}
    return {"data": digest(data), "acls": digest(rights), **of_stats}


def copy(address: str) -> None:
    """A server answers reads from its own copy, and a session that only reads stays local."""
    with ZooKeeper(address) as session:
        state, position = at_one_position(lambda: last_zxid(session), lambda: read_tree(session))
    print_copy(state, "tree", position)


@contextmanager
def connect(address: str) -> Iterator[ZooKeeper]:
    with ZooKeeper(address) as session:
        for path in (ROOT, f"{ROOT}/queue"):
            with suppress(Conflict):
                session.call(*session.create(path))
        yield session


def node() -> str:
    parent = f"{ROOT}/{randrange(4)}"
    return choice([parent, f"{parent}/{randrange(3)}"])


def create(session: ZooKeeper, flags: int = 0) -> None:
    session.call(*session.create(node(), randrange(99), flags))


def use_queue(session: ZooKeeper) -> None:
    session.call(*session.create(f"{ROOT}/queue/item-", flags=session.SEQUENTIAL | choice([0, session.EPHEMERAL])))
    for path in children(session, f"{ROOT}/queue")[:-5]:
        session.call(*session.delete(path))


def multi(session: ZooKeeper) -> None:
    """Many of these fail as a whole, which the server logs and replicates too."""
    changes = [session.create(node()), session.delete(node()), session.set(node(), randrange(99)), session.check(node(), randrange(2))]
    session.commit(*(choice(changes) for _ in range(choice([1, 2, 3]))))


def set_rights(session: ZooKeeper) -> None:
    rights = struct.pack(">ii", 1, choice([ALL_RIGHTS, ALL_BUT_DELETE])) + session.text("world") + session.text("anyone")
    session.call(SET_ACL, session.text(node()) + rights + struct.pack(">i", -1))


def short_session(session: ZooKeeper) -> None:
    """Creates an ephemeral node, and then closes its session or leaves it to expire."""
    with ZooKeeper(session.socket.getpeername()[0], 400) as other:
        create(other, other.EPHEMERAL)
        if randrange(2):
            other.call(CLOSE, b"")


main(copy, connect, {
    "create": create,
    "ephemeral": lambda session: create(session, session.EPHEMERAL),
    "container": lambda session: session.call(CREATE_CONTAINER, session.create(node(), flags=4)[1]),
    "sequential": use_queue,
    "set": lambda session: session.call(*session.set(node(), randrange(99), choice([-1, -1, 0]))),
    "large": lambda session: session.call(*session.set(node(), "x" * choice([10_000, 200_000]))),
    "delete": lambda session: session.call(*session.delete(node())),
    "multi": multi,
    "acl": set_rights,
    "sync": lambda session: session.sync(ROOT),
    "sessions": short_session,
}, rare=["large", "sessions"], resident=True)
