#!/usr/bin/env python3
"""etcd_compacted_range.py ETCD [control]: shows without temblor that one transaction makes the members of a healthy cluster diverge.

The transaction reads at a compacted revision, and writes a key. With `control`, it reads at the current revision.
The members listen on the loopback interface."""

import sys
import tempfile
from pathlib import Path

from etcd_cluster import NAMES, Cluster

OLD, NEW = "b2xk", "bmV3"  # two keys, in Base64

with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory), [sys.argv[1]]) as cluster:
    for member in NAMES:
        cluster.start(member)
    for _ in range(3):
        cluster.call("a", "kv/put", key=OLD)
    cluster.call("a", "kv/compaction", revision=4)
    read = {"key": OLD, "revision": 0 if "control" in sys.argv else 2}
    reply = cluster.call("a", "kv/txn", success=[{"request_range": read}, {"request_put": {"key": NEW}}])
    print("the transaction:", reply if isinstance(reply, str) else "succeeded")
    cluster.print_reads(key=NEW)
