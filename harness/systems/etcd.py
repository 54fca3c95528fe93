#!/usr/bin/env python3
"""etcd, through its JSON gateway: registers, transactions, locks with a lease, watches, and a log of messages that a watch delivers."""

from __future__ import annotations

import json
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from adapter import (
    CONFLICT,
    MISMATCH,
    Compacted,
    Pool,
    Refused,
    Shareable,
    Shared,
    Switchboard,
    expect,
    is_slow_watcher,
    number_of,
    serve,
)
from clients import Http
from transactions import requests, uncommitted

ADDRESS, _, OWN_PORT = sys.argv[1].partition(":")
VARIANT, PORT = sys.argv[2:], int(OWN_PORT or 2379)
LOCK_WAIT = 4.5  # seconds
PAGE = 18  # keys; so many of the largest values fit into 4 MB
Json = dict[str, Any]
pool = Pool(lambda: Http(ADDRESS, PORT))


def call(path, **body):
    with pool.connection() as connection:
        status, content = connection.request("POST", "/v3/" + path, body)
        if status != 200:
            raise RuntimeError(content.decode())  # it may have had an effect all the same
    return json.loads(content)


def stream(path: str, timeout: float | None, **body: object) -> Iterator[Json]:
    """The replies of a call that may take long, on a connection of its own."""
    with Http(ADDRESS, PORT, timeout) as connection:
        yield from results(connection, connection.begin("POST", "/v3/" + path, body))


def results(connection: Http, status: int) -> Iterator[Json]:
    for line in connection.lines():
        found = json.loads(line)
        if status != 200 or "error" in found:
            raise RuntimeError(line.decode())
        yield found.get("result", found)


class Duplex(Http, Shareable):
    """A call that takes further requests while it replies. Each request is a `chunk` of its body."""

    switchboard: Switchboard

    def __init__(self, path: str) -> None:
        super().__init__(ADDRESS, PORT)
        # Without `Connection: close`, Go's HTTP server waits for the end of the body before it sends a reply.
        head = f"POST /v3/{path} HTTP/1.1\r\nHost: {self.host}\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
        with self.nothing_sent():
            self.send(head.encode())


def chunk(**request: object) -> bytes:
    line = json.dumps(request).encode() + b"\n"
    return b"%x\r\n%s\r\n" % (len(line), line)


class Watches(Duplex):
    def replies(self) -> Iterator[tuple[int, Json]]:
        for found in results(self, self._status()):
            if int(found.get("watch_id", 0)) < 1:  # as when etcd does not create a watch
                raise RuntimeError(f"a reply that names no watch: {found}")
            yield int(found["watch_id"]), found


class KeepAlives(Duplex):
    IS_IN_ORDER = True

    def replies(self) -> Iterator[tuple[int, Json]]:
        return enumerate(results(self, self._status()), 1)


# Like etcd's own client, a node has one stream for all its watches, and one for all its leases.
watches = Shared(lambda: Watches("watch"))
keep_alives = Shared(lambda: KeepAlives("lease/keepalive"))


def change(key, condition, then, otherwise=()):
    """Makes a change if the key fits the condition. Returns the answer, in which `succeeded` is absent if it did not."""
    return call("kv/txn", compare=[{"key": key, **condition}], success=[then], failure=otherwise)


def text(value):
    """The gateway wants keys and values in base64."""
    return b64encode(str(value).encode()).decode()


def pair(key: str, value: object) -> Json:
    return {"key": text(key), "value": text(json.dumps(value))}


def below(folder: str) -> Json:
    """All keys that begin with `folder/`."""
    return {"key": text(folder + "/"), "range_end": text(folder + "0")}


def entry(kv: Json) -> list[Any]:
    """The number at the end of a key, and its value. The event of a delete has no value."""
    return [int(b64decode(kv["key"]).rpartition(b"/")[2]), json.loads(b64decode(kv["value"])) if "value" in kv else None]


def values(found):
    return [json.loads(b64decode(kv["value"])) for kv in found.get("kvs", [])]


def revision(answer: Json) -> int:
    return int(answer["header"]["revision"])


def get(key: str, **options: object) -> Json:
    return {"value": next(iter(values(call("kv/range", key=text(key), **options))), None)}


# Registers

def read(key):
    return get(f"register/{key}", serializable="serializable" in VARIANT)


