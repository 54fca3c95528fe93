#!/bin/sh
# One campaign as a Slurm array job:  sbatch --array=1-4 slurm.sh CAMPAIGN OUT
# A shard that was lost:              sbatch --array=3 --export=ALL,SHARD=3/4 slurm.sh CAMPAIGN OUT
# Then:                               merge.sh OUT
# Give each night its own OUT and SEED. It continues from what merge.sh has left in $KEEP (default: results).
#SBATCH --job-name=temblor
#SBATCH --ntasks=1
set -u
campaign=$1 out=$2/$SLURM_ARRAY_TASK_ID keep=${KEEP:-results}
[ -w /dev/fuse ] || echo "$(uname -n) has no /dev/fuse, so disk faults are unavailable; choose other nodes with --constraint" >&2
mkdir -p -- "$out"
for kept in "$keep"/*.learned.json "$keep"/regressions; do if [ -e "$kept" ]; then cp -Rpu -- "$kept" "$out"; fi; done
exec "${TEMBLOR:-temblor}" campaign "$campaign" --seed "${SEED:-1}" --shard "${SHARD:-auto}" \
  --out "$out" --regressions "$out/regressions"
