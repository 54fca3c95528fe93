#!/usr/bin/env python3
"""Shows that Ladybug commits a checkpoint before the new pages of its data file are synced. Needs strace."""

import importlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ladybug = importlib.import_module("ladybug")


def execute(path: Path, statement: str) -> object:
    try:
        with ladybug.Database(path, buffer_pool_size=1 << 28, max_db_size=1 << 30) as db, ladybug.Connection(db) as connection:
            return list(connection.execute(statement))
    except RuntimeError as error:
        return error


if len(sys.argv) > 1:
    execute(Path(sys.argv[1]), "unwind ['a', 'b', 'c'] as k create (:Entry {name: k, value: k})")  # the close makes a checkpoint
    sys.exit()

with tempfile.TemporaryDirectory() as folder:
    store = Path(folder, "killed", "store")
    store.parent.mkdir()
    execute(store, "create node table Entry (name string primary key, value string)")
    synced = store.read_bytes()
    kill_at_first_sync = ["strace", "-fqq", "-P", str(store), "-e", "trace=/sync", "-e", "inject=/sync:signal=KILL"]
    subprocess.run([*kill_at_first_sync, sys.executable, __file__, store], check=False)
    written = store.read_bytes()
    for name, content in {"kept": written, "zeros": synced.ljust(len(written), b"\0"), "lost": synced}.items():
        copy = Path(shutil.copytree(store.parent, Path(folder, name)), "store")
        copy.write_bytes(content)
        print(f"unsynced pages are {name}:", execute(copy, "match (e:Entry) return e.name, e.value"), flush=True)
