#!/usr/bin/env bash
# Part of `make bench`: what a request costs whose decision is recorded, beside one at a gateway that records none, measured in turn.
#
# BENCH_ROUNDS (20), BENCH_REQUESTS (20000), BENCH_PROFILE, BENCH_BIN as in run.sh.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

ROUNDS=${BENCH_ROUNDS:-20}
REQUESTS=${BENCH_REQUESTS:-20000}
TOKENIZER=${BENCH_TOKENIZER:-o200k_base}

printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
declare -A ADDRESS PID SECRET CPU
for ((round = 1; round <= ROUNDS; round++)); do
    order=$( ((round % 2)) && echo 0 14 || echo 14 0)
    # Two processes of one program differ by a percent or two for as long as they live, so each round has its own.
    for days in $order; do
        printf '[usage]\ndecisions_days = %d\n' "$days" >"$DIR/days-$days.more"
        start_gateway "days-$days"
        ADDRESS[$days]=$GATEWAY PID[$days]=$GATEWAY_PID SECRET[$days]=$KEY
        load "$GATEWAY" "$DIR/out.json" --model bench -c 64 -n 4000 --prompt-bytes 900
    done
    sleep 0.8
    for days in $order; do
        before=$(cpu_us "${PID[$days]}")
        KEY=${SECRET[$days]} load "${ADDRESS[$days]}" "$DIR/out.json" --model bench -c 64 -n "$REQUESTS" --prompt-bytes 900
        [ "$(number "$DIR/out.json" ok)" = "$REQUESTS" ] || die "not all requests were answered: $(cat "$DIR/out.json")"
        # Until the database has all of them.
        sleep 0.8
        CPU[$days]=$(($(cpu_us "${PID[$days]}") - before))
    done
    for days in $order; do
        stop "${PID[$days]}"
        rm -r "$DIR/days-$days"
    done
    awk "BEGIN {print ${CPU[14]} / ${CPU[0]}}" >>"$DIR/ratios"
done
sort -g "$DIR/ratios" | awk '{ratio[NR] = $1} END {
    if (NR) printf "with records of decisions / without: %.3f x processor time a request, the median of %d rounds; their middle half %.3f to %.3f (aim: < 1.03)\n",
        (ratio[int((NR + 1) / 2)] + ratio[int(NR / 2) + 1]) / 2, NR, ratio[int(NR / 4) + 1], ratio[NR - int(NR / 4)]
}'
