#!/usr/bin/env bash
# The time from an empty build folder to the first verdict: by README's command, and with --release. Each builds everything once.
#   first_verdict.sh [FOLDER]      keeps the builds in this new folder
set -euo pipefail
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir "${1:-$scratch/target}"
CARGO_TARGET_DIR=$(realpath "${1:-$scratch/target}")
export CARGO_TARGET_DIR
cd "$(dirname "$0")/../.."
cargo fetch --quiet --locked

seconds() {
  local begun=$SECONDS
  cargo run --quiet "$@" -- run fifo --nemesis partition,kill,pause --seed 7 --out "$scratch/results" >&2
  echo $((SECONDS - begun))
}
shopt -s inherit_errexit
plain=$(seconds)
release=$(seconds --release)
echo "cargo run: $plain s; cargo run --release: $release s; ratio $((100 * plain / release)) %"
