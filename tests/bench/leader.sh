#!/usr/bin/env bash
# Part of `make bench`: what three nodes cost beside one, with the leader's share apart; and p99 at half load beside the bare proxy while the
# leader is killed. The key has a rate and a budget, both far above the load.
#
# BENCH_ROUNDS (5), BENCH_REQUESTS (20000), BENCH_DEATHS (3), BENCH_PROFILE, BENCH_BIN as in run.sh.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/nodes.sh"

ROUNDS=${BENCH_ROUNDS:-5}
REQUESTS=${BENCH_REQUESTS:-20000}
DEATHS=${BENCH_DEATHS:-3}
TOKENIZER=o200k_base
LIMITS='{"name":"limited","rpm":100000000,"budget_nano_usd":1000000000000000}'

# spent ENDPOINT KEY PIDS: sends the requests of a round; sets SPENT to the processor time of each of these processes, usage rows included.
spent() {
    local pid before=() i=0
    KEY=$2
    for pid in $3; do before+=("$(cpu_us "$pid")"); done
    load "${1#http://}" "$DIR/out.json" --model bench -c 63 -n "$REQUESTS" --prompt-bytes 900
    [ "$(number "$DIR/out.json" ok)" = "$REQUESTS" ] || die "not all requests were answered: $(cat "$DIR/out.json")"
    sleep 0.7
    SPENT=()
    for pid in $3; do SPENT+=($(($(cpu_us "$pid") - before[i++]))); done
}

printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
start_bare
node single 1 "$DIR/single.db"
ONE=$(addresses single) ONE_PID=${NODE_PIDS# }
start_group
ONE_KEY=$(key "$ONE" "$LIMITS") THREE_KEY=$(key "${AT[1]}" "$LIMITS")

# The first round warms up.
for ((round = 0; round <= ROUNDS; round++)); do
    find_leader
    spent "$ONE" "$ONE_KEY" "$ONE_PID"
    one=${SPENT[0]} half=$(awk "BEGIN {printf \"%d\", $(number "$DIR/out.json" requests_per_sec) / 2}")
    spent "${AT[1]},${AT[2]},${AT[3]}" "$THREE_KEY" "${PID[1]} ${PID[2]} ${PID[3]}"
    three=$((SPENT[0] + SPENT[1] + SPENT[2]))
    [ "$round" -eq 0 ] || awk "BEGIN {print $three / $one, 100 * ${SPENT[LEADER - 1]} / $three}" >>"$DIR/rounds"
done
printf 'three nodes, each with a third of the requests: %.2f times the processor time of one (aim <= 1.1); %.0f %% of it at the leader\n' \
    "$(median 1 "$DIR/rounds")" "$(median 2 "$DIR/rounds")"

for ((death = 1; death <= DEATHS; death++)); do
    find_leader
    load "$BARE" "$DIR/bare.json" --model bench --rate "$half" -d 4s --prompt-bytes 900
    load "${AT[$FOLLOWER]#http://}" "$DIR/killed.json" --model bench --rate "$half" -d 4s --prompt-bytes 900 &
    loader=$! PIDS="$PIDS $!"
    sleep 2
    kill -9 "${PID[$LEADER]}"
    stop "${PID[$LEADER]}" 2>/dev/null
    wait "$loader"
    forget "$loader"
    echo "$(number "$DIR/killed.json" latency p99_ms) $(number "$DIR/bare.json" latency p99_ms)" \
        "$(($(number "$DIR/killed.json" requests) - $(number "$DIR/killed.json" ok)))" >>"$DIR/deaths"
    start_node "$LEADER"
done
printf 'the leader is killed in 4 s of %d requests a second at a follower: p99 %.1f ms, the bare proxy %.1f ms (aim <= 1.2 times); %d not answered\n' \
    "$half" "$(median 1 "$DIR/deaths")" "$(median 2 "$DIR/deaths")" "$(awk '{sum += $3} END {print sum}' "$DIR/deaths")"
