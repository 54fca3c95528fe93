#!/usr/bin/env python3
"""An operator's commands for etcd: `etcd_admin.py ADDRESS ACTION [PEER]`."""

from base64 import b64decode

from adapter import act
from etcd import call, revision, stream, text

TIMEOUT = 5  # seconds


def compact() -> str:
    """Discards the history before the current revision, and waits until this member has done so."""
    current = revision(call("kv/range", key=text("ready")))
    list(stream("kv/compaction", TIMEOUT, revision=current, physical=True))
    return f"compacted at revision {current}"


def defragment() -> str:
    before = call("maintenance/status")["dbSize"]
    list(stream("maintenance/defragment", TIMEOUT))
    return f"the database went from {before} to {call('maintenance/status')['dbSize']} bytes"


def snapshot() -> str:
    """Reads a backup, as `etcdctl snapshot save` does, and discards it."""
    size = sum(len(b64decode(part.get("blob", ""))) for part in stream("maintenance/snapshot", TIMEOUT))
    if not size:
        raise RuntimeError("the backup is empty")
    return f"read a backup of {size} bytes"


def transfer_leadership(peer: str) -> str:
    """etcd replies once the peer leads."""
    members = {member.get("name"): member["ID"] for member in call("cluster/member/list")["members"]}
    if peer not in members:
        raise RuntimeError(f"{peer} has not joined the cluster")
    list(stream("maintenance/transfer-leadership", TIMEOUT, targetID=members[peer]))
    return f"{peer} leads now"


act({"compact": compact, "defragment": defragment, "snapshot": snapshot, "transfer-leadership": transfer_leadership})
