#!/usr/bin/env bash
# `make bench-console`: times every console page with 1,000,000 requests from 10,000 API keys over 30 days.
#   DATA=dir       Keeps the data in this directory. If the directory already has data, loading is skipped.
#   ONLY=regex     Times only the pages whose role and URL match.
#   BENCH_REQUESTS, BENCH_KEYS set the amount of data. BENCH_PROFILE and BENCH_BIN select the programs, as in run.sh.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

data=${DATA:-$DIR/data}

# start_demo OPTION..: starts the gateway, waits until its data is complete, and sets `gateway` to its process ID.
start_demo() {
    rm -f "$data/ready.json"
    "$BIN/gatewayd" dev --demo --demo-days 30 --no-browser --listen 127.0.0.1:0 --data-dir "$data" "$@" \
        >"$DIR/gateway.log" 2>&1 &
    gateway=$!
    PIDS="$PIDS $gateway"
    until [ -s "$data/ready.json" ]; do
        kill -0 "$gateway" 2>/dev/null || die "the gateway exited: $(tail -n 20 "$DIR/gateway.log")"
        sleep 0.5
    done
}

if [ ! -s "$data/demo.json" ]; then
    say "bench: loading the data"
    # Because of weekends and growth, 30 days have a little more traffic than 20 of the latest weekdays.
    start_demo --demo-requests $((${BENCH_REQUESTS:-1000000} / 20)) --demo-keys "${BENCH_KEYS:-10000}"
    say "bench: loaded the data in $SECONDS s"
    # The background jobs that index the data run soon after a start.
    stop "$gateway"
fi
start_demo
python3 "$HERE/console.py" "$data" "${ONLY:-}"
