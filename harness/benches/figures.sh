#!/usr/bin/env bash
# Measures the figures in docs/figures.md and docs/findings.md, one at a time, with a release build (whole nights: night.py):
#   figures.sh [NAME]...      only the measurements whose names contain a NAME
#   figures.sh --list
# Each result goes to target/figures/COMMIT/NAME.txt, or into $FIGURES. Run the command again to resume: finished results are kept.
set -euo pipefail
out=$(realpath -m "${FIGURES:-$(dirname "$0")/../../target/figures/$(git -C "$(dirname "$0")" rev-parse --short HEAD)}")
cd "$(dirname "$0")/../.."

# A name, a benchmark and its arguments.
measurements=(
  "planted-bugs planted_bugs 1"
  "false-alarms sweep --seed 2 --frames 20000 --seconds 10 --runs 500"
  "storms storms"
  "sensitivity sensitivity"
  "ground-truth ground_truth 4 8001"
  "from-logs ground_truth logs 280 9001"
  "diagnosis ground_truth diagnosis 140 2000"
  "blame ground_truth blame 49 1000"
  "isolation ground_truth shrink 30 1000"
  "search-pace-etcd search 5 etcd"
  "search-pace-zookeeper search 5 zookeeper"
  "search-pace-nats search 4 nats"
  "reconnects reconnects"
  "shards shards"
  "scheduler scheduler"
  "executors lockstep"
  "machines machines"
  "localhost machines localhost"
  "long-campaigns campaigns growth"
  "search-cpu campaigns cpu"
  "search-pace campaigns pace"
  "check-broadcast judge 2000000"
  "check-groups judge command 1500000"
  "check-logs log_files"
  "check-transactions judge transactions"
  "crash-states-sqlite crash_states sqlite 45"
  "crash-states-redb crash_states redb 45"
  "calls-postgresql calls postgresql 2"
  "calls-grpc calls grpc 2"
  "calls-shop calls shop 1"
  "calls-deltalake calls deltalake 5"
  "calls-slatedb calls slatedb 4"
  "calls-lance calls lance 2"
  "calls-throughput calls throughput"
)
for bug in etcd-commit-out-of-range etcd-defragment-loses-writes zookeeper-truncated-writes zookeeper-older-epoch; do
  measurements+=("$bug known_bugs $bug 1 10")
done
for bug in postgresql-not-serializable mariadb-lost-update etcd-stale-read etcd-single-node etcd-expired-lock etcd-delete-lost \
  nats-replicas-differ etcd-watch-goes-back nats-power-failure nats-damaged-file \
  etcd-revoked-leases etcd-revision-used-twice etcd-torn-join nats-one-power-failure; do
  measurements+=("$bug known_bugs $bug 1 10")
done
measurements+=("etcd-snapshot-rename known_bugs etcd-snapshot-rename 2 20")

if [ "${1:-}" = --list ]; then
  printf '%s\n' "${measurements[@]%% *}"
  exit
fi
for part; do
  if [[ "${measurements[*]%% *}" != *"$part"* ]]; then
    echo "no measurement has \"$part\" in its name; --list shows them" >&2
    exit 2
  fi
done

busy_ticks() { awk '/^cpu / { print $2 + $3 + $4 + $7 + $8 }' /proc/stat; }

# Idle means that less than a fifth of one core is in use.
wait_until_idle() {
  local before
  for _ in $(seq 60); do
    before=$(busy_ticks)
    sleep 2
    [ $(($(busy_ticks) - before)) -ge 40 ] || return 0
  done
  echo "the host has been busy for two minutes; run this command again when it is idle" >&2
  exit 3
}

mkdir -p "$out"
failed=0
for measurement in "${measurements[@]}"; do
  read -r -a words <<<"$measurement"
  name=${words[0]} bench=(cargo bench --quiet --workspace --bench "${words[1]}")
  grep -qFf <(printf '%s\n' "$@") <<<"$name" || continue
  printf '\n== %s\n' "$name"
  if [ -f "$out/$name.txt" ]; then
    cat "$out/$name.txt"
    continue
  fi
  "${bench[@]}" --no-run
  wait_until_idle
  if "${bench[@]}" -- "${words[@]:2}" | tee "$out/$name.partial"; then
    mv "$out/$name.partial" "$out/$name.txt"
  else
    echo "$name failed; the next run will retry it" >&2
    failed=1
  fi
done
printf '\nThe results are in %s\n' "$out"
exit "$failed"
