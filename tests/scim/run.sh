#!/bin/sh
# Runs check.py with two SCIM conformance suites, which are installed in a virtual environment.
# BIN=target/debug uses binaries that are already built. VENV=PATH reuses an environment.
set -eu
cd "$(dirname "$0")/../.."

venv=${VENV:-target/scim}
[ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
# scim2-cli installs the HTTP client for scim2-tester.
"$venv/bin/pip" install --quiet --disable-pip-version-check scim2-tester==0.6.5 scim2-cli==0.6.0 scim-sanity==0.7.4
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
PYTHONPATH=tests/python "$venv/bin/python" -B tests/scim/check.py --bin "$BIN"
