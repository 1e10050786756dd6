#!/usr/bin/env bash
# `make bench-console`: times every console page with 1,000,000 requests from 10,000 API keys over 30 days.
#   DATA=dir       Keeps the data in this directory. If the directory already has data, loading is skipped.
#   ONLY=regex     Times only the pages whose role and URL match.
#   BENCH_REQUESTS, BENCH_KEYS set the amount of data. BENCH_PROFILE and BENCH_BIN select the programs, as in run.sh.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

data=${DATA:-$DIR/data}
volume=(--demo-days 30)
if [ ! -s "$data/demo.json" ]; then
    # Because of weekends and growth, 30 days have a little more traffic than 20 of the latest weekdays.
    volume+=(--demo-requests $((${BENCH_REQUESTS:-1000000} / 20)) --demo-keys "${BENCH_KEYS:-10000}")
    say "bench: loading the data"
fi
rm -f "$data/ready.json"
"$BIN/gatewayd" dev --demo --no-browser --listen 127.0.0.1:0 --data-dir "$data" "${volume[@]}" >"$DIR/gateway.log" 2>&1 &
gateway=$!
PIDS="$PIDS $gateway"
until [ -s "$data/ready.json" ]; do
    kill -0 "$gateway" 2>/dev/null || die "the gateway exited: $(tail -n 20 "$DIR/gateway.log")"
    sleep 0.5
done
say "bench: the gateway was ready after $SECONDS s"
python3 "$HERE/console.py" "$data" "${ONLY:-}"
