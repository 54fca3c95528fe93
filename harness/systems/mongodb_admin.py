#!/usr/bin/env python3
"""An operator's commands for MongoDB: `mongodb_admin.py ADDRESS ACTION [ARGUMENT]`."""

from __future__ import annotations

import sys
from typing import Any

import pymongo  # type: ignore[import-not-found]
from adapter import act, wait_for

SETTINGS = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500, "catchUpTimeoutMillis": 2000}
ALREADY_INITIALIZED = 23

own = pymongo.MongoClient(sys.argv[1], directConnection=True, timeoutMS=8000, connect=False)
primary = pymongo.MongoClient(sys.argv[1], replicaSet="temblor", w="majority", timeoutMS=8000, connect=False)


def initiate(hosts: str) -> str:
    members = [{"_id": at, "host": host} for at, host in enumerate(hosts.split(","))]
    try:
        own.admin.command("replSetInitiate", {"_id": "temblor", "members": members, "settings": SETTINGS})
    except pymongo.errors.OperationFailure as error:
        if error.code != ALREADY_INITIALIZED:
            raise
    return f"the replica set has {hosts}"


def ready() -> str:
    def has_data() -> bool:
        hello = own.admin.command("hello")
        return hello["isWritablePrimary"] or hello["secondary"]

    wait_for("this member to have the data", has_data)
    return "it is the primary or a secondary"


def step_down() -> str:
    old = own.admin.command("hello")["me"]
    own.admin.command("replSetStepDown", 3, secondaryCatchUpPeriodSecs=2)
    new = wait_for("another primary", lambda: found if (found := own.admin.command("hello").get("primary")) != old else None)
    return f"{new} has replaced {old}"


def checkpoint() -> str:
    own.admin.command("fsync")
    return "WiredTiger wrote a checkpoint"


def configuration() -> dict[str, Any]:
    """The configuration, once a majority has it. Until then a failover can undo it, and MongoDB accepts no other."""

    def committed() -> dict[str, Any] | None:
        reply = primary.admin.command("replSetGetConfig", commitmentStatus=True)
        return reply["config"] if reply["commitmentStatus"] else None

    return wait_for("a majority to have the configuration", committed)


def reconfigure(old: dict[str, Any], members: list[dict[str, Any]]) -> str:
    if members != old["members"]:
        # The version makes this fail if another change came between.
        primary.admin.command("replSetReconfig", {**old, "members": members, "version": old["version"] + 1})
    voters = [member["host"] for member in configuration()["members"] if member["votes"]]
    return f"the voters are {', '.join(voters)}"


def remove(host: str) -> str:
    if primary.admin.command("hello")["me"] == host:  # a primary can't remove itself
        primary.admin.command("replSetStepDown", 10, secondaryCatchUpPeriodSecs=2)
    old = configuration()
    return reconfigure(old, [member for member in old["members"] if member["host"] != host])


def add(host: str) -> str:
    """Adds a member without a vote, so that the majority does not grow before it has the data."""
    old = configuration()
    members = old["members"]
    new = {"_id": max(member["_id"] for member in members) + 1, "host": host, "votes": 0, "priority": 0}
    return reconfigure(old, members if any(member["host"] == host for member in members) else [*members, new])


def promote(host: str) -> str:
    def has_data() -> bool:
        members = primary.admin.command("replSetGetStatus")["members"]
        return any(member["name"] == host and member["stateStr"] in ("PRIMARY", "SECONDARY") for member in members)

    wait_for(f"{host} to copy the data", has_data)
    old = configuration()
    voting = {"votes": 1, "priority": 1}
    return reconfigure(old, [{**member, **voting} if member["host"] == host else member for member in old["members"]])


try:
    act({
        "initiate": initiate, "ready": ready, "step-down": step_down, "checkpoint": checkpoint,
        "remove": remove, "add": add, "promote": promote,
    })
except pymongo.errors.PyMongoError as error:
    sys.exit(f"{sys.argv[2]} failed: {error}")
