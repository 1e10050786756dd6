#!/usr/bin/env bash
# `make bench`: the gateway with everything on, beside a bare proxy of hyper's parts, a plain nginx and no proxy at all, in front of the
# same mock, in one run: rounds of all targets in turn, so that what disturbs the machine disturbs them alike.
#
# BENCH_ROUNDS (5; 0 measures memory only), BENCH_REQUESTS (20000 a cell at concurrency 64; a fifth of it at 1), BENCH_QUEUED (10000),
# BENCH_STREAMS (2000), BENCH_TOKENIZER (o200k_base), BENCH_PROFILE (dist), BENCH_BIN to measure the programs of a folder and build nothing,
# BENCH_STRICT=1 to fail when an aim is missed, BENCH_HALF for the requests a second of half load: paced requests cost more than those that
# follow each other, and two cores with the clients and the mock on them may not keep up with half as many.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/memory.sh"

ROUNDS=${BENCH_ROUNDS:-5}
REQUESTS=${BENCH_REQUESTS:-20000}
QUEUED=${BENCH_QUEUED:-10000}
STREAMS=${BENCH_STREAMS:-2000}
TOKENIZER=${BENCH_TOKENIZER:-o200k_base}
NGINX_PID=""
# Usage rows go to the database every half second, and are a part of what a request costs.
SHIPPED=0.7
# The dialects of client and model.
WAYS="openai:openai anthropic:anthropic openai:anthropic anthropic:openai"
# Streams that ask for so many tokens get 100 pieces a second, and never end.
PACED=200 ENDLESS=201

# measure ROUND CELL TARGET ADDRESS PID REQUESTS ARGS..: one cell, appended to the rows.
measure() {
    local round=$1 cell=$2 target=$3 address=$4 pid=$5 requests=$6
    local out=$DIR/$cell-$target-$round.json before=0 after=0 mock_before mock_after ok
    shift 6
    load "$address" "$DIR/warm.json" -n 300 "$@"
    [ "$target" != gateway ] || sleep "$SHIPPED"
    [ -z "$pid" ] || before=$(cpu_us "$pid")
    mock_before=$(cpu_us "$UPSTREAM_PID")
    load "$address" "$out" -n "$requests" "$@"
    [ "$target" != gateway ] || sleep "$SHIPPED"
    [ -z "$pid" ] || after=$(cpu_us "$pid")
    mock_after=$(cpu_us "$UPSTREAM_PID")
    ok=$(number "$out" ok)
    [ "$ok" = "$requests" ] || die "$target answered $ok of $requests requests properly in $cell: $(cat "$out")"
    printf '%s %s %s %s %s %s %s %s\n' "$round" "$cell" "$target" "$(number "$out" latency p50_ms)" \
        "$(number "$out" latency p99_ms)" "$(number "$out" requests_per_sec)" \
        "$(awk "BEGIN {print ($after - $before) / $requests}")" \
        "$(awk "BEGIN {print ($mock_after - $mock_before) / $requests}")" >>"$DIR/rows"
}

# beside_bare ROUND CELL ADDRESS PID REQUESTS ARGS..: a cell of a gateway and of the bare proxy alone.
beside_bare() {
    local round=$1 cell=$2 address=$3 pid=$4
    shift 4
    measure "$round" "$cell" bare "$BARE" "$BARE_PID" "$@"
    measure "$round" "$cell" gateway "$address" "$pid" "$@"
}

# round N: every cell against its targets, the order of the targets turning with the round.
round() {
    local cell name concurrency bytes requests args targets target small="--model bench --prompt-bytes 900" half kb way
    case $(($1 % 4)) in
        0) targets="direct nginx gateway bare" ;;
        1) targets="nginx gateway bare direct" ;;
        2) targets="gateway bare direct nginx" ;;
        *) targets="bare direct nginx gateway" ;;
    esac
    for cell in "1k-c1 1 900 $((REQUESTS / 5))" "1k-c64 64 900 $REQUESTS" "16k-c64 64 16384 $((REQUESTS / 2))" \
        "50-pieces 64 900 $((REQUESTS / 5)) --stream --max-tokens 50"; do
        read -r name concurrency bytes requests args <<<"$cell"
        args="--model bench -c $concurrency --prompt-bytes $bytes $args"
        for target in $targets; do
            case $target in
                direct) measure "$1" "$name" direct "$UPSTREAM" "" "$requests" $args ;;
                bare) measure "$1" "$name" bare "$BARE" "$BARE_PID" "$requests" $args ;;
                nginx) [ -z "$NGINX_PID" ] || measure "$1" "$name" nginx "$NGINX" "$NGINX_PID" "$requests" $args ;;
                gateway) measure "$1" "$name" gateway "$GATEWAY" "$GATEWAY_PID" "$requests" $args ;;
            esac
        done
    done
    for kb in 100 400; do
        for way in $WAYS; do
            beside_bare "$1" "${kb}k-$way" "$GATEWAY" "$GATEWAY_PID" $((REQUESTS * 20 / kb)) -c 32 --api-format "${way%:*}" \
                --body "$DIR/${kb}k-$way.body"
        done
    done
    beside_bare "$1" many "$MANY" "$MANY_PID" "$REQUESTS" $small -c 64 --api-keys "$DIR/busy.keys"
    beside_bare "$1" limited-keys "$LIMITED" "$LIMITED_PID" "$REQUESTS" $small -c 64 --api-keys "$DIR/limited.keys"
    half=$(awk "BEGIN {printf \"%d\", $(number "$DIR/1k-c64-gateway-$1.json" requests_per_sec) / 2}")
    half=${BENCH_HALF:-$half}
    beside_bare "$1" half-load "$GATEWAY" "$GATEWAY_PID" $((2 * half)) $small --rate "$half"
    beside_bare "$1" paced-streams "$GATEWAY" "$GATEWAY_PID" "$STREAMS" $small -c "$STREAMS" --stream --max-tokens "$PACED"
}

