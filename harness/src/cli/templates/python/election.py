#!/usr/bin/env python3
"""A node: Raft's leader election over stdin and stdout, without a log.

A node with no leader starts a new term, and becomes leader if a majority votes
for it. Each node votes once per term, so a term has at most one leader.
Ongaro and Ousterhout 2014, section 5.2.

    temblor run election --bin ./election.py --nemesis kill,partition
"""

import json
import os
import queue
import random
import sys
import threading
import time
from pathlib import Path
from typing import Any

HEARTBEAT = 0.05  # seconds between a leader's heartbeats
TIMEOUT = 0.25  # a node's election timeout is one to two times this long
REPORTS = {"term", "vote", "leader", "follows", "steps-down"}
STATE = Path(os.environ["TEMBLOR_DATA_DIR"], "state.json")

Json = dict[str, Any]


class Node:
    def __init__(self, init: Json) -> None:
        body = init["body"]
        self.me: str = body["node_id"]
        self.nodes: list[str] = body["node_ids"]
        self.watched = REPORTS.intersection(body.get("observe", []))
        self.term = 0  # on disk
        self.voted_for: str | None = None  # in this term; on disk
        self.leader: str | None = None  # of this term
        self.votes: set[str] = set()  # for this node, in this term
        if STATE.exists():
            self.term, self.voted_for = json.loads(STATE.read_text())
        self.reply(init, {"type": "init_ok", "observe": sorted(self.watched)})
        self.report("term")
        self.wait_for_leader()

    def handle(self, line: Json) -> None:
        body = line["body"]
        if line["src"] in self.nodes:
            self.receive(line["src"], body["type"], body["term"])
        elif body["type"] == "topology":
            self.reply(line, {"type": "topology_ok"})
        else:
            self.reply(line, {"type": "error", "code": 10, "text": "this node only elects"})

    def receive(self, peer: str, kind: str, term: int) -> None:
        if term > self.term:
            self.enter(term)
        if term < self.term:
            self.send(peer, "newer_term")
        elif kind == "request_vote" and self.voted_for in (None, peer):
            self.vote(peer)
            self.send(peer, "grant_vote")
        elif kind == "grant_vote":
            self.count_vote(peer)
        elif kind == "heartbeat":
            if self.leader is None:
                self.leader = peer
                self.report("follows", {"leader": peer})
            self.wait_for_leader()

    def on_deadline(self) -> None:
        if self.leader == self.me:
            self.send_to_all("heartbeat")
            self.deadline = time.monotonic() + HEARTBEAT
        else:
            self.enter(self.term + 1)
            self.vote(self.me)
            self.send_to_all("request_vote")
            self.count_vote(self.me)

    def enter(self, term: int) -> None:
        if self.leader == self.me:
            self.report("steps-down")
            self.wait_for_leader()
        self.term, self.voted_for, self.leader, self.votes = term, None, None, set()
        self.save()
        self.report("term")

    def vote(self, candidate: str) -> None:
        self.voted_for = candidate
        self.save()
        self.report("vote", {"for": candidate})
        self.wait_for_leader()

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)  # a set, because links may duplicate a vote
        quorum = len(self.nodes) // 2 + 1
        if self.leader is None and len(self.votes) >= quorum:
            self.leader = self.me
            self.report("leader")
            self.deadline = time.monotonic()

    def wait_for_leader(self) -> None:
        # The timeout is random, so that candidates rarely split the vote.
        self.deadline = time.monotonic() + TIMEOUT * (1 + random.random())

    def save(self) -> None:
        """Makes term and vote durable. A crash leaves either the old file or the new one."""
        new = STATE.with_suffix(".new")
        new.write_text(json.dumps([self.term, self.voted_for]))
        sync(new)
        new.replace(STATE)
        sync(STATE.parent)

    def report(self, what: str, more: Json | None = None) -> None:
        if what in self.watched:
            self.write("observer", {"type": what, "term": self.term, **(more or {})})

    def send_to_all(self, kind: str) -> None:
        for peer in self.nodes:
            if peer != self.me:
                self.send(peer, kind)

    def send(self, peer: str, kind: str) -> None:
        self.write(peer, {"type": kind, "term": self.term})

    def reply(self, request: Json, body: Json) -> None:
        self.write(request["src"], {**body, "in_reply_to": request["body"]["msg_id"]})

    def write(self, dest: str, body: Json) -> None:
        print(json.dumps({"src": self.me, "dest": dest, "body": body}), flush=True)


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main() -> None:
    lines: queue.Queue[Json | None] = queue.Queue()

    def listen() -> None:
        for text in sys.stdin:
            lines.put(json.loads(text))
        lines.put(None)  # the run is over

    threading.Thread(target=listen, daemon=True).start()
    if (init := lines.get()) is None:
        return
    node = Node(init)
    while True:
        if time.monotonic() >= node.deadline:
            node.on_deadline()
        try:
            line = lines.get(timeout=max(0, node.deadline - time.monotonic()))
        except queue.Empty:
            continue
        if line is None:
            return
        node.handle(line)


main()
