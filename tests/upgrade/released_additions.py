"""Sets up the features for MCP, routing rules, providers, alerts and logs, and checks that a node serves them."""

from cluster import Cluster
from harness.waiting import wait_for
from http_client import chat_body, upload

COMMANDS = [
    "mcp create wiki --url {url}/mcp",
    "model rule set listed cheaper --budget-percent 50 --budget-of key --use-model chat",
    "model rule set media prefer-second --prefer-targets second",
    "model create preset --provider groq --base-url {url}/v1 --key-file provider.key --skip-test",
    (
        "model create nova --auth aws --region us-east-1 --api-format converse --base-url {url} "
        "--key-file provider.key --skip-test"
    ),
    "key update office --allowed-ips 192.0.2.0/24",
    "capture on key:newcomer",
    "alert destination set ops --type webhook --url-file alerts.url",
    "model price builtin enable",
    "model price fallback enable",
    "model create hosted --base-url {url}/v1 --set on_disconnect=continues --skip-test",
    "model create hourly --base-url {url}/v1 --api-format anthropic --set cache=1h --skip-test",
    "mcp grant wiki key:newcomer",
    "budget adjust key:newcomer --quota budget-usd-total --by 60",
]
ALERTS_PATH = "/ops/hooks/alerts"


def configure(cluster: Cluster) -> str:
    """Returns the ID of an uploaded document."""
    (cluster.folder / "alerts.url").write_text(cluster.services.url + ALERTS_PATH)
    cluster.create_key("office")
    cluster.create_key("newcomer", "--budget-usd-total 100")
    cluster.create_key("frugal", "--budget-usd-total 0.001")
    for command in COMMANDS:
        cluster.cli(command.format(url=cluster.services.url))
    files = f"{cluster.url(1)}/v1/files"
    return str(upload(files, cluster.keys["newcomer"], {"purpose": "user_data"}, "a.txt", b"Plans").json()["id"])


def check_node(cluster: Cluster, node: int, file_id: str) -> None:
    def target(model: str) -> str:
        return str(cluster.chat(node, "newcomer", model).expect(200).headers["X-Tokligence-Provider"])

    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "search", "arguments": {}}}
    result = cluster.request(node, "newcomer", "/mcp/wiki", call, Accept="application/json, text/event-stream")
    assert "found a page" in result.text, f"an MCP tool call returned {result.status}: {result.text}"
    wait_for("the IP allowlist", lambda: cluster.chat(node, "office", "chat").status == 403, 20)
    cluster.chat(node, "office", "chat", X_Forwarded_For="192.0.2.7").expect(200)
    assert target("listed") in ("east", "west"), "the budget threshold did not select the other model"
    assert {target("media") for _ in range(4)} == {"second"}, "the preferred target was not used"
    for model in ("preset", "hosted", "hourly"):
        cluster.chat(node, "probe", model).expect(200)
    wait_for("the fallback price", lambda: "budget" in cluster.chat(node, "frugal", "hosted").text, 20)
    body = chat_body("chat", messages=[{"role": "user", "content": [{"type": "file", "file": {"file_id": file_id}}]}])
    request_id = cluster.request(node, "newcomer", "/v1/chat/completions", body).expect(200).headers["x-request-id"]
    wait_for("the request log", lambda: request_id in cluster.cli("logs --key newcomer --output json", node), 30)
    alerts = cluster.services.paths[ALERTS_PATH]
    cluster.cli("alert test ops", node)
    assert cluster.services.paths[ALERTS_PATH] > alerts, "the alert destination received nothing"
