# What benches of a group share: its nodes, their keys, one measurement. Sourced after lib.sh, never run. TOKENIZER is that of the pools.

ADMIN=adm_$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')
NODE_PIDS=""

# launch NAME: starts the node of this configuration; adds its process to NODE_PIDS.
launch() {
    rm -f "$DIR/$1/ready.json"
    "$BIN/gatewayd" serve --config "$DIR/$1.toml" >>"$DIR/$1.log" 2>&1 &
    NODE_PIDS="$NODE_PIDS $!"
    PIDS="$PIDS $!"
}

# node NAME ID DATABASE [MEMBERS]: configures a node and starts it. Members speak TLS by the certificates of the folder PEER_CERTIFICATES.
node() {
    local name=$1 id=$2 database=$3 members=${4:-} data=$DIR/$1 listen
    mkdir -p "$data"
    sed -e "s|@DATA@/identity.db|$database|; s|@DATA@|$data|g; s|@UPSTREAM@|$UPSTREAM|g; s|@ADMIN_KEY@|$ADMIN|; s|@TOKENIZER@|$TOKENIZER|" \
        -e "s|^id = 1|id = $id|" "$HERE/gateway.toml.in" >"$data.toml"
    sed -e "s|@UPSTREAM@|$UPSTREAM|g" "$HERE/cluster.toml.in" >>"$data.toml"
    if [ -n "$members" ]; then
        listen=$(printf '%s' "$members" | tr , '\n' | sed -n "s|^ *\"$id=\(.*\)\"|\1|p")
        printf '[cluster]\ninitial_members = [%s]\n[peer]\nlisten = "%s"\n' "$members" "$listen" >>"$data.toml"
        if [ -n "${PEER_CERTIFICATES:-}" ]; then
            printf 'tls = "mutual"\ncert = "%s"\nkey = "%s"\nca = "%s"\n' \
                "$PEER_CERTIFICATES/node-$id.pem" "$PEER_CERTIFICATES/node-$id.key" "$PEER_CERTIFICATES/ca.pem" >>"$data.toml"
        fi
    fi
    launch "$name"
}

# three_nodes: starts n1, n2 and n3, one group.
three_nodes() {
    local a b c id members
    a=$(free_port) b=$(free_port) c=$(free_port)
    members="\"1=127.0.0.1:$a\", \"2=127.0.0.1:$b\", \"3=127.0.0.1:$c\""
    for id in 1 2 3; do node "n$id" $id "$DIR/three.db" "$members"; done
}

# addresses NAME..: waits for these nodes and prints their addresses with commas.
addresses() {
    local name list="" i
    for name in "$@"; do
        for ((i = 0; i < 600; i++)); do [ -s "$DIR/$name/ready.json" ] && break || sleep 0.05; done
        [ -s "$DIR/$name/ready.json" ] || die "$name was not ready in 30 s: $(tail -n 5 "$DIR/$name.log")"
        list=$list,http://$(sed 's/.*"address" *: *"\([^"]*\)".*/\1/' "$DIR/$name/ready.json" | head -n 1)
    done
    printf '%s' "${list#,}"
}

# make_one ENDPOINT KIND JSON: makes one of `keys`, `users` or `teams`; prints the reply.
make_one() {
    curl -fsS -X POST "${1%%,*}/api/v1/admin/$2" -H "Authorization: Bearer $ADMIN" -H 'content-type: application/json' -d "$3"
}

# key ENDPOINT JSON: makes an API key with these limits and prints it.
key() { make_one "$1" keys "$2" | grep -o 'tok_[A-Za-z0-9_-]\{20,\}' | head -n 1; }

cpu_of() { local pid sum=0; for pid in $1; do sum=$((sum + $(cpu_us "$pid"))); done; echo "$sum"; }

# cell NAME ENDPOINT PIDS KEY ARGS..: one measurement; sets CPU (us per request) and leaves the summary in OUT.
cell() {
    local endpoint=$2 pids=$3 before ended
    OUT=$DIR/$1.json KEY=$4
    shift 4
    before=$(cpu_of "$pids")
    load "${endpoint#http://}" "$OUT" "$@"
    ended=$(number "$OUT" ok)
    [ "${ended:-0}" -gt 0 ] || die "no request was answered: $(cat "$OUT")"
    CPU=$(awk "BEGIN {print ($(cpu_of "$pids") - $before) / $ended}")
}

declare -A AT PID

# start_group: three nodes; sets AT and PID of each by its number.
start_group() {
    local id
    NODE_PIDS=""
    three_nodes
    read -r PID[1] PID[2] PID[3] <<<"$NODE_PIDS"
    for id in 1 2 3; do AT[$id]=$(addresses "n$id"); done
}

# state ENDPOINT FIELD: a number of what a node says of the group.
state() { curl -fsS "$1/api/v1/admin/cluster" -H "Authorization: Bearer $ADMIN" | grep -o "\"$2\": *[0-9]*" | head -n 1 | grep -o '[0-9]*$'; }

# find_leader: sets LEADER and FOLLOWER, numbers of nodes.
find_leader() {
    local i
    for ((i = 0; i < 200; i++)); do
        LEADER=$(state "${AT[1]}" leader_id || true)
        if [ -n "$LEADER" ]; then break; else sleep 0.05; fi
    done
    [ -n "$LEADER" ] || die "there is no leader: $(tail -n 5 "$DIR/n1.log")"
    FOLLOWER=$((LEADER % 3 + 1))
}

# start_node NUMBER: has a node that was killed come back.
start_node() {
    NODE_PIDS=""
    launch "n$1"
    PID[$1]=${NODE_PIDS# }
    AT[$1]=$(addresses "n$1")
}
