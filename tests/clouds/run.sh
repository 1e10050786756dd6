#!/bin/sh
# Runs aws.py and bucket.py with moto and botocore in a virtual environment that is thrown away. BIN=target/release takes binaries that are built already.
set -eu
cd "$(dirname "$0")/../.."

skip() { echo "make clouds: skipped: $*"; exit 0; }

command -v python3 >/dev/null || skip "python3 is not installed"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv" >"$dir/venv.log" 2>&1 || skip "python3 has no venv module (Debian: apt-get install python3-venv)"
"$dir/venv/bin/pip" install --quiet --disable-pip-version-check 'moto[server]' >"$dir/pip.log" 2>&1 \
    || skip "pip cannot install moto: $(tail -n 1 "$dir/pip.log")"
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
for script in aws bucket; do
    PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=tests/python:tests/agents AWS_EC2_METADATA_DISABLED=true "$dir/venv/bin/python" tests/clouds/$script.py --bin "$BIN"
done
