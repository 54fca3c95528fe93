#!/usr/bin/env python3
"""Shows without temblor that a member loses committed writes if its power fails after it has applied the leader's snapshot.

    sudo unshare -m ./etcd_snapshot_rename.py ETCD [control]

Member c runs on a real ext4. With `control`, this script syncs the directory of c's database before the power fails.
"""

import os
import sys
import tempfile
from base64 import b64encode
from pathlib import Path

from etcd_cluster import NAMES, Cluster
from ext4_image import Ext4Image

KEYS = 30


def put_keys(cluster: Cluster, prefix: str) -> None:
    for number in range(KEYS):
        cluster.call("a", "kv/put", key=b64encode(f"{prefix}{number}".encode()).decode())


def fail_after_snapshot(cluster: Cluster, disk: Ext4Image) -> None:
    for name in NAMES:
        cluster.start(name)
    put_keys(cluster, "before")
    cluster.kill("c")
    put_keys(cluster, "while c is down")
    cluster.start("c")
    cluster.wait_for_log("c", "closed old backend file")
    if "control" in sys.argv:
        folder = os.open(disk.path / "etcd/member/snap", os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)
    disk.cut_power()
    cluster.kill("c")
    disk.restore_power()
    cluster.start("c")
    cluster.print_reads(key="AA==", range_end="AA==")


def main() -> None:
    # With these settings, a few writes are enough for c to need a snapshot.
    command = [sys.argv[1], "--snapshot-count=10", "--experimental-snapshot-catchup-entries=5"]
    with tempfile.TemporaryDirectory() as folder:
        disk = Ext4Image(Path(folder, "c"))
        with disk, Cluster(Path(folder), command) as cluster:
            fail_after_snapshot(cluster, disk)


main()
