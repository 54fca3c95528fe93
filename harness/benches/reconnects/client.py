#!/usr/bin/env python3
"""A client library for broker.py that reconnects by itself, with a publisher and a subscriber on top of it.

With `--flaw none`, every subscriber gets every message exactly once, in its publisher's order within each topic.

Flaws of the publisher:
    confirms-on-close     losing the connection completes the messages in flight as if the broker had taken them
    new-key-on-resend     a resent message gets a new key, so the broker can't recognise it
    backlog-first         messages in flight are requeued behind those that were still waiting
    overtakes-backlog     after a reconnection, new messages are sent at once while the backlog is still draining
    resends-once          a message that has been resent is not resent after another connection loss
    backlog-overflow      while offline, a full backlog evicts its oldest message and completes it without an error

Flaws of the subscriber:
    trusts-session        it doesn't resubscribe if the broker says that the session was resumed
    doubles-handlers      resubscribing registers the handler once more
    forgets-positions     the offsets that filter out redeliveries are cleared when the connection is lost
    resumes-from-latest   resubscribing omits the start offset, which matters once the session has expired
    drops-unconfirmed     a resubscription that was still unconfirmed when the connection was lost is forgotten
    duplicates-unacked    redeliveries are dropped without an acknowledgement, so they can fill the prefetch window
    stale-ping-count      unanswered pings carry over, so after a keepalive timeout each new connection is closed
    handshake-ends-retry  a reconnection that breaks between the TCP connect and the connack ends the retrying
    attempts-add-up       attempts are limited, and the count is not reset by a successful connection
"""

import argparse
import asyncio
import itertools
import json
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FLAWS = (
    "none",
    "confirms-on-close",
    "new-key-on-resend",
    "backlog-first",
    "overtakes-backlog",
    "resends-once",
    "backlog-overflow",
    "trusts-session",
    "doubles-handlers",
    "forgets-positions",
    "resumes-from-latest",
    "drops-unconfirmed",
    "duplicates-unacked",
    "stale-ping-count",
    "handshake-ends-retry",
    "attempts-add-up",
)

# Times are in seconds.
CONNECT_TIMEOUT = 1.0  # for the TCP connect, and again for the handshake
BACKOFF_MIN = 0.05
BACKOFF_MAX = 0.5
PING_INTERVAL = 0.25
PINGS_MAX = 4  # unanswered pings after which the connection counts as lost
IN_FLIGHT_MAX = 16
PREFETCH = 4
BACKLOG_MAX = 64  # only for backlog-overflow
ATTEMPTS_MAX = 6  # only for attempts-add-up

PUBLISH_INTERVAL = 0.04
TOPICS = ("orders", "alerts")

Frame = dict[str, Any]
Handler = Callable[[str, int, str], None]  # takes the topic, the offset and the body


@dataclass
class Outgoing:
    key: str
    topic: str
    body: str
    on_confirmed: Callable[[str], None]
    sends: int = 0


@dataclass
class Subscription:
    handlers: list[Handler]
    next_offset: int
    confirmed: bool = False


async def read_frame(reader: asyncio.StreamReader) -> Frame:
    frame: Frame = json.loads(await reader.readuntil())
    return frame


def encode(kind: str, **fields: object) -> bytes:
    return json.dumps({"type": kind, **fields}).encode() + b"\n"


