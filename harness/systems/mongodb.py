#!/usr/bin/env python3
"""mongodb.py HOSTS [w1]: MongoDB through PyMongo, with a document for each key.

The driver finds the primary, and repeats a write after a failover. That is safe, and part of the test: MongoDB promises to
apply a repeated write only once.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pymongo  # type: ignore[import-not-found]
from adapter import CONFLICT, MISMATCH, Refused, serve, served_by
from transactions import requests, uncommitted

DEADLINE = 3.5  # seconds for a request, with all of the driver's attempts
SET = "set"  # one document, because a read of several is not linearizable
WRITE_CONFLICT, NO_SUCH_TRANSACTION = 112, 251
IS_W1 = "w1" in sys.argv[2:]


class Servers(pymongo.monitoring.CommandListener):
    """Records which member has answered. The driver calls this on the thread of the request."""

    def succeeded(self, event: Any) -> None:
        served_by(event.connection_id[0])

    def started(self, _event: Any) -> None:
        pass

    failed = started


client = pymongo.MongoClient(
    sys.argv[1],
    replicaSet="temblor",
    w=1 if IS_W1 else "majority",
    readConcernLevel="local" if IS_W1 else "linearizable",
    timeoutMS=int(DEADLINE * 1000),
    connectTimeoutMS=1000,
    heartbeatFrequencyMS=1000,
    maxPoolSize=20,
    event_listeners=[Servers()],
    connect=False,
)
registers = client.temblor.registers


class Documents:
    """The registers and lists, within the transaction of a session if there is one."""

    def __init__(self, session: Any = None) -> None:
        self.session = session

    def read(self, key: object) -> Any:
        return (registers.find_one({"_id": key}, session=self.session) or {}).get("value")

    def write(self, key: object, value: object) -> None:
        self.update({"_id": key}, {"$set": {"value": value}}, upsert=True)

    def append(self, key: object, element: object) -> None:
        self.update({"_id": key}, {"$push": {"value": element}}, upsert=True)

    def cas(self, key: object, old: object, new: object) -> None:
        if not self.update({"_id": key, "value": old}, {"$set": {"value": new}}, upsert=False):
            raise Refused("the value is another one, or absent", MISMATCH)

    def update(self, which: dict[str, object], change: dict[str, object], upsert: bool) -> int:
        # An update that changes nothing is not replicated, so a replaced primary could acknowledge it.
        change = {**change, "$inc": {"version": 1}}
        try:
            return registers.update_one(which, change, upsert=upsert, session=self.session).matched_count
        except pymongo.errors.ServerSelectionTimeoutError as error:  # after an earlier attempt, PyMongo raises that one's error
            raise Refused(f"no primary: {error}") from error


@contextmanager
def begin(_keys: object) -> Iterator[Documents]:
    with pymongo.timeout(DEADLINE), client.start_session() as session:  # its end aborts an open transaction
        session.start_transaction(pymongo.read_concern.ReadConcern("snapshot"))
        with uncommitted(), aborts():
            yield Documents(session)
        with aborts():
            session.commit_transaction()


@contextmanager
def aborts() -> Iterator[None]:
    """Refuses after an abort. Without the label, the server that does not know the transaction may be out of date."""
    try:
        yield
    except pymongo.errors.OperationFailure as error:
        if error.code in (WRITE_CONFLICT, NO_SUCH_TRANSACTION) and error.has_error_label("TransientTransactionError"):
            raise Refused(str(error), CONFLICT) from error
        raise


def is_ready(_nodes: list[str]) -> bool:
    Documents().write("ready", 0)
    return True


if __name__ == "__main__":
    documents = Documents()
    serve(is_ready, {
        "read key": lambda key: {"value": documents.read(key)},
        "write key value": documents.write,
        "cas key from to": documents.cas,
        "add element": lambda element: documents.append(SET, element),
        "read": lambda: {"value": documents.read(SET) or []},
        **requests(begin),
    })
