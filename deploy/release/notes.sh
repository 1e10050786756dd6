#!/bin/sh
# Prints the notes of a release, the part of docs/upgrades.md for its version: notes.sh v0.1.0. Fails where the tag is not the version that is
# built, or nobody has said what an operator must do.
set -eu
cd "$(dirname "$0")/../.."
version=${1#v}
built=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
if [ "$version" != "$built" ]; then
    echo "the tag says $version, and Cargo.toml $built" >&2
    exit 1
fi
notes=$(awk -v heading="## $version" '/^## / { is_in = $0 == heading; next } is_in' docs/upgrades.md)
if [ -z "$(printf %s "$notes" | tr -d '[:space:]')" ]; then
    echo "docs/upgrades.md has no part \"## $version\" that says what an operator must do" >&2
    exit 1
fi
# Links of that page start in its folder.
printf '# What to do when you upgrade\n%s\n' "$notes" | sed 's#](\([a-z0-9/-]*\.md\)#](docs/\1#g'
