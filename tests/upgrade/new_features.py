"""Checks the features that need the new feature level: rejected before the upgrade is finalized, working afterward."""

from collections.abc import Iterator
from functools import partial

from cluster import Cluster
from deployment import NODES
from harness.waiting import wait_for

# These commands need only the team from `prepare`, so that they also run on a restored cluster.
COMMANDS = [
    "team create squad --parent division",
    "user invite invited@example.com --team division",
    "model create hosted --base-url {url}/v1 --set on_disconnect=continues --untested",
    "model create hourly --base-url {url}/v1 --api-format anthropic --set cache=1h --untested",
    "model price fallback enable",
]
FIX = "gateway cluster upgrade finalize"


def prepare(cluster: Cluster, node: int) -> None:
    cluster.cli("team create --name division", node)


def check_rejected(cluster: Cluster, node: int) -> Iterator[str]:
    """An upgraded node rejects each feature with a message that contains the fix."""
    for command in COMMANDS:
        result = cluster.try_cli(command.format(url=cluster.services.url), node)
        if result.returncode == 0 or FIX not in result.stderr:
            yield f"`gateway {command}` exited with code {result.returncode}: {result.stdout[:200]}{result.stderr}"


def enable(cluster: Cluster, node: int) -> None:
    for command in COMMANDS:
        cluster.cli(command.format(url=cluster.services.url), node)


def check_enabled(cluster: Cluster) -> None:
    """The same commands succeed, and every node applies the parent's quota and the fallback price."""
    enable(cluster, 1)
    cluster.cli(f"budget set team:division --requests-total {len(NODES)}")
    cluster.create_key("squad", "--team squad")
    cluster.create_key("frugal", "--budget-usd-total 0.001")
    for node in NODES:
        cluster.chat(node, "squad", "chat").expect(200)
    for node in NODES:
        rejection = cluster.chat(node, "squad", "chat").expect(429).text
        assert "division" in rejection, f"the parent's quota did not cause the rejection: {rejection}"
        wait_for(f"the fallback price on node {node}", partial(exceeds_budget, cluster, node), 20)
        cluster.chat(node, "probe", "hosted").expect(200)


def exceeds_budget(cluster: Cluster, node: int) -> bool:
    response = cluster.chat(node, "frugal", "hosted")
    return response.status in (400, 429) and "budget" in response.text
