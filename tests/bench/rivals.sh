#!/usr/bin/env bash
# `make bench-rivals`: the gateway beside those of others, in front of the same mock, in one run. Ours has keys, usage
# rows, and a rate and a budget at the key; theirs what they can do without a database. One that cannot be installed is left out.
#
# BENCH_ROUNDS (3), BENCH_CELL (4s), BENCH_RIVALS (a folder that keeps what is installed), LITELLM and PORTKEY (versions), BENCH_PROFILE,
# BENCH_BIN as in run.sh. AGENTGATEWAY names a program of that gateway, which no registry has.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/nodes.sh"

ROUNDS=${BENCH_ROUNDS:-3}
CELL=${BENCH_CELL:-4s}
RIVALS=${BENCH_RIVALS:-$DIR}
LITELLM=${LITELLM:-1.108.22}
PORTKEY=${PORTKEY:-1.15.2}
TOKENIZER=o200k_base
declare -A SECRET
TARGETS=""

# add NAME ADDRESS PID KEY
add() { TARGETS="$TARGETS $1" AT[$1]=$2 PID[$1]=$3 SECRET[$1]=$4; }

# With one process, as it starts by default, one key, and limits of the model. Keys of its own, with rates and budgets, need a database.
start_litellm() {
    local venv=$RIVALS/litellm port secret=sk-$ADMIN
    say "bench: LiteLLM $LITELLM"
    [ -x "$venv/bin/litellm" ] || { python3 -m venv "$venv" && "$venv/bin/pip" install --quiet "litellm[proxy]==$LITELLM"; } || return
    cat >"$DIR/litellm.yaml" <<YAML
model_list:
  - model_name: bench
    litellm_params: {model: openai/bench, api_base: "http://$UPSTREAM/v1", api_key: upstream, rpm: 100000000, tpm: 100000000000}
router_settings: {optional_pre_call_checks: [enforce_model_rate_limits]}
general_settings: {master_key: $secret}
YAML
    port=$(free_port)
    # It is to fetch nothing at its start.
    env LITELLM_LOCAL_{MODEL_COST_MAP,ANTHROPIC_BETA_HEADERS,AUTOROUTER_PRESETS,BLOG_POSTS,POLICY_TEMPLATES}=True \
        LITELLM_MODE=PRODUCTION LITELLM_LOG=ERROR "$venv/bin/litellm" --config "$DIR/litellm.yaml" \
        --host 127.0.0.1 --port "$port" >"$DIR/litellm.log" 2>&1 &
    PIDS="$PIDS $!"
    add LiteLLM "127.0.0.1:$port" $! "$secret"
    curl -fsS -o /dev/null --retry 90 --retry-delay 1 --retry-all-errors "http://127.0.0.1:$port/health/liveliness" 2>/dev/null \
        || die "LiteLLM did not start: $(tail -n 20 "$DIR/litellm.log")"
}

# Its open gateway has neither keys nor limits, and one process.
start_portkey() {
    local folder=$RIVALS/portkey port
    say "bench: Portkey $PORTKEY"
    [ -d "$folder" ] || npm install --silent --ignore-scripts --prefix "$folder" "@portkey-ai/gateway@$PORTKEY" || return
    port=$(free_port)
    env NODE_ENV=production BENCH_UPSTREAM="http://$UPSTREAM/v1" node --require "$HERE/portkey.cjs" \
        "$folder/node_modules/@portkey-ai/gateway/build/start-server.js" --headless --port="$port" >"$DIR/portkey.log" 2>&1 &
    PIDS="$PIDS $!"
    add Portkey "127.0.0.1:$port" $! upstream
    wait_for Portkey "${PID[Portkey]}" port_answers "$port"
}

