#!/usr/bin/env bash
# Times README's two commands in a fresh clone, from an empty build folder. Each revision takes a quarter of an hour on two cores.
#   first_verdict.sh [REVISION]...      HEAD by default; the later revisions are compared with the first
# The output of the commands goes to stderr.
set -euo pipefail
shopt -s inherit_errexit
checkout=$(realpath "$(dirname "$0")/../..")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
unset CARGO_TARGET_DIR

seconds() {
  local begun=$SECONDS
  "$@" >&2
  echo $((SECONDS - begun))
}

for revision in "${@:-HEAD}"; do
  git clone --quiet --no-checkout "$checkout" "$scratch/clone"
  cd "$scratch/clone"
  git checkout --quiet --detach "$(git -C "$checkout" rev-parse "$revision")"
  cargo fetch --quiet --locked
  verdict=$(seconds cargo run -- run fifo --nemesis partition,kill,pause --seed 7)
  build=$(seconds cargo test --workspace --no-run)
  tests=$(seconds cargo test --workspace)
  both=$((verdict + build + tests))
  : "${first_verdict:=$verdict}" "${first_tests:=$tests}" "${first_both:=$both}"
  echo "$revision: first verdict $verdict s ($((100 * verdict / first_verdict)) %), building the tests $build s," \
    "running them $tests s ($((100 * tests / first_tests)) %), both commands $both s ($((100 * both / first_both)) %)"
  cd "$scratch"
  rm -rf clone
done
