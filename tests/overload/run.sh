#!/bin/sh
# Runs the overload benchmark or the load soak test: `run.sh table|soak [OPTIONS]`.
# BIN is a folder with prebuilt binaries. Without it, the release profile is built.
set -eu
cd "$(dirname "$0")/../.."
command -v wrk >/dev/null || {
    echo "This needs wrk (on Debian: apt-get install wrk)." >&2
    exit 2
}

if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --release -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins
    BIN=${CARGO_TARGET_DIR:-target}/release
fi
script=$1
shift
exec python3 -B -u "tests/overload/$script.py" --bin "$BIN" "$@"