# start_agentgateway NAME COUNTS: with a key, and rates of requests and of tokens. Unless it COUNTS prompts, as ours does, it charges them
# only afterwards. It has no setting for the address that it serves on, and takes all.
start_agentgateway() {
    local name=$1 counts=$2 port secret=sk-$ADMIN
    port=$(free_port)
    cat >"$DIR/$name.yaml" <<YAML
config: {adminAddr: "127.0.0.1:0", statsAddr: "127.0.0.1:0", readinessAddr: "127.0.0.1:0", enableIpv6: false, logging: {level: error}}
binds:
- port: $port
  listeners:
  - routes:
    - policies:
        apiKey: {mode: strict, keys: [{key: $secret}]}
        backendAuth: {key: upstream}
        localRateLimit:
        - {type: requests, maxTokens: 100000000, tokensPerFill: 100000000, fillInterval: 1s}
        - {type: tokens, maxTokens: 100000000000, tokensPerFill: 100000000000, fillInterval: 1s}
      backends:
      - ai: {name: bench, provider: {openAI: {}}, hostOverride: "$UPSTREAM", tokenize: $counts}
YAML
    "$AGENTGATEWAY" --file "$DIR/$name.yaml" >"$DIR/$name.log" 2>&1 &
    PIDS="$PIDS $!"
    add "$name" "127.0.0.1:$port" $! "$secret"
    wait_for "$name" "${PID[$name]}" port_answers "$port"
}

# measure CELL TARGET ARGS..: appends processor time, p50, p99, answers a second, memory, and requests without a proper answer.
measure() {
    local cell=$1 target=$2 before ok pid memory=0
    shift 2
    KEY=${SECRET[$target]}
    before=$(cpu_us "${PID[$target]}")
    load "${AT[$target]}" "$DIR/out.json" -d "$CELL" "$@"
    sleep 0.7
    ok=$(number "$DIR/out.json" ok)
    for pid in $(descendants "${PID[$target]}"); do memory=$((memory + $(rss_kb "$pid"))); done
    echo "$((($(cpu_us "${PID[$target]}") - before) / (ok > 0 ? ok : 1) * (ok > 0))) $(number "$DIR/out.json" latency p50_ms)" \
        "$(number "$DIR/out.json" latency p99_ms) $(number "$DIR/out.json" ok_per_sec) $((memory / 1024))" \
        "$(($(number "$DIR/out.json" requests) - ok))" >>"$DIR/$cell-$target"
}

printf '{"rules": []}\n' >"$DIR/script.json"
python3 "$HERE/agent.py" openai bench 100000 >"$DIR/agent.body"
start_upstream
start_bare
add bare-proxy "$BARE" "$BARE_PID" none
node single 1 "$DIR/single.db"
ONE=$(addresses single)
add Tokligence "${ONE#http://}" "${NODE_PIDS# }" "$(key "$ONE" '{"name":"limited","rpm":100000000,"budget_nano_usd":1000000000000000}')"
if [ -n "${AGENTGATEWAY:-}" ]; then
    start_agentgateway agentgateway true
    start_agentgateway agentgateway-uncounted false
else
    say "bench: agentgateway is left out; AGENTGATEWAY=PATH names its program"
fi
start_portkey || say "bench: Portkey could not be installed; it needs npm"
start_litellm || say "bench: LiteLLM could not be installed; it needs python3 with venv"

for target in $TARGETS; do CELL=2s measure warm "$target" --model bench -c 32; done
for ((round = 1; round <= ROUNDS; round++)); do
    say "bench: round $round of $ROUNDS"
    for target in $TARGETS; do
        measure 1KB "$target" --model bench -c 32 --prompt-bytes 900
        measure agent-100KB "$target" -c 32 --body "$DIR/agent.body"
        measure 50-pieces "$target" --model bench -c 32 --prompt-bytes 900 --stream --max-tokens 50
    done
done

printf '%-12s %-22s %8s %9s %9s %10s %6s %7s\n' cell gateway "CPU us" "p50 ms" "p99 ms" answers/s MB failed
for cell in 1KB agent-100KB 50-pieces; do
    for target in $TARGETS; do
        printf '%-12s %-22s %8.0f %9.1f %9.1f %10.0f %6.0f %7.0f\n' "$cell" "$target" \
            $(for column in 1 2 3 4 5 6; do median "$column" "$DIR/$cell-$target"; done)
    done
done
