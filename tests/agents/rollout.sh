#!/bin/sh
# Installs the agents, an OpenID provider and a browser driver, and runs rollout.py with the binaries in the folder $1.
# If `pwsh` is installed, the Windows setups run too.
set -eu
cd "$(dirname "$0")/../.."

tools=${CARGO_TARGET_DIR:-target}/rollout
if [ ! -x "$tools/node_modules/.bin/claude" ]; then
    mkdir -p "$tools"
    python3 -m venv "$tools/python"
    "$tools/python/bin/pip" install --quiet --disable-pip-version-check playwright pexpect pyte
    npm install --prefix "$tools" --no-audit --no-fund --silent \
        @anthropic-ai/claude-code@2.1.358 @openai/codex@0.177.4 @google/gemini-cli@0.72.0 oidc-provider@9.16.1
fi
PYTHONPATH=tests/python exec "$tools/python/bin/python" -B tests/agents/rollout.py "$1" "$tools"
