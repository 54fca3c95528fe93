"""A store with a synced log of writes, and one piece of damage: store.py DAMAGE N.

The damage strikes if the store starts with a particular number of writes: the first one from N on at which it changes the data.
"""

import json
import os
import sys
import threading
from collections.abc import Iterator
from typing import Any

from adapter import expect, fork_here, serve

# Each write puts or deletes some keys. The elements of `appends` are keys without a value of their own.
Write = list[tuple[Any, Any]]
ELEMENT = "element"
# A closed loop has no pace, so this many writes stand for a second.
WRITES_OF_SECOND = 5


def data(log: list[Write]) -> tuple[dict[Any, Any], list[Any]]:
    pairs = [pair for write in log for pair in write]
    entries = {key: value for key, value in dict(pairs).items() if value not in (None, ELEMENT)}
    return entries, [key for key, value in pairs if value == ELEMENT]


def candidates(damage: str, log: list[Write]) -> Iterator[list[Write]]:
    kept = {"last-write": -1, "last-second": -WRITES_OF_SECOND, "everything": 0, "old-state": len(log) // 2}
    if damage in kept:
        yield log[: kept[damage]]
    for at, write in enumerate(log):
        if damage == "delete-undone":
            yield [*log[:at], [pair for pair in write if pair[1] is not None], *log[at + 1 :]]
        elif damage == "middle-write" and at + 1 < len(log):
            yield log[:at] + log[at + 1 :]
        elif damage == "applied-twice":
            yield [*log, write]


def damaged(damage: str, log: list[Write]) -> list[Write] | None:
    return next((other for other in candidates(damage, log) if data(other) != data(log)), None)


def recover(damage: str, first: int) -> list[Write]:
    """Reads the log without a torn end, and writes it anew."""
    log = []
    if os.path.exists("log"):
        with open("log", "rb") as file:
            for line in file:
                if not line.endswith(b"\n") or b"\0" in line:
                    break
                log.append(json.loads(line))
    is_due = len(log) >= first and all(damaged(damage, log[:count]) is None for count in range(first, len(log)))
    if is_due and (other := damaged(damage, log)) is not None:
        log = other
    with open("log.new", "w") as new:
        new.writelines(json.dumps(write) + "\n" for write in log)
        new.flush()
        os.fsync(new.fileno())
    os.replace("log.new", "log")
    os.fsync(os.open(".", os.O_RDONLY))
    return log


fork_here()
os.chdir(os.environ["TEMBLOR_DATA_DIR"])
writes, lock = recover(sys.argv[1], int(sys.argv[2])), threading.RLock()
descriptor = os.open("log", os.O_WRONLY | os.O_APPEND)


def store(write: Write) -> None:
    with lock:
        os.write(descriptor, json.dumps(write).encode() + b"\n")
        os.fsync(descriptor)
        writes.append(write)


def cas(key: int, old: int, new: int) -> None:
    with lock:
        expect(old, data(writes)[0].get(key))
        store([(key, new)])


handlers = {
    "batch writes": store,
    "scan": lambda: {"entries": data(writes)[0]},
    "read key": lambda key: {"value": data(writes)[0].get(key)},
    "write key value": lambda key, value: store([(key, value)]),
    "delete key": lambda key: store([(key, None)]),
    "cas key from to": cas,
    "add element": lambda element: store([(element, ELEMENT)]),
    "read": lambda: {"value": data(writes)[1]},
}
serve(lambda nodes: True, handlers)
