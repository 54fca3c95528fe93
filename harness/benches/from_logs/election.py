#!/usr/bin/env python3
"""An election by a lease, with at most one flaw: `election.py server|candidate|truth KEY=VALUE...`.

A correct leader hands over every few seconds, so a run may end between two leaders. `truth` exits with 1 if the journal
shows a broken promise. With `mode=lease`, those are one leader at a time, and that all follow it.

    forgets    the server keeps the term only in memory
    stuck      the server never takes a lease back that was not released
    clings     a leader that has lost its lease goes on leading
    retires    a candidate never asks again once it has led
    straggles  one candidate never leads, and never follows another leader than its first
    idles      leaders renew their lease, but none works again once any candidate has restarted or lost a request
"""

import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from common import (
    FLAW,
    JOURNAL,
    NAME,
    SETTINGS,
    Connection,
    Log,
    count_life,
    read_journal,
    record,
    serve,
    start_slowly,
)

LEASE_S = 1.0
ROUND_S = 0.05
# How long a leader leads, and how long nobody does afterwards.
TENURE_S = 3.0
VACANCY_S = 0.5
# A state that lasts this long at the end is no election under way.
FINAL_S = 2.5
# A leader that has not worked for so long was paused, and two that work together for so long break the lease.
IDLE_S = 0.8
OVERLAP_S = 1.5
# This file exists once the system has met a fault.
DISTURBED = JOURNAL.with_name("disturbed")


class Server:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.terms = Path("terms")
        self.terms.touch()
        self.term = 0 if FLAW == "forgets" else self.terms.stat().st_size
        self.holder = ""
        self.free_at = time.time() + LEASE_S

    def handle(self, request: list[str]) -> str:
        """Answers `acquire NAME` and `renew NAME TERM` with the term, or with nothing. `release` is like `renew`.

        `who` gets the holder."""
        with self.lock:
            now = time.time()
            if request[0] == "who":
                return self.holder if now < self.free_at else ""
            if request[0] == "acquire":
                if now < self.free_at or FLAW == "stuck" and self.holder:
                    return ""
                with self.terms.open("a") as terms:
                    terms.write(".")
                self.term += 1
                self.holder = request[1]
            elif request[1:] != [self.holder, str(self.term)]:
                return ""

            self.free_at = now + LEASE_S
            if request[0] == "release":
                self.holder = ""
                self.free_at = now + VACANCY_S
            return str(self.term)

    def new_handler(self) -> Callable[[list[str]], str]:
        return self.handle


class Candidate:
    def __init__(self) -> None:
        self.log = Log()
        self.connection: Connection | None = None
        self.followed: list[str] = []
        self.straggles = FLAW == "straggles" and NAME.endswith("1")

    def ask(self, request: str) -> list[str]:
        self.log.line("asking the server")
        # `truth` runs later, and needs the time at which the candidates stopped.
        JOURNAL.with_name("alive").touch()
        time.sleep(ROUND_S)
        try:
            self.connection = self.connection or Connection()
            return self.connection.ask(request)
        except OSError:
            self.connection = None
            DISTURBED.touch()
            return []

    def work(self, term: str) -> bool:
        """Does a piece of work, and returns whether the lease was renewed."""
        if FLAW == "idles" and DISTURBED.exists():
            record("idles")
        elif SETTINGS["mode"] == "lease":
            record("works", term)
            self.log.line("working")
        return bool(self.ask(f"renew {NAME} {term}"))

    def follow(self) -> None:
        holder = self.ask("who")
        if holder and holder not in (self.followed, [NAME]):
            if self.straggles and self.followed:
                record("straggles")
                return
            self.followed = holder
            self.log.line(f"following {holder[0]}")

    def lead(self, term: str) -> None:
        self.followed = []
        record("leads", term)
        self.log.line(f"leading in term {term}")
        until = time.time() + TENURE_S
        while time.time() < until:
            if not self.work(term):
                while FLAW == "clings":
                    self.work(term)
                break

        record("resigns")
        self.log.line("stepping down")
        self.ask(f"release {NAME} {term}")

    def run(self) -> None:
        life = count_life()
        record("starts", life)
        start_slowly(life)
        if life > 1:
            DISTURBED.touch()
        has_retired = False
        while True:
            if SETTINGS["mode"] == "lease":
                self.follow()
            if term := self.ask(f"{'renew' if has_retired or self.straggles else 'acquire'} {NAME}"):
                self.lead(term[0])
                has_retired = FLAW == "retires"


def breaks_lease() -> bool:
    journal = read_journal()
    if any(entry.event == "idles" for entry in journal):
        return True

    # By node: the first and the last work of its current series.
    series: dict[str, tuple[float, float]] = {}
    for entry in journal:
        if entry.event == "works":
            first, last = series.get(entry.node, (0, 0))
            first = first if entry.time - last < IDLE_S else entry.time
            series[entry.node] = (first, entry.time)
            if any(end - max(first, begin) > OVERLAP_S for node, (begin, end) in series.items() if node != entry.node):
                return True

    # A straggler is right whenever its first leader leads again.
    final = JOURNAL.with_name("alive").stat().st_mtime - FINAL_S
    leaders = {entry.node for entry in journal if entry.event == "works" and entry.time > final}
    return len(leaders) == 1 and any(entry.event == "straggles" and entry.time > final + FINAL_S / 2 for entry in journal)


def is_broken() -> bool:
    journal = read_journal()
    terms = [entry.details[0] for entry in journal if entry.event == "leads"]
    latest = {entry.node: entry for entry in journal}
    leaders = [entry for entry in latest.values() if entry.event == "leads"]
    final = JOURNAL.with_name("alive").stat().st_mtime - FINAL_S

    has_no_leader = not leaders and all(entry.time < final for entry in journal if entry.event == "resigns")
    has_old_leader = len(leaders) > 1 and min(entry.time for entry in leaders) < final
    return len(set(terms)) < len(terms) or has_no_leader or has_old_leader


if sys.argv[1] == "server":
    serve(Server().new_handler)
elif sys.argv[1] == "candidate":
    Candidate().run()
else:
    sys.exit(breaks_lease() if SETTINGS["mode"] == "lease" else is_broken())
