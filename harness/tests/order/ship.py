#!/usr/bin/env python3
"""`ship.py collector` stores records, and `ship.py shipper ADDRESS STORY` sends each until it is acknowledged.

Two stories lose records when the connection breaks: `keeps-last` sends only the newest one again, and `takes-backlog`
forgets those that it has not sent again when the connection breaks a second time. `gets-stuck` loses nothing, but takes
no new records after a break.
"""

import contextlib
import itertools
import select
import socket
import sys
import threading
import time

SILENCE_S = 1.0


def collect(connection):
    with contextlib.suppress(OSError):
        for line in connection.makefile("rb"):
            if line.endswith(b"\n"):
                sys.stdout.write(f"stored {line.decode()}")
                connection.sendall(line)


def new_records():
    for number in itertools.count(1):
        print(f"shipping r{number}")
        yield f"r{number}\n".encode()


def ship(connection, records, unacknowledged):
    unread, heard = b"", time.monotonic()
    for record in records:
        unacknowledged[record] = True
        connection.sendall(record)
        time.sleep(0.02)
        while select.select([connection], [], [], 0)[0]:
            if not (data := connection.recv(65536)):
                return
            *lines, unread = (unread + data).split(b"\n")
            heard = time.monotonic()
            for line in lines:
                unacknowledged.pop(line + b"\n", None)
        if time.monotonic() > heard + SILENCE_S:
            return


def shipper(address, story):
    records, unacknowledged, has_connected = new_records(), {}, False
    while True:
        with contextlib.suppress(OSError), socket.create_connection((address, 7000), SILENCE_S) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            backlog = list(unacknowledged)
            if story in ("keeps-last", "takes-backlog"):
                unacknowledged.clear()
            again = backlog[-1:] if story == "keeps-last" else backlog
            new = [] if story == "gets-stuck" and has_connected else records
            has_connected = True
            ship(connection, itertools.chain(again, new), unacknowledged)
        time.sleep(0.05)


if sys.argv[1] == "shipper":
    shipper(*sys.argv[2:])
server = socket.create_server(("", 7000))
while True:
    threading.Thread(target=collect, args=(server.accept()[0],), daemon=True).start()
