#!/bin/sh
# Takes screenshots of every console page, checks the pages with axe-core, and tests the components' behavior.
# The options are listed in docs/internals/console.md.
set -eu
cd "$(dirname "$0")/../.."

CHROMIUM=${CHROMIUM:-$(command -v chromium || command -v chromium-browser || true)}
if [ -z "$CHROMIUM" ] || ! command -v npm >/dev/null; then
    echo "This needs npm and Chromium. Install both, or set CHROMIUM to the browser's path." >&2
    exit 2
fi
target=${CARGO_TARGET_DIR:-target}
tools=$target/console-tools
mkdir -p "$tools"
# Node.js looks for packages next to a script, so the scripts run from the folder that has the packages.
rm -rf "$tools/tasks"
cp -R tests/console/package.json tests/console/*.mjs tests/console/tasks "$tools"
if ! cmp -s "$tools/package.json" "$tools/node_modules/installed.json"; then
    npm install --prefix "$tools" --no-audit --no-fund --loglevel error >/dev/null
    cp "$tools/package.json" "$tools/node_modules/installed.json"
fi
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --quiet --workspace --bins
    BIN=$target/debug
fi
CHROMIUM=$CHROMIUM BIN=$BIN OUT=${OUT:-$target/console} exec node "$tools/check.mjs"
