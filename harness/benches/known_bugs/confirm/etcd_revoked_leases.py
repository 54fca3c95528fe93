#!/usr/bin/env python3
"""Shows without temblor that a former leader revokes leases which the new leader keeps renewing.

    ./etcd_revoked_leases.py ETCD [control]

A leader revokes 16 expired leases at a time, and checks its leadership at most once for all of them. With `control`,
there are only 16 leases, so no revocation is left when it has stepped down.
"""

import signal
import sys
import tempfile
import time
from pathlib import Path

from etcd_cluster import NAMES, Cluster

LEASES = 16 if "control" in sys.argv else 40
TTL_S = 4
# A revocation times out after 7 s.
WATCH_S = 15


def find_leader(cluster: Cluster, names: list[str]) -> str:
    for _ in range(600):
        for name in names:
            status = cluster.call(name, "maintenance/status")
            if status.get("leader") == status["header"]["member_id"]:
                return name
        time.sleep(0.1)
    sys.exit("no member became the leader")


def renew(cluster: Cluster, name: str, lease: str) -> bool:
    reply = cluster.call(name, "lease/keepalive", ID=lease)
    return int(reply["result"].get("TTL", 0)) > 0


def expire_without_majority(cluster: Cluster, leader: str, followers: list[str]) -> list[str]:
    """Lets leases expire at a leader that can't commit their revocation, and pauses it. Returns their ids."""
    leases = [cluster.call(leader, "lease/grant", TTL=TTL_S)["ID"] for _ in range(LEASES)]
    for lease in leases:
        renew(cluster, leader, lease)

    # The leader looks for expired leases every 0.5 s, and steps down 1 to 2 s after it has lost its followers.
    time.sleep(TTL_S - 0.2)
    for name in followers:
        cluster.kill(name)
    time.sleep(0.9)
    cluster.members[leader].send_signal(signal.SIGSTOP)
    return leases


def keep_renewing(cluster: Cluster, leader: str, leases: list[str]) -> None:
    renewed: dict[str, float] = {}
    ages = []
    end = time.monotonic() + WATCH_S
    while time.monotonic() < end:
        for lease in list(leases):
            asked = time.monotonic()
            if renew(cluster, leader, lease):
                renewed[lease] = asked
                continue
            leases.remove(lease)
            if lease in renewed:
                ages.append(time.monotonic() - renewed[lease])
        time.sleep(0.2)

    print(f"{leader} renewed {len(renewed)} leases of {TTL_S} s, and {len(ages)} of them were revoked all the same")
    if ages:
        print(f"each was gone at most {max(ages):.2f} s after its last renewal")


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder), [sys.argv[1]]) as cluster:
        for name in NAMES:
            cluster.start(name)
        old_leader = find_leader(cluster, NAMES)
        followers = [name for name in NAMES if name != old_leader]
        leases = expire_without_majority(cluster, old_leader, followers)

        for name in followers:
            cluster.start(name)
        new_leader = find_leader(cluster, followers)
        cluster.members[old_leader].send_signal(signal.SIGCONT)
        keep_renewing(cluster, new_leader, leases)


main()
