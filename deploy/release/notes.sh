#!/bin/sh
# Prints the release notes for a tag, which are its section of docs/upgrades.md. Usage: notes.sh v0.3.0
set -eu
cd "$(dirname "$0")/../.."
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
if [ "$1" != "v$version" ]; then
    echo "The tag is $1, but Cargo.toml has version $version. Update Cargo.toml, or use the tag v$version." >&2
    exit 1
fi
notes=$(awk -v heading="## $version" '/^## / { is_in = $0 == heading; next } is_in' docs/upgrades.md)
if [ -z "$(printf %s "$notes" | tr -d '[:space:]')" ]; then
    echo "docs/upgrades.md has no notes for this release. Add a section with the heading \"## $version\"." >&2
    exit 1
fi
# The page's links are relative to docs/. GitHub Actions sets the variables that make them absolute.
docs=${GITHUB_REPOSITORY:+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$1/}docs
printf '# Upgrade notes\n%s\n' "$notes" | sed "s#](\([A-Za-z0-9/-]*\.md\)#]($docs/\1#g"
