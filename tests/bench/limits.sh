#!/usr/bin/env bash
# Part of `make bench-cluster`: what a key's limits cost in a group of three, by kind of limit, at its leader and at a follower, on one
# connection and on 64; and for how long a busy follower answers nobody when the leader is killed. All limits are far above the load.
#
# How to read it: the last two columns are the median latency, and the processor time of all nodes beyond that at rest, in times of the key
# without limits (aim: <= 1.2). On a busy machine go by the processor time: latency on 64 connections is mostly that of the machine.
#
# The kinds take turns, so that what disturbs the machine disturbs them alike. BENCH_SHORT=1 takes one to two minutes and is enough to
# work by. BENCH_ROUNDS (5), BENCH_CELL (2s), BENCH_DEATHS (3), BENCH_KINDS (all of them, `none` first), BENCH_PROFILE, BENCH_BIN as in
# run.sh; BENCH_STRICT=1 fails when an aim is missed.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/nodes.sh"

if [ -n "${BENCH_SHORT:-}" ]; then rounds=3 cell=700ms deaths=1; else rounds=5 cell=2s deaths=3; fi
ROUNDS=${BENCH_ROUNDS:-$rounds}
CELL=${BENCH_CELL:-$cell}
DEATHS=${BENCH_DEATHS:-$deaths}
KINDS=${BENCH_KINDS:-none day budget rpm tpm concurrency all owners}
TOKENIZER=bytes

printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
start_group
declare -A KEYS

# The limits, as JSON; `all` is every one of them, `owners` all at the key, its user and its team.
declare -A LIMITS=([none]='' [day]='"tokens_per_day":1000000000000' [budget]='"budget_nano_usd":1000000000000000'
    [rpm]='"rpm":100000000' [tpm]='"tpm":1000000000000' [concurrency]='"concurrency":1000000')
LIMITS[all]="${LIMITS[day]},${LIMITS[budget]},${LIMITS[rpm]},${LIMITS[tpm]},${LIMITS[concurrency]}"
LIMITS[owners]="${LIMITS[all]},\"user\":\"ann\",\"team\":\"core\""
make_one "${AT[1]}" teams "{\"name\":\"core\",${LIMITS[all]}}" >"$DIR/team.json"
make_one "${AT[1]}" users "{\"name\":\"ann\",${LIMITS[all]}}" >"$DIR/user.json"
for kind in $KINDS; do
    KEYS[$kind]=$(key "${AT[1]}" "{\"name\":\"$kind\"${LIMITS[$kind]:+,}${LIMITS[$kind]}}")
    for id in 1 2 3; do KEY=${KEYS[$kind]} load "${AT[$id]#http://}" "$DIR/warm.json" --model bench -c 16 -n 200; done
done

for ((round = 1; round <= ROUNDS; round++)); do
    find_leader
    # What the nodes use at rest is no request's: the fewer there are in a second, the more would fall on each.
    rest=$(cpu_of "${PID[*]}")
    sleep 1
    rest=$(($(cpu_of "${PID[*]}") - rest))
    for place in "leader $LEADER" "follower $FOLLOWER"; do
        read -r role id <<<"$place"
        for connections in 1 64; do
            for kind in $KINDS; do
                before=$(state "${AT[$LEADER]}" committed_index)
                cell "$kind" "${AT[$id]}" "${PID[*]}" "${KEYS[$kind]}" --model bench -c "$connections" -d "$CELL" --prompt-bytes 900
                CPU=$(awk "BEGIN {print $CPU - $rest * $(number "$OUT" seconds) / $(number "$OUT" ok)}")
                entries=$(($(state "${AT[$LEADER]}" committed_index) - before))
                echo "$role $connections $kind $round $(number "$OUT" ok) $CPU $entries $(number "$OUT" latency p50_ms) $(number "$OUT" latency p99_ms)" \
                    >>"$DIR/rows"
            done
        done
    done
    say "bench: round $round of $ROUNDS"
done
awk -f "$HERE/limits.awk" "$DIR/rows" | tee "$DIR/table"

# longest_gap CSV: the longest time between two answers, in milliseconds.
longest_gap() {
    awk -F, 'NR == 1 {for (i = 1; i <= NF; i++) at[$i] = i; next} $at["outcome"] == "ok" {print $at["ended_ms"]}' "$1" | sort -n \
        | awk 'NR > 1 && $1 - last > gap {gap = $1 - last} {last = $1} END {printf "%d", gap}'
}

# What both keys see of the same deaths: 200 requests a second each, at a node that neither dies nor leads.
last_kind=${KINDS##* }
for ((death = 1; death <= DEATHS; death++)); do
    find_leader
    loads=""
    for kind in none "$last_kind"; do
        KEY=${KEYS[$kind]} load "${AT[$FOLLOWER]#http://}" "$DIR/gap.json" --model bench --rate 200 -d 5s --request-timeout 4s --csv "$DIR/$kind.csv" &
        loads="$loads $!" PIDS="$PIDS $!"
    done
    sleep 2
    kill -9 "${PID[$LEADER]}"
    stop "${PID[$LEADER]}" 2>/dev/null
    for load in $loads; do
        wait "$load"
        forget "$load"
    done
    echo "$(longest_gap "$DIR/none.csv") $(longest_gap "$DIR/$last_kind.csv")" >>"$DIR/gaps"
    start_node "$LEADER"
done
awk '{none = none " " $1; limited = limited " " $2; if ($2 > most) most = $2}
    END {printf "the leader is killed: a busy follower answers nobody for%s ms without limits,%s ms with every limit (by death; aim: < 100)\n", none, limited
        exit most >= 100}' "$DIR/gaps" || missed=1
if grep -q '^aim missed' "$DIR/table"; then missed=1; fi
if [ -n "${BENCH_STRICT:-}" ] && [ -n "${missed:-}" ]; then die "an aim is missed"; fi
