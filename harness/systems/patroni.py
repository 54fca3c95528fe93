#!/usr/bin/env python3
"""patroni.py HOSTS: PostgreSQL through psycopg, which tries the hosts in turn until one takes writes.

It runs on the system's Python, for which Debian installs psycopg.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import psycopg  # type: ignore[import-not-found]
from adapter import CONFLICT, Adopted, Pool, Refused, expect, serve, served_by
from transactions import Sql, literal, requests, sql_session

ROLLED_BACK = ("40001", "40P01")  # a failure to serialize and a deadlock prove a rollback, also at COMMIT
# Patroni only promises to keep what was acknowledged. A primary can show more, or may have been replaced. With this, a
# transaction that only reads has a commit too, which waits for the synchronous standby.
CONFIRM = "SELECT pg_logical_emit_message(true, 'read', '')"


class Session(Adopted):
    """A session at the primary."""

    hosts = sys.argv[1].split(",")

    def __init__(self) -> None:
        hosts = Session.hosts
        try:
            self.session = psycopg.connect(
                host=",".join(hosts), user="temblor", dbname="postgres", target_session_attrs="read-write",
                connect_timeout=2, sslmode="disable", gssencmode="disable", autocommit=True, prepare_threshold=None,
            )
        except psycopg.OperationalError as error:
            # psycopg 3.1 gives up at the first host that is silent.
            Session.hosts = [*hosts[1:], hosts[0]]
            raise Refused(f"no primary: {error}") from error
        super().__init__(self.session.fileno())
        self.host = self.session.info.host
        Session.hosts = sorted(hosts, key=lambda host: host != self.host)
        self.warnings: list[str] = []
        self.session.add_notice_handler(lambda notice: self.warnings.append(notice.message_primary))

    def __exit__(self, *_: object) -> None:
        self.session.close()
        super().__exit__()

    def query(self, sql: str) -> list[Any]:
        """Runs one statement, and returns the first column of its rows."""
        self.warnings.clear()
        try:
            with self.deadline():
                cursor = self.session.execute(sql)
        except psycopg.Error as error:
            if error.sqlstate in ROLLED_BACK:
                raise Refused(str(error), CONFLICT) from None
            raise RuntimeError(str(error)) from error
        if self.warnings and sql == "COMMIT":  # a commit that stops waiting for the standby only warns
            raise RuntimeError("; ".join(self.warnings))
        return [row[0] for row in cursor] if cursor.description else []


pool = Pool(Session, limit=20)  # each connection is a process of the server


@contextmanager
def begin(_keys: object = None) -> Iterator[Sql]:
    with sql_session(pool, "BEGIN ISOLATION LEVEL SERIALIZABLE READ WRITE") as session:
        served_by(session.host)
        transaction = Sql(session.query, "ON CONFLICT (key) DO UPDATE SET")
        yield transaction
        if not transaction.has_written:
            session.query(CONFIRM)


def read(key: int) -> dict[str, object]:
    with begin() as transaction:
        return {"value": transaction.read(key)}


def write(key: int, value: object) -> None:
    with begin() as transaction:
        transaction.write(key, value)


def cas(key: int, old: object, new: object) -> None:
    with begin() as transaction:
        if (found := transaction.read(key)) == old:
            transaction.write(key, new)
    expect(old, found)  # only the commit has confirmed what was found


def delete(key: int) -> None:
    with begin() as transaction:
        transaction.query(f"DELETE FROM registers WHERE key = {key:d}")


def add(element: object) -> None:
    with begin() as transaction:
        transaction.query(f"INSERT INTO elements VALUES ({literal(json.dumps(element))})")


def members() -> dict[str, object]:
    with begin() as transaction:
        return {"value": [json.loads(text) for text in transaction.query("SELECT value FROM elements")]}


def is_ready(_nodes: list[str]) -> bool:
    write(-1, 0)
    return True


if __name__ == "__main__":
    serve(is_ready, {
        "read key": read,
        "write key value": write,
        "cas key from to": cas,
        "delete key": delete,
        "add element": add,
        "read": members,
        **requests(begin),
    })
