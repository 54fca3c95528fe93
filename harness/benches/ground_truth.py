#!/usr/bin/env python3
"""A replicated set, register store and queue that records when its flaw does harm.

    ground_truth.py FOLDER NAME PEERS FLAW AT ODDITY    runs a node, whose flaw strikes at log position AT or later

AT may also be `NODE/SECONDS/CHANCE/FAULT@NODE+...`: the flaw strikes that node so long after those nodes have met those faults.
Each fault counts with that chance, so the culprit need not be the first of its kind.

The nodes append their requests to one shared file and apply it in order, which stands in for consensus. A node only does so
while it hears from a peer. An oddity is unusual but correct behaviour. Each node keeps a summary of its state in `copy`.
"""

import json
import os
import random
import select
import signal
import socket
import sys
import time
import zlib
from pathlib import Path
from typing import Any

Body = dict[str, Any]
FOLDER, NAME, PEERS, FLAW, AT, ODDITY = sys.argv[1:]
HARM = Path(FOLDER, "harm")
# This file marks the node that the flaw has hit, across its restarts.
STRUCK = Path(FOLDER, f"struck-{NAME}")
PORT = 7000
BEAT_S = 0.1


def error(code: int, text: str) -> Body:
    return {"type": "error", "code": code, "text": text}


def record(fault: str, when: float) -> None:
    """Notes the time of the first fault of this kind that counts at this node."""
    path = Path(FOLDER, f"{fault}@{NAME}")
    if not AT.isdigit() and not path.exists() and random.random() < float(AT.split("/")[2]):
        path.write_text(str(int(when * 1000)))


def is_due(position: int) -> bool:
    if AT.isdigit():
        return position >= int(AT)
    victim, latency, _, faults = AT.split("/")
    paths = [Path(FOLDER, fault) for fault in faults.split("+")]
    return victim == NAME and all(path.exists() and path.stat().st_mtime + float(latency) <= time.time() for path in paths)


class Heartbeats:
    """Numbers this node's heartbeats, and takes a gap in those of a peer for a partition."""

    def __init__(self) -> None:
        self.life = random.getrandbits(60)
        self.count = 0
        self.latest: dict[int, int] = {}

    def next(self) -> bytes:
        self.count += 1
        return json.dumps([self.life, self.count, time.time()]).encode()

    def receive(self, packet: bytes) -> None:
        life, count, sent = json.loads(packet)
        if count > self.latest.get(life, count) + 3:
            record("partition", sent - 2 * BEAT_S)
        self.latest[life] = count


