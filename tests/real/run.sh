#!/bin/sh
# Usage: run.sh PROGRAMS
# Installs SeaweedFS, chDB, the official MCP servers and both official MCP SDKs into target/, and tests the gateway
# with them.
set -eu
cd "$(dirname "$0")/../.."
tools=${TOOLS:-$PWD/target/real}
[ -x "$tools/weed/bin/weed" ] || micromamba create --quiet --yes --prefix "$tools/weed" -c conda-forge seaweedfs=4.18
npm install --prefix "$tools" --no-audit --no-fund --loglevel error @modelcontextprotocol/sdk@1.32.3 \
    @modelcontextprotocol/server-everything@2026.8.31 @modelcontextprotocol/server-filesystem@2026.8.31 >/dev/null
# Node.js looks for packages next to a script.
cp tests/real/*.mjs "$tools"

# Usage: environment NAME PACKAGE...
environment() {
    folder=$tools/$1
    shift
    [ -x "$folder/bin/pip" ] || python3 -m venv "$folder"
    "$folder/bin/pip" install --quiet --disable-pip-version-check "$@"
}
environment py1 mcp==1.30.0 mcp-proxy==0.13.0
environment py2 mcp==2.4.1 boto3==1.45.11 chdb==4.6.0

"$tools/py2/bin/python" -B -u tests/real/object_store.py "$1" "$tools"
"$tools/py2/bin/python" -B -u tests/real/usage_feed.py "$1" "$tools"
"$tools/py2/bin/python" -B -u tests/real/mcp_servers.py "$1" "$tools"
