#!/usr/bin/env python3
"""rabbitmq.py ADDRESS: one durable queue of RabbitMQ through pika, with publisher confirms and manual acknowledgements.

It runs on the system's Python, for which Debian installs pika.
"""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import Any

import pika  # type: ignore[import-not-found]
from adapter import (
    TIMEOUT,
    Adopted,
    Connection,
    Pool,
    Refused,
    Shareable,
    Shared,
    serve,
)

QUEUE = "temblor"


def take(inbox: SimpleQueue[Any], timeout: float | None = None) -> Any:
    found = inbox.get(timeout=timeout)
    if isinstance(found, Exception):
        raise found
    return found


class Broker(Adopted, Shareable):
    """The connection of all channels. pika lets only one thread use it, so it has a thread that runs all calls."""

    def __init__(self, address: str) -> None:
        self.ended = threading.Event()
        opened: SimpleQueue[Any] = SimpleQueue()

        def adopt(connection: Any) -> None:
            Adopted.__init__(self, connection._transport._sock.fileno())  # pika has no public name for its socket
            opened.put(None)

        def end(connection: Any, error: Exception) -> None:
            self.ended.set()
            opened.put(error)
            connection.ioloop.stop()

        with self.nothing_sent():
            parameters = pika.ConnectionParameters(address, heartbeat=0, stack_timeout=TIMEOUT)
            self.connection = pika.SelectConnection(parameters, adopt, end, end)
            threading.Thread(target=self._run, args=(opened,), daemon=True).start()
            take(opened)

    def _run(self, opened: SimpleQueue[Any]) -> None:
        try:
            self.connection.ioloop.start()
        finally:
            self.ended.set()
            opened.put(OSError("pika's loop ended"))
            self.connection.ioloop.close()
            if hasattr(self, "file"):
                self.cut()
                self.__exit__()

    def share(self) -> None:
        """pika hands each reply to its channel."""

    def is_broken(self) -> bool:
        return self.ended.is_set()


class Channel(Connection):
    """A channel on the shared connection, for one request at a time. Its calls are those of pika's `BlockingChannel`."""

    def __init__(self) -> None:
        self.inbox: SimpleQueue[Any] = SimpleQueue()
        with shared.connection() as self.broker, self.nothing_sent():
            self.channel = self._ask(self._open)
            self._ask(lambda: self.channel.confirm_delivery(self.inbox.put, self.inbox.put))

    def _open(self) -> None:
        channel = self.broker.connection.channel(on_open_callback=self.inbox.put)
        channel.add_on_close_callback(lambda _, error: self.inbox.put(error))
        channel.add_on_return_callback(lambda _, returned, *__: self.inbox.put(pika.exceptions.UnroutableError([returned])))
        channel.add_callback(lambda _: self.inbox.put((None, None, None)), [pika.spec.Basic.GetEmpty], one_shot=False)

    def _tell(self, call: Callable[[], object]) -> None:
        def run() -> None:
            try:
                call()
            except Exception as error:  # noqa: BLE001 - the request gets it
                self.inbox.put(error)

        self.broker.connection.ioloop.add_callback_threadsafe(run)

    def _ask(self, call: Callable[[], object]) -> Any:
        self._tell(call)
        try:
            return take(self.inbox, TIMEOUT)
        except Empty:
            # A channel that hangs does not close either, and would keep a message that it fetches later.
            self.broker.ended.set()
            self.broker.cut()
            raise TimeoutError(f"no reply within {TIMEOUT:g} s") from None

    def is_idle(self) -> bool:
        return not self.broker.is_broken() and self.inbox.empty()

    def __exit__(self, *_: object) -> None:
        self._tell(self.channel.close)

    def basic_publish(self, *values: object, mandatory: bool) -> None:
        confirm = self._ask(lambda: self.channel.basic_publish(*values, mandatory=mandatory))
        if not isinstance(confirm.method, pika.spec.Basic.Ack):
            raise pika.exceptions.NackError([])

    def basic_get(self, queue: str) -> tuple[Any, Any, bytes | None]:
        return self._ask(lambda: self.channel.basic_get(queue, lambda _, *message: self.inbox.put(message)))

    def basic_ack(self, tag: int) -> None:
        self._tell(lambda: self.channel.basic_ack(tag))

    def queue_declare(self, queue: str, passive: bool) -> None:
        self._ask(lambda: self.channel.queue_declare(queue, passive, callback=self.inbox.put))


shared = Shared(lambda: Broker(sys.argv[1]))
pool = Pool(Channel, limit=20)


def enqueue(value: object) -> None:
    """Waits for the confirm. After a `nack` the outcome is unknown: the broker may have stored the message all the same."""
    with pool.connection() as channel:
        try:
            channel.basic_publish("", QUEUE, json.dumps(value), pika.BasicProperties(delivery_mode=2), mandatory=True)
        except pika.exceptions.UnroutableError as error:
            raise Refused("the broker returned the message") from error


def dequeue() -> dict[str, object]:
    """Fetches a message, and acknowledges it. Until then it returns to the queue when the channel ends."""
    body = None
    try:
        with pool.connection() as channel:
            delivery, _, body = channel.basic_get(QUEUE)
            if delivery:
                channel.basic_ack(delivery.delivery_tag)
    except (pika.exceptions.AMQPError, OSError) as error:
        if body is None:
            raise Refused(f"no message: {error!r}") from error
    # If the acknowledgement was lost, the message comes again: RabbitMQ delivers at least once.
    return {"value": body and json.loads(body)}


def is_ready(_nodes: list[str]) -> bool:
    """Only asks for the queue, because a message would be part of the test."""
    with pool.connection() as channel:
        channel.queue_declare(QUEUE, passive=True)
    return True


if __name__ == "__main__":
    serve(is_ready, {"enqueue value": enqueue, "dequeue": dequeue})
