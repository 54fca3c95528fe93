# Checks every push and pull request. `.ci/run` has the steps, so that they can be run anywhere.
name: ci

on:
  push:
    branches: ["**"]
  pull_request:
  # New advisories appear while the code stays the same.
  schedule:
    - cron: "41 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run installs Debian 12's packages as root. The tests create namespaces and mount FUSE file systems.
    container:
      # Pinned, so that a new lint does not fail an unchanged commit.
      image: docker.io/library/rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The checkout belongs to the runner's user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Some tests run as an ordinary user, for whom Ubuntu 24.04 forbids user namespaces.
      - run: echo 0 > /proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - run: .ci/run
      # A failed test keeps its directory. It is packed, because artifacts refuse sockets and names with a colon.
      - if: failure()
        run: mkdir -p target/tmp && tar -czf failed-tests.tar.gz target/tmp
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: failed-tests
          path: failed-tests.tar.gz
          retention-days: 14

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - name: Install the Rust version that Cargo.toml and README name
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          echo "RUSTUP_TOOLCHAIN=$version" >> "$GITHUB_ENV"
      - run: cargo run --locked -- run fifo --nemesis partition,kill,pause --seed 7
      - run: cargo check --locked --workspace --all-targets --all-features

  # .ci/lint checks licences and sources. Advisories are checked here, because their database needs the network.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: advisories
          # The version in .ci/lint.
          create-args: cargo-deny=0.19.0
          init-shell: none
      - run: |
          for manifest in Cargo.toml harness/example/openraft/Cargo.toml; do
            micromamba run --name advisories \
              cargo-deny --manifest-path "$manifest" --workspace --locked check --config .cargo/deny.toml advisories
          done
