#!/usr/bin/env python3
"""replicated.py FOLDER ADDRESS ADDRESSES [FLAW]: registers, replicated by Raft.

Any node takes requests. It passes a change to the leader, and answers when it applies that entry itself. For a read it
asks the leader how far it has to apply. The flaws are the variants of replicated.toml.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import socket
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

FOLDER, ME, MEMBERS = Path(sys.argv[1]), sys.argv[2], sys.argv[3].split(",")
FLAW = sys.argv[4] if len(sys.argv) > 4 else "none"
PEERS = [member for member in MEMBERS if member != ME]
MAJORITY = len(MEMBERS) // 2 + 1
PEER_PORT, CLIENT_PORT = 7000, 7001
HEARTBEAT, ELECTION, REQUEST_LIMIT, LAZY_SYNC = 0.1, (0.4, 0.7), 2.0, 0.25  # seconds
SNAPSHOT_EVERY = 64  # entries; so few that a node which is away for some seconds needs a snapshot
LINE_MAX = 1 << 24
UNKNOWN, UNAVAILABLE, NO_SUCH_KEY, MISMATCH = 0, 11, 20, 22


def say(text: str) -> None:
    print(f"{time.time():.3f} {text}", file=sys.stderr, flush=True)


def encode(record: Json) -> bytes:
    return json.dumps(record, separators=(",", ":")).encode() + b"\n"


def error(code: int) -> Json:
    return {"type": "error", "code": code}


def replace(name: str, records: list[Json]) -> None:
    """After a crash at any point, the file is wholly old or wholly new."""
    draft = FOLDER / f"{name}.tmp"
    with draft.open("wb") as file:
        file.write(b"".join(map(encode, records)))
        file.flush()
        os.fsync(file.fileno())
    draft.replace(FOLDER / name)
    folder = os.open(FOLDER, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def load(name: str) -> list[Json]:
    """The records up to the first torn one. Nothing after that was synced."""
    records = []
    with suppress(FileNotFoundError, ValueError):
        for line in (FOLDER / name).read_bytes().split(b"\n")[:-1]:
            records.append(json.loads(line))
    return records


class Storage:
    """The term, the vote and the log in the file `wal`, and the registers as of `base` in the file `snapshot`."""

    def __init__(self) -> None:
        self.term, self.base, self.base_term = 0, 0, 0
        self.vote: str | None = None
        self.entries: list[Json] = []
        self.values: Json = {}
        for record in load("wal"):
            self.replay(record)
        for snapshot in load("snapshot"):
            self.values = snapshot["values"]
            if snapshot["index"] > self.base:
                self.cut(snapshot["index"], snapshot["term"])
        # This drops a torn tail, and makes durable what a killed process had only written.
        self.rewrite()
        say(f"recovered term {self.term}, a snapshot at {self.base} and {len(self.entries)} entries")

    @property
    def last(self) -> int:
        return self.base + len(self.entries)

    def term_at(self, index: int) -> int:
        return self.base_term if index == self.base else int(self.entries[index - self.base - 1]["term"])

    def replay(self, record: Json) -> None:
        if "vote" in record:
            self.term, self.vote = record["term"], record["vote"]
        elif "base" in record:
            self.base, self.base_term = record["base"], record["term"]
        elif record["index"] > self.last or FLAW != "revives-dropped-entries":
            self.put(record)

    def put(self, entry: Json) -> None:
        """An entry replaces all from its index on, so the file needs no record of a truncation."""
        self.entries[entry["index"] - self.base - 1:] = [entry]

    def append(self, entries: list[Json]) -> None:
        for entry in entries:
            self.put(entry)
        self.write(entries)

    def promise(self, term: int, vote: str | None) -> None:
        self.term, self.vote = term, vote
        self.write([{"term": term, "vote": vote}])
        self.sync()

    def write(self, records: list[Json]) -> None:
        self.wal.write(b"".join(map(encode, records)))
        self.wal.flush()

    def sync(self) -> None:
        os.fdatasync(self.wal.fileno())

    def cut(self, index: int, term: int) -> None:
        """Entries after a snapshot stay if they continue it, because the leader may have counted them."""
        continues = index <= self.last and self.term_at(index) == term
        self.entries = self.entries[index - self.base:] if continues else []
        self.base, self.base_term = index, term

    def rewrite(self) -> None:
        head: list[Json] = [{"term": self.term, "vote": self.vote}, {"base": self.base, "term": self.base_term}]
        replace("wal", head + self.entries)
        self.wal = (FOLDER / "wal").open("ab")

    def save_snapshot(self, index: int, term: int, is_received: bool) -> None:
        snapshot = {"index": index, "term": term, "values": self.values}
        self.cut(index, term)
        self.wal.close()
        if is_received and FLAW == "resets-log-first":
            self.rewrite()
            replace("snapshot", [snapshot])
        else:
            replace("snapshot", [snapshot])
            self.rewrite()


class Link:
    """The connection to one peer. It sends a message at most once, and drops it while there is no connection."""

    def __init__(self, peer: str) -> None:
        self.peer = peer
        self.writer: asyncio.StreamWriter | None = None

    def send(self, message: Json) -> None:
        if self.writer and not self.writer.is_closing():
            self.writer.write(encode(message))

    async def keep_open(self) -> None:
        while True:
            with suppress(OSError, asyncio.TimeoutError):
                reader, writer = await asyncio.wait_for(asyncio.open_connection(self.peer, PEER_PORT), 0.5)
                self.writer = writer
                # Otherwise TCP's back-off keeps the link silent long after a partition.
                writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1500)
                say(f"connected to {self.peer}")
                await reader.read()
            if self.writer:
                say(f"lost the connection to {self.peer}")
                self.writer.close()
                self.writer = None
            await asyncio.sleep(HEARTBEAT)


@dataclass
class Request:
    body: Json
    answer: asyncio.Future[Json]
    sent_in: int = 0  # the term whose leader got it
    read_at: int | None = None


@dataclass
class Progress:
    next: int
    match: int = 0
    round: int = 0  # the last round of appends that the follower has answered


class Node:
    def __init__(self) -> None:
        self.disk = Storage()
        self.links = {peer: Link(peer) for peer in PEERS}
        self.commit = self.disk.base  # entries are applied as soon as they are committed
        self.leader: str | None = None
        self.votes: set[str] = set()
        self.requests: dict[str, Request] = {}
        self.followers: dict[str, Progress] = {}
        self.reads: list[tuple[int, str, str, int]] = []  # the round that confirms it, its node, its id, its index
        self.round, self.first_own = 0, 0
        self.postpone_election()

    def send(self, to: str, kind: str, **fields: Any) -> None:
        message = {"kind": kind, "from": ME, "term": self.disk.term, **fields}
        if to == ME:
            asyncio.get_running_loop().call_soon(self.receive, message)
        else:
            self.links[to].send(message)

    def receive(self, message: Json) -> None:
        sender = message["from"]
        if message["term"] > self.disk.term:
            if self.leader == ME:
                say(f"stepped down: {sender} is at term {message['term']}")
                self.postpone_election()
            self.enter(message["term"], None)
        if message["term"] < self.disk.term:
            # Not a refusal of the append: that could pass for an answer to a round of the present term.
            self.send(sender, "outdated")
        elif message["kind"] != "outdated":
            getattr(self, "on_" + message["kind"])(sender, message)

    # Elections

    def postpone_election(self) -> None:
        self.election_at = time.monotonic() + random.uniform(*ELECTION)

    def enter(self, term: int, vote: str | None) -> None:
        self.disk.promise(term, vote)
        self.leader, self.votes, self.reads = None, set(), []

    def campaign(self) -> None:
        self.enter(self.disk.term + 1, ME)
        say(f"started an election at term {self.disk.term}")
        self.postpone_election()
        self.votes = {ME}
        for peer in PEERS:
            self.send(peer, "campaign", last=[self.disk.term_at(self.disk.last), self.disk.last])

    def on_campaign(self, sender: str, message: Json) -> None:
        if self.disk.vote in (None, sender) and message["last"] >= [self.disk.term_at(self.disk.last), self.disk.last]:
            self.disk.promise(self.disk.term, sender)
            say(f"voted for {sender} at term {self.disk.term}")
            self.postpone_election()
            self.send(sender, "vote")

    def on_vote(self, sender: str, _: Json) -> None:
        if self.leader or ME not in self.votes:
            return
        self.votes.add(sender)
        if len(self.votes) >= MAJORITY:
            say(f"became leader at term {self.disk.term}")
            self.leader, self.first_own = ME, self.disk.last + 1
            self.followers = {peer: Progress(self.first_own) for peer in PEERS}
            # Entries of earlier terms are committed only through one of this term.
            self.on_propose(ME, {"id": None, "body": {"type": "nothing"}})
            self.dispatch()

    def follow(self, leader: str) -> None:
        self.postpone_election()
        if self.leader != leader:
            say(f"follows {leader} at term {self.disk.term}")
            self.leader = leader
            self.dispatch()

    # The leader

    def on_propose(self, _: str, message: Json) -> None:
        if self.leader == ME:
            entry = {"index": self.disk.last + 1, "term": self.disk.term, "id": message["id"], "body": message["body"]}
            self.disk.append([entry])
            self.disk.sync()
            self.broadcast()

    def on_read(self, sender: str, message: Json) -> None:
        if self.leader == ME:
            # Until its first entry is committed, a leader does not know how far its predecessor got.
            index = self.commit if FLAW == "reads-too-early" else max(self.commit, self.first_own)
            self.round += 1
            self.reads.append((self.round, sender, message["id"], index))
            self.broadcast()

    def broadcast(self) -> None:
        for peer in PEERS:
            self.replicate(peer)

    def replicate(self, peer: str) -> None:
        disk, progress = self.disk, self.followers[peer]
        before = progress.next - 1
        if before < disk.base:
            say(f"sends a snapshot at {self.commit} to {peer}")
            before = self.commit
            self.send(peer, "snapshot", index=before, index_term=disk.term_at(before), values=disk.values)
        self.send(peer, "append", before=before, before_term=disk.term_at(before),
                  entries=disk.entries[before - disk.base:], commit=self.commit, round=self.round)
        progress.next = disk.last + 1

    def on_appended(self, sender: str, message: Json) -> None:
        if self.leader != ME:
            return
        progress = self.followers[sender]
        progress.round = max(progress.round, message["round"])
        if message["fits"]:
            progress.match = max(progress.match, message["index"])
        else:
            progress.next = min(message["index"], self.disk.last) + 1
            self.replicate(sender)
        stored = sorted(follower.match for follower in self.followers.values())[1 - MAJORITY]
        if stored > self.commit and stored >= self.first_own:
            self.apply_up_to(stored)
            self.broadcast()
        confirmed = sorted(follower.round for follower in self.followers.values())[1 - MAJORITY]
        while self.reads and self.reads[0][0] <= confirmed:
            _, node, name, index = self.reads.pop(0)
            self.send(node, "readable", id=name, index=index)

    # Followers

    def on_append(self, sender: str, message: Json) -> None:
        self.follow(sender)
        disk, before = self.disk, message["before"]
        if before > disk.last or (before > self.commit and disk.term_at(before) != message["before_term"]):
            hint = disk.last if before > disk.last else self.commit
            say(f"catches up from {hint}")
            self.send(sender, "appended", fits=False, index=hint, round=message["round"])
            return
        for position, entry in enumerate(message["entries"]):
            index = entry["index"]
            if index > disk.last or (index > self.commit and disk.term_at(index) != entry["term"]):
                if index <= disk.last:
                    say(f"truncated the log from {index} to {disk.last}")
                disk.append(message["entries"][position:])
                if FLAW != "followers-sync-late":
                    disk.sync()
                break
        matched = before + len(message["entries"])
        self.send(sender, "appended", fits=True, index=matched, round=message["round"])
        self.apply_up_to(min(message["commit"], matched))

    def on_snapshot(self, sender: str, message: Json) -> None:
        self.follow(sender)
        if message["index"] > self.commit:
            say(f"received a snapshot at {message['index']} from {sender}")
            self.commit, self.disk.values = message["index"], message["values"]
            self.disk.save_snapshot(self.commit, message["index_term"], is_received=True)
            say(f"installed the snapshot at {self.commit}")

    # The registers and their clients

    def apply_up_to(self, index: int) -> None:
        disk = self.disk
        while self.commit < index:
            entry = disk.entries[self.commit - disk.base]
            self.commit += 1
            self.answer(entry["id"], self.execute(entry["body"]))
        self.answer_reads()
        if self.commit - disk.base >= SNAPSHOT_EVERY:
            disk.save_snapshot(self.commit, disk.term_at(self.commit), is_received=False)
            say(f"saved a snapshot at {self.commit}")

    def execute(self, body: Json) -> Json:
        kind, key, values = body["type"], str(body.get("key")), self.disk.values
        if kind in ("read", "cas") and key not in values:
            return error(NO_SUCH_KEY)
        if kind == "read":
            return {"value": values[key]}
        if kind == "cas" and values[key] != body["from"]:
            return error(MISMATCH)
        if kind in ("write", "cas"):
            values[key] = body["to" if kind == "cas" else "value"]
        return {}

    def answer(self, name: str, reply: Json) -> None:
        if request := self.requests.pop(name, None):
            request.answer.set_result(reply)

    def on_readable(self, _: str, message: Json) -> None:
        if request := self.requests.get(message["id"]):
            request.read_at = message["index"]
            self.answer_reads()

    def answer_reads(self) -> None:
        for name, request in list(self.requests.items()):
            if request.read_at is not None and request.read_at <= self.commit:
                self.answer(name, self.execute(request.body))

    def dispatch(self) -> None:
        """Passes waiting requests to the leader. Only reads go to a second one: the first may have stored a change."""
        for name, request in self.requests.items():
            is_read = request.body["type"] == "read"
            may_go = not request.sent_in or is_read or FLAW == "resends-changes"
            if self.leader and request.sent_in < self.disk.term and may_go:
                request.sent_in = self.disk.term
                self.send(self.leader, "read" if is_read else "propose", id=name, body=request.body)

    async def serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            if (line := await reader.readline()).endswith(b"\n"):
                name = os.urandom(8).hex()  # a counter would repeat after a restart
                request = self.requests[name] = Request(json.loads(line), asyncio.get_running_loop().create_future())
                self.dispatch()
                await asyncio.wait([request.answer], timeout=REQUEST_LIMIT)
                self.answer(name, error(UNKNOWN if request.sent_in else UNAVAILABLE))
                writer.write(encode(request.answer.result()))
        writer.close()

    async def serve_peer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            try:
                line = await reader.readline()
            except OSError:
                break
            if not line.endswith(b"\n"):
                break
            self.receive(json.loads(line))
        writer.close()

    async def keep_time(self) -> None:
        while True:
            if self.leader == ME:
                self.broadcast()
            elif time.monotonic() >= self.election_at:
                self.campaign()
            left = HEARTBEAT if self.leader == ME else self.election_at - time.monotonic()
            await asyncio.sleep(min(HEARTBEAT, left))

    async def sync_lazily(self) -> None:
        while FLAW == "followers-sync-late":
            await asyncio.sleep(LAZY_SYNC)
            self.disk.sync()


def stop(_: asyncio.AbstractEventLoop, context: Json) -> None:
    """asyncio would go on after an exception, with a step half done."""
    say(f"fatal: {context['message']}: {context.get('exception')!r}")
    os._exit(1)


async def main() -> None:
    asyncio.get_running_loop().set_exception_handler(stop)
    node = Node()
    peers = await asyncio.start_server(node.serve_peer, ME, PEER_PORT, limit=LINE_MAX)
    clients = await asyncio.start_server(node.serve_client, ME, CLIENT_PORT, backlog=1024)
    async with peers, clients:
        await asyncio.gather(node.keep_time(), node.sync_lazily(), *(link.keep_open() for link in node.links.values()))


if __name__ == "__main__":
    asyncio.run(main())
