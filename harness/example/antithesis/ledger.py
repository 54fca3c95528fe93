#!/usr/bin/env python3
"""Two accounts in two files, behind HTTP, with assertions of the Antithesis SDK.

A transfer writes one file after the other. The correct service first notes both balances in a journal.
"""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from antithesis.assertions import always, reachable, sometimes, unreachable  # type: ignore
from antithesis.lifecycle import setup_complete  # type: ignore

TOTAL = 100
HAS_JOURNAL = "--no-journal" not in sys.argv


def write(name: str, value: object) -> None:
    Path("new").write_text(json.dumps(value))
    os.replace("new", name)


def store(balances: list[int]) -> None:
    if HAS_JOURNAL:
        write("journal", balances)
    write("account-0", balances[0])
    time.sleep(0.02)
    write("account-1", balances[1])


def load() -> list[int]:
    balances = [int(Path(f"account-{number}").read_text()) for number in (0, 1)]
    always(sum(balances) == TOTAL, "no money appears or vanishes", {"balances": balances})
    return balances


class Ledger(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(load()).encode())

    def do_POST(self) -> None:
        amount, (first, second) = int(self.path[1:]), load()
        sometimes(first < 0, "an account is overdrawn", {})
        sometimes(first > 10**9, "an account is huge", {})
        if amount == 0:
            unreachable("a transfer of nothing", {})
        store([first - amount, second + amount])
        self.do_GET()


if Path("journal").exists():
    reachable("the journal is replayed", {})
    store(json.loads(Path("journal").read_text()))
elif not Path("account-1").exists():
    store([TOTAL, 0])
server = HTTPServer((sys.argv[1], 8080), Ledger)
setup_complete({})
server.serve_forever()
