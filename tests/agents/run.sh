#!/bin/sh
# Runs the scripts of this folder with the agents that npm installs into a folder that is thrown away. AGENTS="PACKAGE@VERSION .." takes others;
# BIN=target/release takes binaries that are built already.
set -eu
cd "$(dirname "$0")/../.."

skip() { echo "make agents: skipped: $*"; exit 0; }

command -v python3 >/dev/null || skip "python3 is not installed"
command -v npm >/dev/null || skip "npm is not installed"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
agents=${AGENTS:-@anthropic-ai/claude-code@2.1.358 @openai/codex@0.177.4 @google/gemini-cli@0.72.0 @github/copilot@1.0.102 opencode-ai@1.19.5}
npm install --prefix "$dir" --no-audit --no-fund --silent $agents >"$dir/npm.log" 2>&1 \
    || skip "npm cannot install $agents: $(tail -n 1 "$dir/npm.log")"
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli -p tokligence-test-support --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
export PYTHONDONTWRITEBYTECODE=1
python3 tests/agents/agents.py --bin "$BIN" --agents "$dir/node_modules/.bin"
python3 tests/agents/matrix_real.py --bin "$BIN" --agents "$dir/node_modules/.bin" ${RECORD:+--record}
python3 -m venv "$dir/python" && "$dir/python/bin/pip" install --quiet --disable-pip-version-check fastmcp==4.2.12
"$dir/python/bin/python" tests/agents/search.py "$BIN" "$dir/node_modules/.bin"
python3 tests/agents/prompt_caches.py --bin "$BIN" --agents "$dir/node_modules/.bin"
python3 tests/agents/clouds.py --bin "$BIN" --agents "$dir/node_modules/.bin"
python3 tests/agents/sockets.py --bin "$BIN" --agents "$dir/node_modules/.bin"
python3 tests/agents/compaction.py --bin "$BIN" --agents "$dir/node_modules/.bin"
if [ -x "$dir/node_modules/.bin/claude" ]; then
    python3 tests/agents/firewall.py --bin "$BIN" --agents "$dir/node_modules/.bin"
    python3 tests/agents/full_context_claude.py --bin "$BIN" --agents "$dir/node_modules/.bin"
    python3 tests/agents/spent.py --bin "$BIN" --agents "$dir/node_modules/.bin"
    python3 tests/agents/budget.py --bin "$BIN" --agents "$dir/node_modules/.bin"
    python3 tests/agents/shared_budget.py --bin "$BIN" --agents "$dir/node_modules/.bin"
    python3 tests/agents/mcp_cluster.py --bin "$BIN" --agents "$dir/node_modules/.bin"
fi
