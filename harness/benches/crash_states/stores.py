#!/usr/bin/env python3
"""The adapter of several embedded stores: stores.py NAME. Their buffers are small, so that short runs have compactions."""

from __future__ import annotations

import ctypes
import importlib
import os
import sys
import threading
from typing import Any

from adapter import serve

Writes = list[tuple[bytes, bytes | None]]
Entries = list[tuple[bytes, bytes]]
PATH = os.path.join(os.environ["TEMBLOR_DATA_DIR"], "store")
BUFFER = 256 << 10


class Lmdb:
    def __init__(self) -> None:
        self.db = importlib.import_module("lmdb").open(PATH, map_size=1 << 28)

    def write(self, writes: Writes) -> None:
        with self.db.begin(write=True) as transaction:
            apply(transaction, writes)

    def read(self) -> Entries:
        with self.db.begin() as transaction:
            return list(transaction.cursor())


class LevelDb:
    def __init__(self) -> None:
        self.db = importlib.import_module("plyvel").DB(PATH, create_if_missing=True, write_buffer_size=BUFFER)

    def write(self, writes: Writes) -> None:
        with self.db.write_batch(transaction=True, sync=True) as batch:
            apply(batch, writes)

    def read(self) -> Entries:
        return list(self.db)


class DuckDb:
    def __init__(self) -> None:
        self.db = importlib.import_module("duckdb").connect(PATH, config={"checkpoint_threshold": "1MB", "threads": 1})
        self.db.execute("create table if not exists entries (key varchar primary key, value varchar)")

    def put(self, key: bytes, value: bytes) -> None:
        self.db.execute("insert or replace into entries values (?, ?)", [key.decode(), value.decode()])

    def delete(self, key: bytes) -> None:
        self.db.execute("delete from entries where key = ?", [key.decode()])

    def write(self, writes: Writes) -> None:
        self.db.begin()
        apply(self, writes)
        self.db.commit()

    def read(self) -> Entries:
        return [(key.encode(), value.encode()) for key, value in self.db.execute("from entries").fetchall()]


class RocksDb:
    def __init__(self) -> None:
        self.library = ctypes.CDLL("librocksdb.so.7.8")
        options, self.synced = self.call("options_create"), self.call("writeoptions_create")
        self.call("options_set_create_if_missing", options, 1)
        self.call("options_set_write_buffer_size", options, BUFFER)
        self.call("writeoptions_set_sync", self.synced, 1)
        self.db = self.checked("open", options, PATH.encode())

    def call(self, name: str, *arguments: Any) -> ctypes.c_void_p:
        function = getattr(self.library, f"rocksdb_{name}")
        function.restype = ctypes.c_void_p
        return ctypes.c_void_p(function(*(ctypes.c_size_t(each) if isinstance(each, int) else each for each in arguments)))

    def checked(self, name: str, *arguments: Any) -> ctypes.c_void_p:
        error = ctypes.c_char_p()
        result = self.call(name, *arguments, ctypes.byref(error))
        if error.value:
            raise OSError(error.value.decode())
        return result

    def put(self, key: bytes, value: bytes) -> None:
        self.call("writebatch_put", self.batch, key, len(key), value, len(value))

    def delete(self, key: bytes) -> None:
        self.call("writebatch_delete", self.batch, key, len(key))

    def write(self, writes: Writes) -> None:
        self.batch = self.call("writebatch_create")
        apply(self, writes)
        self.checked("write", self.db, self.synced, self.batch)
        self.call("writebatch_destroy", self.batch)

    def part(self, name: str, cursor: ctypes.c_void_p) -> bytes:
        length = ctypes.c_size_t()
        return ctypes.string_at(self.call(name, cursor, ctypes.byref(length)), length.value)

    def read(self) -> Entries:
        cursor, entries = self.call("create_iterator", self.db, self.call("readoptions_create")), []
        self.call("iter_seek_to_first", cursor)
        while (self.call("iter_valid", cursor).value or 0) & 0xFF:
            entries.append((self.part("iter_key", cursor), self.part("iter_value", cursor)))
            self.call("iter_next", cursor)
        self.checked("iter_get_error", cursor)
        self.call("iter_destroy", cursor)
        return entries


def apply(target: Any, writes: Writes) -> None:
    for key, value in writes:
        if value is None:
            target.delete(key)
        else:
            target.put(key, value)


def batch(writes: list[tuple[str, str | None]]) -> None:
    with one_at_a_time:
        store.write([(key.encode(), None if value is None else value.encode()) for key, value in writes])


def scan() -> dict[str, dict[str, str]]:
    with one_at_a_time:
        return {"entries": {key.decode(): value.decode(errors="replace") for key, value in store.read()}}


store: Any = {"lmdb": Lmdb, "leveldb": LevelDb, "duckdb": DuckDb, "rocksdb": RocksDb}[sys.argv[1]]()
one_at_a_time = threading.Lock()
serve(lambda nodes: True, {"batch writes": batch, "scan": scan})
