#!/bin/sh
# Installs the coding agents and the identity provider into target/qualify, and runs the scenario. See qualify.py.
# BIN is a folder with prebuilt binaries. Without it, the release profile is built. Arguments go to qualify.py.
set -eu
cd "$(dirname "$0")/../.."

PATH=$PATH:/usr/sbin
for program in haproxy node npm openssl python3 redis-server; do
    command -v "$program" >/dev/null || {
        echo "make qualify needs $program. Run \`make services\`, and install the haproxy package." >&2
        exit 2
    }
done
tools=${QUALIFY_TOOLS:-$PWD/target/qualify}
mkdir -p "$tools"
npm install --prefix "$tools" --no-audit --no-fund --loglevel error \
    @anthropic-ai/claude-code@2.1.353 @openai/codex@0.177.3 oidc-provider@9 >/dev/null

if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --release --workspace --bins
    BIN=${CARGO_TARGET_DIR:-target}/release
fi
export PYTHONPATH="$PWD/tests/python:$PWD/tests/soak:$PWD/tests/agents"
exec python3 -B -u tests/qualify/qualify.py --bin "$BIN" --tools "$tools" "$@"
