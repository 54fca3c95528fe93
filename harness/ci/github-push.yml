# Your program or service, tested on every push. Copy this to .github/workflows/temblor.yml, and
# replace the build command and the path of the campaign at the end.
name: temblor

on: push

permissions:
  contents: read

env:
  # Which temblor: a commit of its repository.
  TEMBLOR_REVISION: 178f7a17e003851603a30d9dd03bdc965cb4f645

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      # Built once, and again when TEMBLOR_REVISION changes.
      - uses: actions/cache@v4
        id: cache
        with:
          path: .temblor
          key: temblor-${{ env.TEMBLOR_REVISION }}
      - if: steps.cache.outputs.cache-hit != 'true'
        run: >-
          cargo install --locked --git https://github.com/temblor/temblor --rev "$TEMBLOR_REVISION"
          --root .temblor temblor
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
      - run: .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: regressions
          key: regressions-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: campaign
          path: results/*-campaign-*
          retention-days: 30
