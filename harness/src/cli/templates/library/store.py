#!/usr/bin/env python3
"""The adapter for %NAME%. This example uses SQLite; replace that with calls to your library."""

from __future__ import annotations

import os
import sqlite3
import threading

from adapter import fork_here, serve

fork_here()  # after the imports: each crash state starts from a fork of this process, which is much faster

# Open the store here, so that temblor reports any error. Use small buffers and segments to trigger compactions.
db = sqlite3.connect(os.path.join(os.environ["TEMBLOR_DATA_DIR"], "store.db"), check_same_thread=False)
db.execute("pragma synchronous = extra")
db.execute("create table if not exists entries (key text primary key, value text)")
# A killed process may have left a commit unsynced. Make it durable before any client can read it.
db.execute("pragma wal_checkpoint").fetchall()
os.fsync(os.open(os.environ["TEMBLOR_DATA_DIR"], os.O_RDONLY))
one_at_a_time = threading.Lock()  # each request runs in its own thread


def batch(writes: list[tuple[str, str | None]]) -> None:
    """Puts and deletes keys atomically, and returns once they are durable."""
    with one_at_a_time, db:
        db.executemany("delete from entries where key = ?", [(key,) for key, value in writes if value is None])
        db.executemany("replace into entries values (?, ?)", [write for write in writes if write[1] is not None])


def scan() -> dict[str, dict[str, str]]:
    """Reads a consistent snapshot of all keys."""
    with one_at_a_time:
        return {"entries": dict(db.execute("select key, value from entries"))}


serve(lambda nodes: True, {"batch writes": batch, "scan": scan}, close=db.close)
