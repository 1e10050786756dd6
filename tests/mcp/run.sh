#!/bin/sh
# Runs the official MCP conformance suite against two fixture servers, directly and through the gateway, and compares
# the results. It needs Node.js 22 or later, and installs the suite into a temporary folder.
# BIN=target/release uses binaries that are already built.
set -eu
cd "$(dirname "$0")/../.."

if ! node -e 'process.exit(parseInt(process.versions.node) < 22 ? 1 : 0)' 2>/dev/null; then
    echo "The MCP conformance suite needs Node.js 22 or later. Install it and add it to PATH." >&2
    exit 2
fi
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
npm install --prefix "$dir" --no-audit --no-fund --ignore-scripts --loglevel error \
    @modelcontextprotocol/conformance@0.2.0-alpha.12 @modelcontextprotocol/sdk@1.32.3 \
    @modelcontextprotocol/server@2.6.0 >/dev/null
cp tests/mcp/*.mjs "$dir"
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
PYTHONPATH=tests/python:tests/conformance python3 -B tests/mcp/conformance.py --bin "$BIN" --project "$dir"
