#!/usr/bin/env python3
"""The adapter of %NAME%. As it is written, it uses SQLite: put the calls of your library in its place."""

from __future__ import annotations

import os
import sqlite3
import threading

from adapter import fork_here, serve

fork_here()  # after the imports: each crash state starts from a fork of this process, which is much faster

# Open the store here, so that an error ends the node and is quoted. Small buffers and segments bring compactions within reach.
db = sqlite3.connect(os.path.join(os.environ["TEMBLOR_DATA_DIR"], "store.db"), check_same_thread=False)
db.execute("pragma synchronous = extra")
db.execute("create table if not exists entries (key text primary key, value text)")
one_at_a_time = threading.Lock()  # each request has a thread


def batch(writes: list[tuple[str, str | None]]) -> None:
    """Puts and deletes keys, all or none, and returns when that is durable."""
    with one_at_a_time, db:
        db.executemany("delete from entries where key = ?", [(key,) for key, value in writes if value is None])
        db.executemany("replace into entries values (?, ?)", [write for write in writes if write[1] is not None])


def scan() -> dict[str, dict[str, str]]:
    """Reads all keys at one moment."""
    with one_at_a_time:
        return {"entries": dict(db.execute("select key, value from entries"))}


serve(lambda nodes: True, {"batch writes": batch, "scan": scan}, close=db.close)
