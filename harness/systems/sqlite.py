#!/usr/bin/env python3
"""SQLite as a store of keys and values: sqlite.py JOURNAL_MODE SYNCHRONOUS [plain-open]."""

from __future__ import annotations

import os
import sqlite3
import sys
import threading

from adapter import fork_here, serve

journal_mode, synchronous, *options = sys.argv[1:]
fork_here()
# A store that can't be opened ends the node, with its error.
db = sqlite3.connect(os.path.join(os.environ["TEMBLOR_DATA_DIR"], "store.db"), check_same_thread=False)
db.execute(f"pragma synchronous = {synchronous}")
if db.execute(f"pragma journal_mode = {journal_mode}").fetchall() != [(journal_mode,)]:
    sys.exit("error: the journal mode has not changed")
db.execute("pragma wal_autocheckpoint = 64")  # pages; with the usual 1000, a short run would have no checkpoint
db.execute("create table if not exists entries (key text primary key, value text)")
if "plain-open" not in options:
    # A killed process may have left a commit unsynced: in the WAL, or as the removal of a journal. SQLite serves it all the same.
    db.execute("pragma wal_checkpoint").fetchall()
    os.fsync(os.open(os.environ["TEMBLOR_DATA_DIR"], os.O_RDONLY))
one_at_a_time = threading.Lock()


def batch(writes: list[tuple[str, str | None]]) -> None:
    with one_at_a_time, db:
        for key, value in writes:
            if value is None:
                db.execute("delete from entries where key = ?", (key,))
            else:
                db.execute("replace into entries values (?, ?)", (key, value))


def scan() -> dict[str, dict[str, str]]:
    with one_at_a_time:
        return {"entries": dict(db.execute("select key, value from entries"))}


serve(lambda nodes: True, {"batch writes": batch, "scan": scan}, close=db.close)
