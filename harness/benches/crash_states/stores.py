#!/usr/bin/env python3
"""The adapter of several embedded stores: stores.py NAME. Their buffers are small, so that short runs have compactions."""

from __future__ import annotations

import ctypes
import importlib
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from adapter import fork_here, serve

Writes = list[tuple[bytes, bytes | None]]
Entries = list[tuple[bytes, bytes]]
PATH = os.path.join(os.environ["TEMBLOR_DATA_DIR"], "store")
BUFFER = 256 << 10


class Store:
    LIBRARY: str  # a Python module or a shared library, which the constructor gets
    db: Any

    @classmethod
    def load(cls) -> Any:
        return ctypes.CDLL(cls.LIBRARY) if ".so" in cls.LIBRARY else importlib.import_module(cls.LIBRARY)

    def close(self) -> None:
        self.db.close()


class Lmdb(Store):
    LIBRARY = "lmdb"

    def __init__(self, library: Any) -> None:
        self.db = library.open(PATH, map_size=1 << 28)

    def write(self, writes: Writes) -> None:
        with self.db.begin(write=True) as transaction:
            apply(transaction, writes)

    def read(self) -> Entries:
        with self.db.begin() as transaction:
            return list(transaction.cursor())


class LevelDb(Store):
    LIBRARY = "plyvel"

    def __init__(self, library: Any) -> None:
        self.db = library.DB(PATH, create_if_missing=True, write_buffer_size=BUFFER)

    def write(self, writes: Writes) -> None:
        with self.db.write_batch(transaction=True, sync=True) as batch:
            apply(batch, writes)

    def read(self) -> Entries:
        return list(self.db)


class DuckDb(Store):
    LIBRARY = "duckdb"

    def __init__(self, library: Any) -> None:
        self.db = library.connect(PATH, config={"checkpoint_threshold": "1MB", "threads": 1})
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


class RocksDb(Store):
    LIBRARY = "librocksdb.so.7.8"

    def __init__(self, library: Any) -> None:
        self.library = library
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

    def close(self) -> None:
        self.call("close", self.db)


class Tantivy(Store):
    LIBRARY = "tantivy"

    def __init__(self, library: Any) -> None:
        self.library = library
        schema = library.SchemaBuilder()
        schema.add_text_field("key", stored=True, tokenizer_name="raw")
        schema.add_bytes_field("value", stored=True, indexed=False)
        os.makedirs(PATH, exist_ok=True)
        parent = os.open(os.path.dirname(PATH), os.O_RDONLY)
        os.fsync(parent)
        os.close(parent)
        self.db = library.Index(schema.build(), PATH)
        self.db.config_reader("manual")
        self.writer = self.db.writer(15_000_000, 1)

    def put(self, key: bytes, value: bytes) -> None:
        self.delete(key)
        document = self.library.Document(key=key.decode())
        document.add_bytes("value", value)
        self.writer.add_document(document)

    def delete(self, key: bytes) -> None:
        self.writer.delete_documents_by_term("key", key.decode())

    def write(self, writes: Writes) -> None:
        with nullcontext() if "--no-rollback" in sys.argv else undone_by(self.writer.rollback):
            apply(self, writes)
            self.writer.commit()

    def read(self) -> Entries:
        self.db.reload()
        searcher = self.db.searcher()
        hits = searcher.search(self.library.Query.all_query(), searcher.num_docs + 1).hits
        documents = (searcher.doc(address) for _, address in hits)
        return [(document["key"][0].encode(), bytes(document["value"][0])) for document in documents]

    def close(self) -> None:
        self.writer.wait_merging_threads()


class Turso(Store):
    LIBRARY = "turso"

    def __init__(self, library: Any) -> None:
        self.db = library.connect(PATH, isolation_level=None)
        self.db.execute("pragma synchronous = full")
        self.db.execute("create table if not exists entries (key blob primary key, value blob)")

    def put(self, key: bytes, value: bytes) -> None:
        self.db.execute("insert or replace into entries values (?, ?)", [key, value])

    def delete(self, key: bytes) -> None:
        self.db.execute("delete from entries where key = ?", [key])

    def write(self, writes: Writes) -> None:
        with undone_by(self.db.rollback):
            self.db.execute("begin")
            apply(self, writes)
            self.db.execute("commit")

    def read(self) -> Entries:
        return list(self.db.execute("select key, value from entries").fetchall())


class Ladybug(Store):
    LIBRARY = "ladybug"

    def __init__(self, library: Any) -> None:
        # By default, it refuses to open if the last record of its log is torn.
        self.db = library.Database(PATH, buffer_pool_size=1 << 28, max_db_size=1 << 30, max_num_threads=1,
                                   checkpoint_threshold=BUFFER, throw_on_wal_replay_failure=False)
        self.connection = library.Connection(self.db)
        self.connection.execute("create node table if not exists Entry (name string primary key, value string)")

    def put(self, key: bytes, value: bytes) -> None:
        self.connection.execute("merge (e:Entry {name: $k}) set e.value = $v", {"k": key.decode(), "v": value.decode()})

    def delete(self, key: bytes) -> None:
        self.connection.execute("match (e:Entry {name: $k}) delete e", {"k": key.decode()})

    def write(self, writes: Writes) -> None:
        with undone_by(lambda: self.connection.execute("rollback")):
            self.connection.execute("begin transaction")
            apply(self, writes)
            self.connection.execute("commit")

    def read(self) -> Entries:
        return [(key.encode(), value.encode()) for key, value in self.connection.execute("match (e:Entry) return e.name, e.value")]

    def close(self) -> None:
        self.connection.close()
        self.db.close()


@contextmanager
def undone_by(rollback: Callable[[], object]) -> Iterator[None]:
    """Rolls a failed batch back. If that fails too, the process ends, or the next commit might include a part of the batch."""
    try:
        yield
    except Exception:
        try:
            rollback()
        except Exception as error:  # noqa: BLE001 - each library has its own
            if "No active transaction" not in str(error):  # Ladybug has rolled back by itself
                traceback.print_exc()
                os._exit(1)
        raise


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


def close() -> None:
    one_at_a_time.acquire()  # for good: no request may use a closed store
    store.close()


kind: Any = {each.__name__.lower(): each for each in Store.__subclasses__()}[sys.argv[1]]
loaded = kind.load()
fork_here()
store = kind(loaded)
one_at_a_time = threading.Lock()
serve(lambda nodes: True, {"batch writes": batch, "scan": scan}, close=close)
