#!/usr/bin/env python3
"""MariaDB: registers, lists and accounts as rows of a table. It runs on the system's Python, for which Debian installs PyMySQL."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pymysql  # type: ignore[import-untyped]
from adapter import CONFLICT, TIMEOUT, Connection, Pool, Refused, expect, serve
from transactions import Sql, literal, requests, sql_session

# Errors that prove a rollback, also at COMMIT. Galera reports a failed certification as a deadlock.
RECORD_CHANGED, DEADLOCK = 1020, 1213


class MariaDB(Connection):
    """A session of PyMySQL. It gets a socket that is already open, so it can't connect again by itself."""

    def __init__(self, address: str, port: int = 3306) -> None:
        super().__init__(address, port)
        # With `autocommit=None`, it sends no statement of its own.
        self.session = pymysql.Connection(
            user="temblor", database="temblor", autocommit=None, defer_connect=True, read_timeout=TIMEOUT, write_timeout=TIMEOUT
        )
        with self.nothing_sent():
            self.session.connect(self.socket.dup())

    def __exit__(self, *_: object) -> None:
        if self.session.open:
            self.session.close()
        super().__exit__()

    def query(self, sql: str) -> list[Any]:
        """Runs one statement, and returns the first column of its rows."""
        try:
            with self.session.cursor() as cursor:
                cursor.execute(sql)
                return [row[0] for row in cursor.fetchall()]
        except pymysql.MySQLError as error:
            if error.args[0] in (RECORD_CHANGED, DEADLOCK):
                raise Refused(str(error), CONFLICT) from None
            raise RuntimeError(str(error)) from error


pool = Pool(lambda: MariaDB(sys.argv[1]))


@contextmanager
def begin(_keys: object = None) -> Iterator[Sql]:
    with sql_session(pool, "BEGIN") as session:
        yield Sql(session.query, "ON DUPLICATE KEY UPDATE")


def read(key: int) -> dict[str, object]:
    with begin() as transaction:
        return {"value": transaction.read(key)}


def write(key: int, value: object) -> None:
    with begin() as transaction:
        transaction.write(key, value)


def cas(key: int, old: object, new: object) -> None:
    with begin() as transaction:
        found = transaction.query(f"SELECT value FROM registers WHERE registers.key = {key:d} FOR UPDATE")
        expect(old, json.loads(found[0]) if found else None)
        transaction.write(key, new)


def delete(key: int) -> None:
    with begin() as transaction:
        transaction.query(f"DELETE FROM registers WHERE registers.key = {key:d}")


def add(element: object) -> None:
    with begin() as transaction:
        transaction.query(f"INSERT INTO elements (value) VALUES ({literal(json.dumps(element))})")


def members() -> dict[str, object]:
    with begin() as transaction:
        return {"value": [json.loads(text) for text in transaction.query("SELECT value FROM elements")]}


def is_ready(_nodes: list[str]) -> bool:
    with begin() as transaction:
        transaction.append(-1, 0)  # a write of the same value would not be replicated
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
