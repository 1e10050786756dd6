"""Checks the features that need the new feature level: rejected before the upgrade is finalized, working afterward."""

from collections.abc import Iterator

from cluster import Cluster
from deployment import NODES
from harness.waiting import wait_for
from http_client import Response, chat_body, upload

COMMANDS = [
    "mcp create wiki --url {url}/mcp",
    "model rule set listed cheaper --budget-percent 50 --budget-of key --use-model chat",
    "model rule set media prefer-second --prefer-targets second",
    "model create preset --provider groq --base-url {url}/v1 --key-file provider.key --untested",
    (
        "model create nova --auth aws --region us-east-1 --api-format converse --base-url {url} "
        "--key-file provider.key --untested"
    ),
    "key update office --allowed-ips 192.0.2.0/24",
    "capture on key:newcomer",
    "alert destination set ops --type webhook --url-file alerts.url",
    "model price builtin enable",
    "logs",
]
FIX = "gateway cluster upgrade finalize"


def prepare(cluster: Cluster) -> None:
    (cluster.folder / "alerts.url").write_text(f"{cluster.services.url}/ops/hooks/alerts")
    cluster.create_key("office")
    cluster.create_key("newcomer", "--budget-usd-total 1")


def upload_document(cluster: Cluster, node: int) -> Response:
    url = f"{cluster.url(node)}/v1/files"
    return upload(url, cluster.keys["newcomer"], {"purpose": "user_data"}, "a.txt", b"Plans")


def check_rejected(cluster: Cluster, node: int) -> Iterator[str]:
    """An upgraded node rejects each feature with a message that contains the fix."""
    for command in COMMANDS:
        result = cluster.try_cli(command.format(url=cluster.services.url), node)
        if result.returncode == 0 or FIX not in result.stderr:
            yield f"`gateway {command}` exited with code {result.returncode}: {result.stdout[:200]}{result.stderr}"
    response = upload_document(cluster, node)
    if response.status == 200 or FIX not in response.text:
        yield f"a file upload returned {response.status}: {response.text}"


def check_enabled(cluster: Cluster) -> None:
    """The same commands succeed, and take effect on every node."""
    for command in COMMANDS:
        cluster.cli(command.format(url=cluster.services.url))
    cluster.cli("mcp grant wiki key:newcomer")
    cluster.cli("alert test ops")
    assert cluster.services.paths["/ops/hooks/alerts"], "the alert destination received nothing"
    cluster.cli("quota adjust key:newcomer --quota budget-usd-total --by 0.6")
    file_id = upload_document(cluster, 1).json()["id"]
    for node in NODES:
        check_node(cluster, node, file_id)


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
    cluster.chat(node, "probe", "preset").expect(200)
    body = chat_body("chat", messages=[{"role": "user", "content": [{"type": "file", "file": {"file_id": file_id}}]}])
    request_id = cluster.request(node, "newcomer", "/v1/chat/completions", body).expect(200).headers["x-request-id"]
    wait_for("the request log", lambda: request_id in cluster.cli("logs --key newcomer --output json", node), 30)
