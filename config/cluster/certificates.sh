#!/bin/sh
# Makes the certificates that nodes show each other. Needs openssl. Keep ca.key away from the nodes where it matters.
#   certificates.sh DIR NODES        an authority and a certificate for each node (node-1, node-2, ..), unless they are there
#   certificates.sh renew DIR [ID..] new ones for these nodes, or for all that DIR has, of the same authority; also when all have
#                                    ended. The authority's own is renewed with its key when it would end before them, so that
#                                    those from before and after it go together.
set -eu
node_days=825
authority_days=3650

usage() {
    sed -n '2,7s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

# Creates a key and a request or certificate. LibreSSL, the `openssl` of macOS, writes the curve's parameters instead of its name by
# default, and nodes reject such keys.
request_with_new_key() {
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -pkeyopt ec_param_enc:named_curve -sha256 -nodes "$@"
}

make_authority() {
    request_with_new_key -x509 -days "$authority_days" \
        -subj "/CN=tokligence peers" -keyout ca.key -out ca.pem
}

renew_authority() {
    openssl x509 -sha256 -in ca.pem -signkey ca.key -days "$authority_days" -out ca.new
    # Others that stand in the file are still in force.
    [ "$(grep -c 'BEGIN CERTIFICATE' ca.pem)" = 1 ] || cat ca.pem >> ca.new
    mv ca.new ca.pem
}

# Whoever reads the files meanwhile finds the old certificate or the new one, never half of it.
make_node() {
    request_with_new_key -subj "/CN=node-$1" -keyout "node-$1.key.new" -out "node-$1.csr"
    printf 'subjectAltName=DNS:node-%s\n' "$1" > "node-$1.ext"
    openssl x509 -req -sha256 -in "node-$1.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days "$node_days" \
        -extfile "node-$1.ext" -out "node-$1.pem.new"
    rm "node-$1.csr" "node-$1.ext"
    mv "node-$1.key.new" "node-$1.key"
    mv "node-$1.pem.new" "node-$1.pem"
}

[ $# -ge 2 ] || usage
umask 077
if [ "$1" = renew ]; then
    cd "$2"
    shift 2
    if [ ! -s ca.key ] || [ ! -s ca.pem ]; then
        echo "$PWD does not contain ca.key and ca.pem. Only the CA that issued the certificates can renew them." >&2
        exit 1
    fi
    [ $# -gt 0 ] || set -- $(ls | sed -n 's/^node-\([0-9][0-9]*\)\.pem$/\1/p')
    for n in "${@:-none}"; do
        case $n in
            *[!0-9]*)
                echo "$n is not a node ID. Specify the nodes that need a certificate, e.g. 1 2 3." >&2
                exit 1
                ;;
        esac
    done
    openssl x509 -in ca.pem -noout -checkend $((node_days * 86400)) > /dev/null || renew_authority
    for n in "$@"; do
        make_node "$n"
        echo "Issued a certificate for node $n. Install node-$n.pem, node-$n.key and ca.pem from $PWD" \
            "as the node's peer.cert, peer.key and peer.ca."
    done
    exit
fi
[ $# = 2 ] || usage
mkdir -p "$1"
cd "$1"
[ -s ca.pem ] || make_authority
n=1
while [ "$n" -le "$2" ]; do
    [ -s "node-$n.pem" ] || make_node "$n"
    n=$((n + 1))
done
