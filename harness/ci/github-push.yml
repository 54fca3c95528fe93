# Your program or service, tested on every push. Copy this to .github/workflows/temblor.yml, and
# replace the build command and the path of the campaign at the end.
name: temblor

on: push

# Two runs at once would each save the regressions without those of the other.
concurrency: temblor-${{ github.ref }}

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
  test:
    runs-on: ubuntu-24.04
    # A campaign may take twice its `time`. Add the builds to that.
    timeout-minutes: 120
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
      - if: always()
        run: |
          [ -f regressions/.cached ] || echo "::warning::No regressions were cached. Unless this is the first run, commit those from the last artifact."
          mkdir -p regressions && touch regressions/.cached
      # Fetched or built once for each version of temblor.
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
          path: .temblor
          key: temblor-${{ steps.source.outputs.commit }}
      - if: steps.cache.outputs.cache-hit != 'true'
        env:
          COMMIT: ${{ steps.source.outputs.commit }}
        run: |
          if [ -n "$TEMBLOR_ARCHIVE" ]; then
            curl -fsSL --retry 3 "$TEMBLOR_ARCHIVE" -o temblor.tar.gz
            echo "${TEMBLOR_SHA256:?set it to the checksum of the archive}  temblor.tar.gz" | sha256sum --check
            mkdir -p .temblor/bin
            tar -xzf temblor.tar.gz -C .temblor/bin --strip-components=1 "temblor-$(uname -m)-linux/temblor"
          else
            cargo install --locked --git "$TEMBLOR_SOURCE" --rev "$COMMIT" --root .temblor temblor
          fi
      # Saved at once, so that a later failure does not cost another build.
      - if: steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: .temblor
          key: temblor-${{ steps.source.outputs.commit }}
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
          key: learned-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: learned-
      - run: .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: results/*.learned.json
          key: learned-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
      # Packed, because artifacts drop hidden files and modes, and refuse names with a colon.
      - if: always()
        run: mkdir -p results regressions && tar -cf campaign.tar results regressions
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: campaign-${{ github.run_attempt }}
          path: campaign.tar
          retention-days: 30
