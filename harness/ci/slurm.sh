#!/bin/sh
# One campaign as a Slurm array job:  sbatch --array=1-4 slurm.sh CAMPAIGN OUT
# A shard that was lost:              sbatch --array=3 --export=ALL,SHARD=3/4 slurm.sh CAMPAIGN OUT
# Then:                               merge.sh OUT
# Give each night its own OUT and SEED. It continues from what merge.sh has left in $KEEP (default: results).
#
# Ask for 2 GB with each CPU, and for twice the campaign's `time`. Flags of sbatch override these lines.
#SBATCH --job-name=temblor
#SBATCH --ntasks=1
#SBATCH --cpus-per-task=2
#SBATCH --mem=4G
#SBATCH --time=02:00:00
set -u
campaign=$1 out=$2/$SLURM_ARRAY_TASK_ID keep=${KEEP:-results}
[ -w /dev/fuse ] || echo "$(uname -n) has no /dev/fuse, so disk faults are unavailable; choose other nodes with --constraint" >&2
mkdir -p -- "$out"
for kept in "$keep"/*.learned.json "$keep"/regressions; do if [ -e "$kept" ]; then cp -Rpu -- "$kept" "$out"; fi; done

# The nodes' data stays on a local disk, in $TMPDIR. Only the results go to OUT.
TEMBLOR_SCRATCH=$(mktemp -d) || exit 5
export TEMBLOR_SCRATCH
trap 'rm -rf -- "$TEMBLOR_SCRATCH"' EXIT
# Slurm sends these to temblor too, which needs a moment to save its results.
trap : INT TERM

# Not every cluster confines a job to its CPUs, so temblor is told how many runs they are good for.
"${TEMBLOR:-temblor}" campaign "$campaign" --seed "${SEED:-1}" --shard "${SHARD:-auto}" \
  --jobs "${JOBS:-$((2 * ${SLURM_CPUS_PER_TASK:-1}))}" --out "$out" --regressions "$out/regressions"
