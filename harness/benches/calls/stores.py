#!/usr/bin/env python3
"""The adapter of several stores on S3, with their default retries: stores.py NAME NODE. Each read opens the store anew."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from importlib import import_module
from typing import Any

from adapter import CONFLICT, Refused, is_restart, serve

BUCKET = os.environ["S3_BUCKET"]
URI = f"s3://{BUCKET}/store"


class Delta:
    def __init__(self) -> None:
        self.delta, self.arrow = import_module("deltalake"), import_module("pyarrow")

    def create(self) -> None:
        schema = self.arrow.schema([("n", "int64")])
        self.delta.DeltaTable.create(URI, schema, mode="ignore", configuration={"delta.enableChangeDataFeed": "true"})

    def add(self, element: int) -> None:
        try:
            self.delta.write_deltalake(URI, self.arrow.table({"n": [element]}), mode="append")
        except import_module("deltalake.exceptions").CommitFailedError as error:
            # The same class reports a commit that failed for lack of a reply.
            if "concurrent transaction" in str(error):
                raise Refused(str(error), CONFLICT) from error
            raise

    def read(self) -> list[int]:
        # The table shows a file once, however often it was committed. The change feed shows each commit.
        table = self.delta.DeltaTable(URI)
        return self.arrow.table(table.load_cdf(0).read_all())["n"].to_pylist() if table.version() else []


class Slate:
    """One writer. A merge, unlike a put, shows if it is applied twice."""

    def __init__(self) -> None:
        self.slate = import_module("slatedb.uniffi")
        self.db: Any = None
        self.joiner = type("Joiner", (self.slate.MergeOperator,), {"merge": lambda _, key, old, new: (old or b"") + new})()

    def open(self, kind: Any) -> Any:
        builder = kind("store", self.slate.ObjectStore.resolve(f"s3://{BUCKET}"))
        builder.with_merge_operator(self.joiner)
        return asyncio.run(builder.build())

    def create(self) -> None:
        asyncio.run(self.open(self.slate.DbBuilder).shutdown())

    def add(self, element: int) -> None:
        self.db = self.db or self.open(self.slate.DbBuilder)
        try:
            asyncio.run(asyncio.run(self.db.merge(b"list", b"%d " % element)).await_durable())
        except self.slate.Error.Closed:
            self.db = None
            raise

    def read(self) -> list[int]:
        reader = self.open(self.slate.DbReaderBuilder)
        try:
            return [int(word) for word in (asyncio.run(reader.get(b"list")) or b"").split()]
        finally:
            asyncio.run(reader.shutdown())


class Lance:
    def __init__(self) -> None:
        self.lance, self.arrow = import_module("lance"), import_module("pyarrow")

    def create(self) -> None:
        self.lance.write_dataset(self.arrow.schema([("n", "int64")]).empty_table(), URI, mode="overwrite")

    def add(self, element: int) -> None:
        self.lance.write_dataset(self.arrow.table({"n": [element]}), URI, mode="append")

    def read(self) -> list[int]:
        return self.lance.dataset(URI).to_table()["n"].to_pylist()


class Icechunk:
    """The list is an attribute of the root group."""

    def __init__(self) -> None:
        self.ice, self.zarr = import_module("icechunk"), import_module("zarr")
        self.storage = self.ice.s3_storage(bucket=BUCKET, prefix="store", endpoint_url=os.environ["AWS_ENDPOINT_URL"],
                                           region=os.environ["AWS_REGION"], allow_http=True, force_path_style=True, from_env=True)

    def create(self) -> None:
        session = self.ice.Repository.open_or_create(self.storage).writable_session("main")
        self.zarr.group(session.store, overwrite=True, attributes={"list": []})
        session.commit("create")

    def add(self, element: int) -> None:
        session = self.ice.Repository.open(self.storage).writable_session("main")
        attributes = self.zarr.open_group(session.store).attrs
        attributes["list"] = [*attributes["list"], element]
        try:
            session.commit(f"append {element}")
        except self.ice.ConflictError as error:
            raise Refused(str(error), CONFLICT) from error

    def read(self) -> list[int]:
        session = self.ice.Repository.open(self.storage).readonly_session("main")
        return self.zarr.open_group(session.store, mode="r").attrs["list"]


store: Any = {"deltalake": Delta, "slatedb": Slate, "lance": Lance, "icechunk": Icechunk}[sys.argv[1]]()
writing = threading.Lock()


def add(element: int) -> None:
    if not writing.acquire(timeout=2):  # writers that pile up behind a fault would starve each other
        raise Refused("busy")
    try:
        store.add(element)
    finally:
        writing.release()


def is_ready(nodes: list[str]) -> bool:
    if sys.argv[2] == "client1" and not is_restart():  # no request comes before all nodes are ready
        store.create()
    return True


serve(is_ready, {"add element": add, "read": lambda: {"value": store.read()}})
