"""Checks that one build's CLI works against the other build's node, and that its changes reach all nodes."""

import itertools
from collections.abc import Iterator
from functools import partial

from cluster import Build, Cluster
from deployment import NODES
from harness.waiting import wait_for
from node_config import DISTANT_WEEKDAY

READS = """
advise; audit; batch list --all-keys; cache list; circuit list; cluster members; cluster status; cluster verify;
cluster upgrade status; config history; damage --limit key:exhausted --last 1h; database status; events tail --once;
firewall list; firewall stats; firewall test ACME-1; key list; key show idle; marketplace status; model list;
model show media; pool list; price list; profile list; quota show team:lab; refusals; replica list; route explain chat;
session list; target key list; team list; team show lab; telemetry show; time-rule list; time-rule next; top --once;
usage corrections; usage export --by team,model; usage export --format focus; usage list; user list; user show ann;
why exhausted; logs; mcp list; mcp show wiki; alert destination list; model price builtin; config export
"""
WRITES = """
team create --name {name} --budget-usd 5; user create --name {name} --email {name}@example.com --team {name};
model add {name} --url {url}/v1 --rpm 600 --untested; model set {name} --concurrent 5 --untested;
alias set {name}-alias {name}; pool set {name} --rpm 900;
price set {name} --input-usd-per-million 1 --output-usd-per-million 2; profile set {name} --rpm 600;
team update {name} --profile {name}; quota set user:{name} --tokens-per-day 90000; cache on team:{name};
firewall set phone monitor --team {name}; target key set {name} --key-file provider.key --untested --only;
time-rule set {name} --from 03:00 --to 03:15 --days {day} --set {name}.max_rpm=1200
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
