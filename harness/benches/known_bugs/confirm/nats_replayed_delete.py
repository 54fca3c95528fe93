#!/usr/bin/env python3
"""nats_replayed_delete.py NATS_SERVER [control]: shows without temblor that a failed delete removes a later message after a kill.

With `control`, the server is shut down instead. The servers listen on the loopback interface."""

import sys
import time

from nats_cluster import NAMES, running_cluster

with running_cluster() as cluster:
    leader = cluster.create_stream("a")
    follower = next(name for name in NAMES if name != leader)
    print("delete message 3:", cluster.stream_api(leader, "MSG.DELETE", seq=3)["error"]["description"])
    print("acknowledged:", [cluster.request(leader, "log", "kept")["seq"] for _ in range(3)])
    time.sleep(2)  # until the follower has applied them
    if "control" in sys.argv:
        cluster.shut_down(follower)
    else:
        cluster.kill(follower)
    cluster.start(follower)
    time.sleep(8)
    print(f"readable while {leader} leads:", cluster.readable(leader))
    cluster.stream_api(leader, "LEADER.STEPDOWN", placement={"preferred": follower})
    time.sleep(3)
    leader = cluster.request(leader, "$JS.API.STREAM.INFO.S")["cluster"]["leader"]
    print(f"readable while {leader} leads:", cluster.readable(leader))
