#!/usr/bin/env bash
# Builds a release for this machine's architecture, and tries it:
#   package.sh packages
# It makes an archive of one static program with its manual pages and completions, a wheel with the same program, and their checksums.
# It needs Rust, a C library for static programs (Debian's libc6-dev), and Python. PROFILE=dev is built sooner and runs slower.
set -euo pipefail
mkdir -p "$1"
packages=$(realpath "$1")
target=$(uname -m)-unknown-linux-gnu
checkout=$(realpath "$(dirname "$0")/../..")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

if ! command -v maturin >/dev/null; then
  python3 -m venv "$scratch/venv"
  "$scratch/venv/bin/pip" install -q 'maturin>=1.8,<2'
  PATH=$PATH:$scratch/venv/bin
fi
# A named target keeps the flag away from build scripts.
RUSTFLAGS="-C target-feature=+crt-static" CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$checkout/target}") \
  env -C "$checkout/harness/python" maturin build --profile "${PROFILE:-release}" --target "$target" --out "$scratch/wheel"

cd "$scratch"
name=temblor-$(uname -m)-linux
mkdir -p "$name/completions" "$name/man"
python3 -m zipfile --extract wheel/*.whl unpacked
install -m 755 unpacked/*.data/scripts/temblor "$name"
program=$scratch/$name/temblor

# A static program names no loader.
if LC_ALL=C grep -aq "/ld-linux" <(head -c 4096 "$program"); then
  echo "temblor is not static" >&2
  exit 1
fi
env -i PATH=/nowhere "$program" run fifo --executor sim --nemesis partition,kill --seed 1
env -i PATH=/nowhere "$program" run fifo --nemesis none --time-limit 1s --seed 1
env -i PATH=/nowhere "$program" lectures overtaken

cp "$checkout"/{README.md,CHANGELOG.md,LICENSE-APACHE,LICENSE-MIT} "$name"
mkdir "$name/ci" && cp "$checkout"/harness/ci/{CI.md,*.yml} "$name/ci"
for shell in bash fish zsh; do
  "$program" completions "$shell" > "$name/completions/temblor.$shell"
done
"$program" man "$name/man"
tar -czf "wheel/$name.tar.gz" --owner 0 --group 0 "$name"
cd wheel
for file in *; do
  sha256sum "$file" > "$packages/$file.sha256"
  cp "$file" "$packages"
done
