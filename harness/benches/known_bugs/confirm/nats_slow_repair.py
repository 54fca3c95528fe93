#!/usr/bin/env python3
"""nats_slow_repair.py NATS_SERVER [COUNT]: shows without temblor that a former leader needs seconds for each uncommitted message.

The leader gets COUNT messages while it has no followers: 30 by default, and 0 as a control.
The servers listen on the loopback interface."""

import sys
import time

from nats_cluster import NAMES, publication, running_cluster

COUNT = int(sys.argv[2]) if len(sys.argv) > 2 else 30
WAIT = 600  # seconds

with running_cluster() as cluster:
    leader = cluster.create_stream("a")
    followers = [name for name in NAMES if name != leader]
    for name in followers:
        cluster.kill(name)
    with cluster.connection(leader) as link:
        for _ in range(COUNT):
            link.sendall(publication("log", "uncommitted").encode())
            time.sleep(0.02)  # so that each gets its own entry in the log
    cluster.kill(leader)

    for name in followers:
        cluster.start(name)
    for _ in range(COUNT + 70):
        last = cluster.request(followers[0], "log", "committed")["seq"]
    cluster.start(leader)
    begun = time.monotonic()
    while cluster.replica(leader).get("last_seq") != last and time.monotonic() < begun + WAIT:
        time.sleep(1)
    has = cluster.replica(leader).get("last_seq")
    print(f"after {time.monotonic() - begun:.0f} s, the former leader has {has} of {last} messages")
