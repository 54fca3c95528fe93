#!/usr/bin/env python3
"""nats_missing_key.py NATS_SERVER [control]: shows without temblor that an encrypted server can fail to start after a kill.

strace kills it between the creation of a block of its metadata log and that of the block's key. With `control`, it kills it
before both. The servers listen on the loopback interface."""

import subprocess
import sys
import time

from nats_cluster import running_cluster

with running_cluster(settings="jetstream { key: secret }") as cluster:
    cluster.create_stream("a")
    time.sleep(2)  # until c has the stream
    cluster.kill("c")
    # When it restarts, the server compacts this log and begins a new block.
    blocks = cluster.folder / "c/jetstream/$SYS/_js_/_meta_/msgs"
    number = max(int(block.stem) for block in blocks.glob("*.blk")) + 1
    target = blocks / (f"{number}.blk" if "control" in sys.argv else f"{number}.key.tmp")
    strace = ["strace", "-D", "-f", "-o", "/dev/null", "-P", str(target), "-e", "inject=openat:signal=KILL"]
    cluster.start("c", wrapper=strace)
    cluster.servers["c"].wait(60)
    print("after the kill:", sorted(file.name for file in blocks.iterdir()))
    for attempt in (1, 2):
        cluster.start("c")
        try:
            cluster.servers["c"].wait(8)
        except subprocess.TimeoutExpired:
            print(f"start {attempt} succeeds:", cluster.replica("c"))
            break
        print(f"start {attempt} fails:", (cluster.folder / "c.log").read_text().splitlines()[-1])
