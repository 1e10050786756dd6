#!/bin/sh
# Real engines behind three nodes: llama.cpp from the PATH or from conda-forge, with a tiny model that is written here.
set -eu
cd "$(dirname "$0")/../.."
work=$PWD/target/replicas
mkdir -p "$work"

skip() {
    echo "skipped: $1"
    exit 0
}

server=${LLAMA_SERVER:-$(command -v llama-server || echo "$work/llama/bin/llama-server")}
if [ ! -x "$server" ]; then
    command -v micromamba >/dev/null || skip "neither llama-server nor micromamba is on the PATH"
    echo "installing llama.cpp"
    micromamba create -q -y -p "$work/llama" -c conda-forge 'llama.cpp=*=cpu*' || skip "llama.cpp cannot be had from conda-forge"
fi
if [ ! -f "$work/tiny.gguf" ]; then
    { python3 -m venv "$work/venv" && "$work/venv/bin/pip" install -q gguf numpy; } || skip "pip cannot install gguf"
    "$work/venv/bin/python" tests/replicas/tiny_model.py "$work/tiny.gguf"
fi
LLAMA_SERVER=$server LLAMA_MODEL=$work/tiny.gguf ${CARGO:-cargo} test --workspace --test it -- replicas::llama
