# What waiting requests and open streams take of memory. Sourced by run.sh, never run.

queue_depth() {
    curl -fsS "http://$GATEWAY/metrics" | awk '/^tokligence_scheduling_queue_depth/ {sum += $NF} END {print sum + 0}'
}
queue_is_full() { [ "$(queue_depth)" -ge "$QUEUED" ]; }

# A fresh gateway, idle and with requests queued behind one that is never answered, on connections of HTTP/2.
# Sets IDLE_KB and FULL2_KB.
memory_http2() {
    local loader
    start_gateway memory-http2
    load "$GATEWAY" "$DIR/warm.json" --model bench -c 1 -n 100 --prompt-bytes 900
    IDLE_KB=$(rss_kb "$GATEWAY_PID")
    bench "$GATEWAY" --model queued -c $((QUEUED + 1)) -n $((QUEUED + 1)) --prompt-bytes 900 --http2 >"$DIR/queued.log" 2>&1 &
    loader=$!
    PIDS="$PIDS $loader"
    wait_for "the load that fills the queue" "$loader" queue_is_full
    FULL2_KB=$(($(rss_kb "$GATEWAY_PID") - IDLE_KB))
    stop "$GATEWAY_PID"
    stop "$loader"
}

# The same with a connection of HTTP/1.1 for each request. As those of a client's pool they have carried a request before,
# so that what connections cost is told apart from what waits on them. Sets CONNECTED_KB and FULL1_KB.
memory_http1() {
    local idle body request fd fds=() i
    start_gateway memory-http1
    load "$GATEWAY" "$DIR/warm.json" --model bench -c 1 -n 100 --prompt-bytes 900
    idle=$(rss_kb "$GATEWAY_PID")
    for ((i = 0; i <= QUEUED; i++)); do
        exec {fd}<>"/dev/tcp/${GATEWAY%:*}/${GATEWAY##*:}"
        printf 'GET /health/live HTTP/1.1\r\nhost: bench\r\n\r\n' >&"$fd"
        read -r -u "$fd" _
        fds+=("$fd")
    done
    CONNECTED_KB=$(($(rss_kb "$GATEWAY_PID") - idle))
    body=$(printf '{"model":"queued","max_tokens":16,"messages":[{"role":"user","content":"%0900d"}]}' 0)
    request=$(printf 'POST /v1/chat/completions HTTP/1.1\r\nhost: bench\r\nauthorization: Bearer %s\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s' \
        "$KEY" ${#body} "$body")
    for fd in "${fds[@]}"; do printf '%s' "$request" >&"$fd"; done
    wait_for "the queue" "$GATEWAY_PID" queue_is_full
    FULL1_KB=$(($(rss_kb "$GATEWAY_PID") - idle - CONNECTED_KB))
    for fd in "${fds[@]}"; do exec {fd}>&-; done
    stop "$GATEWAY_PID"
}

has_files() { [ "$(find "/proc/$1/fd" -mindepth 1 | wc -l)" -ge "$2" ]; }

# memory_of_streams ADDRESS PID: what STREAMS streams add to a fresh proxy, each with a few pieces passed and both of its connections. Sets
# STREAMS_KB.
memory_of_streams() {
    local idle loader
    load "$1" "$DIR/warm.json" --model bench -c 1 -n 100 --prompt-bytes 900
    idle=$(rss_kb "$2")
    bench "$1" --model bench -c "$STREAMS" -n "$STREAMS" --prompt-bytes 900 --stream --max-tokens "$ENDLESS" >"$DIR/open.log" 2>&1 &
    loader=$!
    PIDS="$PIDS $loader"
    wait_for "the streams" "$loader" has_files "$2" $((2 * STREAMS))
    sleep 1
    STREAMS_KB=$(($(rss_kb "$2") - idle))
    stop "$loader"
}
