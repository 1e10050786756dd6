#!/bin/sh
# Runs cargo-deny's checks with the given names. If cargo-deny is missing, it is installed under target/.
set -eu
cd "$(dirname "$0")/../.."

version=0.19.0
tools=$PWD/target/cargo-deny
PATH=$PATH:$tools/bin
if ! command -v cargo-deny >/dev/null; then
    # The prebuilt program saves several minutes of compilation.
    if command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$tools" --channel conda-forge "cargo-deny=$version"
    else
        cargo install --locked --root "$tools" "cargo-deny@$version"
    fi
fi
exec cargo-deny --workspace --log-level error check "$@"
