#!/usr/bin/env python3
"""Shows on a real ext4, without temblor, that a kill and a later power failure leave a gap in ZooKeeper's log. Needs strace.

    sudo unshare -m zookeeper_log_gap.py path/to/zookeeper.jar [control]

A server is killed before it syncs a change. It reads that change at its restart, and continues in a new file without syncing the
old one. `control` syncs it after the kill.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from ext4_image import Ext4Image
from zookeeper_cluster import Cluster


def main(folder: Path, jar: str, is_control: bool) -> None:
    disk = Ext4Image(folder / "disk")
    with disk, Cluster(folder, jar, ["preAllocSize=256"]) as cluster:
        cluster.start(2, 3)
        cluster.write(3, 1)
        cluster.start(1, wrapper=["strace", "-f", "-e", "trace=fdatasync", "-e", "inject=fdatasync:signal=KILL:when=20"])
        if cluster.write(1, 400):
            sys.exit("the server was not killed")
        if is_control:
            subprocess.run(["sync", *cluster.data(1).glob("version-2/log.*")], check=True)
        cluster.start(1)
        print(f"after the kill, the server {cluster.outcome(1)}")
        cluster.write(1, 50)
        disk.cut_power()
        cluster.kill_all()
        disk.restore_power()
        cluster.start(*cluster.NUMBERS)
        print(f"after the power failure, the server {cluster.outcome(1)}")


if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["control"]):
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as scratch:
    main(Path(scratch), sys.argv[1], len(sys.argv) > 2)