class Client:
    """`publish` and `subscribe` work whether or not there is a connection. `run` maintains one."""

    def __init__(self, name: str, host: str, port: int, flaw: str, log: Callable[[str], None]) -> None:
        self.name = name
        self.host = host
        self.port = port
        self.flaw = flaw
        self.log = log
        self.writer: asyncio.StreamWriter | None = None  # set from the connack until the connection is lost
        self.connections = 0
        self.attempts = 0
        self.unanswered_pings = 0
        self.backlog: deque[Outgoing] = deque()
        self.in_flight: deque[Outgoing] = deque()
        self.subscriptions: dict[str, Subscription] = {}

    def publish(self, key: str, topic: str, body: str, on_confirmed: Callable[[str], None]) -> None:
        """Queue a message. The broker takes each key only once, so it is safe to publish a message again."""
        message = Outgoing(key, topic, body, on_confirmed)
        offline = self.writer is None
        if self.flaw == "overtakes-backlog" and self.connections > 1 and not offline:
            self.transmit(message)
            return
        if self.flaw == "backlog-overflow" and self.connections and offline and len(self.backlog) >= BACKLOG_MAX:
            evicted = self.backlog.popleft()
            evicted.on_confirmed(evicted.body)
        self.backlog.append(message)
        self.drain_backlog()

    def subscribe(self, topic: str, start: int, handler: Handler) -> None:
        self.subscriptions[topic] = Subscription([handler], start)
        self.send("subscribe", topic=topic, prefetch=PREFETCH, start=start)

    async def run(self) -> None:
        while True:
            self.attempts += 1
            if self.flaw == "attempts-add-up" and self.connections and self.attempts > ATTEMPTS_MAX:
                return
            writer = None
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT):
                    reader, writer = await asyncio.open_connection(self.host, self.port)
                writer.write(encode("connect", client=self.name))
                async with asyncio.timeout(CONNECT_TIMEOUT):
                    connack = await read_frame(reader)
            except (OSError, EOFError) as error:
                self.log(f"connecting failed: {type(error).__name__}")
                if writer is not None:
                    writer.transport.abort()
                    if self.flaw == "handshake-ends-retry" and self.connections:
                        return
            else:
                await self.use_connection(reader, writer, connack["resumed"])
            backoff = min(BACKOFF_MAX, BACKOFF_MIN * 2 ** min(self.attempts, 10))
            await asyncio.sleep(backoff * random.uniform(0.75, 1.0))

    async def use_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, resumed: bool) -> None:
        self.log("connected")
        self.writer = writer
        self.connections += 1
        if self.flaw != "attempts-add-up":
            self.attempts = 0
        if self.flaw != "stale-ping-count":
            self.unanswered_pings = 0
        self.restore_subscriptions(resumed)
        self.drain_backlog()
        keepalive = asyncio.create_task(self.keep_alive(writer))
        try:
            while True:
                self.handle(await read_frame(reader))
        except (OSError, EOFError) as error:
            self.log(f"connection lost: {type(error).__name__}")
        finally:
            keepalive.cancel()
            writer.transport.abort()
            self.writer = None
        self.requeue_in_flight()
        self.suspend_subscriptions()

    async def keep_alive(self, writer: asyncio.StreamWriter) -> None:
        while self.unanswered_pings < PINGS_MAX:
            self.unanswered_pings += 1
            self.send("ping")
            await asyncio.sleep(PING_INTERVAL)
        self.log("keepalive timed out")
        writer.transport.abort()  # This ends the read in use_connection, which cleans up.

    def send(self, kind: str, **fields: object) -> None:
        # It is safe to drop a frame, because the next connection repeats whatever was not acknowledged.
        if self.writer is not None and not self.writer.is_closing():
            self.writer.write(encode(kind, **fields))

    def handle(self, frame: Frame) -> None:
        match frame["type"]:
            case "pong":
                self.unanswered_pings = 0
            case "puback":
                self.confirm_through(frame["key"])
            case "suback":
                self.subscriptions[frame["topic"]].confirmed = True
                self.log(f"subscribed to {frame['topic']}")
            case "message":
                self.receive(frame["topic"], frame["offset"], frame["body"])

    def drain_backlog(self) -> None:
        while self.writer is not None and self.backlog and len(self.in_flight) < IN_FLIGHT_MAX:
            self.transmit(self.backlog.popleft())

    def transmit(self, message: Outgoing) -> None:
        self.in_flight.append(message)
        message.sends += 1
        if self.flaw == "new-key-on-resend" and message.sends > 1:
            message.key += f"/{self.connections}"
        if self.flaw == "resends-once" and message.sends > 2:
            return
        self.send("publish", key=message.key, topic=message.topic, body=message.body)

    def confirm_through(self, key: str) -> None:
        # The broker handles a connection's frames in order, so a puback covers all that were sent before.
        while self.in_flight:
            message = self.in_flight.popleft()
            message.on_confirmed(message.body)
            if message.key == key:
                break
        self.drain_backlog()

    def requeue_in_flight(self) -> None:
        if self.flaw == "confirms-on-close":
            for message in self.in_flight:
                message.on_confirmed(message.body)
        elif self.flaw == "backlog-first":
            self.backlog.extend(self.in_flight)
        else:
            self.backlog.extendleft(reversed(self.in_flight))
        self.in_flight.clear()

    def receive(self, topic: str, offset: int, body: str) -> None:
        subscription = self.subscriptions[topic]
        if offset >= subscription.next_offset:
            for handler in subscription.handlers:
                handler(topic, offset, body)
            subscription.next_offset = offset + 1
        elif self.flaw == "duplicates-unacked":
            return
        self.send("ack", topic=topic, offset=offset)

    def suspend_subscriptions(self) -> None:
        for topic, subscription in list(self.subscriptions.items()):
            if self.flaw == "drops-unconfirmed" and self.connections > 1 and not subscription.confirmed:
                del self.subscriptions[topic]
            if self.flaw == "forgets-positions":
                subscription.next_offset = 0
            subscription.confirmed = False

    def restore_subscriptions(self, resumed: bool) -> None:
        reconnected = self.connections > 1
        # A resumed session has the acknowledged offsets, but no subscriptions.
        if self.flaw == "trusts-session" and reconnected and resumed:
            return
        for topic, subscription in self.subscriptions.items():
            if self.flaw == "doubles-handlers" and reconnected:
                subscription.handlers.append(subscription.handlers[0])
            if self.flaw == "resumes-from-latest" and reconnected:
                self.send("subscribe", topic=topic, prefetch=PREFETCH)
            else:
                self.send("subscribe", topic=topic, prefetch=PREFETCH, start=subscription.next_offset)


