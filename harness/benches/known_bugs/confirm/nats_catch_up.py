#!/usr/bin/env python3
"""nats_catch_up.py NATS_SERVER [empty] [control]: shows without temblor that two of three servers can be left without a stream leader.

A replica acknowledges a message while it is still catching up, and then the leader dies. With `empty`, the replica has missed
the whole stream instead. With `control`, it catches up first.
The servers listen on the loopback interface."""

from __future__ import annotations

import signal
import sys
import time

from nats_cluster import NAMES, Cluster, publication, running_cluster

BATCHES, BATCH = 150, 2_000


def interrupt_catch_up(cluster: Cluster) -> tuple[str, str]:
    """Returns the stream's leader, which is down, and the server that has all its messages but the last."""
    leader = cluster.create_stream("a")
    follower, laggard = (name for name in NAMES if name != leader)
    cluster.kill(laggard)
    for _ in range(BATCHES):  # enough for the leader to compact its log
        cluster.request(leader, "log", "last", before=publication("log", "x" * 500) * BATCH)
    assert cluster.leader_seen_by(leader) == leader, "the leader has changed; try again"
    cluster.kill(follower)
    cluster.start(laggard)
    print(f"with {follower} down and {laggard} catching up:", cluster.request(leader, "log", "new"))
    time.sleep(30 if "control" in sys.argv else 0)
    cluster.kill(leader)
    cluster.start(follower)
    return leader, follower


def leave_replica_empty(cluster: Cluster) -> tuple[str, str]:
    """Returns the stream's leader, which is down, and the only other server that has its messages."""
    cluster.request("a", "$JS.API.INFO")
    time.sleep(5)  # until the servers know each other
    cluster.servers["c"].send_signal(signal.SIGSTOP)
    leader = cluster.create_stream("a")
    cluster.kill("c")
    if "control" in sys.argv:
        cluster.start("c")
        time.sleep(30)
        cluster.kill("c")
    cluster.kill(leader)
    cluster.start("c")
    return leader, "b" if leader == "a" else "a"


def show(cluster: Cluster) -> None:
    leader, follower = leave_replica_empty(cluster) if "empty" in sys.argv else interrupt_catch_up(cluster)
    begun = time.monotonic()
    reply = cluster.request(follower, "log", "after") or "no acknowledgement"
    print(f"with only {leader} down, after {time.monotonic() - begun:.0f} s: {reply}")
    cluster.start(leader)
    print("with all three:", cluster.request(follower, "log", "in the end"))


with running_cluster() as running:
    show(running)
