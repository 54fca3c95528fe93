#!/usr/bin/env python3
"""bus.py FOLDER NAME ADDRESSES [SETTING=VALUE...]: a broadcast in FIFO, causal and total order that survives kills.

All nodes append to one file in the folder. They tell each other over UDP how long it is, and deliver up to there, so a
partition delays deliveries. The sender of every tenth message leads the term with that number.

view: flushed, buffered or adapter. restart: remembers, replays, or skips what it missed. seconds: how long it sends.
only-relay: the only node that tells the others.
lag: how many messages n2 stays behind. flaw: what n2 does wrong at the position `at`. It then creates the file `harm`.
"""

import json
import os
import select
import signal
import socket
import sys
import time
from pathlib import Path

folder, me, peers = Path(sys.argv[1]), sys.argv[2], sys.argv[3].split(",")
settings = {"view": "flushed", "restart": "remembers", "seconds": "99", "lag": "0", "flaw": "none", "at": "0"}
settings.update(word.split("=") for word in sys.argv[4:])
if me != "n2":
    settings.update(lag="0", flaw="none")
is_adapter = settings["view"] == "adapter"
pending = []


def flush():
    os.write(1, "".join(pending).encode())
    pending.clear()


def say(dest, **body):
    pending.append(json.dumps({"src": me, "dest": dest, "body": body}) + "\n")
    flush()


def log(event, number):
    if is_adapter:
        say("observer", type=event, **{"term" if event == "leader" else "message": number})
        return
    pending.append(f"{event} {number}\n")
    if settings["view"] == "flushed" or len(pending) == 40:
        flush()


def entries():
    return [json.loads(line) for line in (folder / "bus").read_text().split("\n")[:-1]]


def broadcast(message):
    # An adapter has to report first. A log may come second.
    if is_adapter:
        log("broadcast", message)
    os.write(bus, f"{json.dumps([me, message, time.time()])}\n".encode())
    if not is_adapter:
        log("broadcast", message)


def events_at(position, known):
    """What this node logs for the entry at a position."""
    sender, message, _ = known[position]
    claim = [("leader", position + 1)] if sender == me and position % 10 == 0 else []
    delivery = [("deliver", message)]
    flaw, at = settings["flaw"], int(settings["at"])

    if flaw == "swapped" and position == at + 1:
        return delivery + [("deliver", known[at][1])] + claim
    if flaw == "leader" and position >= at and position % 10 == 0 and not claim and not (folder / "harm").exists():
        delivery.append(("leader", position + 1))
    elif (flaw in ("lost", "swapped") and position == at) or (flaw == "deaf" and position >= at):
        delivery = []
    elif flaw in ("repeated", "invented") and position == at:
        delivery.append(("deliver", message if flaw == "repeated" else 999_999))
    else:
        return delivery + claim
    (folder / "harm").touch()
    return delivery + claim


def deliver_until(length):
    known = entries()
    for position in range(os.fstat(cursor).st_size, length - int(settings["lag"])):
        events = events_at(position, known)
        # An adapter has to report a delivery before it stores it. A log may lose the line.
        while is_adapter and events and events[0][0] == "deliver":
            log(*events.pop(0))
        os.ftruncate(cursor, position + 1)
        for event in events:
            log(*event)


def answer():
    request = json.loads(sys.stdin.buffer.raw.readline() or sys.exit())
    body = request["body"]
    if body["type"] == "broadcast":
        broadcast(body["message"])
    messages = [message for _, message, _ in entries()[: os.fstat(cursor).st_size]]
    reply = {"observe": ["broadcast", "deliver", "leader"], "messages": messages}
    say(request["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], **reply)


def recover():
    known = entries()
    if settings["restart"] == "skips" and os.fstat(cursor).st_size:
        os.ftruncate(cursor, len(known))
    for position in range(os.fstat(cursor).st_size if settings["restart"] == "replays" else 0):
        for event, number in events_at(position, known):
            if event == "deliver":
                log(event, number)


bus = os.open(folder / "bus", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
cursor = os.open(folder / f"cursor-{me}", os.O_WRONLY | os.O_CREAT)
link = socket.socket(type=socket.SOCK_DGRAM)
link.bind(("", 7000))
stopped = []
signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
if is_adapter:
    answer()
else:
    os.write(1, b"started\n")
recover()
Path("ready").touch()

due = 0
while not stopped:
    if time.monotonic() >= due:
        due = time.monotonic() + 0.1
        known = entries()
        if not is_adapter and (not known or time.time() < known[0][2] + float(settings["seconds"])):
            broadcast(time.time_ns() // 1_000 % 10**9 * 10 + int(me[1:]))
        own = [position + 1 for position, entry in enumerate(entries()) if entry[0] == me]
        for peer in peers if settings.get("only-relay", me) == me else []:
            link.sendto(str(max([*own, os.fstat(cursor).st_size])).encode(), (peer, 7000))
    readable = select.select([link, 0] if is_adapter else [link], [], [], 0.02)[0]
    if link in readable:
        deliver_until(int(link.recv(99)))
    if 0 in readable:
        answer()
flush()
