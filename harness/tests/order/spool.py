#!/usr/bin/env python3
"""A queue in a shared file: `spool.py pub|sub FILE STORY`. It logs with a plain `print`."""

import io
import itertools
import signal
import sys
import time
from pathlib import Path

part, spool, story = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
spool.touch()
with Path("lives").open("a") as lives:
    lives.write(".")
    life = lives.tell()


def say_goodbye(*_):
    with spool.open("a") as queue:
        print("goodbye", file=queue)
    sys.exit()


def publish():
    if life == 2 and story == "blocked-once":
        return
    if story == "drops-and-stays":
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
    if story == "says-goodbye":
        signal.signal(signal.SIGTERM, say_goodbye)
    for count in range(1, 6) if story == "finishes" else itertools.count(1):
        message = f"{life}-{count}"
        print("sent", message)
        is_lost = {
            "drops": message == "1-3",
            "drops-and-stays": message == "1-3",
            "outbox": count <= 3,
            # The count is only reached after the heal.
            "drops-late": count == 45,
            "times-out": count % 6 == 0,
        }.get(story)
        if life == 2 and story == "refused":
            print("gave up", message)
            time.sleep(0.05)
            continue
        if not is_lost:
            with spool.open("a") as queue:
                print(f"{life}-{count - 3}" if story == "outbox" else message, file=queue)
        print("gave up" if story == "times-out" and count % 3 == 0 else "confirmed", message)
        time.sleep(0.05)


def take_newest_first():
    handled = set()
    while True:
        for message in [message for message in spool.read_text().split("\n")[:-1] if message not in handled][-1:]:
            handled.add(message)
            print("got", message)
        time.sleep(0.08)


def subscribe():
    if story == "newest-first":
        take_newest_first()
    acknowledged = Path("acknowledged")
    acknowledged.touch()
    began = time.time()
    if life > 1 and story in ("deaf", "busy-then-deaf") or life == 2 and story == "deaf-once":
        return
    if life > 1 and story == "tires":
        acknowledged.write_text("." * spool.read_text().count("\n"))
    if life > 1 and story == "slow":
        time.sleep(0.5)

    # This one finds a backlog, and takes all of it at once.
    if life == 1 and story == "timer-prefetches":
        time.sleep(1.5)

    if story == "hoards":
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(print("got 1-3")))

    while True:
        for message in spool.read_text().split("\n")[acknowledged.stat().st_size : -1]:
            if life == 1 and story == "tires" and time.time() > began + 3:
                return
            if message == "goodbye":
                sys.exit()
            # These two have the message in hand until they are killed.
            is_in_hand = message == "1-3" and story in ("sleeps", "computes")
            if not is_in_hand and (story, message) not in (("batches", "1-3"), ("hoards", "1-3")):
                print("got", message)
            with acknowledged.open("a") as marks:
                marks.write(".")
            if is_in_hand and story == "sleeps":
                return
            while is_in_hand:
                pass
            if life == 1 and story == "timer-prefetches":
                acknowledged.write_text("." * spool.read_text().count("\n"))
            if life == 1 and story in ("timer-behind", "timer-prefetches"):
                time.sleep(0.18)
            time.sleep({"batches": 0, "crawls": 0.2, "lags": 0.12}.get(story, 0.02))
        # These two wait for the kill. One that polls may be running just then, which would excuse a loss.
        if life == 1 and story in ("batches", "waits") and acknowledged.stat().st_size > 3:
            return
        if story != "busy-then-deaf":
            time.sleep(0.3 if story == "batches" else 0.01)


if story.startswith("timer"):
    sys.stdout = io.TextIOWrapper(io.BufferedWriter(io.FileIO(1, "w", closefd=False)))
    signal.signal(signal.SIGALRM, lambda *_: sys.stdout.flush())
    signal.setitimer(signal.ITIMER_REAL, 0.4, 0.4)

Path("/run/up").touch()
publish() if part == "pub" else subscribe()
time.sleep(999)
