#!/bin/sh
# Runs sdks.py and chat_server.py in virtual environments that are thrown away. The models, 600 MB, come from the model hub and stay in its cache.
# BIN=target/release takes binaries that are built already; OPEN_WEBUI=open-webui==X.Y.Z pins another one, and `none` leaves it out.
set -eu
cd "$(dirname "$0")/../.."

skip() { echo "make kinds: skipped: $*"; exit 0; }

command -v uv >/dev/null || skip "uv is not installed (pip install uv)"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
uv venv --quiet --python 3.11 "$dir/venv" || skip "there is no Python 3.11"
uv pip install --quiet --python "$dir/venv" openai cohere httpx websockets aiohttp av pillow numpy onnxruntime piper-tts tokenizers safetensors \
    huggingface_hub || skip "the SDKs and runtimes cannot be installed"
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet -p tokligence-node -p tokligence-cli --bins
    BIN=${CARGO_TARGET_DIR:-target}/debug
fi
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=tests/python:tests/agents PYTHONWARNINGS=ignore::DeprecationWarning
"$dir/venv/bin/python" tests/kinds/sdks.py "$BIN"

[ "${OPEN_WEBUI:-}" != none ] || exit 0
uv venv --quiet --python 3.11 "$dir/chat"
uv pip install --quiet --python "$dir/chat" --no-deps "${OPEN_WEBUI:-open-webui}" || skip "Open WebUI cannot be installed"
# Without what runs models in its own process, which is gigabytes.
sed -n 's/^Requires-Dist: //p' "$dir"/chat/lib/python*/site-packages/open_webui-*.dist-info/METADATA \
    | grep -v -i -E 'extra ==|^(accelerate|sentence.transformers|faster.whisper|rapidocr|opencv|transformers|einops|sentencepiece)' >"$dir/needs"
uv pip install --quiet --python "$dir/chat" -r "$dir/needs"
"$dir/venv/bin/python" tests/kinds/chat_server.py "$BIN" "$dir/chat/bin/open-webui"
