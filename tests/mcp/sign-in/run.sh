#!/bin/sh
# Usage: run.sh PROGRAMS
# Installs the conformance suite, real clients and real servers into target/, and tests MCP sign-in with them.
set -eu
cd "$(dirname "$0")/../../.."
tools=${TOOLS:-$PWD/target/mcp-sign-in}
[ -x "$tools/node/bin/node" ] || micromamba create --quiet --yes --prefix "$tools/node" -c conda-forge nodejs=22
export PATH="$tools/node/bin:$PATH" PYTHONPATH="$PWD/tests/python:$PWD/tests/agents"
npm install --prefix "$tools" --no-audit --no-fund --loglevel error @modelcontextprotocol/conformance@0.2.0-alpha.12 \
    @modelcontextprotocol/sdk@1.32.3 @anthropic-ai/claude-code@2.1.358 @openai/codex@0.177.4 \
    oidc-provider@9.16.1 >/dev/null
[ -x "$tools/venv/bin/pip" ] || python3 -m venv "$tools/venv"
"$tools/venv/bin/pip" install --quiet --disable-pip-version-check fastmcp==4.2.12 mcp==2.4.1 playwright pexpect pyte
# Node.js looks for packages next to a script.
cp tests/mcp/sign-in/*.mjs "$tools"

for suite in ${ONLY:-scenarios real_clients}; do
    "$tools/venv/bin/python" -B -u "tests/mcp/sign-in/$suite.py" "$1" "$tools"
done
