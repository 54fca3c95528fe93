#!/usr/bin/env python3
"""NATS JetStream: one stream holds the messages of all keys, and their committed offsets. For `queue`, it is a work queue.
For `broadcast`, each node has a durable consumer of it. nats.py ADDRESS SERVER [many-pending]"""

import os
import sys
import time

from adapter import Refused, Shared, partly_done, serve
from clients import Nats
from nats_consumer import MANY_PENDING, ONE_PENDING, SUBJECT, Consumer

ADDRESS, STREAM = sys.argv[1], "S"
IS_QUEUE, CONSUMER = os.environ.get("TEMBLOR_WORKLOAD") == "queue", "workers"
IS_BROADCAST = os.environ.get("TEMBLOR_WORKLOAD") == "broadcast"
ACK_WAIT_NS = 2 * 10**9  # after this time, a message that nobody has acknowledged is delivered again
POLL_MAX = 32  # messages of a key in one answer
POLL_TIME = 0.5  # seconds after which a poll returns the messages that it has, if any
REPLICAS_MAX = 5  # JetStream's limit
pool = Shared(lambda: Nats(ADDRESS))


def publish(subject, content):
    with pool.connection() as client:
        answer = client.request(subject, content)
        if "error" in answer or not answer.get("seq"):  # an error has a `seq` too
            raise RuntimeError(answer)
        return answer["seq"]


def read(key, offset):
    """Asks for one message after the other. Any replica may answer, so all are tested; only the leader knows the end."""
    messages, deadline = [], time.monotonic() + POLL_TIME
    with pool.connection() as client:
        while len(messages) < POLL_MAX:
            which = {"seq": max(1, offset), "next_by_subj": f"log.{key}"}
            # The leader comes first: it reports a lost stream, for which no replica would answer.
            found = (messages and client.get_direct(STREAM, **which)) or client.get(STREAM, **which)
            if not found:
                break
            messages.append(found)
            offset = found[0] + 1
            if time.monotonic() > deadline:
                break
    return messages


def commit_offsets(offsets):
    commits = [(f"committed.{key}", offset) for key, offset in offsets.items()]
    if commits:
        publish(*commits[0])
    with partly_done():
        for commit in commits[1:]:
            publish(*commit)


def list_committed_offsets(keys):
    with pool.connection() as client:
        found = {key: client.get(STREAM, last_by_subj=f"committed.{key}") for key in keys}
        return {"offsets": {key: message[1] for key, message in found.items() if message}}


def dequeue() -> dict[str, object]:
    """Fetches a message, and acknowledges it. Until then it stays in the stream, so a failure before that takes nothing."""
    fetched = None
    try:
        with pool.connection() as client:
            if fetched := client.fetch(STREAM, CONSUMER):
                client.acknowledge(fetched[0])
    except (Refused, RuntimeError, OSError) as error:
        if not fetched:
            raise Refused(f"no message: {error!r}") from error
    # If the acknowledgement was lost, the message comes again: JetStream delivers at least once.
    return {"value": fetched and fetched[1]}


def create(subject: str, config: dict[str, object]) -> None:
    with pool.connection() as client:
        answer = client.request(f"$JS.API.{subject}", config)
    if "error" in answer:
        raise RuntimeError(f"{subject}: {answer['error']}")


def create_stream(servers: int) -> None:
    """The set-up step. A node that starts never creates the stream: a new one would hide the loss of the old one."""
    replicas = min(servers, REPLICAS_MAX)
    stream = {"name": STREAM, "subjects": ["log.*", "committed.*"], "num_replicas": replicas, "storage": "file"}
    queue = {"subjects": ["log.*", "queue"], "retention": "workqueue"}
    create(f"STREAM.CREATE.{STREAM}", {**stream, **(queue if IS_QUEUE else {"allow_direct": True})})
    if IS_QUEUE:
        config = {"durable_name": CONSUMER, "filter_subject": "queue", "ack_policy": "explicit", "ack_wait": ACK_WAIT_NS}
        create(f"CONSUMER.DURABLE.CREATE.{STREAM}.{CONSUMER}", {"stream_name": STREAM, "config": config})


def is_ready(_: object) -> int:
    return publish("log.ready", 0)


def serve_broadcast() -> None:
    """A publish that times out may be stored late or never. Broadcasts are not reported, so only acknowledged ones are owed."""
    limits = MANY_PENDING if "many-pending" in sys.argv else ONE_PENDING
    consumer = Consumer(ADDRESS, STREAM, sys.argv[2], limits)

    def subscribe(nodes: object) -> bool:
        is_ready(nodes)
        # The stream notes which consumers exist, because creating one again would hide its loss.
        if not list_committed_offsets([consumer.name])["offsets"]:
            create(f"CONSUMER.DURABLE.CREATE.{STREAM}.{consumer.name}", {"stream_name": STREAM, "config": consumer.config})
            commit_offsets({consumer.name: 0})
        consumer.start()
        return True

    serve(subscribe, {"broadcast message": lambda message: publish(SUBJECT, message)}, reports=["deliver"])


if __name__ == "__main__" and IS_BROADCAST:
    serve_broadcast()
elif __name__ == "__main__":
    serve(is_ready, {
        "send key msg": lambda key, msg: {"offset": publish(f"log.{key}", msg)},
        "poll offsets": lambda offsets: {"msgs": {key: read(key, offset) for key, offset in offsets.items()}},
        "commit_offsets offsets": commit_offsets,
        "list_committed_offsets keys": list_committed_offsets,
        "enqueue value": lambda value: publish("queue", value),
        "dequeue": dequeue,
    })
