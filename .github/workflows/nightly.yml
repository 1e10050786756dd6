# Tests the gateway against the latest releases of the official SDKs, coding agents and client frameworks, and runs the
# checks that are too slow for every pull request.
name: nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  clients:
    strategy:
      fail-fast: false
      matrix:
        suite:
          [sdk, agents, frameworks, clouds, converse, mcp-conformance, admin-client, clippy-sabotage, doc-tests, console-check,
           backup-alerts, sim, growth-short]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # The MCP conformance suite needs Node.js 22.
      - uses: actions/setup-node@v4
        if: matrix.suite == 'mcp-conformance'
        with:
          node-version: 22
      - name: Run the suite, and fail if it was skipped
        shell: bash
        env:
          SUITE: ${{ matrix.suite }}
        run: |
          make "$SUITE" 2>&1 | tee suite.log
          if grep "^make $SUITE: skipped" suite.log; then exit 1; fi

  long:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update -q && make --keep-going slow-tests jepsen-load

  # Other jobs use a fixed seed, so only this job tries new inputs.
  new-seed:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged
    timeout-minutes: 90
    env:
      PROPTEST_RNG_SEED: ${{ github.run_id }}
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update -q && make services
      - run: echo "To reproduce a failure, set PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
      - run: cargo test --workspace --lib -- --include-ignored --skip ::benchmark_
