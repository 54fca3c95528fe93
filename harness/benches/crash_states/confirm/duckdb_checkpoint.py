#!/usr/bin/env python3
"""Shows that DuckDB can't open its file if a power failure tears the first write of a checkpoint. Needs strace."""

import importlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

duckdb = importlib.import_module("duckdb")
PAGE = 4096


def execute(path: Path, statement: str) -> object:
    try:
        with duckdb.connect(path) as db:
            return db.execute(statement).fetchall()
    except duckdb.Error as error:
        return error


if len(sys.argv) > 1:
    execute(Path(sys.argv[1]), "insert into entries values (2); checkpoint")
    sys.exit()

with tempfile.TemporaryDirectory() as folder:
    store = Path(folder, "killed", "store")
    store.parent.mkdir()
    execute(store, "create table entries as select 1 as value")
    synced = store.read_bytes()
    kill_at_first_sync = ["strace", "-fqq", "-P", str(store), "-e", "trace=/sync", "-e", "inject=/sync:signal=KILL"]
    subprocess.run([*kill_at_first_sync, sys.executable, __file__, store], check=False)
    written = store.read_bytes()
    end = next(at for at in range(PAGE, len(synced), PAGE) if synced[at - PAGE : at] != written[at - PAGE : at])
    for name, content in {"all": written, "none": synced, "the first": written[:end] + synced[end:]}.items():
        copy = Path(shutil.copytree(store.parent, Path(folder, name)), "store")
        copy.write_bytes(content)
        print(f"{name} of the unsynced pages survived:", execute(copy, "from entries"), flush=True)
