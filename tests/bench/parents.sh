#!/usr/bin/env bash
# `make bench-parents`: the cost of a company-wide budget. 1,000 busy keys in ten teams, two departments and one company send requests to
# three nodes. The same keys run with and without the company's budget in turn, so that a busy machine disturbs both alike.
#
# BENCH_KEYS (1000), BENCH_ROUNDS (3), BENCH_WARMUP (3s), BENCH_CELL (5s), and BENCH_PROFILE and BENCH_BIN as in run.sh. BENCH_KEY_LIMITS
# gives each key its own limits in both cases, e.g. '"budget_usd":1000000'. BENCH_STRICT=1 fails if the aim is missed.
set -euo pipefail
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"
# shellcheck source=/dev/null
. "$HERE/nodes.sh"

KEY_COUNT=${BENCH_KEYS:-1000}
ROUNDS=${BENCH_ROUNDS:-3}
export TOKENIZER=bytes
# Keeps key lookups out of the measurement.
export TOKLIGENCE_IDENTITY__CACHE_TTL_MS=86400000

# admin METHOD PATH [JSON]
admin() {
    curl -fsS -X "$1" "${AT[1]}/api/v1/admin/$2" -H "Authorization: Bearer $ADMIN" -H 'content-type: application/json' ${3:+-d "$3"}
}

# Prints the number of requests that the nodes did not admit from memory.
leader_decisions() {
    curl -fsS -H "Authorization: Bearer $ADMIN" "${AT[1]}/metrics" "${AT[2]}/metrics" "${AT[3]}/metrics" \
        | awk '/^tokligence_admissions_total[{]/ {found = 1; if (!/path="local"/) sum += $NF} END {printf "%d", sum; exit !found}'
}

# send ARGS..: sends requests with all keys to all nodes, and sets CPU and OUT.
send() {
    cell keys "${AT[1]},${AT[2]},${AT[3]}" "${PID[*]}" "" --model bench -c 64 --prompt-bytes 900 --api-keys "$DIR/keys" "$@"
}

printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
start_group
find_leader
admin POST teams '{"name":"company"}' >/dev/null
for number in 0 1; do admin POST teams "{\"name\":\"department-$number\",\"parent\":\"company\"}" >/dev/null; done
for number in {0..9}; do admin POST teams "{\"name\":\"team-$number\",\"parent\":\"department-$((number % 2))\"}" >/dev/null; done
# One curl process creates all keys.
requests=()
for ((number = 0; number < KEY_COUNT; number++)); do
    requests+=(--next -fsS "${AT[1]}/api/v1/admin/keys" -H "Authorization: Bearer $ADMIN" -H 'content-type: application/json'
        -d "{\"name\":\"key-$number\",\"team\":\"team-$((number % 10))\"${BENCH_KEY_LIMITS:+,$BENCH_KEY_LIMITS}}")
done
curl "${requests[@]:1}" | grep -o 'tok_[A-Za-z0-9_-]\{20,\}' >"$DIR/keys"
[ "$(wc -l <"$DIR/keys")" -eq "$KEY_COUNT" ] || die "not all $KEY_COUNT keys were created"

declare -A BUDGET=([without]=0 [with]=1000000000000000)
for ((round = 1; round <= ROUNDS; round++)); do
    for case in without with; do
        admin PATCH teams/company "{\"budget_nano_usd\":${BUDGET[$case]}}" >/dev/null
        # Every node loads every key again, and then reserves capacity for it.
        send -n $((3 * KEY_COUNT))
        send -d "${BENCH_WARMUP:-3s}"
        decisions=$(leader_decisions)
        entries=$(state "${AT[$LEADER]}" committed_index)
        send -d "${BENCH_CELL:-5s}"
        [ "$(number "$OUT" ok)" = "$(number "$OUT" requests)" ] || die "some requests failed: $(cat "$OUT")"
        entries=$(($(state "${AT[$LEADER]}" committed_index) - entries))
        echo "$case $(number "$OUT" ok) $(number "$OUT" seconds) $CPU $(($(leader_decisions) - decisions)) $entries" >>"$DIR/rows"
    done
    say "bench: round $round of $ROUNDS"
done
admin GET quotas/team:company | grep -q '"used": *[1-9]' || die "the company's budget counted no requests"

awk -v keys="$KEY_COUNT" '
    {requests[$1] += $2; seconds[$1] += $3; cpu[$1] += $2 * $4; decisions[$1] += $5; entries[$1] += $6}
    function row(name) {
        printf "%-8s %11.0f %15.1f %25.4f %20.4f\n", name, requests[name] / seconds[name], cpu[name] / requests[name],
            decisions[name] / requests[name], entries[name] / requests[name]
    }
    END {
        printf "%-8s %11s %15s %25s %20s\n", "budget", "requests/s", "CPU us/request", "leader decisions/request", "log entries/request"
        row("without")
        row("with")
        ratio = (cpu["with"] / requests["with"]) / (cpu["without"] / requests["without"])
        printf "%d keys under one budget: %.2f times the CPU time per request (aim: <= 1.15)\n", keys, ratio
        exit ratio > 1.15
    }' "$DIR/rows" || [ -z "${BENCH_STRICT:-}" ] || die "the aim is missed"
