#!/bin/sh
# Builds the manual in target/docs. The OpenAPI viewer gets its document from a temporary node.
# Set BIN to a folder with gatewayd to skip compiling it.
set -eu
cd "$(dirname "$0")/../.."

if ! command -v mdbook >/dev/null || ! command -v npm >/dev/null; then
    echo "This needs npm and mdBook. Install mdBook with: cargo install mdbook" >&2
    exit 2
fi
if [ -z "${BIN:-}" ]; then
    ${CARGO:-cargo} build --profile try --no-default-features
    BIN=${CARGO_TARGET_DIR:-target}/try
fi
mdbook build docs
out=target/docs/reference

dir=$(mktemp -d)
env -i "$BIN/gatewayd" dev --no-browser --listen 127.0.0.1:0 --data-dir "$dir/data" >"$dir/log" 2>&1 &
node=$!
trap 'kill "$node" 2>/dev/null && wait "$node"; rm -rf "$dir"' EXIT

package=$(npm pack --loglevel error --prefer-offline --pack-destination "$dir" redoc@2.5.4)
tar -xzf "$dir/$package" -C "$dir"
cp "$dir/package/bundles/redoc.standalone.js" "$out"
cat "$dir/package/LICENSE" "$dir/package/bundles/redoc.standalone.js.LICENSE.txt" >"$out/redoc.standalone.js.LICENSE.txt"

until [ -s "$dir/data/ready.json" ]; do
    kill -0 "$node" 2>/dev/null || { cat "$dir/log" >&2 && exit 1; }
    sleep 1
done
address=$(sed -n 's/.*"address": *"\([^"]*\)".*/\1/p' "$dir/data/ready.json")
# The document becomes a script, because a page that is opened from disk cannot fetch a file.
printf 'const OPENAPI = ' >"$out/openapi.js"
curl -fsS --noproxy '*' "http://$address/api/v1/openapi.json" \
    -H "Authorization: Bearer $(cat "$dir/data/admin-key")" >>"$out/openapi.js"
