#!/bin/sh
# Builds the previous release and the working tree, and runs the upgrade check. See upgrade.py.
# PREVIOUS_BIN and BIN specify folders with prebuilt `gatewayd` and `gateway` programs.
set -eu
cd "$(dirname "$0")/../.."
release=d7e5216b
target=${CARGO_TARGET_DIR:-$PWD/target}

for program in cc openssl psql python3 redis-server; do
    command -v "$program" >/dev/null || {
        echo "make upgrade-check needs $program. Run \`make services\`." >&2
        exit 2
    }
done
if [ -z "${PREVIOUS_BIN:-}" ]; then
    # The release has a separate target folder, because cargo would confuse its packages with today's.
    previous=$target/upgrade/$release
    if [ ! -d "$previous/source" ]; then
        mkdir -p "$previous/unpacking"
        git archive --output "$previous/source.tar" "$release"
        tar -xf "$previous/source.tar" -C "$previous/unpacking"
        rm "$previous/source.tar"
        mv "$previous/unpacking" "$previous/source"
    fi
    ${CARGO:-cargo} build --locked --profile try --manifest-path "$previous/source/Cargo.toml" --target-dir "$previous"
    PREVIOUS_BIN=$previous/try
fi
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --profile try
    BIN=$target/try
fi
PYTHONPATH=tests/python:tests/soak exec python3 -B -u tests/upgrade/upgrade.py --previous-bin "$PREVIOUS_BIN" --bin "$BIN" "$@"
