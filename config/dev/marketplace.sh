#!/bin/sh
# Starts the marketplace of docker-compose.yml, with keys that stay in data/marketplace.
set -eu
cd "$(dirname "$0")/../.."
if docker compose version >/dev/null 2>&1; then
    compose="docker compose"
elif command -v docker-compose >/dev/null; then
    compose=docker-compose
elif command -v podman-compose >/dev/null; then
    compose=podman-compose
else
    echo "make d-start needs docker compose, or podman-compose. Without containers: make start" >&2
    exit 1
fi
keys=data/marketplace/container-keys
mkdir -p data/marketplace
random() { od -An -tx1 -N"$1" /dev/urandom | tr -d ' \n'; }
[ -s "$keys" ] || (umask 077 && printf 'MARKETPLACE_ADMIN_KEY=mka_%s\nMARKETPLACE_SIGNING_KEY=%s\n' "$(random 24)" "$(random 32)" >"$keys")
grep -q '^MARKETPLACE_POSTGRES_PASSWORD=' "$keys" || echo "MARKETPLACE_POSTGRES_PASSWORD=$(random 24)" >>"$keys"
set -a
. "./$keys"
# Compose requires the variables of the gateway's services, although they do not start.
: "${TOKLIGENCE_CLUSTER_ADMIN_KEY:=unused}" "${TOKLIGENCE_SEAL_KEY:=unused}" "${POSTGRES_PASSWORD:=unused}" "${REDIS_PASSWORD:=unused}"
set +a
$compose --profile marketplace up --build --detach marketplace
echo "The marketplace is at http://127.0.0.1:8090. Its admin's key is in $keys. To stop it: $compose --profile marketplace stop"
