"""Checks that one build's CLI works against the other build's node, and that its changes reach all nodes."""

import itertools
from collections.abc import Iterator
from functools import partial

from cluster import Build, Cluster
from deployment import NODES
from harness.waiting import wait_for
from node_config import DISTANT_WEEKDAY

READS = """
advise; audit; batch list --all-keys; cache list; model circuit list; cluster members; cluster status; cluster verify;
cluster upgrade status; config history; impact key:exhausted --since 1h; database status; events tail --once;
guardrail list; guardrail stats; guardrail test ACME-1; key list; key show idle; marketplace status; model list;
model show media; model limits list; model price list; profile list; budget show team:lab; rejections;
model replica list; model explain chat; session list; model target key list; team list; team show lab; telemetry show;
schedule list; schedule next; top --once; usage corrections; usage export --by team,model; usage export --format focus;
usage list; user list; user show ann; why exhausted; logs; mcp list; mcp show wiki; alert destination list;
model price builtin; config export
"""
WRITES = """
team create {name} --budget-usd 5; user create {name} --email {name}@example.com --team {name};
model create {name} --base-url {url}/v1 --rpm 600 --skip-test; model update {name} --concurrency 5 --skip-test;
model alias set {name}-alias {name}; model limits update {name} --rpm 900;
model price set {name} --input-price 1 --output-price 2; profile set {name} --rpm 600;
team update {name} --profile {name}; budget set user:{name} --tokens-per-day 90000; cache on team:{name};
guardrail set phone monitor --team {name}; model target key set {name} --key-file provider.key --skip-test --only;
schedule set {name} --from 03:00 --to 03:15 --days {day} --set {name}.max_rpm=1200
"""
NUMBERS = itertools.count(1)


def other_build(cluster: Cluster, node: int) -> Build:
    return "previous" if cluster.builds[node] == "current" else "current"


def check_commands(cluster: Cluster, node: int, commands: str) -> Iterator[str]:
    for command in commands.split(";"):
        result = cluster.try_cli(command.strip(), node, other_build(cluster, node))
        if result.returncode != 0:
            yield f"`gateway {command.strip()}` exited with code {result.returncode}: {result.stderr[-300:]}"


def check_reads(cluster: Cluster, node: int) -> Iterator[str]:
    return check_commands(cluster, node, READS)


def check_writes(cluster: Cluster, node: int) -> Iterator[str]:
    build = other_build(cluster, node)
    name = f"mixed{next(NUMBERS)}"
    yield from check_commands(cluster, node, WRITES.format(name=name, day=DISTANT_WEEKDAY, url=cluster.services.url))
    # The CLI of 0.3.0 accepts only a backup in plaintext, which an upgraded node does not return.
    cluster.cli(f"cluster backup {name}.backup", node, "current")
    cluster.create_key(name, f"--user {name} --rpm 600", node, build)
    for other in NODES:
        wait_for(f"the new key and model on node {other}", partial(has_status, cluster, other, name, 200), 20)
    cluster.cli(f"key revoke {name}", node, build)
    for other in NODES:
        wait_for(f"the revocation on node {other}", partial(has_status, cluster, other, name, 401), 20)


def has_status(cluster: Cluster, node: int, name: str, status: int) -> bool:
    return cluster.chat(node, name, f"{name}-alias").status == status
