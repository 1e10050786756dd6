#!/bin/sh
# Runs check.py with Arize Phoenix, which is installed in a virtual environment.
# BIN=target/release uses binaries that are already built. VENV=PATH reuses an environment.
set -eu
cd "$(dirname "$0")/../.."

venv=${VENV:-target/tracing}
[ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
# Phoenix does not start with a newer OpenTelemetry SDK than the one in its own container image.
"$venv/bin/pip" install --quiet --disable-pip-version-check arize-phoenix==20.26.1 \
    opentelemetry-sdk==1.45.0 opentelemetry-exporter-otlp==1.45.0
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
"$venv/bin/python" -B tests/tracing/check.py --bin "$BIN"
