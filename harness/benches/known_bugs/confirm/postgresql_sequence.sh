#!/bin/sh
# PostgreSQL 15.18 breaks an unlogged sequence if a power failure loses its init fork: recovery rebuilds that file only in
# memory, and then copies it from the disk. Run this as an ordinary user: postgresql_sequence.sh path/to/postgresql/bin
set -eu
PATH=$1:$PATH
PGDATA=$(mktemp -d)
export PGDATA PGHOST="$PGDATA" PGDATABASE=postgres
trap 'pg_ctl -s stop -m immediate || true; rm -rf "$PGDATA"' EXIT
start() { pg_ctl -s start -l "$PGDATA/log" -o "-k $PGDATA -c listen_addresses="; }

initdb -A trust >/dev/null
start
psql -qc 'CREATE UNLOGGED SEQUENCE numbers'
file=$(psql -Atc "SELECT pg_relation_filepath('numbers')")
pg_ctl -s stop -m immediate

# Only a checkpoint would have synced this file.
truncate -s 0 "$PGDATA/${file}_init"
start
psql -Atc "SELECT nextval('numbers')"
