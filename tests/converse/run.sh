#!/bin/sh
# Runs check.py in a temporary virtual environment. BIN=target/release uses existing binaries. CLAUDE=PATH uses an
# installed Claude Code, and PYTHON=PATH an interpreter that already has the packages.
set -eu
cd "$(dirname "$0")/../.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYTHON:-}" ]; then
    python3 -m venv "$dir/venv"
    "$dir/venv/bin/pip" install --quiet --disable-pip-version-check botocore openai anthropic
    PYTHON=$dir/venv/bin/python
fi
if [ -z "${CLAUDE:-}" ]; then
    npm install --prefix "$dir" --no-audit --no-fund --silent @anthropic-ai/claude-code@2.1.358
    CLAUDE=$dir/node_modules/.bin/claude
fi
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=tests/python:tests/agents "$PYTHON" tests/converse/check.py --bin "$BIN" --claude "$CLAUDE"
