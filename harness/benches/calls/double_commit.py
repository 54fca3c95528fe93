#!/usr/bin/env python3
"""Shows without temblor that deltalake commits an append twice if the reply to its commit is a 500.

It needs `minio`, deltalake and pyarrow. MinIO and a proxy listen on the loopback interface."""

from importlib import import_module

from lost_reply import armed, run


def append_twice() -> None:
    delta, arrow, uri = import_module("deltalake"), import_module("pyarrow"), "s3://test/table"
    delta.write_deltalake(uri, arrow.table({"n": [1]}), configuration={"delta.enableChangeDataFeed": "true"})
    armed.set()
    delta.write_deltalake(uri, arrow.table({"n": [2]}), mode="append")
    feed = arrow.table(delta.DeltaTable(uri).load_cdf(0).read_all())["n"].to_pylist()
    print(f"deltalake {delta.__version__} was given 1 and 2, and its change feed has {sorted(feed)}")


run(append_twice, "If-None-Match")
