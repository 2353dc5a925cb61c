# Builds the packages and the image on a machine of each architecture, and starts what it has built. It publishes nothing.
name: Packages

on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install 1.95.0 --profile minimal
          rustup default 1.95.0
      - name: Build the packages
        run: packaging/build
      - name: Install the package, and produce and consume a record
        run: |
          sudo apt-get install -y ./target/packages/*.deb
          sudo systemctl start highwater
          timeout 60 sh -c 'until highwater status; do sleep 1; done'
          echo hello | highwater produce greetings
          highwater consume greetings --from earliest --exit-at-end | grep -x hello
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/packages

  image:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the image
        run: docker build -f packaging/container/Dockerfile --build-arg "HIGHWATER_COMMIT=${GITHUB_SHA::10}" -t highwater .
      - name: Wait until a broker, Connect and SQL are healthy
        run: docker compose -f packaging/container/compose.yaml up --wait --wait-timeout 120
      - name: Save the image
        run: docker save --output highwater-image.tar highwater
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ runner.arch }}
          path: highwater-image.tar
