#!/usr/bin/env bash
# Takes the manual's screenshots, of the same runs that its pages show. Needs temblor and chromium-headless-shell on PATH.
set -euo pipefail
docs=$(realpath "$(dirname "$0")/../docs")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"

# Runs a command of temblor that has to find a violation.
violate() {
  local code=0
  temblor "$@" >/dev/null 2>&1 || code=$?
  [ $code = 1 ] || { echo "temblor $* exited with $code" >&2; exit 1; }
}

# screenshot PAGE PICTURE HEIGHT
screenshot() {
  local flags=(--disable-gpu --disable-background-networking --hide-scrollbars "--user-data-dir=$scratch/browser")
  # Chromium refuses to start its sandbox as root.
  [ "$(id -u)" != 0 ] || flags+=(--no-sandbox)
  chromium-headless-shell "${flags[@]}" "--window-size=1100,$3" "--screenshot=$docs/pictures/$2" "file://$scratch/$1"
}

mkdir -p "$docs/pictures"
violate run kv --bug reads-as-deposed-leader --nemesis partition --nodes 3 --rate 10 --time-limit 2s --seed 2 -x sim
screenshot results/latest/report.html report.png 1060

awk '/^```$/ { copying = 0 } copying; /^```toml$/ { copying = 1 }' "$docs/nightly.md" >campaign.toml
violate campaign campaign.toml --seed 1 --jobs 1
screenshot results/latest/index.html campaign.png 680
