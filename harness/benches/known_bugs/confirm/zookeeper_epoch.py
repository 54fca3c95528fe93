#!/usr/bin/env python3
"""Shows without temblor that ZooKeeper never starts again after a kill between storing a snapshot and its epoch. Needs strace.

    zookeeper_epoch.py path/to/zookeeper.jar

A server gets a snapshot of a newer epoch, and is killed before one of its calls on currentEpoch.tmp. The kill before `fsync` is
the control: the file has its content by then.
"""

import sys
import tempfile
from pathlib import Path

from zookeeper_cluster import Cluster


def kill_before(call: str, folder: Path, jar: str) -> str:
    with Cluster(folder, jar, ["snapshotSizeFactor=-1"]) as cluster:
        cluster.start(*cluster.NUMBERS)
        cluster.write(3, 1)
        cluster.kill_all()
        cluster.start(1, 2)
        # The leader keeps only 500 changes in memory.
        cluster.write(1, 600)
        file = f"{cluster.data(3)}/version-2/currentEpoch.tmp"
        cluster.start(3, wrapper=["strace", "-f", "-P", file, "-e", f"inject={call}:signal=KILL"])
        if cluster.write(3, 1):
            sys.exit(f"the server was not killed at {call}")
        cluster.start(3)
        return cluster.outcome(3)


if len(sys.argv) != 2:
    sys.exit(__doc__)
for name in ("openat", "write", "fsync"):
    with tempfile.TemporaryDirectory() as scratch:
        print(f"after a kill before {name}, the server {kill_before(name, Path(scratch), sys.argv[1])}")
