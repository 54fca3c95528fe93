#!/usr/bin/env python3
"""A set on one node: store.py WAY. Each way of keeping it on a disk is correct, or has one mistake."""

import ctypes
import json
import mmap
import os
import sys
import zlib
from collections.abc import Callable
from pathlib import Path

way = sys.argv[1]
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
RECORD = 512
SNAPSHOT_EVERY = {"renames": 1, "rename-unsynced": 1, "compacts": 4, "cuts-first": 4}.get(way, 0)


def sync_directory() -> None:
    directory = os.open(".", os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)


def record(element: int) -> bytes:
    text = b"%*d" % (RECORD - 8, element)
    return text + b"%08x" % zlib.crc32(text)


def recover() -> tuple[set[int], int]:
    """The elements, and the end of the log. Only its last record may be incomplete."""
    snapshot = Path("snapshot")
    found = set(json.loads(snapshot.read_text())) if snapshot.exists() else set()
    data = os.pread(log, os.fstat(log).st_size, 0)
    records = [data[at : at + RECORD] for at in range(0, len(data.rstrip(b"\0")), RECORD)]
    for number, each in enumerate(records):
        if way == "trusts-files":
            found |= {int(each[:-8])} if each[:-8].strip().isdigit() else set()
        elif each[-8:] == b"%08x" % zlib.crc32(each[:-8]):
            found.add(int(each[:-8]))
        elif way == "retries-fsync":
            continue
        elif number + 1 < len(records) or len(each) == RECORD and 0 not in each:
            sys.exit("the log is damaged")
        else:
            return found, number * RECORD
    return found, len(records) * RECORD


def snapshot() -> None:
    global end
    if way == "cuts-first":
        os.ftruncate(log, 0)
    with open("snapshot.new", "w") as file:
        json.dump(sorted(elements), file)
        file.flush()
        os.fsync(file.fileno())
    os.replace("snapshot.new", "snapshot")
    if way != "rename-unsynced":
        sync_directory()
    if end > 0:
        os.ftruncate(log, 0)
        end = 0


def fsync_again() -> None:
    try:
        os.fsync(log)
    except OSError:
        os.fsync(log)


def add(element: int) -> None:
    global end
    elements.add(element)
    if way == "msync":
        mapped[end : end + RECORD] = record(element)
        end += RECORD
        mapped.flush()
    elif way == "mapped-sync":
        mapped[end : end + RECORD] = record(element)
        end += RECORD
        os.sync()
    elif SNAPSHOT_EVERY != 1:
        if os.pwrite(log, record(element), end) < RECORD:
            sys.exit("the disk is full")
        end += RECORD
        SYNCS.get(way, lambda: os.fdatasync(log))()
    if SNAPSHOT_EVERY and len(elements) % SNAPSHOT_EVERY == 0:
        snapshot()


SYNCS: dict[str, Callable[[], object]] = {
    "no-fsync": lambda: None,
    "acknowledges-first": lambda: None,
    "o-sync": lambda: None,
    "retries-fsync": fsync_again,
    "sync": os.sync,
    "syncfs": lambda: ctypes.CDLL(None).syncfs(log),
}
log = os.open("log", os.O_RDWR | os.O_CREAT | (os.O_SYNC if way == "o-sync" else 0))
elements, end = recover()
if way in ("msync", "mapped-sync"):
    os.ftruncate(log, 1 << 20)
    mapped = mmap.mmap(log, 1 << 20)
# What an earlier life wrote but did not sync is about to be served.
os.fsync(log)
if way != "forgets-directory":
    sync_directory()
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    if body["type"] == "add":
        add(body["element"])
    elif body["type"] == "read":
        reply["value"] = sorted(elements)
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
    if way == "acknowledges-first":
        os.fdatasync(log)
