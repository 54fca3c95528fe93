#!/usr/bin/env python3
"""nats_purge.py NATS_SERVER [control]: shows without temblor that a purge can remove messages above its sequence number.

An earlier purge has to empty the stream although it stops before the last sequence number. With `control`, it covers that one too.
The servers listen on the loopback interface."""

import sys
import time

from nats_cluster import NAMES, running_cluster

with running_cluster() as cluster:
    leader = cluster.create_stream("a")
    for _ in range(4):
        last = cluster.request(leader, "log", "old")["seq"]
    for number in (1, last):
        cluster.stream_api(leader, "MSG.DELETE", seq=number, no_erase=True)
    cluster.stream_api(leader, "PURGE", seq=last + 1 if "control" in sys.argv else last)
    print("acknowledged:", [cluster.request(leader, "log", "new")["seq"] for _ in range(3)])

    # The loss needs no restart. This one repairs a follower, so that the replicas differ afterwards.
    follower = next(name for name in NAMES if name != leader)
    cluster.shut_down(follower)
    cluster.start(follower)
    time.sleep(8)

    cluster.stream_api(leader, "PURGE", seq=last + 2)
    print(f"readable after a purge below {last + 2}:", cluster.readable(leader))
    time.sleep(2)
    for name in NAMES:
        print(name, cluster.replica(name))
