#!/usr/bin/env python3
"""A server's own copy, and background requests from Redis's command reference. Those use database 1; the workloads use 0."""

from __future__ import annotations

from collections.abc import Callable
from random import choice, randint, randrange
from typing import Any

from clients import Redis
from replicas import digest, main, print_copy

DATABASE = 1
KEYS = 4  # of each type
TYPES = ["string", "bitmap", "list", "hash", "set", "zset", "stream", "hyperloglog"]
# SPOP and TIME give another result on each server, so the master has to replicate the script's effects.
SCRIPT = """redis.call('SADD', KEYS[1], ARGV[1])
return redis.call('SET', KEYS[2], redis.call('SPOP', KEYS[1]) .. redis.call('TIME')[2])"""


def connect(address: str) -> Redis:
    """A connection to the master that this machine's Sentinel names."""
    with Redis(address, 26379, 1) as sentinel:
        master = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "temblor")[0]
    server = Redis(master, 6379, 1)
    server.call("SELECT", DATABASE)
    return server


def as_dict(pairs: list[Any]) -> dict[str, Any]:
    return dict(zip(pairs[::2], pairs[1::2]))


def copy(address: str) -> None:
    """DEBUG DIGEST covers values, but neither the times at which keys expire nor the consumer groups of streams."""
    names = {kind: [f"{kind}{number}" for number in range(KEYS)] for kind in TYPES}
    every_name = [name for kind in TYPES for name in names[kind]]
    with Redis(address, 6379, 5) as server:
        server.call("SELECT", DATABASE)
        streams = [name for name in names["stream"] if server.call("EXISTS", name)]
        commands = [["INFO", "replication"], ["DEBUG", "DIGEST"], *(["DEBUG", "DIGEST-VALUE", *names[kind]] for kind in TYPES)]
        commands += [["PEXPIRETIME", name] for name in every_name] + [["XINFO", "GROUPS", name] for name in streams]
        for command in [["MULTI"], *commands]:
            server.call(*command)
        text, whole, *replies = server.call("EXEC")
    info = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
    values, expiries, groups = replies[:len(TYPES)], replies[len(TYPES):][:len(every_name)], replies[len(TYPES) + len(every_name):]
    compared = ("name", "pending", "last-delivered-id")
    state = {
        "master": info.get("master_host", address),
        "data": whole[:12],
        "expiries": digest(expiries),
        "groups": digest([[[as_dict(group)[field] for field in compared] for group in stream] for stream in groups]),
        **{kind: digest(value) for kind, value in zip(TYPES, values)},
    }
    print_copy(state, position=int(info["master_repl_offset"]))


def key(kind: str) -> str:
    return f"{kind}{randrange(KEYS)}"


def word() -> str:
    return choice(["a", "b", "c", "1", "2", "x" * 100])


def one_of(commands: Callable[[], list[list[object]]]) -> Callable[[Redis], object]:
    return lambda server: server.call(*choice(commands()))


def strings() -> list[list[object]]:
    name = key("string")
    return [
        ["SET", name, word()], ["SET", name, word(), "KEEPTTL"], ["SETNX", name, 1], ["APPEND", name, "1"], ["INCR", name],
        ["INCRBYFLOAT", name, 0.1], ["SETRANGE", name, randrange(9), word()], ["GETDEL", name], ["MSET", name, 1, key("string"), 2],
    ]


def bitmaps() -> list[list[object]]:
    name = key("bitmap")
    return [
        ["SETBIT", name, randrange(999), randrange(2)], ["BITFIELD", name, "INCRBY", "u5", randrange(99), 7],
        ["BITOP", choice(["AND", "OR", "XOR"]), name, key("bitmap"), key("bitmap")],
        ["PFADD", key("hyperloglog"), randrange(9999)], ["PFMERGE", key("hyperloglog"), key("hyperloglog")], ["PFCOUNT", key("hyperloglog")],
    ]


