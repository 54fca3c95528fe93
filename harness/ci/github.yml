# A campaign every night on GitHub, on four machines. Copy this to .github/workflows/temblor.yml,
# and replace the build command and the path of the campaign in the job `shard`.
name: temblor

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # Which temblor: a commit of its repository.
  TEMBLOR_REVISION: 178f7a17e003851603a30d9dd03bdc965cb4f645

jobs:
  # Built once, and again when TEMBLOR_REVISION changes.
  install:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/cache@v4
        id: cache
        with:
          path: temblor
          key: temblor-${{ env.TEMBLOR_REVISION }}
      - if: steps.cache.outputs.cache-hit != 'true'
        run: >-
          cargo install --locked --git https://github.com/temblor/temblor --rev "$TEMBLOR_REVISION"
          --root temblor temblor
      - uses: actions/upload-artifact@v4
        with:
          name: temblor
          path: temblor/bin

  shard:
    needs: install
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      # A shard that finds something must not end the others.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: temblor
          path: .temblor
      - run: chmod +x .temblor/temblor
      # Each node of a service gets a machine of its own, which needs user namespaces. Ubuntu 24.04 forbids them.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # Your program, and its adapter if that has to be built.
      - run: sh build.sh
      # What earlier campaigns found, which this one tries first.
      - uses: actions/cache/restore@v4
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: regressions-
      - run: >-
          .temblor/temblor campaign campaign.toml --seed-from date --regressions regressions
          --shard ${{ matrix.shard }}/4 --out results/${{ matrix.shard }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: shard-${{ matrix.shard }}
          path: results/${{ matrix.shard }}/*-campaign-*
          retention-days: 30
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: regressions-${{ matrix.shard }}
          path: regressions
          if-no-files-found: ignore
          retention-days: 1

  whole:
    needs: [install, shard]
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: temblor
          path: .temblor
      - run: chmod +x .temblor/temblor
      - uses: actions/download-artifact@v4
        with:
          path: shards
          pattern: shard-*
      # What all shards found, for the next night.
      - uses: actions/download-artifact@v4
        with:
          path: regressions
          pattern: regressions-*
          merge-multiple: true
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
      - run: .temblor/temblor merge shards/*/*-campaign-* --out results
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: campaign
          path: results/*-campaign-*
          retention-days: 90
