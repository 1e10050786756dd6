#!/usr/bin/env bash
# Measures the disk space per request, with one key and with 1,000 keys, at 200 requests per second.
#
# For BENCH_PROFILE and BENCH_BIN, see run.sh.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

export TOKENIZER=${BENCH_TOKENIZER:-o200k_base}

echo '{"rules": []}' >"$DIR/script.json"
start_upstream
for keys in 1 1000; do
    node=keys-$keys
    printf '[prices."bench"]\ninput_nano_usd_per_1k = 100\noutput_nano_usd_per_1k = 400\n' >"$DIR/$node.more"
    start_gateway "$node"
    python3 "$HERE/keys.py" "$DIR/$node/identity.db" "$keys" "$DIR/keys" 0 100000000 1000000000000000
    load "$GATEWAY" "$DIR/out.json" --model bench --rate 200 --duration 90s --prompt-bytes 900 --api-keys "$DIR/keys"
    # The node merges the pages of the request log after 20 seconds, and compacts statistics every 30 seconds.
    sleep 35
    stop "$GATEWAY_PID"
    echo "$keys keys: $(python3 "$HERE/disk.py" "$DIR/$node")"
done
