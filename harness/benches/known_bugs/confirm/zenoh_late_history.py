#!/usr/bin/env python3
"""zenoh_late_history.py [control]: shows without temblor that a Zenoh subscriber drops the history of a publisher that joins late.

The publisher caches samples before the two connect, and keeps publishing. With `control`, it is idle while they connect.
Both use only the loopback interface. Exits with 1 if samples were lost without a reported miss, and with 2 if a try proves nothing."""

import json
import signal
import socket
import sys
import time
from importlib import import_module
from typing import Any, NoReturn

zenoh, ext = import_module("zenoh"), import_module("zenoh.ext")
KEY, TRIES, HISTORY = "late/history", 5, 100
CACHE_SIZE = 1_000_000


def give_up(reason: str) -> NoReturn:
    print(reason, file=sys.stderr)
    sys.exit(2)


def free_endpoint() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"tcp/127.0.0.1:{listener.getsockname()[1]}"


def open_session(listen: list[str], connect: list[str]) -> Any:
    settings = {
        "mode": "peer",
        "scouting": {"multicast": {"enabled": False}, "gossip": {"enabled": False}, "delay": 0},
        "transport": {"shared_memory": {"enabled": False}},
        "listen": {"endpoints": listen},
        "connect": {"endpoints": connect, "retry": {"period_init_ms": 1500, "period_max_ms": 1500}},
    }
    return zenoh.open(zenoh.Config.from_json5(json.dumps(settings)))


def loses_silently(is_idle: bool) -> bool:
    endpoint = free_endpoint()
    received: list[int] = []
    misses: list[int] = []
    with open_session([], [endpoint]) as subscribing:
        subscriber = ext.declare_advanced_subscriber(
            subscribing,
            KEY,
            lambda sample: received.append(int(sample.payload.to_string())),
            history=ext.HistoryConfig(detect_late_publishers=True),
            recovery=ext.RecoveryConfig(periodic_queries=None, heartbeat=True),
        )
        subscriber.sample_miss_listener(lambda miss: misses.append(miss.nb))
        # The subscriber's first query and its first attempt to connect end while it is alone.
        time.sleep(0.3)

        with open_session([endpoint], []) as publishing:
            publisher = ext.declare_advanced_publisher(
                publishing,
                KEY,
                congestion_control=zenoh.CongestionControl.BLOCK,
                cache=ext.CacheConfig(CACHE_SIZE),
                sample_miss_detection=ext.MissDetectionConfig(heartbeat=0.5, sporadic_heartbeat=None),
                publisher_detection=True,
            )
            for number in range(HISTORY):
                publisher.put(str(number))
            if publishing.info.peers_zid():
                give_up("the sessions connected before the history was complete")

            sent, deadline = HISTORY, time.monotonic() + 10
            while not received and time.monotonic() < deadline:
                if not is_idle:
                    publisher.put(str(sent))
                    sent += 1
                time.sleep(0.0001)
            # A gap before this sample would be recovered or reported.
            publisher.put(str(sent))
            time.sleep(3)
            if sent not in received:
                give_up("the subscriber did not receive the last sample")

    lost = sent + 1 - len(set(received))
    print(f"published 0 to {sent}, received {received[0]} first, lost {lost}, reported as missed {sum(misses)}")
    return lost > sum(misses)


signal.alarm(20 * TRIES)
failures = sum(loses_silently("control" in sys.argv) for _ in range(TRIES))
print(f"{failures} of {TRIES} tries lost samples silently")
sys.exit(1 if failures else 0)
