#!/bin/sh
# Run the shards of a single campaign with GNU parallel:  parallel.sh CAMPAIGN SHARDS OUT
# Rerun a lost shard:                                     ONLY=3 parallel.sh CAMPAIGN SHARDS OUT
# Then:                                                   merge.sh OUT
# Give each night its own OUT and SEED. It continues from what merge.sh has left in $KEEP (default: results).
set -eu
if [ $# -ne 3 ] || ! [ "$2" -ge 1 ]; then
  echo "usage: parallel.sh CAMPAIGN SHARDS OUT" >&2
  exit 2
fi
numbers=$(seq 1 "$2" | grep -x "${ONLY:-[0-9]*}") || {
  echo "ONLY=$ONLY is not a shard from 1 to $2" >&2
  exit 2
}
keep=${KEEP:-results}
for number in $numbers; do
  for kept in "$keep"/*.learned.json "$keep"/regressions; do if [ -e "$kept" ]; then mkdir -p -- "$3/$number" && cp -Rpu -- "$kept" "$3/$number"; fi; done
done
# Names go by the environment: on its command line, parallel would expand braces in them, and its shell the rest.
export CAMPAIGN="$1" SHARDS="$2" OUT="$3" TEMBLOR="${TEMBLOR:-temblor}" SEED="${SEED:-1}"
# Only a shard that can't start fails this script. `temblor merge` reports findings and lost shards.
# shellcheck disable=SC2016
echo "$numbers" | parallel --jobs "${JOBS:-$SHARDS}" --line-buffer \
  --env CAMPAIGN --env SHARDS --env OUT --env TEMBLOR --env SEED '
  "$TEMBLOR" campaign --seed "$SEED" --shard {}/"$SHARDS" --out="$OUT"/{} --regressions="$OUT"/{}/regressions -- "$CAMPAIGN"
  case $? in 2 | 126 | 127) exit 1 ;; esac' || exit 2
