#!/usr/bin/env python3
"""Shows on a real ext4, without temblor, that a power failure after a purge leaves ZooKeeper without any snapshot.

    sudo unshare -m zookeeper_purge.py path/to/zookeeper.jar [interrupted] [control]

ZooKeeper does not sync its periodic snapshots, and its purge keeps only the last three. `control` syncs them before the purge.
With `interrupted`, strace kills one server's purge after it has deleted the logs, but before it deletes the old snapshots. That
server then starts from an old snapshot, and lacks the changes of the deleted logs.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from ext4_image import Ext4Image
from zookeeper_cluster import Cluster, Session, java

ZNODES = 500


def purge(cluster: Cluster, number: int, is_interrupted: bool) -> None:
    command = [*java(cluster.jar), "org.apache.zookeeper.server.PurgeTxnLog", str(cluster.data(number)), "-n", "3"]
    if is_interrupted:
        snapshots = [f"--trace-path={file}" for file in cluster.data(number).glob("version-2/snapshot.*")]
        command = ["strace", "-f", *snapshots, "-e", "inject=unlink,unlinkat:signal=KILL", *command]
    subprocess.run(command, check=not is_interrupted, capture_output=True)


def describe(cluster: Cluster, number: int) -> str:
    outcome = cluster.outcome(number)
    if outcome != "serves":
        return outcome
    with cluster.connect(number) as connection:
        children = Session(connection).count_children("/")
    return f"serves {children - 1} of {ZNODES} znodes"  # apart from /zookeeper


def main(folder: Path, jar: str, is_interrupted: bool, is_control: bool) -> None:
    disk = Ext4Image(folder / "disk")
    with disk, Cluster(folder, jar, ["snapCount=100", "preAllocSize=256"]) as cluster:
        cluster.start(*cluster.NUMBERS)
        for number in cluster.NUMBERS:
            print(f"at first, server {number} {cluster.outcome(number)}")
        # The snapshot of the first start is long on the disk in production.
        subprocess.run(["sync", "--file-system", disk.path], check=True)

        with cluster.connect(1) as connection:
            session = Session(connection)
            for name in range(ZNODES):
                session.create(f"/{name}", b"v")
        if is_control:
            subprocess.run(["sync", *disk.path.glob("*/version-2/snapshot.*")], check=True)
        for number in [3] if is_interrupted else cluster.NUMBERS:
            purge(cluster, number, is_interrupted)
        # Syncing the log commits ext4's journal, and so the deletions.
        cluster.write(1, 100)

        disk.cut_power()
        cluster.kill_all()
        disk.restore_power()
        cluster.start(*cluster.NUMBERS)
        for number in cluster.NUMBERS:
            print(f"after the power failure, server {number} {describe(cluster, number)}")


if len(sys.argv) < 2 or not {"interrupted", "control"}.issuperset(sys.argv[2:]):
    sys.exit(__doc__)
with tempfile.TemporaryDirectory() as scratch:
    main(Path(scratch), sys.argv[1], "interrupted" in sys.argv, "control" in sys.argv)
