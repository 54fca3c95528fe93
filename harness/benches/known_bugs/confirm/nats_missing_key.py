#!/usr/bin/env python3
"""nats_missing_key.py NATS_SERVER [stream] [control]: shows without temblor that a kill can break an encrypted server.

strace kills it between the creation of a block of its metadata log and that of the block's key, and its next start fails. With
`stream`, the block is the first of a new stream, whose replica then stays empty. With `control`, the kill comes before both.
The servers listen on the loopback interface."""

import subprocess
import sys
import time
from pathlib import Path

from nats_cluster import Cluster, running_cluster


def start_until_key(cluster: Cluster, blocks: Path, number: int) -> None:
    """Starts the server c, which is killed when it creates the key of this block."""
    target = blocks / (f"{number}.blk" if "control" in sys.argv else f"{number}.key.tmp")
    strace = ["strace", "-D", "-f", "-o", "/dev/null", "-P", str(target), "-e", "inject=openat:signal=KILL"]
    cluster.start("c", wrapper=strace)


def await_kill(cluster: Cluster, blocks: Path) -> None:
    cluster.servers["c"].wait(60)
    print("after the kill:", sorted(file.name for file in blocks.iterdir()))


def break_metadata_log(cluster: Cluster) -> None:
    cluster.create_stream("a")
    time.sleep(2)  # until c has the stream
    cluster.kill("c")
    # When it restarts, the server compacts this log and begins a new block.
    blocks = cluster.folder / "c/jetstream/$SYS/_js_/_meta_/msgs"
    start_until_key(cluster, blocks, max(int(block.stem) for block in blocks.glob("*.blk")) + 1)
    await_kill(cluster, blocks)

    for attempt in (1, 2):
        cluster.start("c")
        try:
            cluster.servers["c"].wait(8)
        except subprocess.TimeoutExpired:
            print(f"start {attempt} succeeds:", cluster.replica("c"))
            break
        print(f"start {attempt} fails:", (cluster.folder / "c.log").read_text().splitlines()[-1])


def break_stream(cluster: Cluster) -> None:
    cluster.kill("c")
    blocks = cluster.folder / "c/jetstream/$G/streams/S/msgs"
    start_until_key(cluster, blocks, 1)
    cluster.create_stream("a")
    await_kill(cluster, blocks)

    for attempt in (1, 2):
        cluster.kill("c")
        cluster.start("c")
        cluster.request("a", "log", "hello")
        time.sleep(30)
        print(f"30 s after start {attempt}: c has {cluster.replica('c')}, and a has {cluster.replica('a')}")


with running_cluster(settings="jetstream { key: secret }") as running:
    if "stream" in sys.argv:
        break_stream(running)
    else:
        break_metadata_log(running)
