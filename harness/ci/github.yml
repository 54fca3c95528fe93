# A campaign every night on GitHub, on four machines. Copy this to .github/workflows/temblor.yml,
# and replace the build command and the path of the campaign in the job `shard`.
name: temblor

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      start-without-cache:
        description: Start a new cache of regressions if there is none
        type: boolean
        default: false

# Two runs at once would each save the regressions without those of the other.
concurrency: temblor-nightly

permissions:
  contents: read

env:
  # Set these variables in the repository's settings, or write their values here.
  # Either the URL and checksum of an archive that you built with package.sh and host yourself ...
  TEMBLOR_ARCHIVE: ${{ vars.TEMBLOR_ARCHIVE }}
  TEMBLOR_SHA256: ${{ vars.TEMBLOR_SHA256 }}
  # ... or the git URL of temblor, to build it from source.
  TEMBLOR_SOURCE: ${{ vars.TEMBLOR_SOURCE }}
  # Optional: the commit to build instead of the latest one.
  TEMBLOR_REVISION: ${{ vars.TEMBLOR_REVISION }}

jobs:
  # Fetched or built once for each version of temblor.
  install:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - id: source
        shell: bash
        run: |
          if [ -n "$TEMBLOR_ARCHIVE" ]; then
            commit=$TEMBLOR_SHA256
          else
            : "${TEMBLOR_SOURCE:?set it to the git URL of temblor, or set TEMBLOR_ARCHIVE}"
            commit=${TEMBLOR_REVISION:-$(git ls-remote --exit-code "$TEMBLOR_SOURCE" HEAD | awk 'NR == 1 { print $1 }')}
          fi
          echo "commit=$commit" >> "$GITHUB_OUTPUT"
      - uses: actions/cache/restore@v6
        id: cache
        with:
          path: temblor
          key: temblor-${{ steps.source.outputs.commit }}
      - if: steps.cache.outputs.cache-hit != 'true'
        env:
          COMMIT: ${{ steps.source.outputs.commit }}
        run: |
          if [ -n "$TEMBLOR_ARCHIVE" ]; then
            curl -fsSL --retry 3 "$TEMBLOR_ARCHIVE" -o temblor.tar.gz
            echo "${TEMBLOR_SHA256:?set it to the checksum of the archive}  temblor.tar.gz" | sha256sum --check
            mkdir -p temblor/bin
            tar -xzf temblor.tar.gz -C temblor/bin --strip-components=1 "temblor-$(uname -m)-linux/temblor"
          else
            cargo install --locked --git "$TEMBLOR_SOURCE" --rev "$COMMIT" --root temblor temblor
          fi
      # Saved at once, so that a later failure does not cost another build.
      - if: steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: temblor
          key: temblor-${{ steps.source.outputs.commit }}
      - uses: actions/upload-artifact@v7
        with:
          name: temblor
          path: temblor/bin
          overwrite: true

  shard:
    needs: install
    runs-on: ubuntu-24.04
    # A campaign may take twice its `time`. Add the builds to that.
    timeout-minutes: 120
    strategy:
      # A shard that finds something must not end the others.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    env:
      # Each attempt is kept, so that a retry hides no violation.
      ATTEMPT: shard-${{ matrix.shard }}-${{ github.run_attempt }}
    steps:
      - uses: actions/checkout@v7
      # Failures from earlier campaigns, which are retried first. This comes before anything that can fail.
      - if: always()
        run: rm -f regressions/.cached
      - uses: actions/cache/restore@v6
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: regressions-
      # Only the first night may begin without the cache, unless you say so.
      - if: always()
        run: |
          if [ "${GITHUB_RUN_NUMBER:-1}" = 1 ] || grep -Eqs '"start-without-cache": *"?true' "${GITHUB_EVENT_PATH:-}"; then
            mkdir -p regressions && touch regressions/.cached
          fi
      - uses: actions/download-artifact@v8
        with:
          name: temblor
          path: .temblor
      - run: chmod +x .temblor/temblor
      # Each node of a service gets a machine of its own, which needs user namespaces. Ubuntu 24.04 forbids them.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # Disk faults need FUSE.
      - run: test -w /dev/fuse || { sudo modprobe fuse && sudo chmod a+rw /dev/fuse; }
      # Build your program, and its adapter if necessary.
      - run: sh build.sh
      # The progress of earlier searches.
      - uses: actions/cache/restore@v6
        with:
          path: results/*.learned.json
          key: nightly-learned-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: nightly-learned-
      - run: |
          mkdir -p "shards/$ATTEMPT"
          for file in results/*.learned.json; do if [ -f "$file" ]; then cp "$file" "shards/$ATTEMPT"; fi; done
      # The seed is new each night, and the same when a shard is repeated on another day.
      - run: >-
          .temblor/temblor campaign campaign.toml --seed ${{ github.run_id }} --regressions regressions
          --shard ${{ matrix.shard }}/4 --out "shards/$ATTEMPT"
      # Packed, because artifacts drop hidden files and modes, and refuse names with a colon.
      - if: always()
        run: mkdir -p "shards/$ATTEMPT" regressions && tar -cf "$ATTEMPT.tar" "shards/$ATTEMPT" regressions
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ env.ATTEMPT }}
          path: ${{ env.ATTEMPT }}.tar
          retention-days: 30
      - if: always()
        run: |
          if [ ! -f regressions/.cached ]; then
            echo "::error::The cached regressions are missing. If that lasts, commit those of the last artifact, and run again with start-without-cache."
            exit 1
          fi

  whole:
    needs: [install, shard]
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      # The earlier regressions stay, whatever has become of the shards.
      - uses: actions/cache/restore@v6
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: regressions-
      # Only the first night may begin without the cache, unless you say so.
      - if: always()
        run: |
          if [ "${GITHUB_RUN_NUMBER:-1}" = 1 ] || grep -Eqs '"start-without-cache": *"?true' "${GITHUB_EVENT_PATH:-}"; then
            mkdir -p regressions && touch regressions/.cached
          fi
      - if: always()
        run: if [ -f regressions/.cached ]; then cp regressions/.cached .cached; fi
      - uses: actions/download-artifact@v8
        if: always()
        with:
          path: packed
          pattern: shard-*
          merge-multiple: true
      - if: always()
        run: |
          status=0
          for shard in packed/*.tar; do tar -xf "$shard" || status=1; done
          exit $status
      # Without the earlier regressions, a new cache would hide them for good.
      - if: always()
        run: |
          if [ ! -f .cached ]; then
            echo "::error::The cached regressions are missing. If that lasts, commit those of the last artifact, and run again with start-without-cache."
            mkdir -p regressions results && mv regressions results/regressions
            exit 1
          fi
          echo "${GITHUB_RUN_NUMBER:-1}" > regressions/.cached
      - uses: actions/download-artifact@v8
        if: always()
        with:
          name: temblor
          path: .temblor
      - if: always()
        run: chmod +x .temblor/temblor && .temblor/temblor merge shards/*/*-campaign-* --out results
      # What all nights have found, for the next one. The merge has left one regression for each failure.
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: results/*.learned.json
          key: nightly-learned-${{ github.run_id }}-${{ github.run_attempt }}
      - if: always()
        run: mkdir -p results regressions && tar -cf campaign.tar results regressions
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: campaign-${{ github.run_attempt }}
          path: campaign.tar
          retention-days: 90
      # A failure to save a cache is only a warning, so the next night has to notice it.
      - if: always()
        run: |
          saved_by=$(cat .cached 2>/dev/null || true)
          if [ -n "$saved_by" ] && [ "$saved_by" -lt $((${GITHUB_RUN_NUMBER:-1} - 1)) ]; then
            echo "::error::No run since number $saved_by has saved its regressions. Commit any new ones from the artifacts of those runs."
            exit 1
          fi
