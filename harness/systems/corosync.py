#!/usr/bin/env python3
"""Corosync: a member of one process group, through libcpg."""

from __future__ import annotations

import math
import sys
import threading
import time
from ctypes import (
    CDLL,
    CFUNCTYPE,
    Structure,
    byref,
    c_char,
    c_char_p,
    c_size_t,
    c_uint32,
    c_uint64,
    c_void_p,
    string_at,
)

from adapter import TIMEOUT, Refused, decode_message, is_restart, observer, serve

CS_OK, CS_ERR_TRY_AGAIN, CS_DISPATCH_BLOCKING, CPG_TYPE_AGREED = 1, 6, 3, 2
GROUP = b"temblor"
# The handle and the group; then the sender's node and pid and the message, or the lists of members, leavers and joiners.
OnMessage = CFUNCTYPE(None, c_uint64, c_void_p, c_uint32, c_uint32, c_void_p, c_size_t)
OnChange = CFUNCTYPE(None, c_uint64, c_void_p, c_void_p, c_size_t, c_void_p, c_size_t, c_void_p, c_size_t)


class Callbacks(Structure):
    _fields_ = (("deliver", OnMessage), ("confchg", OnChange))


class Name(Structure):
    _fields_ = (("length", c_uint32), ("value", c_char * 128))


class Iovec(Structure):
    _fields_ = (("base", c_char_p), ("length", c_size_t))


class Member:
    """All messages of this node leave through one handle, which keeps their order."""

    def __init__(self) -> None:
        self.cpg = CDLL("libcpg.so.4")
        self.callbacks = Callbacks(OnMessage(self.on_message), OnChange(self.on_change))
        self.handle = c_uint64()
        self.members = 0

    def call(self, function: str, *arguments: object, patience: float = TIMEOUT) -> None:
        """While a ring forms, Corosync accepts nothing and says so. Trying again then can't duplicate a message."""
        deadline = time.monotonic() + patience
        while (code := self.cpg[function](*arguments)) == CS_ERR_TRY_AGAIN and time.monotonic() < deadline:
            time.sleep(0.01)
        if code != CS_OK:
            raise OSError(f"{function} returned {code}")

    def stay_joined(self) -> None:
        """Joins again if the daemon alone was restarted."""
        while True:
            handle = c_uint64()
            try:
                self.call("cpg_initialize", byref(handle), byref(self.callbacks))
                self.call("cpg_join", handle, byref(Name(len(GROUP), GROUP)))
                self.handle = handle
                self.call("cpg_dispatch", handle, CS_DISPATCH_BLOCKING)
            except OSError as error:
                print("not in the group:", error, file=sys.stderr, flush=True)
            self.members = 0
            with observer.sending:
                self.cpg.cpg_finalize(handle)
            time.sleep(0.1)

    def on_message(self, _handle: int, _group: int, _node: int, _pid: int, data: int, length: int) -> None:
        observer.deliver(decode_message(string_at(data, length)))

    def on_change(self, _handle: int, _group: int, _members: int, count: int, *_changes: int) -> None:
        observer.session()
        self.members = count

    def is_ready(self, nodes: list[str]) -> bool:
        return self.members >= (1 if is_restart() else len(nodes))

    def broadcast(self, message: int | str) -> None:
        if not self.members:
            raise Refused("not in the group")
        data = str(message).encode()
        with observer.broadcasting(message):
            # To give up on a reported message would leave a hole that is not Corosync's.
            buffers = byref(Iovec(data, len(data)))
            self.call("cpg_mcast_joined", self.handle, CPG_TYPE_AGREED, buffers, 1, patience=math.inf)


if __name__ == "__main__":
    member = Member()
    threading.Thread(target=member.stay_joined, daemon=True).start()
    serve(member.is_ready, {"broadcast message": member.broadcast}, reports=["broadcast", "deliver"])
