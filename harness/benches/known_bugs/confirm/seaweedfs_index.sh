#!/usr/bin/env bash
# Shows that an upload with fsync=true leaves the volume's index unsynced. Cutting the index short then simulates a power failure.
# Needs weed, strace and curl on PATH, and the ports 9433, 9481, 19433 and 19481 on loopback.
set -u
folder=$(mktemp -d)
weed master -ip=127.0.0.1 -port=9433 -peers=none -telemetry=false -mdir="$folder" &>/dev/null &
master=$!

start_volume_server() {
  strace -D -f -y --seccomp-bpf -o "$folder/syncs" -e fsync,fdatasync,sync,syncfs \
    weed volume -ip=127.0.0.1 -port=9481 -master=127.0.0.1:9433 -dir="$folder" &>/dev/null &
  server=$!
  curl -so /dev/null --retry 60 --retry-delay 1 --retry-all-errors 127.0.0.1:9481/status
}

stop() { kill -KILL "$@" && wait "$@"; } 2>/dev/null

# Prints the status of one request for each of ten files.
request_all() {
  for number in {1..10}; do
    curl -so /dev/null -w '%{http_code} ' "$@" "127.0.0.1:9481/${id}_$number?fsync=true"
  done
}

start_volume_server
trap 'stop "$master" "$server"; rm -rf "$folder"' EXIT
id=$(curl -fs --retry 60 --retry-delay 1 --retry-all-errors '127.0.0.1:9433/dir/assign?count=11' | cut -d '"' -f 4)
volume=$folder/${id%,*}
echo "uploads: $(request_all -F "file=@$0")"
stop "$server"
sleep 1
echo "syncs: $(grep -cF "$volume.dat>" "$folder/syncs") of the data, $(grep -cF "$volume.idx>" "$folder/syncs") of the index"

start_volume_server
echo "downloads after a kill: $(request_all)"
stop "$server"
sleep 1
# Two entries.
truncate -s 32 "$volume.idx"
start_volume_server
echo "downloads after a power failure: $(request_all)"