def lists() -> list[list[object]]:
    name = key("list")
    return [
        ["LPUSH", name, word(), word()], ["RPUSH", name, word()], ["LPOP", name, 2], ["LTRIM", name, 1, 20], ["LREM", name, 1, word()],
        ["LINSERT", name, "BEFORE", word(), word()], ["LMOVE", name, key("list"), "LEFT", "RIGHT"], ["BLPOP", name, 0.01],
        ["LMPOP", 1, name, "RIGHT", "COUNT", 2], ["SORT", key("set"), "ALPHA", "STORE", name],
    ]


def hashes() -> list[list[object]]:
    name = key("hash")
    return [["HSET", name, word(), word()], ["HSETNX", name, word(), 1], ["HDEL", name, word()], ["HINCRBYFLOAT", name, "number", 0.1]]


def sets() -> list[list[object]]:
    name = key("set")
    return [
        ["SADD", name, word(), randrange(9)], ["SADD", name, *range(randint(1, 9))], ["SPOP", name, randint(1, 3)], ["SREM", name, word()],
        ["SMOVE", name, key("set"), word()], [choice(["SINTERSTORE", "SUNIONSTORE", "SDIFFSTORE"]), name, key("set"), key("set")],
    ]


def sorted_sets() -> list[list[object]]:
    name = key("zset")
    return [
        ["ZADD", name, choice(["NX", "GT", "CH"]), randrange(9), word()], ["ZINCRBY", name, 0.1, word()], ["ZPOPMIN", name],
        ["ZUNIONSTORE", name, 2, key("zset"), key("set"), "AGGREGATE", "MAX"], ["ZRANGESTORE", name, key("zset"), 0, 3],
        ["ZREMRANGEBYSCORE", name, 0, 2], ["GEOADD", name, randrange(99), randrange(60), word()],
    ]


def streams() -> list[list[object]]:
    name = key("stream")
    return [
        ["XADD", name, "*", "field", word()], ["XADD", name, "MAXLEN", "~", 5, "*", "field", word()],
        ["XTRIM", name, "MAXLEN", choice(["=", "~"]), 3],
    ]


def use_group(server: Redis) -> None:
    name, consumer = key("stream"), f"consumer{randrange(2)}"
    server.call("XADD", name, "MAXLEN", 20, "*", "field", word())
    if not server.call("XINFO", "GROUPS", name):
        server.call("XGROUP", "CREATE", name, "group", 0)
    found = server.call("XREADGROUP", "GROUP", "group", consumer, "COUNT", 2, "STREAMS", name, ">")
    entry = found[0][1][0][0] if found else "0-1"
    commands: list[list[object]] = [
        ["XACK", name, "group", entry], ["XDEL", name, entry], ["XCLAIM", name, "group", "other", 0, entry],
        ["XAUTOCLAIM", name, "group", consumer, 0, "0-0", "COUNT", 2], ["XGROUP", "DELCONSUMER", name, "group", consumer],
    ]
    server.call(*choice(commands))


def expiries() -> list[list[object]]:
    name, lasts_ms = key(choice(TYPES)), choice([1, 50, 1000, 10**7])
    return [["PEXPIRE", name, lasts_ms], ["PEXPIRE", name, lasts_ms, "LT"], ["PERSIST", name], ["SET", key("string"), word(), "PX", lasts_ms]]


def whole_keys() -> list[list[object]]:
    kind = choice(TYPES)
    return [["RENAME", key(kind), key(kind)], ["COPY", key(kind), key(kind), "REPLACE"], ["UNLINK", key(kind)]]


def transaction(server: Redis) -> None:
    server.call("MULTI")
    for commands in (strings, lists, sets, expiries):
        server.call(*choice(commands()))
    server.call("EXEC")


main(copy, connect, {
    "strings": one_of(strings),
    "bitmaps": one_of(bitmaps),
    "lists": one_of(lists),
    "hashes": one_of(hashes),
    "sets": one_of(sets),
    "sorted-sets": one_of(sorted_sets),
    "streams": one_of(streams),
    "groups": use_group,
    "expire": one_of(expiries),
    "keys": one_of(whole_keys),
    "transaction": transaction,
    "script": lambda server: server.call("EVAL", SCRIPT, 2, key("set"), key("string"), word()),
}, resident=True)
