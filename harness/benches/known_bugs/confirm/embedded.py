"""A server around an embedded store, for real_ext4.py.

With DuckDB, each request commits a row. With the other libraries, each request creates a store, so that crashes hit first starts.
"""

import importlib
import socket
import sys
from pathlib import Path
from typing import Any

name, port = sys.argv[1], int(sys.argv[2])
library = importlib.import_module(name)


def open_store(path: str) -> Any:
    if name == "plyvel":
        return library.DB(path, create_if_missing=True)
    if name == "ladybug":
        return library.Database(path, buffer_pool_size=1 << 26, max_db_size=1 << 30)
    if name == "turso":
        connection = library.connect(path, isolation_level=None)
        connection.execute("pragma synchronous = full")
    else:
        connection = library.connect(path)
    connection.execute("create table if not exists entries (value text)")
    return connection


stores = sorted(path.name for path in Path().glob("*.store"))
for store in stores:
    open_store(store).close()
duckdb = open_store("rows") if name == "duckdb" else None
with socket.create_server(("127.0.0.1", port)) as listener:
    while True:
        with listener.accept()[0] as client:
            while client.recv(1):
                if duckdb:
                    duckdb.execute("insert into entries values (?)", ["v" * 10_000])
                else:
                    stores.append(f"{len(stores)}.store")
                    open_store(stores[-1]).close()
                client.sendall(b"+")
