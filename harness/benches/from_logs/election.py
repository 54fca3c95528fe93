#!/usr/bin/env python3
"""An election by a lease, with at most one flaw: `election.py server|candidate|truth KEY=VALUE...`.

A correct leader hands over every few seconds, so a run may end between two leaders. `truth` exits with 1 if the journal
shows a broken promise.

    forgets  the server keeps the term only in memory
    stuck    the server never takes a lease back that was not released
    clings   a leader that has lost its lease goes on leading
    retires  a candidate never asks again once it has led
"""

import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from common import FLAW, JOURNAL, NAME, Connection, Log, count_life, read_journal, record, serve

LEASE_S = 1.0
ROUND_S = 0.05
# How long a leader leads, and how long nobody does afterwards.
TENURE_S = 3.0
VACANCY_S = 0.5
# A state that lasts this long at the end is no election under way.
FINAL_S = 2.5


class Server:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.terms = Path("terms")
        self.terms.touch()
        self.term = 0 if FLAW == "forgets" else self.terms.stat().st_size
        self.holder = ""
        self.free_at = time.time() + LEASE_S

    def handle(self, request: list[str]) -> str:
        """Answers `acquire NAME` and `renew NAME TERM` with the term, or with nothing. `release` is like `renew`."""
        with self.lock:
            now = time.time()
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
            return []

    def lead(self, term: str) -> None:
        record("leads", term)
        self.log.line(f"leading in term {term}")
        until = time.time() + TENURE_S
        while time.time() < until:
            if not self.ask(f"renew {NAME} {term}"):
                while FLAW == "clings":
                    self.ask(f"renew {NAME} {term}")
                break

        record("resigns")
        self.log.line("stepping down")
        self.ask(f"release {NAME} {term}")

    def run(self) -> None:
        record("starts", count_life())
        has_retired = False
        while True:
            if term := self.ask(f"{'renew' if has_retired else 'acquire'} {NAME}"):
                self.lead(term[0])
                has_retired = FLAW == "retires"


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
    sys.exit(is_broken())
