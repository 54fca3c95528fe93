#!/usr/bin/env python3
"""beanstalkd_compaction.py [BEANSTALKD]: shows without temblor that a kill during a compaction destroys an acknowledged job.

It kills the server at each write of one compaction, and then reads the old jobs. It needs strace, and uses only a Unix socket.
Exits with 1 if a job was lost or changed."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BufferedRWPair
from pathlib import Path

SERVER = sys.argv[1] if len(sys.argv) > 1 else "beanstalkd"
BODIES = [b"job1", b"job2"]
# A start takes two writes. The new job then takes four, and so does the copy of each old one.
WRITES = range(3, 3 + 4 * (1 + len(BODIES)))


@contextmanager
def connected(folder: str, *wrapper: str) -> Iterator[BufferedRWPair]:
    """Starts a server that syncs after each request, and kills it in the end."""
    path = Path(folder, "socket")
    path.unlink(missing_ok=True)
    command = [*wrapper, SERVER, "-l", f"unix:{path}", "-b", folder, "-f0", "-s", "4096"]
    server = subprocess.Popen(command, start_new_session=True)
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            while connection.connect_ex(str(path)) and server.poll() is None:
                time.sleep(0.01)
            with connection.makefile("rwb") as stream:
                yield stream
    finally:
        with suppress(ProcessLookupError):
            os.killpg(server.pid, signal.SIGKILL)
        server.wait()


def ask(stream: BufferedRWPair, request: bytes) -> bytes:
    stream.write(request + b"\r\n")
    stream.flush()
    return stream.readline()


def put(stream: BufferedRWPair, body: bytes) -> bytes:
    return ask(stream, b"put 0 0 60 %d\r\n%s" % (len(body), body))


def peek(stream: BufferedRWPair, job: int) -> bytes | None:
    reply = ask(stream, b"peek %d" % job).split()
    return stream.read(int(reply[2]) + 2)[:-2] if reply[0] == b"FOUND" else None


def bodies_after_kill(write: int) -> list[bytes | None]:
    with tempfile.TemporaryDirectory() as folder:
        with connected(folder) as stream:
            for body in BODIES:
                assert put(stream, body).startswith(b"INSERTED")

        # Each start begins a new file. With three files, the next job sets off a compaction.
        with connected(folder) as stream:
            peek(stream, 1)
        strace = ["strace", "-o", os.devnull, "-e", f"inject=write:signal=KILL:when={write}"]
        with suppress(OSError), connected(folder, *strace) as stream:
            put(stream, b"next")

        with connected(folder) as stream:
            return [peek(stream, job) for job in range(1, len(BODIES) + 1)]


def main() -> None:
    is_damaged = False
    for write in WRITES:
        bodies = bodies_after_kill(write)
        is_damaged |= bodies != BODIES
        print(f"killed at write {write}: {'intact' if bodies == BODIES else bodies}")
    sys.exit(int(is_damaged))


if __name__ == "__main__":
    main()
