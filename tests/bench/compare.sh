#!/usr/bin/env bash
# `make bench-compare`: compares the CPU time per request of two gateways, including their background jobs.
#
# Both gateways run at the same time under the same load, so that changes in the machine's speed affect both. Two
# processes of one program differ by a percent or two, so each round starts new ones.
#
# These scenarios compare this build with the `gatewayd` in the folder BENCH_BASE_BIN:
#   plain     1 KB requests from one key, 64 at a time
#   stream    the same, with streams of 50 chunks
#   keys      1 KB requests from 1,000 keys, 64 at a time
#   quiet     1 KB requests from 1,000 keys, about 200 per second
# These scenarios compare this build with itself, with a feature turned on and off:
#   capture   1 KB requests from one key, about 200 per second, all of them captured
#   traces    1 KB requests from one key, 64 at a time, all of them traced
#
# Every key has a rate limit and a budget. ONLY selects scenarios, and BENCH_ROUNDS defaults to 5. For BENCH_PROFILE and
# BENCH_BIN, see run.sh.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

ROUNDS=${BENCH_ROUNDS:-5}
export TOKENIZER=${BENCH_TOKENIZER:-o200k_base}
# Statistics are compacted every 30 seconds, so a measurement must last for a multiple of that time.
MEASURED_S=30
declare -A ADDRESS PID
command -v wrk >/dev/null || die "This benchmark needs wrk. Install it with your package manager."

# configure SCENARIO: sets the load of a scenario, and the build that it compares with.
configure() {
    local tokens=16 stream=false
    KEYS=1 CONNECTIONS=64 PAUSE_MS=0 WARMUP_S=4 BASE=${BENCH_BASE_BIN:-}
    case $1 in
        plain) ;;
        stream) tokens=50 stream=true ;;
        keys) KEYS=1000 ;;
        # The warm-up lasts until the node merges small pages of the request log, and until statistics are stored.
        quiet) KEYS=1000 CONNECTIONS=16 PAUSE_MS=80 WARMUP_S=35 ;;
        capture) CONNECTIONS=16 PAUSE_MS=80 BASE=$BIN ;;
        traces) BASE=$BIN ;;
        *) die "Unknown scenario '$1'. The top of tests/bench/compare.sh lists the scenarios." ;;
    esac
    [ -x "$BASE/gatewayd" ] || die "Set BENCH_BASE_BIN to the folder of the gatewayd that you want to compare with."
    printf '{"model":"bench","max_tokens":%d,"stream":%s,"messages":[{"role":"user","content":"%s"}]}' \
        "$tokens" "$stream" "$(tr -cs 'A-Za-z' ' ' <"$ROOT/LICENSE" | cut -c 1-900)" >"$DIR/body.json"
}

# start SIDE SCENARIO: starts the gateway of the side `base` or `new`.
start() {
    local programs=$BIN
    [ "$1" = new ] || programs=$BASE
    printf '[prices."bench"]\ninput_nano_usd_per_1k = 100\noutput_nano_usd_per_1k = 400\n' >"$DIR/$1.more"
    printf '[seal]\nkey = "the encryption key of the benchmark"\n' >>"$DIR/$1.more"
    # Capture stops when the disk is short of space, which depends on the machine.
    [ "$2" != capture ] || printf '[usage]\nlow_disk_percent = 0\n' >>"$DIR/$1.more"
    [ "$1 $2" != "new traces" ] || printf '[traces]\nendpoint = "http://127.0.0.1:%d"\n' "$SINK_PORT" >>"$DIR/$1.more"
    BIN=$programs start_gateway "$1"
    ADDRESS[$1]=$GATEWAY PID[$1]=$GATEWAY_PID
    python3 "$HERE/keys.py" "$DIR/$1/identity.db" "$KEYS" "$DIR/keys" 0 100000000 1000000000000000
    [ "$1 $2" != "new capture" ] ||
        "$BIN/gateway" --endpoint "http://$GATEWAY" --admin-key "$ADMIN_KEY" capture on "key:bench 0" >/dev/null
}

