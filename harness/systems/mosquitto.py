#!/usr/bin/env python3
"""mosquitto.py BROKER NAME: an MQTT client with a persistent session, which publishes and subscribes to a few topics.

It runs on the system's Python, for which Debian installs paho.
"""

from __future__ import annotations

import sys
import threading
import time
from typing import Any

from adapter import TIMEOUT, Refused, decode_message, number_of, observer, serve
from paho.mqtt import client as mqtt  # type: ignore[import-untyped]

TOPICS = 3
AT_LEAST_ONCE = 1
KEEPALIVE_S = 5
POLL_S = 0.002


class Client:
    def __init__(self, broker: str, name: str) -> None:
        self.is_subscribed = threading.Event()
        self.publishing = threading.Lock()
        # paho 2 needs to know the version of the callbacks.
        version = [mqtt.CallbackAPIVersion.VERSION2] if hasattr(mqtt, "CallbackAPIVersion") else []
        self.client = mqtt.Client(*version, client_id=name, clean_session=False)
        self.client.on_connect = lambda *_: self.client.subscribe("temblor/#", AT_LEAST_ONCE)
        self.client.on_subscribe = lambda *_: self.is_subscribed.set()
        self.client.on_disconnect = self.on_disconnect
        self.client.on_message = self.on_message

        # Without a limit, paho has no queue of its own that a new message could overtake.
        self.client.max_inflight_messages_set(0)
        self.client.reconnect_delay_set(0.1, 0.5)
        self.client.connect_async(broker, keepalive=KEEPALIVE_S)
        self.client.loop_start()

    def on_disconnect(self, *_: object) -> None:
        """paho reconnects only after this has returned, so no broadcast is under way by then."""
        with self.publishing:
            self.is_subscribed.clear()

    def on_message(self, _client: object, _data: object, message: Any) -> None:
        """paho acknowledges a message only after this has returned, so a kill can't lose it."""
        observer.deliver(decode_message(message.payload))

    def is_ready(self, _nodes: list[str]) -> bool:
        return self.is_subscribed.is_set()

    def broadcast(self, message: int | str) -> None:
        topic = f"temblor/{number_of(message) % TOPICS}"
        with self.publishing:
            # While paho reconnects, it would send a new message before the ones that it has to repeat.
            if not self.is_subscribed.is_set():
                raise Refused("not connected")
            with observer.broadcasting(message, topic):
                sent = self.client.publish(topic, str(message), AT_LEAST_ONCE)

        if sent.rc != mqtt.MQTT_ERR_SUCCESS:
            raise ConnectionError("paho sends it once it has reconnected")

        # Before paho 1.6, `wait_for_publish` has no timeout.
        deadline = time.monotonic() + TIMEOUT
        while not sent.is_published():
            if time.monotonic() > deadline:
                raise TimeoutError("the broker has not acknowledged it")
            time.sleep(POLL_S)


if __name__ == "__main__":
    client = Client(sys.argv[1], sys.argv[2])
    serve(client.is_ready, {"broadcast message": client.broadcast}, reports=["broadcast", "deliver"])
