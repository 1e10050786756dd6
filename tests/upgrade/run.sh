#!/bin/sh
# Builds the last two releases and the working tree, and runs serving_level.py and upgrade.py.
# OLDER_BIN, PREVIOUS_BIN and BIN specify folders with prebuilt `gatewayd` and `gateway` programs.
set -eu
cd "$(dirname "$0")/../.."
target=${CARGO_TARGET_DIR:-$PWD/target}

for program in cc openssl psql python3 redis-server; do
    command -v "$program" >/dev/null || {
        echo "make upgrade-check needs $program. Run \`make services\`." >&2
        exit 2
    }
done

# Builds the commit $1, and prints the folder of its programs.
build_release() {
    # A release has a separate target folder, because cargo would confuse its packages with today's.
    folder=$target/upgrade/$1
    if [ ! -d "$folder/source" ]; then
        mkdir -p "$folder/unpacking"
        git archive --output "$folder/source.tar" "$1"
        tar -xf "$folder/source.tar" -C "$folder/unpacking"
        rm "$folder/source.tar"
        mv "$folder/unpacking" "$folder/source"
    fi
    ${CARGO:-cargo} build --locked --profile try --manifest-path "$folder/source/Cargo.toml" --target-dir "$folder"
    echo "$folder/try"
}

[ -n "${OLDER_BIN:-}" ] || OLDER_BIN=$(build_release af0c3911)
[ -n "${PREVIOUS_BIN:-}" ] || PREVIOUS_BIN=$(build_release d7e5216b)
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --profile try --no-default-features
    BIN=$target/try
fi
export PYTHONPATH=tests/python:tests/soak
python3 -B -u tests/upgrade/serving_level.py --older-bin "$OLDER_BIN" --previous-bin "$PREVIOUS_BIN" --bin "$BIN"
exec python3 -B -u tests/upgrade/upgrade.py --previous-bin "$PREVIOUS_BIN" --bin "$BIN" "$@"
