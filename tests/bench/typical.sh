#!/usr/bin/env bash
# What gateways do most, in half a minute: whole answers and streams of and to every dialect, long prompts, both versions of HTTP, keys with
# limits and without, and three nodes that speak TLS with each other. deploy/package/profile.sh has a gateway count what that takes.
# BENCH_BIN is the folder of the programs.
set -euo pipefail
. "$(dirname "$0")/lib.sh"
. "$HERE/nodes.sh"
TOKENIZER=o200k_base

# ask PATH BODY: 300 requests on one connection.
ask() {
    curl -fsS -o /dev/null "$ONE$1#[1-300]" -H "authorization: Bearer $KEY" -H 'content-type: application/json' -d "$2"
}

printf '{"rules": [], "otherwise": {"output_tokens": 50}}\n' >"$DIR/script.json"
start_upstream
sh "$ROOT/config/cluster/certificates.sh" "$DIR/certificates" 3 2>"$DIR/certificates.log" || die "no certificates: $(cat "$DIR/certificates.log")"
node single 1 "$DIR/single.db"
PEER_CERTIFICATES=$DIR/certificates three_nodes
ONE=$(addresses single)
THREE=$(addresses n1 n2 n3)
KEY=$(key "$ONE" '{"name":"plain"}')
ADDRESS=${ONE#http://}

say "profile: one node"
load "$ADDRESS" "$DIR/out.json" --model bench -c 64 -n 20000 --prompt-bytes 900
load "$ADDRESS" "$DIR/out.json" --model bench -c 64 -n 6000 --prompt-bytes 900 --stream
load "$ADDRESS" "$DIR/out.json" --model bench -c 1 -n 2000 --prompt-bytes 900
load "$ADDRESS" "$DIR/out.json" --model bench -c 64 -n 3000 --prompt-bytes 900 --http2
load "$ADDRESS" "$DIR/out.json" --model bench -c 64 -n 3000 --prompt-bytes 16384
load "$ADDRESS" "$DIR/out.json" --model bench -c 64 -n 1000 --prompt-bytes 102400
for model in bench-anthropic bench-gemini bench-responses; do
    load "$ADDRESS" "$DIR/out.json" --model "$model" -c 16 -n 1000 --prompt-bytes 900
    load "$ADDRESS" "$DIR/out.json" --model "$model" -c 16 -n 1000 --prompt-bytes 900 --stream
done
if command -v python3 >/dev/null; then
    for dialect in openai anthropic; do
        for model in bench claude-sonnet-4-5; do
            python3 "$HERE/agent.py" "$dialect" "$model" 100000 >"$DIR/agent.body"
            load "$ADDRESS" "$DIR/out.json" -c 16 -n 300 --api-format "$dialect" --body "$DIR/agent.body"
        done
    done
fi
say "profile: clients of other dialects"
for stream in false true; do
    ask /v1/messages '{"model":"bench","max_tokens":50,"stream":'$stream',"messages":[{"role":"user","content":"How far is the Moon?"}]}'
    ask /v1/responses '{"model":"bench","stream":'$stream',"input":"How far is the Moon?"}'
done
for call in generateContent 'streamGenerateContent?alt=sse'; do
    ask "/v1beta/models/bench:$call" '{"contents":[{"role":"user","parts":[{"text":"How far is the Moon?"}]}]}'
done
say "profile: three nodes"
for limits in '"name":"plain"' '"name":"limited","tokens_per_day":1000000000000,"budget_nano_usd":1000000000000000,"rpm":100000000,"tpm":1000000000000'; do
    KEY=$(key "$THREE" "{$limits}")
    for address in ${THREE//,/ }; do
        load "${address#http://}" "$DIR/out.json" --model bench -c 16 -n 2000 --prompt-bytes 900
        load "${address#http://}" "$DIR/out.json" --model slot -c 16 -n 300 --prompt-bytes 900
    done
done
# Usage rows go to the database every half second.
sleep 1
