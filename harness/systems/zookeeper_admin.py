#!/usr/bin/env python3
"""An operator's command for ZooKeeper: `zookeeper_admin.py ADDRESS purge FOLDER CLASS_PATH`."""

import subprocess
from pathlib import Path

from adapter import act

KEPT = 3  # snapshots; the tool allows no fewer


def purge(folder: str, class_path: str) -> str:
    """Deletes all but the last snapshots and their logs, with the tool behind `zkCleanup.sh`."""
    before = list(Path(folder, "version-2").glob("*"))
    if sum(file.name.startswith("snapshot.") for file in before) <= KEPT:  # Java takes long to start
        raise RuntimeError("there was nothing to delete")
    tool = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", class_path, "org.apache.zookeeper.server.PurgeTxnLog"]
    ended = subprocess.run([*tool, folder, "-n", str(KEPT)], capture_output=True, text=True, check=False)
    if ended.returncode:
        raise RuntimeError(f"exit code {ended.returncode}: {ended.stderr.strip()}")
    deleted = [file for file in before if file.name.startswith(("log.", "snapshot.")) and not file.exists()]
    if not deleted:
        raise RuntimeError("there was nothing to delete")
    return f"deleted {len(deleted)} snapshots and logs"


act({"purge": purge})