class Journal:
    """A program's log, and also all its durable state.

    One write both reports an event and records it, so a kill can't come between the two.
    """

    def __init__(self, path: Path) -> None:
        self.file = path.open("ab", buffering=0)
        self.earlier = [line.split() for line in path.read_text().splitlines()]

    def write(self, line: str) -> None:
        self.file.write(line.encode() + b"\n")


async def run_publisher(client: Client, journal: Journal) -> None:
    def on_confirmed(body: str) -> None:
        journal.write(f"confirmed {body}")

    published = 0
    unconfirmed: dict[str, str] = {}
    for words in journal.earlier:
        match words:
            case ["publishing", body, "on", topic]:
                published += 1
                unconfirmed[body] = topic
            case ["confirmed", body]:
                unconfirmed.pop(body, None)
    for body, topic in unconfirmed.items():
        client.publish(body, topic, body, on_confirmed)

    for number in itertools.count(published + 1):
        await asyncio.sleep(PUBLISH_INTERVAL)
        body, topic = f"{client.name}-{number}", TOPICS[number % len(TOPICS)]
        journal.write(f"publishing {body} on {topic}")
        client.publish(body, topic, body, on_confirmed)


async def run_subscriber(client: Client, journal: Journal) -> None:
    def on_message(topic: str, offset: int, body: str) -> None:
        journal.write(f"received {body} on {topic} at {offset}")

    starts = dict.fromkeys(TOPICS, 0)
    for words in journal.earlier:
        match words:
            case ["received", _, "on", topic, "at", offset]:
                starts[topic] = int(offset) + 1
    for topic, start in starts.items():
        client.subscribe(topic, start, on_message)
    await asyncio.Event().wait()  # Like most applications, it doesn't notice if the library stops reconnecting.


async def main() -> None:
    programs = {"publish": run_publisher, "subscribe": run_subscriber}
    parser = argparse.ArgumentParser(description="A publisher or a subscriber for broker.py.")
    parser.add_argument("program", choices=programs)
    parser.add_argument("name")
    parser.add_argument("host")
    parser.add_argument("port", type=int)
    parser.add_argument("journal", type=Path)
    parser.add_argument("--flaw", choices=FLAWS, default="none")
    arguments = parser.parse_args()
    journal = Journal(arguments.journal)
    client = Client(arguments.name, arguments.host, arguments.port, arguments.flaw, journal.write)
    await asyncio.gather(programs[arguments.program](client, journal), client.run())


if __name__ == "__main__":
    asyncio.run(main())
