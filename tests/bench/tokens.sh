#!/usr/bin/env bash
# Part of `make bench`: what a request with a JWT costs beside one with a key of the same person, at one gateway, measured in turn.
#
# BENCH_ROUNDS (5), BENCH_REQUESTS (50000), BENCH_PROFILE, BENCH_BIN as in run.sh.
set -euo pipefail
. "$(dirname "$0")/lib.sh"

ROUNDS=${BENCH_ROUNDS:-5}
REQUESTS=${BENCH_REQUESTS:-50000}
TOKENIZER=${BENCH_TOKENIZER:-o200k_base}
[ -d "$ROOT/target/npm/node_modules/oidc-provider" ] || { say "bench: tokens are skipped: \`make services\` installs their issuer"; exit 0; }

port=$(free_port)
node "$ROOT/tests/oidc/provider.mjs" "$port" "$ROOT/target/npm" >"$DIR/issuer.log" 2>&1 &
PIDS="$PIDS $!"
wait_for "the issuer" $! port_answers "$port"
printf '{"rules": [], "otherwise": {"output_tokens": 16}}\n' >"$DIR/script.json"
start_upstream
printf '[issuers.company]\nissuer = "http://127.0.0.1:%d"\naudiences = ["gateway"]\ndomains = ["example.com"]\n' "$port" >"$DIR/one.more"
start_gateway one
declare -A SECRET CPU
SECRET[token]=$(curl -fsS "http://127.0.0.1:$port/sign" -d '{"claims": {"sub": "ann", "name": "ann", "email": "ann@example.com"}}')
curl -fsS "http://$GATEWAY/me" -H "Authorization: Bearer ${SECRET[token]}" >/dev/null
curl -fsS "http://$GATEWAY/api/v1/admin/teams" -H "Authorization: Bearer $ADMIN_KEY" --json '{"name": "search"}' >/dev/null
curl -fsS -X PATCH "http://$GATEWAY/api/v1/admin/users/ann" -H "Authorization: Bearer $ADMIN_KEY" --json '{"team": "search"}' >/dev/null
KEY=${SECRET[token]} load "$GATEWAY" "$DIR/out.json" --model bench -c 1 -n 100
SECRET[key]=$(curl -fsS "http://$GATEWAY/api/v1/admin/keys" -H "Authorization: Bearer $ADMIN_KEY" --json '{"name": "own", "user": "ann"}' |
    grep -o 'tok_[A-Za-z0-9_-]\{20,\}')
for ((round = 1; round <= ROUNDS; round++)); do
    for kind in key token; do
        before=$(cpu_us "$GATEWAY_PID")
        KEY=${SECRET[$kind]} load "$GATEWAY" "$DIR/out.json" --model bench -c 64 -n "$REQUESTS" --prompt-bytes 900
        [ "$(number "$DIR/out.json" ok)" = "$REQUESTS" ] || die "not all requests with a $kind were answered: $(cat "$DIR/out.json")"
        CPU[$kind]=$((${CPU[$kind]:-0} + $(cpu_us "$GATEWAY_PID") - before))
    done
done
[ "$ROUNDS" -eq 0 ] || awk "BEGIN {printf \"a JWT of ${#SECRET[token]} bytes / a key: %.2f x processor time a request (aim: <= 1.1)\\n\", ${CPU[token]} / ${CPU[key]}}"
