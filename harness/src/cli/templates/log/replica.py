#!/usr/bin/env python3
"""The adapter for %NAME%: runs one replica, proposes temblor's messages, and reports what the replica does.

This example uses PySyncObj. With any library, report each applied entry, each installed snapshot and each election won.
"""

import sys
import zlib
from typing import Any

from adapter import observer, serve
from pysyncobj import SyncObj, SyncObjConf, SyncObjConsumer, replicated  # type: ignore

ADDRESS, DATA, *OTHERS = sys.argv[1:]
LEADER = 2  # PySyncObj's number for that state


class StateMachine(SyncObjConsumer):  # type: ignore[misc]
    """Its whole state is a checksum of all messages, and the index of the last one."""

    def __init__(self) -> None:
        super().__init__()
        self.index = 0
        self.checksum = 0

    @replicated  # type: ignore
    def append(self, message: int) -> None:
        """Runs on every replica once the entry is committed."""
        self.index = self._syncObj.raftLastApplied + 1
        self.checksum = zlib.crc32(b"%d," % message, self.checksum)
        observer.applied(self.index, message, state=self.checksum)

    def _deserialize(self, data: dict[str, Any]) -> None:
        super()._deserialize(data)
        observer.installed(self.index, state=self.checksum)


def state_changed(_old: int, new: int) -> None:
    if new == LEADER:
        observer.leader(replica.raftCurrentTerm)


def broadcast(message: int) -> None:
    # Return only once the entry is committed. An exception means that the outcome is unknown.
    machine.append(message, sync=True, timeout=4)


machine = StateMachine()
settings = SyncObjConf(
    journalFile=f"{DATA}/journal",
    fullDumpFile=f"{DATA}/snapshot",
    logCompactionMinEntries=100,  # compact often, so that short runs have snapshots
    connectionRetryTime=0.5,
    onStateChanged=state_changed,
)
replica = SyncObj(ADDRESS, OTHERS, settings, consumers=[machine])
serve(lambda _nodes: replica.isReady(), {"broadcast message": broadcast}, reports=["deliver", "installed", "leader"])
