#!/usr/bin/env bash
# `make bench-cluster`: three nodes on loopback beside a single node, in front of the same mock, in one run.
#
# What a request costs on all nodes together while capacity is plenty, by what its key is limited in; how long admission
# takes when the leader decides; how fast one slot goes round; and, with BENCH_TRACE=FILE (Azure format), a replay at twice
# the capacity, so many times faster as BENCH_SCALE says (60; several with blanks between them). BENCH_ROUNDS (7), BENCH_REQUESTS
# (10000 a cell), BENCH_PROFILE, BENCH_BIN as in run.sh. BENCH_SOAK=SECONDS goes on for so long with BENCH_RATE (200) requests a
# second, each of which the ledger decides on, and shows the memory of the nodes meanwhile.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/nodes.sh"

ROUNDS=${BENCH_ROUNDS:-7}
REQUESTS=${BENCH_REQUESTS:-10000}
TOKENIZER=bytes

# stay_awake: keeps the processors from sleeping, by work that gives way to all other work; adds to AWAKE what to stop.
stay_awake() {
    local i
    for ((i = $(nproc); i > 0; i--)); do
        chrt --idle 0 sh -c 'while :; do :; done' &
        AWAKE="$AWAKE $!"
        PIDS="$PIDS $!"
    done
}

printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
NODE_PIDS=""
node single 1 "$DIR/single.db"
ONE=$(addresses single) ONE_PIDS=$NODE_PIDS NODE_PIDS=""
three_nodes
THREE=$(addresses n1 n2 n3) THREE_PIDS=$NODE_PIDS

declare -A LIMITS=([plain]='{"name":"plain"}' [day]='{"name":"day","tokens_per_day":1000000000000}'
    [rpm]='{"name":"rpm","rpm":100000000}' [budget]='{"name":"budget","budget_nano_usd":1000000000000000}')
for kind in plain day rpm budget; do
    declare "one_$kind=$(key "$ONE" "${LIMITS[$kind]}")" "three_$kind=$(key "$THREE" "${LIMITS[$kind]}")"
done

printf '%-8s %-8s %12s %10s %10s %10s\n' "key" "nodes" "CPU us/req" "req/s" "p50 ms" "p99 ms"
for ((round = 1; round <= ROUNDS; round++)); do
    # The two stand side by side in time, and take turns in going first: what disturbs the machine disturbs them alike.
    if ((round % 2)); then turns="one three"; else turns="three one"; fi
    for kind in plain day rpm budget; do
        for nodes in $turns; do
            key_name=${nodes}_$kind
            if [ $nodes = one ]; then endpoint=$ONE pids=$ONE_PIDS; else endpoint=$THREE pids=$THREE_PIDS; fi
            # Another run of the load generator, so that a cell's CPU is that of the requests it is divided by.
            KEY=${!key_name} load "${endpoint#http://}" "$DIR/warm.json" --model bench -c 63 -n 2000 --prompt-bytes 900
            cell "$nodes-$kind" "$endpoint" "$pids" "${!key_name}" --model bench -c 63 -n "$REQUESTS" --prompt-bytes 900
            printf '%-8s %-8s %12.1f %10.0f %10.3f %10.3f\n' $kind $nodes "$CPU" "$(number "$OUT" requests_per_sec)" \
                "$(number "$OUT" latency p50_ms)" "$(number "$OUT" latency p99_ms)" | tee -a "$DIR/rows"
        done
    done
done
for kind in plain day rpm budget; do
    awk -v kind=$kind '$1 == kind {cpu[$2, ++rounds[$2]] = $3}
        END {for (i = 1; i <= rounds["one"]; i++) print cpu["three", i] / cpu["one", i]}' "$DIR/rows" | sort -n | awk -v kind=$kind '{ratio[NR] = $1}
        END {printf "three nodes / one, %s: %.2f x CPU per request, %.2f to %.2f by round (median; aim for plain and day: <= 1.15)\n",
            kind, ratio[int((NR + 1) / 2)], ratio[1], ratio[NR]}'
done

