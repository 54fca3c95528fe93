#!/usr/bin/env python3
"""An operator's commands for PostgreSQL: `postgresql_admin.py ADDRESS ACTION`."""

import sys

from adapter import act
from clients import PostgreSQL


def change(command: str, what: str, evidence: str) -> str:
    """Runs a command, which has happened if the query `evidence` has another result afterwards."""
    with PostgreSQL(sys.argv[1], "temblor", "postgres") as session:
        session.socket.settimeout(5)
        (before,) = session.query(evidence)
        session.query(command)
        (after,) = session.query(evidence)
    if before == after:
        raise RuntimeError(f"{what} is still {before}")
    return f"{what} went from {before} to {after}"


act({
    "checkpoint": lambda: change("CHECKPOINT", "the last checkpoint", "SELECT checkpoint_lsn FROM pg_control_checkpoint()"),
    "vacuum-full": lambda: change("VACUUM FULL registers", "the table's file", "SELECT pg_relation_filepath('registers')"),
    "switch-wal": lambda: change("SELECT pg_switch_wal()", "the WAL file", "SELECT pg_walfile_name(pg_current_wal_insert_lsn())"),
})
