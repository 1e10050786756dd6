#!/bin/sh
# Installs two independent price calculators into target/prices, and runs the comparison. See compare.py.
# With the argument `generate`, it rewrites the built-in catalog from the public sources instead. BIN is a folder with prebuilt binaries.
set -eu
cd "$(dirname "$0")/../.."
tools=${PRICE_TOOLS:-$PWD/target/prices}
[ -d "$tools" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check --upgrade litellm genai-prices websockets

if [ "${1:-}" = generate ]; then
    rm -rf "$tools/sources"
    credit=$("$tools/bin/python" -B tests/prices/sources.py "$tools/sources")
    exec ${CARGO:-cargo} run -p tokligence-config --example list_prices -- \
        config/catalog/models.txt "$credit" "$tools"/sources/*.json
fi

if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build -p tokligence-node --bin gatewayd
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
exec "$tools/bin/python" -B -u tests/prices/compare.py "$BIN"
