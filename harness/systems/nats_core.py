#!/usr/bin/env python3
"""Core NATS: one connection publishes and subscribes. nats_core.py ADDRESS"""

from __future__ import annotations

import sys
import threading
import time

from adapter import Connection, Refused, decode_message, is_restart, observer, serve


class Client:
    def __init__(self, address: str) -> None:
        self.address = address
        self.connection: Connection | None = None
        self.writing = threading.Lock()
        self.heard: set[str] = set()

    def connected(self) -> Connection:
        if connection := self.connection:
            return connection
        raise Refused("no connection to the server")

    def send(self, connection: Connection, text: str) -> None:
        with self.writing:
            connection.send(f"{text}\r\n".encode())

    def publish(self, connection: Connection, subject: str, text: str) -> None:
        self.send(connection, f"PUB {subject} {len(text)}\r\n{text}")

    def stay_subscribed(self) -> None:
        while True:
            try:
                with Connection(self.address, 4222, timeout=None) as connection:
                    self.send(connection, 'CONNECT {"verbose":false}\r\nSUB news 1\r\nSUB hello 2\r\nSUB here 3')
                    self.connection = connection
                    self.receive(connection)
            except (OSError, Refused) as error:
                print("not subscribed:", error, file=sys.stderr, flush=True)
            self.connection = None
            time.sleep(0.1)

    def receive(self, connection: Connection) -> None:
        while True:
            words = connection.line().decode().split()[:2]
            if words == ["PING"]:
                self.send(connection, "PONG")
            elif words == ["MSG", "news"]:
                observer.deliver(decode_message(connection.line()))
            elif words == ["MSG", "hello"]:
                connection.line()
                self.publish(connection, "here", self.address)
            elif words == ["MSG", "here"]:
                self.heard.add(connection.line().decode())

    def is_ready(self, nodes: list[str]) -> bool:
        """A server forwards only to subscriptions that it has learnt of, so at first every node has to be heard."""
        self.publish(self.connected(), "hello", "")
        return len(self.heard) >= (1 if is_restart() else len(nodes))

    def broadcast(self, message: int | str) -> None:
        connection = self.connected()
        with observer.broadcasting(message):
            self.publish(connection, "news", str(message))


if __name__ == "__main__":
    client = Client(sys.argv[1])
    threading.Thread(target=client.stay_subscribed, daemon=True).start()
    serve(client.is_ready, {"broadcast message": client.broadcast}, reports=["broadcast", "deliver"])
