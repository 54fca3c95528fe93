#!/usr/bin/env bash
# Kills a new Nomad server as it writes its node ID, and starts it again. The control kills it one call later.
# Needs nomad and strace on PATH, and the ports 4646 to 4648 on loopback.
set -u
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

cat >"$folder/nomad.hcl" <<'END'
bind_addr = "127.0.0.1"
disable_update_check = true
advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
consul { auto_advertise = false, server_auto_join = false, client_auto_join = false }
server { enabled = true, bootstrap_expect = 1 }
END

for call in write close; do
  server=(timeout 15 nomad agent -config="$folder/nomad.hcl" -data-dir="$folder/$call")
  id=$folder/$call/server/node-id
  { strace -f -o /dev/null -P "$id" -e "inject=$call:signal=KILL" "${server[@]}"; } &>/dev/null
  echo "killed at $call; node-id has $(stat -c %s "$id") bytes"
  "${server[@]}" 2>&1 | grep -E 'Error starting|agent started'
done