class Replica:
    def __init__(self) -> None:
        self.writer = os.open(Path(FOLDER, "log"), os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        self.offset = 0
        self.position = 0
        self.elements: list[int] = []
        self.registers: dict[int, int] = {}
        self.queue: list[int] = []
        self.dequeued: list[int] = []

    def strikes(self, flaw: str) -> bool:
        """Whether this flaw does its harm now. It does so once in a run."""
        if flaw != FLAW or not is_due(self.position) or HARM.exists():
            return False
        STRUCK.touch()
        HARM.write_text(f"{NAME} at {self.position}\n")
        return True

    def has(self, flaw: str) -> bool:
        """Whether this flaw has damaged the node for good, now or earlier."""
        return self.strikes(flaw) or (flaw == FLAW and STRUCK.exists())

    def apply(self, body: Body) -> Body:
        kind, reply = body["type"], {"type": body["type"] + "_ok"}
        if kind == "add":
            self.elements.append(body["element"])
        elif kind == "enqueue":
            self.queue.append(body["value"])
        elif kind == "dequeue":
            reply["value"] = self.queue.pop(0) if self.queue else None
        elif "key" not in body:
            reply["value"] = list(self.elements)
        elif kind == "write":
            self.registers[body["key"]] = body["value"]
        elif body["key"] not in self.registers:
            return error(20, "no such key")
        elif kind == "read":
            reply["value"] = self.registers[body["key"]]
        elif self.registers[body["key"]] != body["from"]:
            return error(22, "another value")
        else:
            self.registers[body["key"]] = body["to"]
        return reply

    def catch_up(self) -> dict[int, Body]:
        """Applies the new entries, and returns their replies by id."""
        replies = {}
        count = len(self.elements)
        with Path(FOLDER, "log").open("rb") as log:
            log.seek(self.offset)
            for line in log.read().split(b"\n")[:-1]:
                entry = json.loads(line)
                replies[entry["id"]] = self.apply(entry)
                self.offset += len(line) + 1
                self.position += 1

        # A copy that stops after the last add has lost nothing.
        may_stop = len(self.elements) > count > 0 or STRUCK.exists()
        if not (may_stop and self.has("stuck")):
            state = {"data": zlib.crc32(repr(self.elements).encode()), "index": self.has("diverged")}
            Path("copy.new").write_text(json.dumps({"position": self.position, "state": state}) + "\n")
            Path("copy.new").replace("copy")
        return replies

    def commit(self, body: Body) -> Body:
        entry = {**body, "id": random.getrandbits(60)}
        os.write(self.writer, json.dumps(entry).encode() + b"\n")
        return self.catch_up()[entry["id"]]

    def answer(self, body: Body) -> Body:
        if ODDITY == "busy" and random.random() < 0.2:
            return error(11, "busy")
        if ODDITY == "unsure" and random.random() < 0.03:
            if random.random() < 0.5:
                self.commit(body)
            return error(0, "timed out")

        is_insert = body["type"] in ("add", "enqueue")
        if is_insert and self.strikes("lost"):
            return {"type": body["type"] + "_ok"}

        reply = self.commit(body)
        if ODDITY == "slow":
            time.sleep(0.03)
        if self.strikes("crash"):
            os.abort()
        if is_insert and self.strikes("refused"):
            return error(11, "busy")
        return reply if reply.get("value") in (None, []) else self.distort(reply)

    def distort(self, reply: Body) -> Body:
        """Applies the flaws of reads and dequeues."""
        value = reply["value"]
        if self.strikes("invented"):
            reply["value"] = [*value, 10**9] if isinstance(value, list) else 10**9
        elif self.has("forgotten"):
            reply["value"] = value[1:]
        elif self.strikes("absent"):
            return error(20, "no such key")
        elif self.dequeued and self.strikes("repeated"):
            reply["value"] = self.dequeued[0]
        elif reply["type"] == "dequeue_ok":
            self.dequeued.append(value)
        return reply


def main() -> None:
    os.chdir(os.environ["TEMBLOR_DATA_DIR"])
    if Path("started").exists():
        record("kill", time.time())
    Path("started").touch()
    signal.signal(signal.SIGCONT, lambda *_: record("pause", time.time()))

    heartbeats = Heartbeats()
    replica = Replica()
    replica.catch_up()
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", PORT))
    heard = beat = 0.0
    unread = b""

    while True:
        ready = select.select([0, udp.fileno()], [], [], BEAT_S)[0]
        if udp.fileno() in ready:
            heartbeats.receive(udp.recv(100))
            heard = time.monotonic()
        has_quorum = time.monotonic() < heard + 5 * BEAT_S

        if time.monotonic() > beat + BEAT_S:
            beat = time.monotonic()
            packet = heartbeats.next()
            for peer in PEERS.split(","):
                udp.sendto(packet, (peer, PORT))
            if has_quorum:
                replica.catch_up()

        if 0 in ready:
            *lines, unread = (unread + (os.read(0, 65536) or sys.exit())).split(b"\n")
            for request in map(json.loads, lines):
                body = request["body"]
                if body["type"] == "init":
                    reply = {"type": "init_ok"}
                else:
                    reply = replica.answer(body) if has_quorum else error(11, "no quorum")
                reply["in_reply_to"] = body["msg_id"]
                print(json.dumps({"src": NAME, "dest": request["src"], "body": reply}), flush=True)


main()
