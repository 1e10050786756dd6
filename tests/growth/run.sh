#!/bin/sh
# Runs growth.py: what each axis of size costs, as ratios. BIN=target/release takes binaries that are built already; ONLY="name .."
# measures these axes; SMALL=1 leaves the largest sizes out.
set -eu
cd "$(dirname "$0")/../.."
command -v python3 >/dev/null || { echo "make growth: skipped: python3 is not installed"; exit 0; }
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet --profile dist -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins
    BIN=${CARGO_TARGET_DIR:-target}/dist
fi
PYTHONDONTWRITEBYTECODE=1 exec python3 tests/growth/growth.py --bin "$BIN" ${SMALL:+--small} ${ONLY:-}
