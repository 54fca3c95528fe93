#!/usr/bin/env python3
"""Shows on a real ext4, without temblor, that a power failure after a purge leaves ZooKeeper without any snapshot.

    sudo unshare -m zookeeper_purge.py path/to/zookeeper.jar [control]

ZooKeeper does not sync its periodic snapshots, and its purge keeps only the last three. `control` syncs them before the purge.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from ext4_image import Ext4Image
from zookeeper_cluster import Cluster, java


def main(folder: Path, jar: str, is_control: bool) -> None:
    disk = Ext4Image(folder / "disk")
    with disk, Cluster(folder, jar, ["snapCount=100", "preAllocSize=256"]) as cluster:
        cluster.start(*cluster.NUMBERS)
        for number in cluster.NUMBERS:
            print(f"at first, server {number} {cluster.outcome(number)}")
        cluster.write(1, 500)
        if is_control:
            subprocess.run(["sync", *disk.path.glob("*/version-2/snapshot.*")], check=True)
        for number in cluster.NUMBERS:
            purge = [*java(jar), "org.apache.zookeeper.server.PurgeTxnLog", str(cluster.data(number)), "-n", "3"]
            subprocess.run(purge, check=True, capture_output=True)
        # Syncing the log commits ext4's journal, and so the deletions.
        cluster.write(1, 100)
        disk.cut_power()
        cluster.kill_all()
        disk.restore_power()
        cluster.start(*cluster.NUMBERS)
        for number in cluster.NUMBERS:
            print(f"after the power failure, server {number} {cluster.outcome(number)}")


if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["control"]):
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as scratch:
    main(Path(scratch), sys.argv[1], len(sys.argv) > 2)
