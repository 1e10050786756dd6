#!/bin/sh
# Validates the gateway's responses against the vendors' schemas and SDK types, and runs the Open Responses compliance
# suite. The schemas and the suite stay outside this repository:
#   OPENAI_SPEC     OpenAI's OpenAPI document, as JSON
#   ANTHROPIC_SPEC  Anthropic's OpenAPI document, as JSON
#   OPEN_RESPONSES  a copy of the Open Responses project that is ready to run (needs bun in PATH)
# BIN=target/release uses binaries that are already built.
set -eu
cd "$(dirname "$0")/../.."

: "${OPENAI_SPEC:?Set it to the path of the OpenAI OpenAPI document, as JSON.}"
: "${ANTHROPIC_SPEC:?Set it to the path of the Anthropic OpenAPI document, as JSON.}"
: "${OPEN_RESPONSES:?Set it to the folder of the Open Responses project.}"
if ! command -v bun >/dev/null; then
    echo "The Open Responses suite needs bun. Install it with: npm install --global bun" >&2
    exit 2
fi
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir"
"$dir/bin/pip" install --quiet --disable-pip-version-check --no-compile \
    openai anthropic google-genai jsonschema websockets
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
status=0
"$dir/bin/python" -B tests/conformance/validate.py --bin "$BIN" --openai "$OPENAI_SPEC" --anthropic "$ANTHROPIC_SPEC" \
    --open-responses "$OPEN_RESPONSES/public/openapi/openapi.json" || status=1
PYTHONPATH=tests/python:tests/agents "$dir/bin/python" -B tests/conformance/open_responses.py --bin "$BIN" \
    --suite "$OPEN_RESPONSES" || status=1
exit $status
