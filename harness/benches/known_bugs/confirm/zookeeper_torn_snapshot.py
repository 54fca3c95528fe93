#!/usr/bin/env python3
"""Shows without temblor that ZooKeeper's leader deletes a persistent znode after it has rejected a torn, compressed snapshot.

    zookeeper_torn_snapshot.py path/to/zookeeper.jar [control]

ZooKeeper does not sync its periodic snapshots. The script simulates a power failure after which the second half of one is zeros.
With `control`, that half is missing instead. All logs and older snapshots are intact.
"""

import os
import random
import sys
import tempfile
from pathlib import Path

from zookeeper_cluster import Cluster, Session

ZNODES = 200
PAGE = 4_096


def tear_latest_snapshot(data: Path, is_control: bool) -> None:
    snapshot = max(data.glob("version-2/snapshot.*.gz"), key=lambda path: int(path.name.split(".")[1], 16))
    size = snapshot.stat().st_size
    os.truncate(snapshot, size // 2 // PAGE * PAGE)
    if not is_control:
        os.truncate(snapshot, size)


def main(folder: Path, jar: str, is_control: bool) -> None:
    with Cluster(folder, jar, ["snapCount=100", "snapshot.compression.method=gz"]) as cluster:
        cluster.start(*cluster.NUMBERS)
        cluster.write(3, 1)
        with cluster.connect(3) as connection:
            session = Session(connection)
            session.create("/data", b"")
            for number in range(ZNODES):
                session.create(f"/data/{number}", random.randbytes(2_000).hex().encode())
        cluster.kill_all()
        tear_latest_snapshot(cluster.data(3), is_control)
        # Of servers with equal logs, the one with the highest number leads.
        cluster.start(2, 3)
        for number in (2, 3):
            cluster.write(number, 1)
            with cluster.connect(number) as connection:
                print(f"server {number} has {Session(connection).count_children('/data')} of {ZNODES} acknowledged znodes")


if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["control"]):
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as scratch:
    main(Path(scratch), sys.argv[1], len(sys.argv) > 2)
