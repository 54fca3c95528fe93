#!/usr/bin/env python3
"""ZooKeeper: registers, and locks that live as long as a session."""

import json
import sys
from contextlib import suppress

from adapter import MISMATCH, Pool, Refused, Shared, expect, serve
from clients import Conflict, ZooKeeper

ADDRESS, READS = sys.argv[1], (sys.argv[2:] or ["fresh"])[0]
# In one session, a read waits behind every write that can't reach a majority. That would hide the stale reads of the variants.
Sessions = Shared if READS == "fresh" else Pool
pool = Sessions(lambda: ZooKeeper(ADDRESS))  # these sessions never own a lock: each request would renew it


def get(session, key, reads=READS, kind="register"):
    """A value and its version. A server reads its own copy, which is fresh after a write that a majority has seen. `sync` asks
    the leader alone, and it may have been replaced without knowing it."""
    if reads == "fresh":
        session.commit(session.set("/register-ready", 0))
    elif reads == "sync":
        session.sync("/register-ready")
    value, version = session.get(f"/{kind}-{key}")
    return json.loads(value) if value else None, version


def read(key):
    with pool.connection() as session:
        return {"value": get(session, key)[0]}


def write(key, value):
    path, value = f"/register-{key}", json.dumps(value)
    with pool.connection() as session:
        try:
            session.commit(session.set(path, value))
        except Conflict:
            with suppress(Conflict):
                session.commit(session.create(f"/deletes-{key}"))
            session.commit(session.create(path, value))


def delete(key: int) -> None:
    """A node that is created again counts its versions from 0 again. So a second node counts the deletes, for `cas`."""
    with pool.connection() as session, suppress(Conflict):
        session.commit(session.delete(f"/register-{key}"), session.set(f"/deletes-{key}", ""))


def cas(key, old, new):
    with pool.connection() as session:
        deletes = session.get(f"/deletes-{key}")[1] or 0
        value, version = get(session, key)
        if value != old and READS != "fresh":  # the version guards a change, but nothing guards a refusal
            value, version = get(session, key, "fresh")
        if value == old:
            session.commit(session.check(f"/deletes-{key}", deletes), session.set(f"/register-{key}", json.dumps(new), version))
    expect(old, value)


def acquire(key, lease_ms):
    """Creates a node that lives as long as a session, and one whose number is the token. The session begins after the
    request, so it never ends too early."""
    with ZooKeeper(ADDRESS, lease_ms) as session:
        owner = f"{lease_ms} {session.identity.hex()}"
        token = session.create(f"/token-{key}-", owner, session.EPHEMERAL | session.SEQUENTIAL)
        path = session.commit(token, session.create(f"/lock-{key}", flags=session.EPHEMERAL))
        return {"token": int(path[-10:])}


def token_path(key: int, token: int) -> str:
    return f"/token-{key}-{token:010}"


def while_held(session: ZooKeeper, key: int, token: int, *changes: object) -> None:
    """Commits these changes together with the check that the token still holds the lock."""
    try:
        session.commit(session.check(token_path(key, token)), *changes)
    except Conflict as error:
        raise Refused("this token does not hold the lock", MISMATCH) from error


def release(key, token):
    with pool.connection() as session:
        while_held(session, key, token, session.delete(token_path(key, token)), session.delete(f"/lock-{key}"))


def renew(key: int, token: int, lease_ms: int) -> None:
    """Continues the session that holds the lock, which restarts its time-out. The commit after that proves that the
    leader was still in office, and a later leader restarts all time-outs."""
    with pool.connection() as session:
        while_held(session, key, token)
        owner = session.get(token_path(key, token))[0]
    if owner is None:
        raise Refused("this token does not hold the lock", MISMATCH)
    lasts_ms, identity = owner.split()
    if int(lasts_ms) < lease_ms:
        raise Refused("a session keeps the time-out with which it began")
    with ZooKeeper(ADDRESS, int(lasts_ms), identity=bytes.fromhex(identity)) as session:
        while_held(session, key, token)


def load(key: int) -> "dict[str, object]":
    with pool.connection() as session:
        return {"value": get(session, key, "fresh", "resource")[0]}


def store(key: int, token: int, value: object) -> None:
    with pool.connection() as session:
        with suppress(Conflict):
            session.commit(session.create(f"/resource-{key}"))
        while_held(session, key, token, session.set(f"/resource-{key}", json.dumps(value)))


serve(lambda _: write("ready", 0) or True, {
    "read key": read,
    "write key value": write,
    "cas key from to": cas,
    "delete key": delete,
    "acquire key lease_ms": acquire,
    "release key token": release,
    "renew key token lease_ms": renew,
    "load key": load,
    "store key token value": store,
})
