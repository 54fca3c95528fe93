"""The client of the control socket of `temblor up`, and of tests in `temblor run`."""

from __future__ import annotations

import json
import os
import socket
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any


class ControlError(Exception):
    """temblor has refused a request, or there is no cluster."""


@dataclass(frozen=True)
class Node:
    """A machine. Its state is up, starting, paused, down or no member."""

    name: str
    role: str
    address: str
    state: str
    leads: bool


@dataclass
class Operation:
    """An operation that is being recorded."""

    result: dict[str, Any] = field(default_factory=dict)
    refusal: str | None = None

    def returned(self, **result: Any) -> None:
        """Adds what the system has replied: `value` to a read, `txn` to a transaction."""
        self.result.update(result)

    def refused(self, why: str = "") -> None:
        """Says that the operation certainly had no effect."""
        self.refusal = why


@dataclass
class CallFault:
    """The fault of one remote call. After its `with` block, `hit` is its evidence, or None if no such call came."""

    id: int
    hit: dict[str, Any] | None = None


class Cluster:
    """A running cluster. Each thread has a connection of its own, and is one process of the history."""

    def __init__(self, path: str | None = None) -> None:
        self._path = path or os.environ.get("TEMBLOR_SOCKET", "")
        if not self._path:
            raise ControlError("TEMBLOR_SOCKET is not set; start this program with `temblor up SYSTEM -- COMMAND`")
        self._connections: dict[int, socket.socket] = {}
        self._channels: dict[str, threading.RLock] = {}

    def request(self, op: str, **fields: Any) -> dict[str, Any]:
        """Sends any request, and returns its reply."""
        line = json.dumps({"op": op, **fields}, allow_nan=False).encode() + b"\n"
        thread, text = threading.get_ident(), b""
        # After an interrupt a reply may still be on its way, so the connection is only kept after a whole one.
        connection = self._connections.pop(thread, None)
        try:
            if connection is None:
                connection = socket.socket(socket.AF_UNIX)
                connection.connect(self._path)
            connection.sendall(line)
            while not text.endswith(b"\n"):
                piece = connection.recv(1 << 16)
                if not piece:
                    raise ConnectionResetError("the cluster has shut down")
                text += piece
        except OSError as error:
            raise ControlError(f"can't reach a cluster at {self._path}: {error}") from error
        self._connections[thread] = connection
        reply: dict[str, Any] = json.loads(text)
        if not reply["ok"]:
            raise ControlError(reply["error"])
        return reply

    def close(self) -> None:
        """Ends all connections."""
        while self._connections:
            self._connections.popitem()[1].close()

    def nodes(self) -> dict[str, Node]:
        """All machines, by their names."""
        keys = ("name", "role", "address", "state", "leads")
        return {node["name"]: Node(*(node[key] for key in keys)) for node in self.request("status")["nodes"]}

    def server(self, *, port: int | None = None, pid: int | None = None) -> str:
        """The name of the node whose server has this port or pid, if the tests start their own servers."""
        key, number = ("pids", pid) if port is None else ("ports", port)
        names: list[str] = [node["name"] for node in self.request("status")["nodes"] if number in node.get(key, [])]
        if len(names) != 1:
            raise ControlError(f"{len(names)} servers have the {key[:-1]} {number}")
        return names[0]

    def leader(self) -> Node | None:
        """The node of the main role that has claimed last to lead."""
        return self.nodes().get(self.request("status")["leader"])

    def inject(
        self,
        fault: str,
        *nodes: str,
        to: Sequence[str] | None = None,
        seconds: float | None = None,
        on: str | None = None,
        **fields: Any,
    ) -> int:
        """Begins a fault or an action, with further fields as in a plan. Returns its id once it is in force.

        If the tests start their own servers, a node may be given as `port:2379` or `pid:1234`.
        """
        for_us = None if seconds is None else round(seconds * 1e6)
        reply = self.request("inject", fault=fault, nodes=nodes, to=to, for_us=for_us, on=on, **{"with": fields})
        return int(reply["id"])

    @contextmanager
    def fault(self, fault: str, *nodes: str, **more: Any) -> Iterator[int]:
        """The same for the time of a `with` block."""
        number = self.inject(fault, *nodes, **more)
        try:
            yield number
        finally:
            self.lift(number)

    @contextmanager
    def call_fault(
        self, *callers: str, to: str | Sequence[str] | None = None, caller: int | str | dict[str, Any] = "close", **more: Any
    ) -> Iterator[CallFault]:
        """Hits one remote call of these nodes within a `with` block, with further fields as in a plan.

        `caller` is what the caller gets; a number is an HTTP status.
        """
        gets = {"status": caller} if isinstance(caller, int) else caller
        fault = CallFault(self.inject("call", *callers, to=[to] if isinstance(to, str) else to, caller=gets, **more))
        try:
            yield fault
        finally:
            fault.hit = self.request("lift", id=fault.id).get("hit")

    def lift(self, fault: int) -> None:
        """Ends a fault, and waits until the nodes that it restarts are ready."""
        self.request("lift", id=fault)

    def heal(self) -> None:
        """The same for all faults."""
        self.request("heal")

    def run(self, node: str, *command: str, seconds: float = 60, within: str | None = None) -> str:
        """Runs a command on a node, or in the container of one of its daemons. It has to succeed.

        Returns the end of its output.
        """
        place = {"node": node} if within is None else {"node": node, "in": within}
        reply = self.request("exec", command=command, limit_us=round(seconds * 1e6), **place)
        if reply["status"] != "code 0":
            raise ControlError(f"{command[0]} exited with {reply['status']}: {reply['output']}")
        return str(reply["output"])

    @contextmanager
    def record(self, f: str, **value: Any) -> Iterator[Operation]:
        """Records the operation in a `with` block. After an exception its outcome is unknown, unless it was refused."""
        self.request("invoke", f=f, value=value)
        operation = Operation()
        try:
            yield operation
        except BaseException as error:
            self.request("info" if operation.refusal is None else "fail", error=repr(error)[:1000])
            raise
        if operation.refusal is None:
            self.request("ok", value=operation.result)
        else:
            self.request("fail", error=operation.refusal)

    def report(self, node: str, f: str, **value: Any) -> None:
        """Records an event of a node: `deliver` with its `message`, or `leader`, `steps-down`, `works`, `term`, `vote` or `follows`.

        For a replicated log, give `deliver` an `index`, and report `installed`, `state-hash` and `program-start`.
        """
        self.request("report", node=node, f=f, value=value)

    @contextmanager
    def broadcast(self, node: str, message: int | str) -> Iterator[None]:
        """Reports a broadcast, and holds back the node's next one until the `with` block has sent this one.

        Use it only if all messages of the node go through one ordered channel. Otherwise use `record("broadcast", ...)`.
        """
        with self._channels.setdefault(node, threading.RLock()):
            self.report(node, "broadcast", message=message)
            yield