# send SECONDS: sends requests to both gateways at the same time.
send() {
    local side pids=()
    for side in $ORDER; do
        wrk -t 1 -c "$CONNECTIONS" -d "$1" -s "$HERE/compare.lua" "http://${ADDRESS[$side]}" -- \
            "$DIR/keys" "$DIR/body.json" "$PAUSE_MS" >"$DIR/$side.wrk" &
        pids+=($!)
    done
    wait "${pids[@]}"
    for side in $ORDER; do
        grep -q '^result [1-9][0-9]* 0$' "$DIR/$side.wrk" || die "Some requests failed: $(cat "$DIR/$side.wrk")"
    done
}

# check_work SCENARIO SIDE: fails if background work was dropped or is far behind, because it would look cheap.
check_work() {
    local metrics finished count stored=()
    metrics=$(curl -fsS "http://${ADDRESS[$2]}/metrics")
    finished=$(awk '/^tokligence_requests_total/ {sum += $NF} END {print sum + 0}' <<<"$metrics")
    stored+=("$(python3 -c 'import sqlite3, sys
print(*sqlite3.connect(sys.argv[1]).execute("SELECT count(*) FROM usage_entries").fetchone())' "$DIR/$2/identity.db")")
    [ "$1 $2" != "capture new" ] || stored+=("$(awk '/^tokligence_capture_stored_total/ {print $2}' <<<"$metrics")")
    [ "$1 $2" != "traces new" ] || stored+=("$(awk '{sum += $1} END {print sum + 0}' "$DIR/spans")")
    for count in "${stored[@]}"; do
        ((finished > 0 && count * 100 >= finished * 97)) || die "The $2 gateway stored $count of $finished requests."
    done
}

# round SCENARIO NUMBER: appends the CPU time per request of both sides, and their ratio, to the scenario's results.
round() {
    local side
    local -A cpu requests
    ORDER="base new"
    (($2 % 2)) || ORDER="new base"
    for side in $ORDER; do start "$side" "$1"; done
    : >"$DIR/spans"
    send "$WARMUP_S"
    for side in $ORDER; do cpu[$side]=$(cpu_us "${PID[$side]}"); done
    send "$MEASURED_S"
    for side in $ORDER; do cpu[$side]=$(($(cpu_us "${PID[$side]}") - cpu[$side])); done
    for side in $ORDER; do check_work "$1" "$side"; done
    for side in $ORDER; do
        requests[$side]=$(awk '/^result / {print $2}' "$DIR/$side.wrk")
        stop "${PID[$side]}"
        rm -r "${DIR:?}/$side"
    done
    awk "BEGIN {base = ${cpu[base]} / ${requests[base]}; new = ${cpu[new]} / ${requests[new]};
        printf \"%.1f %.1f %+.1f %d\\n\", base, new, 100 * (new / base - 1), ${requests[new]} / $MEASURED_S}" \
        >>"$DIR/$1.rounds"
    say "$1, round $2 (base us, new us, change in %, requests per second): $(tail -n 1 "$DIR/$1.rounds")"
}

echo '{"rules": []}' >"$DIR/script.json"
start_upstream
SINK_PORT=$(free_port)
python3 "$HERE/trace_sink.py" "$SINK_PORT" >>"$DIR/spans" 2>"$DIR/sink.log" &
PIDS="$PIDS $!"
for scenario in ${ONLY:-plain stream keys quiet capture traces}; do
    configure "$scenario"
    for ((number = 1; number <= ROUNDS; number++)); do round "$scenario" "$number"; done
    results=$DIR/$scenario.rounds
    range=$(awk '{print $3}' "$results" | sort -g | sed -n '1p;$p' | paste -sd ' ')
    printf '%-8s %s us -> %s us per request, median change %s%%, range %s%% to %s%%\n' "$scenario" \
        "$(median 1 "$results")" "$(median 2 "$results")" "$(median 3 "$results")" "${range% *}" "${range#* }"
done
