#!/bin/sh
# Regenerates the tables for sample.jsonl in docs/guardrails/accuracy.md.
# VENV=DIR takes a virtual environment that has presidio-analyzer already.
set -eu
cd "$(dirname "$0")/../.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
if [ -z "${VENV:-}" ]; then
    VENV=$dir/venv
    python3 -m venv "$VENV"
    "$VENV/bin/pip" install --quiet --disable-pip-version-check presidio-analyzer==2.2.366
fi
# The test compares with the page that is written below, and may fail until then.
FIREWALL_FINDINGS=$dir/gateway.json ${CARGO:-cargo} test --quiet -p tokligence-firewall rule_precision >"$dir/test.log" 2>&1 || true
[ -s "$dir/gateway.json" ] || { cat "$dir/test.log"; exit 1; }
"$VENV/bin/python" tests/firewall/presidio_findings.py >"$dir/presidio.json"
"$VENV/bin/python" tests/firewall/table.py "$dir/gateway.json" "$dir/presidio.json"
