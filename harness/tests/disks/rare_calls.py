#!/usr/bin/env python3
"""Calls that tmpfs can't be compared with. Each assertion holds on ext4."""

import ctypes
import errno
import mmap
import os
import time

libc = ctypes.CDLL(None, use_errno=True)
PUNCH, MEGABYTE = 3, 1 << 20


def fails(number, call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno == number
    return False


direct, aligned = os.open("direct", os.O_CREAT | os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, 4096)
assert os.pwrite(direct, aligned, 0) == 4096 == os.preadv(direct, [aligned], 0)
assert fails(errno.EINVAL, os.pwrite, direct, memoryview(aligned)[:3], 0)
assert fails(errno.EINVAL, os.preadv, direct, [aligned], 3)

sparse = os.open("sparse", os.O_CREAT | os.O_RDWR)
for at in (1 << 32, 1 << 39):
    os.posix_fallocate(sparse, at, 4096)
assert os.fstat(sparse).st_blocks == 16
os.posix_fallocate(sparse, 0, MEGABYTE)
assert libc.fallocate(sparse, PUNCH, ctypes.c_long(0), ctypes.c_long(MEGABYTE)) == 0
assert os.fstat(sparse).st_blocks == 16

os.utime(sparse, (5, 7))
assert os.fstat(sparse).st_mtime == 7 and os.fstat(sparse).st_ctime > time.time() - 60
assert libc.syncfs(sparse) == 0
assert libc.syncfs(999) == -1 and ctypes.get_errno() == errno.EBADF
os.unlink("sparse")
print("as on ext4")
