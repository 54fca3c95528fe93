#!/usr/bin/env python3
"""etcd_first_start.py ETCD: shows without temblor how a member crashes after a disk fault in its first start. Needs strace.

First, the sync of the log's parent directory fails. Then the member is killed before it syncs the four pages of its new database,
and this script leaves only some of them, as a torn write would.
"""

import os
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from subprocess import TimeoutExpired

from etcd_cluster import Cluster

PAGE = 4096


def start_with_fault(cluster: Cluster, path: Path, fault: str) -> str:
    # With -D, etcd stays the child of this script.
    cluster.command = ["strace", "-D", "-f", "-o", "/dev/null", "-P", str(path), "-e", f"inject={fault}", sys.argv[1]]
    return start(cluster)


def start(cluster: Cluster) -> str:
    """Starts one member, and returns its crash or its state after five seconds."""
    cluster.start("a")
    with suppress(TimeoutExpired):
        status = cluster.members["a"].wait(5)
        crashes = (line for line in cluster.log("a").splitlines() if line.startswith(("panic:", "fatal error:")))
        return next(crashes, f"exit status {status}")
    return "running"


def fail_sync(cluster: Cluster) -> str:
    return start_with_fault(cluster, cluster.folder / "a/etcd/member", "fsync:error=EIO")


def tear_database(cluster: Cluster, pages_written: int, size_in_pages: int) -> str:
    database = cluster.folder / "a/etcd/member/snap/db"
    start_with_fault(cluster, database, "fdatasync:signal=KILL")
    if database.stat().st_size != 4 * PAGE:
        sys.exit("etcd was not killed at the first sync of its database")
    os.truncate(database, pages_written * PAGE)
    os.truncate(database, size_in_pages * PAGE)
    cluster.command = [sys.argv[1]]
    return start(cluster)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder), []) as cluster:
        print("a failed sync:", fail_sync(cluster))
    # The last one is the control.
    for written, size in [(1, 1), (2, 2), (2, 4), (4, 4)]:
        with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder), []) as cluster:
            print(f"{written} of {size} pages are written:", tear_database(cluster, written, size))


main()
