"""What the stand-ins share: ways of logging, a journal of what really happened, and a protocol of lines over TCP.

Their settings are arguments of the form KEY=VALUE.
"""

import logging.handlers
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

SETTINGS = dict(argument.split("=", 1) for argument in sys.argv[2:])
NAME = SETTINGS.get("name", "")
FLAW = SETTINGS.get("flaw", "none")
HABIT = SETTINGS.get("habit", "none")
JOURNAL = Path(SETTINGS["folder"], "journal")
PORT = 7000
TIMEOUT_S = 0.6
BLOCK_BYTES = 4096
FLUSH_INTERVAL_S = 0.3
SLOW_START_S = 6.0


class Entry(NamedTuple):
    time: float
    node: str
    event: str
    details: list[str]


def record(event: str, *details: object) -> None:
    """Appends to the journal, which no kill can cut short."""
    with JOURNAL.open("a") as journal:
        print(time.time(), NAME, event, *details, file=journal)


def read_journal() -> list[Entry]:
    lines = [line.split() for line in JOURNAL.read_text().splitlines()]
    return [Entry(float(words[0]), words[1], words[2], words[3:]) for words in lines]


def count_life() -> int:
    """The number of this start of the node, from 1."""
    with Path("lives").open("a") as lives:
        lives.write(".")
        return lives.tell()


def start_slowly(life: int) -> None:
    if HABIT == "slow-start" and life == 1:
        time.sleep(SLOW_START_S)


class Log:
    """Writes lines at once, through Python's own buffer, in blocks, on a timer, or to files that it rotates."""

    def __init__(self) -> None:
        self.writes = SETTINGS["writes"]
        self.pending = b""
        self.lock = threading.RLock()
        if self.writes == "rotated":
            logging.getLogger().addHandler(
                logging.handlers.RotatingFileHandler("app.log", maxBytes=BLOCK_BYTES, backupCount=3)
            )
        if self.writes == "timer":
            threading.Thread(target=self.flush_regularly, daemon=True).start()
        if SETTINGS.get("at-exit") == "flushes":
            signal.signal(signal.SIGTERM, lambda *_: self.exit())

    def line(self, text: str) -> None:
        text = f"{time.strftime('%F %T')} INFO [{NAME}] {text}"
        if self.writes == "print":
            print(text)
            return
        if self.writes == "rotated":
            logging.getLogger().warning(text)
            return
        with self.lock:
            self.pending += f"{text}\n".encode()
            if self.writes == "at-once" or len(self.pending) >= BLOCK_BYTES:
                self.flush()

    def flush(self) -> None:
        with self.lock:
            lines, self.pending = self.pending, b""
            os.write(1, lines)

    def flush_regularly(self) -> None:
        while True:
            time.sleep(FLUSH_INTERVAL_S)
            self.flush()

    def exit(self) -> None:
        self.flush()
        os._exit(0)


class Connection:
    """A client's connection to the server. Every failure is an `OSError`."""

    def __init__(self) -> None:
        self.socket = socket.create_connection((SETTINGS["server"], PORT), TIMEOUT_S)
        self.replies = self.socket.makefile()

    def ask(self, request: str) -> list[str]:
        self.socket.sendall(f"{request}\n".encode())
        reply = self.replies.readline()
        if not reply.endswith("\n"):
            raise ConnectionResetError
        return reply.split()


def serve(new_handler: Callable[[], Callable[[list[str]], str]]) -> None:
    """Answers each line of a connection with a handler of its own."""

    def talk(connection: socket.socket) -> None:
        handle = new_handler()
        try:
            for line in connection.makefile():
                if line.endswith("\n"):
                    connection.sendall(f"{handle(line.split())}\n".encode())
        except OSError:
            return

    server = socket.create_server(("", PORT))
    while True:
        threading.Thread(target=talk, args=(server.accept()[0],), daemon=True).start()
