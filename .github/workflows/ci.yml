# The steps are in .ci/run, so that they are the same on every machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 0"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        # The gate, which has no argument, for each change; the shards of the long tier and the advisories once a week.
        argument: >-
          ${{ fromJSON(github.event_name == 'schedule'
            && '["--long --shard 1/3", "--long --shard 2/3", "--long --shard 3/3", "advisories"]'
            || '[""]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          # The suite `upgrade` builds an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Install Rust
        run: |
          rustup toolchain install 1.95.0 --profile minimal --component clippy,rustfmt
          rustup default 1.95.0
      # The suites need root for network namespaces and loop devices.
      - name: Run .ci/run
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.argument }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install 1.95.0 --profile minimal
          rustup default 1.95.0
      - name: Build the wheel and the npm package
        run: |
          cargo build --locked --bin highwater
          packaging/build --binary target/debug/highwater
      - name: Install them, and run the manual's examples
        run: python3 tests/packaging/test-packages/main.py target/packages
