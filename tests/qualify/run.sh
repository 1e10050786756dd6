#!/bin/sh
# Installs the coding agents, the identity provider and ClickHouse into target/qualify, and runs qualify.py.
# BIN is a folder with prebuilt binaries. Without it, the release profile is built. Arguments go to qualify.py.
set -eu
cd "$(dirname "$0")/../.."

PATH=$PATH:/usr/sbin
for program in cc haproxy node npm openssl python3 redis-server; do
    command -v "$program" >/dev/null || {
        echo "make qualify needs $program. Run \`make services\`, and install the haproxy package." >&2
        exit 2
    }
done
tools=${QUALIFY_TOOLS:-$PWD/target/qualify}
mkdir -p "$tools"
npm install --prefix "$tools" --no-audit --no-fund --loglevel error \
    @anthropic-ai/claude-code@2.1.358 @openai/codex@0.177.4 oidc-provider@9 >/dev/null
[ -x "$tools/python/bin/pip" ] || python3 -m venv "$tools/python"
"$tools/python/bin/pip" install --quiet --disable-pip-version-check chdb==4.6.0

if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --release --workspace --bins
    BIN=${CARGO_TARGET_DIR:-target}/release
fi
export PYTHONPATH="$PWD/tests/python:$PWD/tests/soak:$PWD/tests/agents"
exec "$tools/python/bin/python" -B -u tests/qualify/qualify.py --bin "$BIN" --tools "$tools" "$@"
