#!/bin/sh
# Lints the overload benchmark and the load soak test, and runs one of them: `run.sh table|soak [OPTIONS]`.
# BIN is a folder with prebuilt binaries. Without it, the release profile is built.
set -eu
cd "$(dirname "$0")/../.."
command -v wrk >/dev/null || {
    echo "This needs wrk (on Debian: apt-get install wrk)." >&2
    exit 2
}
tools=${OVERLOAD_TOOLS:-$PWD/target/overload}
if [ ! -x "$tools/bin/mypy" ]; then
    python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet --disable-pip-version-check mypy ruff
fi
"$tools/bin/ruff" check --quiet --no-cache --line-length 120 tests/overload
"$tools/bin/mypy" --strict --no-error-summary --cache-dir "$tools/mypy" tests/overload

if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --release -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins
    BIN=${CARGO_TARGET_DIR:-target}/release
fi
script=$1
shift
exec python3 -B -u "tests/overload/$script.py" --bin "$BIN" "$@"
