#!/usr/bin/env python3
"""A correct in-memory message broker. Each frame is one line of JSON.

    client                                broker
    connect {client}                      connack {resumed}
    publish {key, topic, body}            puback {key}
    subscribe {topic, prefetch, start}    suback {topic}, then message {topic, offset, body}
    ack {topic, offset}
    ping                                  pong

A topic keeps all its messages, and ignores a publish whose key was used before. Acknowledgements are cumulative in both
directions. Subscriptions end with their connection, but the client's session remembers what it has acknowledged. So
`start` only counts if the session doesn't know the topic. Without `start`, such a subscription gets only new messages.
"""

import argparse
import asyncio
import json
import math
import time
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

IDLE_LIMIT = 1.5  # seconds of silence after which a connection is closed
SESSION_EXPIRY = 2.0  # seconds for which a session outlives its connection

Frame = dict[str, Any]


@dataclass
class Subscription:
    prefetch: int
    next_offset: int


@dataclass
class Session:
    writer: asyncio.StreamWriter | None = None
    left_at: float = -math.inf
    first_unacked: dict[str, int] = field(default_factory=dict)
    subscriptions: dict[str, Subscription] = field(default_factory=dict)

    def send(self, kind: str, **fields: object) -> None:
        if self.writer is not None and not self.writer.is_closing():
            self.writer.write(json.dumps({"type": kind, **fields}).encode() + b"\n")

    def detach(self) -> None:
        if self.writer is not None:
            self.writer.transport.abort()
            self.writer = None
            self.left_at = time.monotonic()
            self.subscriptions.clear()


async def read_frame(reader: asyncio.StreamReader) -> Frame:
    async with asyncio.timeout(IDLE_LIMIT):
        frame: Frame = json.loads(await reader.readuntil())
    return frame


class Broker:
    def __init__(self) -> None:
        self.topics: defaultdict[str, list[str]] = defaultdict(list)
        self.keys: set[str] = set()
        self.sessions: dict[str, Session] = {}

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        session = None
        try:
            session = self.attach((await read_frame(reader))["client"], writer)
            while True:
                frame = await read_frame(reader)
                if session.writer is not writer:
                    break  # A newer connection has taken over, and this one's buffered frames must not overtake it.
                self.handle(session, frame)
        except (OSError, EOFError):
            pass
        finally:
            writer.transport.abort()
            if session is not None and session.writer is writer:
                session.detach()

    def attach(self, client: str, writer: asyncio.StreamWriter) -> Session:
        session = self.sessions.setdefault(client, Session())
        session.detach()
        resumed = time.monotonic() - session.left_at < SESSION_EXPIRY
        if not resumed:
            session.first_unacked.clear()
        session.writer = writer
        session.send("connack", resumed=resumed)
        print(f"{client} connected, {'resumed' if resumed else 'new'} session", flush=True)
        return session

    def handle(self, session: Session, frame: Frame) -> None:
        topic = frame.get("topic", "")
        match frame["type"]:
            case "ping":
                session.send("pong")
            case "publish":
                if frame["key"] not in self.keys:
                    self.keys.add(frame["key"])
                    self.topics[topic].append(frame["body"])
                session.send("puback", key=frame["key"])
                for receiver in self.sessions.values():
                    self.push(receiver, topic)
            case "subscribe":
                start = session.first_unacked.setdefault(topic, frame.get("start", len(self.topics[topic])))
                session.subscriptions[topic] = Subscription(frame["prefetch"], start)
                session.send("suback", topic=topic)
                self.push(session, topic)
            case "ack":
                session.first_unacked[topic] = max(session.first_unacked[topic], frame["offset"] + 1)
                self.push(session, topic)

    def push(self, session: Session, topic: str) -> None:
        subscription = session.subscriptions.get(topic)
        if subscription is None:
            return
        messages = self.topics[topic]
        end = min(len(messages), session.first_unacked[topic] + subscription.prefetch)
        while subscription.next_offset < end:
            offset = subscription.next_offset
            session.send("message", topic=topic, offset=offset, body=messages[offset])
            subscription.next_offset += 1


async def main() -> None:
    parser = argparse.ArgumentParser(description="An in-memory message broker.")
    parser.add_argument("address")
    parser.add_argument("port", type=int)
    arguments = parser.parse_args()
    server = await asyncio.start_server(Broker().serve, arguments.address, arguments.port)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
