"""librdkafka's mock broker and two clients: `kafka.py broker|producer|consumer ADDRESS NAME [commit-first]`."""

import ctypes
import functools
import itertools
import os
import socket
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer  # type: ignore[import-not-found]

PART, ADDRESS, NAME, *FLAWS = sys.argv[1:]
PORT = 9092
TOPIC = "orders"
PARTITIONS = 4
CLIENT = {"bootstrap.servers": ADDRESS, "reconnect.backoff.max.ms": 500}


def log(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def start_mock() -> int:
    """Starts the mock, which listens only on localhost, and returns its port."""
    mapped = Path("/proc/self/maps").read_text().split()
    library = ctypes.CDLL(next(word for word in mapped if "/librdkafka" in word))
    for constructor in (library.rd_kafka_new, library.rd_kafka_mock_cluster_new):
        constructor.restype = ctypes.c_void_p
    library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p

    owner = ctypes.c_void_p(library.rd_kafka_new(0, None, None, 0))
    cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(owner, 1))
    library.rd_kafka_mock_topic_create(cluster, TOPIC.encode(), PARTITIONS, 1)
    library.rd_kafka_mock_group_initial_rebalance_delay_ms(cluster, 200)
    port = int(library.rd_kafka_mock_cluster_bootstraps(cluster).rpartition(b":")[2])
    library.rd_kafka_mock_broker_set_host_port(cluster, 1, ADDRESS.encode(), PORT)
    return port


def forward(source: socket.socket, target: socket.socket) -> None:
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        target.close()


def run_broker() -> None:
    port = start_mock()
    server = socket.create_server((ADDRESS, PORT))
    while True:
        ends = server.accept()[0], socket.create_connection(("127.0.0.1", port))
        for direction in (ends, ends[::-1]):
            threading.Thread(target=forward, args=direction, daemon=True).start()


def log_outcome(message: str, error: object, _record: object) -> None:
    log(f"gave up {message}" if error else f"confirmed {message}")


def run_producer() -> None:
    producer = Producer({**CLIENT, "enable.idempotence": True})
    for partition in itertools.cycle(range(PARTITIONS)):
        message = f"{NAME}-{time.time_ns() // 1_000_000}"
        log(f"sending {message}")
        producer.produce(TOPIC, message, partition=partition, on_delivery=functools.partial(log_outcome, message))
        time.sleep(0.05)
        producer.poll(0)


def run_consumer() -> None:
    commits_first = "commit-first" in FLAWS
    group = {"group.id": "workers", "session.timeout.ms": 3000, "max.poll.interval.ms": 3000, "heartbeat.interval.ms": 300}
    offsets = {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 100, "enable.auto.offset.store": commits_first}
    consumer = Consumer({**CLIENT, **group, **offsets, "fetch.wait.max.ms": 50})
    consumer.subscribe([TOPIC])

    while True:
        records = [record for record in consumer.consume(100, 0.1) if not record.error()]
        # Handling a batch takes a while.
        time.sleep(0.4)
        for record in records:
            log(f"got {record.value().decode()}")
            if not commits_first:
                store_offset(consumer, record)


def store_offset(consumer: Consumer, record: object) -> None:
    try:
        consumer.store_offsets(record)
    except KafkaException:
        log("the partition has moved")


{"broker": run_broker, "producer": run_producer, "consumer": run_consumer}[PART]()
