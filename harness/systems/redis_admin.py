#!/usr/bin/env python3
"""An operator's commands for Redis: `redis_admin.py ADDRESS ACTION`. Redis only begins each, so this waits for its end."""

import sys

from adapter import act, wait_for
from clients import Redis


def info(redis: Redis, section: str = "persistence") -> "dict[str, str]":
    return dict(line.split(":", 1) for line in redis.call("INFO", section).splitlines() if ":" in line)


def in_background(command: str, job: str, status: str) -> "dict[str, str]":
    """Runs a command that forks, and returns the facts after it. One connection is used, so a restart is noticed."""
    with Redis(sys.argv[1], 6379) as redis:
        redis.call(command)
        wait_for(f"the start of {command}", lambda: info(redis).get(f"{job}_scheduled", "0") == "0")
        wait_for(f"the end of {command}", lambda: info(redis)[f"{job}_in_progress"] == "0")
        facts = info(redis)
    if facts[status] != "ok":
        raise RuntimeError(f"{status} is {facts[status]}")
    return facts


def rewrite_log() -> str:
    facts = in_background("BGREWRITEAOF", "aof_rewrite", "aof_last_bgrewrite_status")
    return f"the append-only file begins with {facts.get('aof_base_size', 0)} bytes now"


def save() -> str:
    facts = in_background("BGSAVE", "rdb_bgsave", "rdb_last_bgsave_status")
    return f"saved at Unix time {facts['rdb_last_save_time']}"


def is_replicated(master: Redis) -> bool:
    facts = info(master, "replication")
    replicas = [facts[f"slave{number}"] for number in range(int(facts["connected_slaves"]))]
    return all(f",offset={facts['master_repl_offset']}," in replica for replica in replicas)


def failover() -> str:
    """SENTINEL FAILOVER alone loses writes, because the old master takes them for several more seconds. So this holds
    them back until it is a replica."""
    with Redis(sys.argv[1], 26379) as sentinel:
        def master() -> str:
            return sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "temblor")[0]

        old = master()
        with Redis(old, 6379) as redis:
            redis.call("CLIENT", "SETNAME", "failover")
            if redis.call("CLIENT", "LIST").count(" name=failover ") > 1:
                raise RuntimeError("another failover is under way")
            if info(redis, "replication")["role"] != "master":
                raise RuntimeError(f"{old} is no longer the master")
            redis.call("CLIENT", "PAUSE", 8000, "WRITE")  # it ends by itself if this script is killed
            try:
                wait_for("the replicas", lambda: is_replicated(redis), 2)
                sentinel.call("SENTINEL", "FAILOVER", "temblor")
                new = wait_for("another master", lambda: found if (found := master()) != old else None)
                redis.call("REPLICAOF", new, 6379)
            finally:
                redis.call("CLIENT", "UNPAUSE")
    return f"{new} has replaced the master {old}"


act({"rewrite-log": rewrite_log, "save": save, "failover": failover})
