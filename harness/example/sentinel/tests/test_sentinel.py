"""Sentinel loses an acknowledged write: `pytest --temblor redis test_sentinel.py` fails."""

import time

import redis


def eventually(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "Sentinel did not react"
        time.sleep(0.1)


def test_a_write_survives_a_failover(cluster):
    old = redis.Redis("n1")
    eventually(lambda: old.wait(2, 100) == 2)
    with cluster.fault("partition", "n1"):
        assert old.set("order", "paid")
        eventually(lambda: cluster.leader().name != "n1")
    eventually(lambda: old.info()["role"] == "slave")
    assert redis.Redis(cluster.leader().address).get("order") == b"paid"