def write(key, value):
    call("kv/put", **pair(f"register/{key}", value))


def delete(key: int) -> None:
    call("kv/deleterange", key=text(f"register/{key}"))


def cas(key, old, new):
    path, key = f"register/{key}", text(f"register/{key}")
    done = change(key, {"target": "VALUE", **pair(path, old)}, {"request_put": pair(path, new)},
                  [{"request_range": {"key": key}}])
    if not done.get("succeeded"):
        expect(old, next(iter(values(done["responses"][0]["response_range"])), None))
        raise Refused("the comparison failed although the value is the expected one")


# Transactions

class Snapshot:
    """Some keys at one revision, with the changes that a transaction has made to them so far."""

    def __init__(self, keys: list[int]) -> None:
        self.keys = {key: text(f"txn/{key}") for key in keys}
        ranges = [{"request_range": {"key": path, "serializable": "serializable" in VARIANT}} for path in self.keys.values()]
        replies = call("kv/txn", success=ranges).get("responses", [])
        self.found = {key: reply["response_range"] for key, reply in zip(self.keys, replies)}
        self.changed: dict[int, Any] = {}

    def read(self, key: int) -> Any:
        return self.changed.get(key, next(iter(values(self.found[key])), None))

    def write(self, key: int, value: Any) -> None:
        self.changed[key] = value

    def append(self, key: int, element: Any) -> None:
        self.write(key, [*(self.read(key) or []), element])

    def commit(self) -> None:
        """Makes the changes if none of the keys has changed since. An absent key has revision 0."""
        revisions = {key: found["kvs"][0]["mod_revision"] if "kvs" in found else 0 for key, found in self.found.items()}
        unchanged = [{"key": self.keys[key], "target": "MOD", "mod_revision": at} for key, at in revisions.items()]
        puts = [{"request_put": pair(f"txn/{key}", value)} for key, value in self.changed.items()]
        if puts and not call("kv/txn", compare=unchanged, success=puts).get("succeeded"):
            raise Refused("a key has changed since the transaction read it", CONFLICT)


@contextmanager
def begin(keys: list[int]) -> Iterator[Snapshot]:
    with uncommitted():
        snapshot = Snapshot(keys)
        yield snapshot
    snapshot.commit()


# Locks