# What the ledger's word adds to an answer admitted from memory: at 100 requests a second, so that nobody waits for a processor. With so
# few, the processors fall asleep between two requests. An admission goes through many threads, and a host may take 0.05 to 0.5 ms
# to wake a virtual processor, so that it is measured both ways.
for nodes in one three; do
    if [ $nodes = one ]; then endpoint=$ONE pids=$ONE_PIDS; else endpoint=$THREE pids=$THREE_PIDS; fi
    for processors in awake asleep; do
        AWAKE=""
        if [ $processors = awake ]; then stay_awake; fi
        for ((round = 1; round <= ROUNDS; round++)); do
            for kind in plain rpm; do
                key_name=${nodes}_$kind
                cell "few-$kind" "$endpoint" "$pids" "${!key_name}" --model bench --rate 100 -n 300 --prompt-bytes 900
                declare "p50_$kind=$(number "$OUT" latency p50_ms)"
            done
            awk "BEGIN {print $p50_rpm - $p50_plain}"
        done | sort -n | awk -v nodes=$nodes -v processors=$processors '{added[NR] = $1}
            END {printf "admission by the ledger, %s, processors %s: adds %.2f ms to the p50 of an answer, %.2f to %.2f by round (median; aim over three: <= 2)\n",
                nodes, processors, added[int((NR + 1) / 2)], added[1], added[NR]}'
        for pid in $AWAKE; do stop "$pid"; done
    done
    key_name=${nodes}_plain
    cell "slot-$nodes" "$endpoint" "$pids" "${!key_name}" --model slot -c 30 -n $((REQUESTS / 5)) --warmup 100 --prompt-bytes 900
    printf 'one slot that 30 wait for, %s: goes round %.0f times a second\n' $nodes "$(number "$OUT" requests_per_sec)"
done

# replay SCALE: the trace so many times faster, by a pool of half the tokens a second that it asks for, with four seconds of burst.
replay() {
    local scale=$1 rate
    rate=$(awk -v tokens="$TRACE_TOKENS" -v seconds="$TRACE_SECONDS" -v scale="$scale" 'BEGIN {printf "%d", tokens * scale / seconds / 2}')
    TOKLIGENCE_ADMIN_KEY=$ADMIN "$BIN/gateway" --endpoint "${THREE%%,*}" model limits update trace --tokens-per-sec "$rate" --burst-tokens $((4 * rate)) >/dev/null
    cell "trace-$scale" "$THREE" "$THREE_PIDS" "$three_urgent" --model trace --trace "$BENCH_TRACE" --time-scale "$scale" \
        --max-tokens 1000 --priority-mix 0:5,5:95
    awk -v scale="$scale" -v rate="$rate" -v ok="$(number "$OUT" ok)" -v requests="$(number "$OUT" requests)" -v seconds="$(number "$OUT" seconds)" \
        -v tokens="$(number "$OUT" tokens_per_sec)" -v cpu="$CPU" -v wait="$(sed -n '/"priority": 0/,/}$/p' "$OUT" | sed -n '/queue_wait/,$ s/.*p99_ms": \([0-9.]*\).*/\1/p')" 'BEGIN {
        printf "trace, %dx: %d of %d answered in %.0f s at twice %d tokens/s; charged %.1f %% of the limit (aim: >= 90), priority 0 waits %s ms (p99; aim: <= 50), CPU %.0f us\n",
            scale, ok, requests, seconds, rate, 100 * tokens * seconds / (rate * (seconds + 4)), wait, cpu}'
}

if [ -n "${BENCH_TRACE:-}" ]; then
    wall() { date -d "$(cut -d, -f1 <<<"$1")" +%s; }
    TRACE_SECONDS=$(($(wall "$(tail -n 1 "$BENCH_TRACE")") - $(wall "$(sed -n 2p "$BENCH_TRACE")")))
    TRACE_TOKENS=$(awk -F, 'NR > 1 {sum += $2 + $3} END {print sum}' "$BENCH_TRACE")
    three_urgent=$(key "$THREE" '{"name":"urgent","priority_ceiling":0}')
    for scale in ${BENCH_SCALE:-60}; do replay "$scale"; done
fi

if [ -n "${BENCH_SOAK:-}" ]; then
    KEY=$three_rpm
    load "${THREE#http://}" "$DIR/soak.json" --model bench --rate "${BENCH_RATE:-200}" --duration "${BENCH_SOAK}s" --prompt-bytes 900 &
    soak=$! PIDS="$PIDS $!"
    for ((at = 0; at < BENCH_SOAK; at += (BENCH_SOAK + 11) / 12)); do
        printf 'after %5d s: ' "$at"
        for pid in $THREE_PIDS; do printf ' %6.1f MB' "$(awk "BEGIN {print $(rss_kb "$pid") / 1000}")"; done
        echo
        sleep $(((BENCH_SOAK + 11) / 12))
    done
    wait "$soak"
    printf '%d of %d answered\n' "$(number "$DIR/soak.json" ok)" "$(number "$DIR/soak.json" requests)"
fi
