#!/bin/sh
# Merges the shards of slurm.sh or parallel.sh:  merge.sh OUT
# $KEEP (default: results) gets the whole campaign, and what the next one needs: its regressions, and what it learned.
set -eu
out=${1:?usage: merge.sh OUT} keep=${KEEP:-results}
mkdir -p -- "$keep"
for found in "$out"/*/regressions; do if [ -d "$found" ]; then cp -Rpu -- "$found" "$keep"; fi; done
exec "${TEMBLOR:-temblor}" merge --out="$keep" -- "$out"/*/*-campaign-*