def grant(lease_ms: int) -> str:
    """A lease. It begins after the request, and so never ends too early."""
    return call("lease/grant", TTL=-(-lease_ms // 1000))["ID"]


def acquire(key, lease_ms):
    """Creates a key that lives as long as its lease. The revision of its creation is the token."""
    key, lease = text(f"lock/{key}"), grant(lease_ms)
    done = change(key, {"target": "CREATE", "create_revision": 0}, {"request_put": {"key": key, "lease": lease}})
    if not done.get("succeeded"):
        raise Refused("another client holds the lock")
    return {"token": revision(done)}


def wait_for_lock(key: int, lease_ms: int) -> Json:
    """etcd's own lock call. The token is the revision of the reply, which `etcdctl lock` exports as ETCD_LOCK_REV."""
    deadline, lease = time.monotonic() + LOCK_WAIT, grant(lease_ms)
    try:
        (granted,) = stream("lock/lock", max(0.1, deadline - time.monotonic()), name=text(f"queue/{key}"), lease=lease)
    except RuntimeError as error:
        if "session is expired" in str(error):
            raise Refused("the lease ended during the wait") from error
        raise
    if "checked" in VARIANT:
        granted = call("kv/range", key=granted["key"])
        if "kvs" not in granted:
            raise Refused("the lease ended during the wait")
    return {"token": revision(granted)}


def holder(key: int, token: int) -> tuple[str, int]:
    """The key that exists while this token holds the lock, and the revision of its creation."""
    if "lock-call" not in VARIANT:
        return text(f"lock/{key}"), token
    try:
        found = call("kv/range", **below(f"queue/{key}"), revision=token, sort_order="ASCEND", sort_target="CREATE")
    except (RuntimeError, OSError) as error:
        raise Refused(f"failed to look up the token: {error}") from error
    if "kvs" not in found:
        raise Refused("this token never held the lock", MISMATCH)
    return found["kvs"][0]["key"], int(found["kvs"][0]["create_revision"])


def while_held(held: tuple[str, int], request: Json) -> Json:
    """Makes a request in one transaction with the check that the lock is still held."""
    done = change(held[0], {"target": "CREATE", "create_revision": held[1]}, request)
    if not done.get("succeeded"):
        raise Refused("this token does not hold the lock", MISMATCH)
    return done["responses"][0]


def release(key, token):
    held = holder(key, token)
    while_held(held, {"request_delete_range": {"key": held[0]}})


def renew(key: int, token: int, lease_ms: int) -> None:
    held = holder(key, token)
    look = {"request_range": {"key": held[0]}}
    lease = while_held(held, look)["response_range"]["kvs"][0]["lease"]
    with keep_alives.connection() as shared:
        kept = shared.switchboard.ask(lambda _: chunk(ID=lease))
    # A leader renews a lease without asking a majority, so the lock may be gone all the same.
    while_held(held, look)
    if kept.get("ID") != lease or int(kept.get("TTL", 0)) * 1000 < lease_ms:
        raise RuntimeError(f"the lease was not renewed for {lease_ms} ms: {kept}")


def store(key: int, token: int, value: object) -> None:
    if "unfenced" in VARIANT:
        call("kv/put", **pair(f"resource/{key}", value))
    else:
        while_held(holder(key, token), {"request_put": pair(f"resource/{key}", value)})


# Watches

def remove(key: int) -> Json:
    done = call("kv/deleterange", key=text(f"watched/{key}"))
    return {"revision": revision(done) if "deleted" in done else None}


def listing() -> Json:
    """Reads page by page at one revision: the gateway of older versions returns at most 4 MB at once."""
    page = call("kv/range", **below("watched"), limit=PAGE)
    at, found = revision(page), page.get("kvs", [])
    while page.get("more"):
        rest = {**below("watched"), "key": text(b64decode(found[-1]["key"]).decode() + "\0")}
        page = call("kv/range", **rest, limit=PAGE, revision=at)
        found += page["kvs"]
    return {"listing": {"revision": at, "entries": [entry(kv) for kv in found]}}


def watch_replies(**create: object) -> Iterator[Json]:
    """etcd can't hold back one watch of a stream, so a slow watcher has its own."""
    if is_slow_watcher():
        yield from stream("watch", None, create_request=create)
        return
    with watches.connection() as shared:
        yield from shared.switchboard.follow(lambda number: chunk(create_request={**create, "watch_id": number}),
                                             lambda number: chunk(cancel_request={"watch_id": number}))


def watch(first: int, folder: str = "watched") -> Iterator[list[Any]]:
    """The changes from this revision on. For etcd, revision 0 means the next one."""
    for found in watch_replies(**below(folder), start_revision=first, fragment=True):
        yield [[int(event["kv"]["mod_revision"]), *entry(event["kv"])] for event in found.get("events", [])]
        if "compact_revision" in found:
            raise Compacted(int(found["compact_revision"]))
        if found.get("canceled"):
            raise RuntimeError(f"etcd cancelled the watch: {found}")


# A log of messages

def messages(first: int = 0) -> Json:
    return call("kv/range", **below("message"), sort_target="MOD", min_mod_revision=first)


def log():
    """All messages in the order of their revisions; with the variant's mistake, only those from now on."""
    first = 0 if "from-now" in VARIANT else 1
    while True:
        try:
            for events in watch(first, "message"):
                for at, _, message in events:
                    yield message
                    first = at + 1
            raise OSError("the watch ended")
        except Compacted:
            missed = messages(first)
            yield from values(missed)
            first = revision(missed) + 1


if __name__ == "__main__":
    serve(lambda _: call("kv/put", key=text("ready")), {
        "read key": read,
        "write key value": write,
        "cas key from to": cas,
        "delete key": delete,
        "acquire key lease_ms": wait_for_lock if "lock-call" in VARIANT else acquire,
        "release key token": release,
        "renew key token lease_ms": renew,
        "load key": lambda key: get(f"resource/{key}"),
        "store key token value": store,
        "put key value": lambda key, value: {"revision": revision(call("kv/put", **pair(f"watched/{key}", value)))},
        "remove key": remove,
        "list": listing,
        "broadcast message": lambda message: call("kv/put", **pair(f"message/{number_of(message)}", message)),
        "read": lambda: {"messages": values(messages())},
        **requests(begin),
    }, log, lambda first: watch(max(1, first)))
