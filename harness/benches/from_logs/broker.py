#!/usr/bin/env python3
"""A broker and its clients, with at most one flaw: `broker.py server|publisher|subscriber|truth KEY=VALUE...`.

`mode` is `live`, `durable`, `queue`, or `group` for a queue whose topics each have one consumer at a time.
`sends` says how a publisher logs: `before` it sends and retries, `after` the
acknowledgement, or with `outcomes`. `truth` exits with 1 if the journal shows a broken promise. With `habit=priorities`,
a queue hands out its newest message first, to workers that can't keep up.

    drops       the server acknowledges its message number `at`, and discards it
    forgets     the server keeps its messages only in memory
    swaps       the server puts its message number `at` behind a later one of the same publisher
    acks-first  a subscriber acknowledges a message, and handles it a moment later
    deaf        a subscriber never gets a message again once it has been restarted, or has lost its connection
    pretends    a publisher takes a failed send for a success
    blocks      a publisher hangs at its first failed send
    late        the server confirms a live subscription a second before it takes effect
    misroutes   a subscriber gets its message number `at` under the other topic
    refuses     the server refuses every message once it has been restarted
"""

import itertools
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from common import (
    FLAW,
    HABIT,
    NAME,
    SETTINGS,
    Connection,
    Entry,
    Log,
    count_life,
    read_journal,
    record,
    serve,
    start_slowly,
)

MODE = SETTINGS["mode"]
GROUPS = ["shop/orders", "shop/news"]
SEND_INTERVAL_S = 0.04
POLL_S = 0.2
# How long a worker keeps a message of the queue to itself.
LEASE_S = 1.0
# How long `acks-first` keeps a message in memory.
HOLD_S = 0.3
LATE_S = 1.0
# How long a worker takes for a message, if it can't keep up.
WORK_S = 0.06
# The messages of the last seconds may still be on their way.
IN_FLIGHT_S = 2.0


class Server:
    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.messages: list[str] = []
        self.acknowledged: set[tuple[str, str]] = set()
        self.leases: dict[str, float] = {}
        # By topic: its consumer, and until when that keeps it.
        self.owners: dict[str, tuple[str, float]] = {}
        self.received = 0
        self.refuses = FLAW == "refuses" and count_life() > 1
        self.held: str | None = None
        self.store = Path("store")
        self.store.touch()
        for line in self.store.read_text().splitlines():
            self.apply(line.split())

    def apply(self, change: list[str]) -> None:
        if change[0] == "add":
            self.messages.append(change[1])
        else:
            self.acknowledged.add((change[1], change[2]))

    def commit(self, *change: str) -> None:
        if FLAW != "forgets":
            with self.store.open("a") as store:
                print(*change, file=store)
        self.apply(list(change))
        self.changed.notify_all()

    def publish(self, message: str) -> None:
        if message in self.messages:
            return
        self.received += 1
        if FLAW in ("drops", "swaps") and self.received == int(SETTINGS["at"]):
            self.held = message if FLAW == "swaps" else None
            return
        self.commit("add", message)
        if self.held and channel_of(self.held) == channel_of(message):
            self.commit("add", self.held)
            self.held = None

    def next_message(self, consumer: str, first: int) -> str | None:
        now = time.time()
        for message in reversed(self.messages) if HABIT == "priorities" else self.messages[first:]:
            if (consumer, message) not in self.acknowledged and self.leases.get(message, 0) < now:
                if MODE == "queue":
                    self.leases[message] = now + LEASE_S
                return message
        return None

    def next_of_own_topics(self, name: str) -> str | None:
        now = time.time()
        for message in self.messages:
            topic = channel_of(message)[1]
            owner, until = self.owners.get(topic, (name, 0))
            if ("workers", message) not in self.acknowledged and (owner == name or until < now):
                self.owners[topic] = (name, now + LEASE_S)
                return message
        return None

    def new_handler(self) -> Callable[[list[str]], str]:
        first = len(self.messages) if MODE == "live" else 0
        effective = time.time() + LATE_S * (FLAW == "late")

        def handle(request: list[str]) -> str:
            nonlocal first
            consumer = "workers" if MODE in ("queue", "group") else request[1]
            if request[0] == "next" and time.time() < effective:
                time.sleep(POLL_S)
                first = len(self.messages)
                return ""
            if request[0] == "publish" and self.refuses:
                record("refused")
                return "full"
            with self.changed:
                if request[0] == "next" and MODE == "group":
                    return self.changed.wait_for(lambda: self.next_of_own_topics(request[1]), POLL_S) or ""
                if request[0] == "next":
                    return self.changed.wait_for(lambda: self.next_message(consumer, first), POLL_S) or ""
                if request[0] == "publish":
                    self.publish(request[2])
                elif request[0] == "acknowledge":
                    self.commit("acknowledge", consumer, request[2])
                return "ok"

        return handle


def channel_of(message: str) -> tuple[str, str]:
    """The sender and the group of a message, whose ID is PUBLISHER.LIFE-COUNT."""
    life, count = message.split("-")
    # Acknowledgements order the messages of all lives.
    sender = life.split(".")[0] if SETTINGS.get("sends") == "outcomes" else life
    return sender, GROUPS[int(count) % len(GROUPS)]


def count_of(message: str) -> int:
    """A number that rises with each message of a publisher."""
    life, count = message.split(".")[1].split("-")
    return int(life) * 1_000_000 + int(count)


