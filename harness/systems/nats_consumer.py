"""A node's durable consumer of a JetStream stream, for the `broadcast` workload."""

from __future__ import annotations

import sys
import threading
import time

from adapter import Refused, decode_message, observer
from clients import Nats

SUBJECT = "log.broadcast"
PULL_WAIT_NS = 5 * 10**8
RETRY_S = 0.1
WORK_S = 0.01  # the time that a message takes to process, so that some kills come before its acknowledgement
# JetStream sends a lost message again only after `ack_wait`. Later ones overtake it, unless only one may be pending.
ONE_PENDING = {"max_ack_pending": 1, "ack_wait": 10**9}
MANY_PENDING = {"ack_wait": 10**10}


class Consumer:
    """The servers keep its position, so a restarted node goes on after its last acknowledgement."""

    def __init__(self, address: str, stream: str, name: str, limits: dict[str, int]) -> None:
        self.address = address
        self.stream = stream
        self.name = name
        self.config = {"durable_name": name, "filter_subject": SUBJECT, "ack_policy": "explicit", **limits}

    def start(self) -> None:
        threading.Thread(target=self.stay_connected, daemon=True).start()

    def stay_connected(self) -> None:
        while True:
            try:
                with Nats(self.address) as client:
                    self.consume(client)
            except (Refused, RuntimeError, OSError) as error:
                print("no message:", repr(error)[:200], file=sys.stderr, flush=True)
            time.sleep(RETRY_S)

    def consume(self, client: Nats) -> None:
        """Reports each message before it acknowledges it, so a kill can repeat a delivery, but not lose one."""
        while True:
            if fetched := client.fetch(self.stream, self.name, PULL_WAIT_NS):
                ack_subject, message = fetched
                time.sleep(WORK_S)
                observer.deliver(decode_message(str(message).encode()))
                client.acknowledge(ack_subject)
