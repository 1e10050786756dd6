# Runs the checks of .ci/run, a macOS smoke test and cargo-deny on every pull request, on main, and before a release.
name: ci

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [lint, test]
    runs-on: ubuntu-24.04
    # The fault-injection tests need root and network namespaces.
    container:
      image: rust:1-bookworm
      options: --privileged
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: apt-get update -q && apt-get install -q -y python3-venv shellcheck
      - run: rustup component add clippy rustfmt
      - id: rust
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_OUTPUT"
      # .ci/run keeps the compiled dependencies in the first folder.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/tokligence-gateway
            /usr/local/cargo/registry
            /usr/local/cargo/bin/cargo-nextest
          key: ${{ matrix.part }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: ./.ci/run ${{ matrix.part }}

  # The test suite needs Linux. This job checks that the programs build and run on a developer's Mac.
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: rustup update --no-self-update stable && rustup default stable && rustup component add clippy
      - run: cargo build --locked --profile try -p tokligence-node -p tokligence-cli
      - run: BIN=target/try sh tests/macos/smoke.sh
      - run: cargo test --locked --profile try -p tokligence-base
      - run: cargo clippy --locked --profile try -p tokligence-node -p tokligence-cli -- -D warnings

  dependencies:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny
      - run: cargo deny --workspace check bans licenses sources advisories
