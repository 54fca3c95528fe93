#!/usr/bin/env python3
"""Makes the same seeded random calls in this folder and in /tmp, and compares every result."""

import contextlib
import fcntl
import mmap
import os
import random
import socket
import stat
from collections.abc import Callable

NAMES = ["a", "b", "c", "d", "d/a", "d/b", "d/d", "d/d/a"]


def opened(path: str, act: Callable[[int], object]) -> object:
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT)
    try:
        return act(descriptor), os.fstat(descriptor).st_size
    finally:
        os.close(descriptor)


def mapped(descriptor: int, at: int, data: bytes) -> None:
    with mmap.mmap(descriptor, 0) as memory:
        memory[at % len(memory) : at % len(memory) + 1] = data[:1]


def unlinked(path: str, descriptor: int) -> bytes:
    os.unlink(path)
    os.write(descriptor, b"still open")
    return os.pread(descriptor, 100, 0)


def bound(path: str) -> None:
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind(path)
        server.listen()
        client.connect(path)
    os.unlink(path)


def described(path: str) -> object:
    facts = os.lstat(path)
    return facts.st_mode, facts.st_uid, None if stat.S_ISDIR(facts.st_mode) else (facts.st_size, facts.st_nlink)


def call(chance: random.Random) -> Callable[[], object]:
    one, other = chance.choice(NAMES), chance.choice(NAMES)
    at, data = chance.randrange(20_000), chance.randbytes(chance.randrange(1, 9_000))
    return chance.choice(
        [
            lambda: opened(one, lambda file: os.pwrite(file, data, at)),
            lambda: opened(one, lambda file: os.pread(file, 30_000, at // 8)),
            lambda: opened(one, lambda file: os.ftruncate(file, at)),
            lambda: opened(one, lambda file: os.posix_fallocate(file, at, len(data))),
            lambda: opened(one, lambda file: mapped(file, at, data)),
            lambda: opened(one, lambda file: unlinked(one, file)),
            lambda: opened(one, lambda file: (os.fsync(file), os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED))),
            lambda: opened(one, lambda file: (fcntl.lockf(file, fcntl.LOCK_EX), fcntl.flock(file, fcntl.LOCK_EX))),
            lambda: os.rename(one, other),
            lambda: os.link(one, other, follow_symlinks=False),
            lambda: os.symlink("../nowhere/at/all", one),
            lambda: os.readlink(one),
            lambda: os.unlink(one),
            lambda: os.mkdir(one),
            lambda: os.rmdir(one),
            lambda: os.chmod(one, 0o700 | at % 0o77),
            lambda: sorted(os.listdir(one)),
            lambda: described(one),
            lambda: bound(one),
        ]
    )


def results(folder: str) -> list[object]:
    os.mkdir(folder)
    chance, found = random.Random(1), []
    with contextlib.chdir(folder):
        for _ in range(2_000):
            try:
                found.append(call(chance)())
            except (OSError, ValueError) as error:
                found.append(str(error))
    return found


for number, (ours, theirs) in enumerate(zip(results("calls"), results("/tmp/calls"), strict=True)):
    assert ours == theirs, f"call {number}: {str(ours)[:200]} instead of {str(theirs)[:200]}"
with open("/proc/self/mounts") as mounts:
    print(next(line.split()[2] for line in mounts if line.startswith("temblor ")), "behaves like tmpfs")