class Publisher:
    def __init__(self) -> None:
        self.log = Log()
        self.connection: Connection | None = None

    def attempt(self, message: str) -> bool:
        try:
            self.connection = self.connection or Connection()
            if self.connection.ask(f"publish {NAME} {message}") != ["ok"]:
                raise ConnectionRefusedError
        except OSError:
            self.connection = None
            if FLAW == "blocks":
                record("blocked")
                threading.Event().wait()
            time.sleep(SEND_INTERVAL_S)
            return FLAW == "pretends"
        return True

    def send(self, message: str) -> None:
        style = SETTINGS["sends"]
        line = f"sending {message} to {channel_of(message)[1]}"
        record("sends", message)
        if style != "after":
            self.log.line(line)
        while not self.attempt(message):
            if style == "outcomes":
                self.log.line(f"gave up {message}")
                return

        if style != "before":
            self.log.line(line if style == "after" else f"confirmed {message}")
        record("sent", message)

    def run(self) -> None:
        life = count_life()
        record("starts")
        for count in itertools.count(1):
            self.send(f"{NAME}.{life}-{count}")
            time.sleep(SEND_INTERVAL_S)


def topic_of(message: str, count: int) -> str:
    """The topic under which a subscriber gets a message, after so many."""
    topic = channel_of(message)[1]
    if FLAW != "misroutes" or count != int(SETTINGS["at"]):
        return topic
    record("misrouted")
    return next(other for other in GROUPS if other != topic)


def subscribe() -> None:
    log = Log()
    life = count_life()
    start_slowly(life)
    # One of the subscribers has the flaw. Of workers, all need it, since the others would take over.
    is_flawed = FLAW == "deaf" and (MODE == "queue" or NAME.endswith("1"))
    held: list[tuple[float, str]] = []
    counter = itertools.count(1)

    for session in itertools.count(1):
        if is_flawed and (life > 1 or session > 1):
            record("deaf")
            threading.Event().wait()
        try:
            connection = Connection()
            connection.ask(f"hello {NAME}")
            log.line("subscribed")
            record("subscribed", "-", f"{life}.{session}")
            while True:
                messages = connection.ask(f"next {NAME}")
                held += [(time.time() + HOLD_S * (FLAW == "acks-first"), message) for message in messages]
                while held and held[0][0] <= time.time():
                    message = held.pop(0)[1]
                    time.sleep(WORK_S * (HABIT == "priorities"))
                    record("handled", message, f"{life}.{session}")
                    log.line(f"got {message} from {topic_of(message, next(counter))}")
                for message in messages:
                    connection.ask(f"acknowledge {NAME} {message}")
        except OSError:
            time.sleep(SEND_INTERVAL_S)


def has_swap(handled: list[Entry], sent: set[str]) -> bool:
    highest: dict[tuple[str, str], int] = defaultdict(int)
    for message in dict.fromkeys(entry.details[0] for entry in handled):
        if message in sent and count_of(message) < highest[channel_of(message)]:
            return True
        highest[channel_of(message)] = max(highest[channel_of(message)], count_of(message))
    return False


def has_hole(handled: list[Entry], lacking: set[str]) -> bool:
    """Whether a session has messages of one channel from before and after one that its subscriber lacks."""
    counts: dict[tuple[str, tuple[str, str]], list[int]] = defaultdict(list)
    for entry in handled:
        message, session = entry.details
        counts[session, channel_of(message)].append(count_of(message))
    return any(
        channel == channel_of(message) and min(seen) < count_of(message) < max(seen)
        for (_, channel), seen in counts.items()
        for message in lacking
    )


def lacks_beginning(journal: list[Entry], subscriber: str, lacking: set[str]) -> bool:
    """Whether a session lacks a message that was sent well after its confirmation, and before one that it got."""
    own = [entry for entry in journal if entry.node == subscriber]
    confirmed = {entry.details[1]: entry.time for entry in own if entry.event == "subscribed"}
    lost = [entry for entry in journal if entry.event == "sends" and entry.details[0] in lacking]
    return any(
        channel_of(send.details[0]) == channel_of(got.details[0])
        and count_of(send.details[0]) < count_of(got.details[0])
        and confirmed.get(got.details[1], send.time) + LATE_S / 2 < send.time
        for send in lost
        for got in own
        if got.event == "handled"
    )


def is_broken() -> bool:
    journal = read_journal()
    sent = {entry.details[0] for entry in journal if entry.event == "sent" and entry.time < journal[-1].time - IN_FLIGHT_S}
    handled = [entry for entry in journal if entry.event == "handled"]
    # A restart frees a blocked publisher, so only the last entry of each node counts.
    if "blocked" in {entry.node: entry.event for entry in journal}.values():
        return True
    if MODE == "live" and any(entry.event == "deaf" for entry in journal):
        return True
    if any(entry.event in ("misrouted", "refused") for entry in journal):
        return True
    if MODE in ("queue", "group"):
        return not sent <= {entry.details[0] for entry in handled} or MODE == "group" and has_swap(handled, sent)

    for subscriber in ("sub1", "sub2"):
        own = [entry for entry in handled if entry.node == subscriber]
        lacking = sent - {entry.details[0] for entry in own}
        if has_swap(own, sent) or (has_hole(own, lacking) if MODE == "live" else lacking):
            return True
        if lacks_beginning(journal, subscriber, lacking):
            return True
    return False


if sys.argv[1] == "server":
    serve(Server().new_handler)
elif sys.argv[1] == "publisher":
    Publisher().run()
elif sys.argv[1] == "subscriber":
    subscribe()
else:
    sys.exit(is_broken())
