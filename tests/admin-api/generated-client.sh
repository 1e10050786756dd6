#!/bin/sh
# Runs generated_client.py in a temporary virtual environment. BIN is a folder with prebuilt binaries.
set -eu
cd "$(dirname "$0")/../.."

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder"
"$folder/bin/pip" install --quiet --disable-pip-version-check openapi-python-client
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
"$folder/bin/python" -B tests/admin-api/generated_client.py --bin "$BIN"
