"""The client that the conformance suite starts. It adds the suite's server to a gateway, and acts as a user who connects
whenever the gateway asks. Usage: scenario_client.py GATEWAY_ADDRESS SESSION_KEY SERVER_URL"""

import http.client
import json
import os
import sys
from typing import Any
from urllib.parse import urlsplit

from harness import client
from harness.nodes import ADMIN_KEY

# The gateway never repeats an authorization by itself, so the user decides when to give up.
ATTEMPTS_MAX = 3


def authorize(url: str) -> str:
    """Opens an authorization URL, and returns the query of its redirect."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc)
    connection.request("GET", f"{parts.path}?{parts.query}")
    return urlsplit(connection.getresponse().headers["location"]).query


def main() -> None:
    address, session, url = sys.argv[1:4]
    name = f"s{os.getpid()}"

    def call(method: str, path: str, body: object = None) -> Any:
        return json.loads(client.call(address, method, path, ADMIN_KEY if "/admin/" in path else session, body))

    context = json.loads(os.environ.get("MCP_CONFORMANCE_CONTEXT", "{}"))
    oauth = {"oauth": {"client_id": context["client_id"]} if "client_id" in context else {}}
    is_shared = "client-credentials" in os.environ["MCP_CONFORMANCE_SCENARIO"]
    server = {"name": name, "url": url, "allowed_networks": ["127.0.0.1", "::1"], "check_interval_s": 3600}
    server |= oauth if is_shared else {"personal_token": oauth}
    server |= {"client_secret": context["client_secret"]} if "client_secret" in context else {}
    call("POST", "/api/v1/admin/mcp-servers", server)
    call("POST", f"/api/v1/admin/mcp-servers/{name}/grant", {"subject": "team:red"})
    for _ in range(ATTEMPTS_MAX):
        if not is_shared:
            path = f"/api/v1/me/mcp-servers/{name}/connection"
            call("PUT", path, {"query": authorize(call("POST", path)["authorization_url"])})
        request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "test-tool", "arguments": {}}}
        result = call("POST", f"/mcp/{name}", request)["result"]
        if not result.get("isError"):
            return
    sys.exit(f"The tool call failed: {result}")


if __name__ == "__main__":
    main()
