#!/bin/sh
# Runs frameworks.py with packages that PyPI and npm install into a folder that is thrown away; each script says its own at its head.
# ONLY=langchain runs that script alone; DIR=folder keeps what is installed; BIN=target/release takes binaries that are built already.
set -eu
cd "$(dirname "$0")/../.."

skip() { echo "make frameworks: skipped: $*"; exit 0; }

command -v python3 >/dev/null || skip "python3 is not installed"
command -v npm >/dev/null || skip "npm is not installed"
dir=${DIR:-}
if [ -z "$dir" ]; then
    dir=$(mktemp -d)
    trap 'rm -rf "$dir"' EXIT
fi
mkdir -p "$dir"
python3 -m venv "$dir/uv" >"$dir/venv.log" 2>&1 || skip "python3 has no venv module (Debian: apt-get install python3-venv)"
"$dir/uv/bin/pip" install --quiet --disable-pip-version-check uv==0.13.15 >"$dir/pip.log" 2>&1 \
    || skip "pip cannot install uv: $(tail -n 1 "$dir/pip.log")"
cp tests/frameworks/package.json "$dir"
npm install --prefix "$dir" --no-audit --no-fund --silent >"$dir/npm.log" 2>&1 \
    || skip "npm cannot install the packages of package.json: $(tail -n 1 "$dir/npm.log")"
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
export UV_CACHE_DIR="$dir/cache" UV_PYTHON_DOWNLOADS=never PYTHONDONTWRITEBYTECODE=1
python3 tests/frameworks/frameworks.py --bin "$BIN" --uv "$dir/uv/bin/uv" --modules "$dir/node_modules" --only "${ONLY:-}"
