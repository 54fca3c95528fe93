#!/usr/bin/env python3
"""A server's own copy of its tables, and background statements from PostgreSQL's manual. Those use a schema of their own."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import choice, randrange

from clients import PostgreSQL
from replicas import at_one_position, digest, main, print_copy

POSITION = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0'"
# A standby's sequences are ahead of the primary's by design, so only their names are compared.
RELATIONS = """SELECT relkind::text || ' ' || oid::regclass FROM pg_class
WHERE relnamespace::regnamespace::text IN ('public', 'background') AND relpersistence = 'p' ORDER BY 1"""
# Only equality works with every kind of index.
THROUGH_INDEX = "SELECT id FROM background.items WHERE {0} = ANY (ARRAY (SELECT {0} FROM background.items)) ORDER BY id + 0"
SCHEMA = """CREATE SCHEMA IF NOT EXISTS background;
CREATE TABLE IF NOT EXISTS items (id int PRIMARY KEY, amount int, body text);
CREATE TABLE IF NOT EXISTS events (id serial, item int);
CREATE MATERIALIZED VIEW IF NOT EXISTS totals AS SELECT item, count(*) FROM events GROUP BY item"""


def copy(address: str) -> None:
    with PostgreSQL(address, "postgres", "postgres") as session:
        session.query("SET enable_seqscan = off; SET jit = off")

        def read() -> dict[str, str]:
            relations = session.query(RELATIONS)
            tables = [relation[2:] for relation in relations if relation[0] in "rm"]
            rows = "SELECT left(md5(coalesce(string_agg(md5(t::text), '' ORDER BY t::text), '')), 12) FROM {} t"
            state = {"schema": digest(relations), **{table: session.query(rows.format(table))[0] for table in tables}}
            if "background.items" in tables:
                state["indexes"] = digest([session.query(THROUGH_INDEX.format(column)) for column in ("id", "amount")])
            return state

        state, position = at_one_position(lambda: int(session.query(POSITION)[0]), read)
    print_copy(state, "database", position)


@contextmanager
def connect(address: str) -> Iterator[PostgreSQL]:
    """A commit that waited for a standby would keep its connection long after this client has given up."""
    with PostgreSQL(address, "postgres", "postgres") as session:
        session.query("SET synchronous_commit = local; SET lock_timeout = '200ms'; SET search_path = background")
        session.query(SCHEMA)  # a standby refuses this
        yield session


def item() -> int:
    return randrange(50)


def one_of(statements: Callable[[], list[str]]) -> Callable[[PostgreSQL], object]:
    return lambda session: session.query(choice(statements()))


def upsert(body: str) -> str:
    return f"INSERT INTO items (id, amount, body) VALUES ({item()}, 1, {body}) ON CONFLICT (id) DO UPDATE SET body = excluded.body"


main(copy, connect, {
    "insert": one_of(lambda: [upsert("'a'"), f"INSERT INTO events (item) SELECT generate_series(1, {item()})"]),
    "update": one_of(lambda: [f"UPDATE items SET amount = amount + 1 WHERE id >= {item()}", f"UPDATE events SET item = 0 WHERE item = {item()}"]),
    "delete": one_of(lambda: [f"DELETE FROM items WHERE id = {item()}", f"DELETE FROM events WHERE item <= {item()}"]),
    "large": one_of(lambda: [upsert("(SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 2000))")]),
    "savepoint": one_of(lambda: [
        f"BEGIN; {upsert('NULL')}; SAVEPOINT s; DELETE FROM items; ROLLBACK TO s; {choice(['COMMIT', 'ROLLBACK'])}",
    ]),
    "row-locks": one_of(lambda: [f"SELECT id FROM items WHERE id <= {item()} FOR {choice(['UPDATE', 'SHARE', 'KEY SHARE'])}"]),
    "truncate": one_of(lambda: ["TRUNCATE events", "TRUNCATE events RESTART IDENTITY"]),
    "index": one_of(lambda: [
        f"CREATE INDEX {choice(['', 'CONCURRENTLY'])} IF NOT EXISTS amounts ON items USING {choice(['btree', 'hash', 'brin'])} (amount)",
        "DROP INDEX IF EXISTS amounts", "REINDEX TABLE items",
    ]),
    "alter": one_of(lambda: [
        "ALTER TABLE items ADD COLUMN IF NOT EXISTS extra int DEFAULT 7", "ALTER TABLE items DROP COLUMN IF EXISTS extra",
        f"ALTER TABLE items ALTER amount TYPE {choice(['int', 'bigint'])}",
    ]),
    "refresh": one_of(lambda: ["REFRESH MATERIALIZED VIEW totals"]),
    "vacuum": one_of(lambda: [f"VACUUM {choice(['', 'FREEZE', 'FULL', 'ANALYZE'])} {choice(['items', 'events'])}"]),
    "checkpoint": one_of(lambda: ["CHECKPOINT", "SELECT pg_switch_wal()"]),
}, rare=["large", "truncate", "index", "alter", "refresh", "vacuum", "checkpoint"], resident=True)