# Prompts of agents, from each dialect to each.
write_prompts() {
    local kb way
    local -A model=([openai]=bench [anthropic]=claude-sonnet-4-5)
    for kb in 100 400; do
        for way in $WAYS; do python3 "$HERE/agent.py" "${way%:*}" "${model[${way#*:}]}" "${kb}000" >"$DIR/${kb}k-$way.body"; done
    done
}

# A gateway with a thousand keys, each with a rate and a budget. Sets LIMITED and LIMITED_PID.
start_limited() {
    printf '[prices."bench"]\ninput_nano_usd_per_1k = 100\noutput_nano_usd_per_1k = 400\n' >"$DIR/limited.more"
    start_gateway limited
    LIMITED=$GATEWAY LIMITED_PID=$GATEWAY_PID
    python3 "$HERE/keys.py" "$DIR/limited/identity.db" 1000 "$DIR/limited.keys" 0 100000000 1000000000000000
    load "$LIMITED" "$DIR/warm.json" --model bench -c 64 -n 10000 --prompt-bytes 900 --api-keys "$DIR/limited.keys"
}

# A gateway with 10,000 models and 100,000 keys, of which a thousand are busy. Sets MANY and MANY_PID.
start_many() {
    start_gateway many 10000
    MANY=$GATEWAY MANY_PID=$GATEWAY_PID
    python3 "$HERE/keys.py" "$DIR/many/identity.db" 100000 "$DIR/all.keys" 0
    awk 'NR % 100 == 0' "$DIR/all.keys" >"$DIR/busy.keys"
    # Their first requests look them up.
    load "$MANY" "$DIR/warm.json" --model bench -c 64 -n 10000 --prompt-bytes 900 --api-keys "$DIR/busy.keys"
}

# The mock answers `queued` never, and everything else with as many tokens as are asked for: at once, but for streams of two lengths.
cat >"$DIR/script.json" <<JSON
{"rules": [{"model": "queued", "reply": {"act": "hang"}},
    {"model": "bench", "body_contains": "\\"max_tokens\\":$PACED,", "reply": {"chunk_delay_ms": 10}},
    {"model": "bench", "body_contains": "\\"max_tokens\\":$ENDLESS,", "reply": {"act": {"hang_after": {"chunks": 3}}}}]}
JSON

start_upstream
start_bare
if [ "$ROUNDS" -gt 0 ] && ensure_nginx; then start_nginx; fi
most=$(($(ulimit -n) - 200))
if [ "$QUEUED" -ge "$most" ]; then
    say "bench: only $most open files allowed, so only $most requests are queued (ulimit -n)"
    QUEUED=$most
fi
memory_of_streams "$BARE" "$BARE_PID"
BARE_STREAMS_KB=$STREAMS_KB
start_gateway memory-streams
memory_of_streams "$GATEWAY" "$GATEWAY_PID"
stop "$GATEWAY_PID"
memory_http2
memory_http1
say "bench: idle $IDLE_KB KB; $QUEUED queued requests add $FULL2_KB KB over HTTP/2," \
    "and $FULL1_KB KB on connections of HTTP/1.1 of their own, which add $CONNECTED_KB KB;" \
    "$STREAMS open streams add $STREAMS_KB KB, and $BARE_STREAMS_KB KB to the bare proxy"
if [ "$ROUNDS" -eq 0 ]; then exit; fi
command -v python3 >/dev/null || die "needs python3, which fills a database with keys"
write_prompts
start_many
start_limited
start_gateway speed
for ((n = 1; n <= ROUNDS; n++)); do
    say "bench: round $n of $ROUNDS"
    round "$n"
done

mkdir -p bench-results
RESULT=bench-results/bench-$(date -u +%Y%m%dT%H%M%SZ).json
MACHINE="$(nproc) cores, Linux $(uname -r)"
status=0
awk -f "$HERE/report.awk" -v json="$RESULT" -v machine="$MACHINE" -v rounds="$ROUNDS" -v tokenizer="$TOKENIZER" \
    -v streams="$STREAMS" -v streams_kb="$STREAMS_KB" -v bare_streams_kb="$BARE_STREAMS_KB" \
    -v idle_kb="$IDLE_KB" -v connected_kb="$CONNECTED_KB" -v added1_kb="$FULL1_KB" -v added2_kb="$FULL2_KB" -v queued="$QUEUED" -v strict="${BENCH_STRICT:-0}" "$DIR/rows" || status=$?
[ -s "$RESULT" ] || die "the report could not be written"
printf '\n%s, %s rounds, tokenizer %s; written to %s\n' "$MACHINE" "$ROUNDS" "$TOKENIZER" "$RESULT"
exit "$status"
