#!/bin/sh
# Prints the release notes for a tag, which are its section of CHANGELOG.md. Usage: notes.sh v0.3.0
set -eu
cd "$(dirname "$0")/../.."
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
if [ "$1" != "v$version" ]; then
    echo "The tag is $1, but Cargo.toml has version $version. Update Cargo.toml, or use the tag v$version." >&2
    exit 1
fi
notes=$(awk -v heading="## $version" '/^## / { is_in = $0 == heading; next } is_in' CHANGELOG.md)
if [ -z "$(printf %s "$notes" | tr -d '[:space:]')" ]; then
    echo "CHANGELOG.md has no notes for this release. Add a section with the heading \"## $version\"." >&2
    exit 1
fi
# The changelog's links are relative to the repository. GitHub Actions sets the variables that make them absolute.
root=${GITHUB_REPOSITORY:+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$1/}
printf '%s\n' "$notes" | sed "s#](docs/#](${root}docs/#g"
