"""Upgrades three-node clusters of release 0.2.0, whose feature level is below the level at which nodes serve.

Each scenario starts a new cluster with PostgreSQL, and spends part of a key's quota. The quota must still be exact
after the upgrade.
"""

import argparse
import json
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from cluster import Cluster
from deployment import NODES
from harness.waiting import wait_for
from http_client import send
from upgrade import Report

OLDER_LEVEL = 7
SERVING_LEVEL = 8
OLDER_SCHEMA = 35
QUOTA = 5
SPENT = 3


def start_older_release(cluster: Cluster) -> None:
    cluster.start_postgres()
    database = cluster.create_database("gateway")
    members = [f"{node}=127.0.0.1:{cluster.port(f'peer{node}')}" for node in NODES]
    for node in NODES:
        config = f"""
            node = {{ id = {node}, data_dir = "{cluster.folder}/node{node}" }}
            http = {{ listen = "127.0.0.1:{cluster.port(f"node{node}")}", drain_notice_ms = 0 }}
            peer.listen = "127.0.0.1:{cluster.port(f"peer{node}")}"
            cluster.initial_members = {json.dumps(members)}
            identity = {{ database_url = "{database}", admin_key = "{cluster.admin_key}" }}
            provider.local = {{ enabled = true, chat = {{ dialect = "loopback", max_rps = 100 }} }}
        """
        (cluster.folder / f"node{node}.toml").write_text(re.sub(r"(?m)^ +", "", config))
    cluster.run(cluster.folder / "older/gatewayd", "migrate", "--config", "node1.toml")
    for node in NODES:
        cluster.launch(node, "older")
    for node in NODES:
        cluster.wait_until_ready(node)
    wait_for("the release's level", lambda: level(cluster, 1) == OLDER_LEVEL)
    cluster.create_key("app", f"--requests-per-month {QUOTA}")
    for _ in range(SPENT):
        cluster.chat(1, "app", "chat").expect(200)


def level(cluster: Cluster, node: int) -> int:
    return int(cluster.read(node, "/cluster")["level"])


def schema(cluster: Cluster) -> int:
    result = cluster.folder / "schema.txt"
    cluster.psql("gateway", "-At", "-o", result, "-c", "SELECT max(version) FROM _sqlx_migrations")
    return int(result.read_text())


def expect_blocked(cluster: Cluster, node: int, reason: str) -> None:
    """Checks that a node is unready for `reason`, serves nothing, and has changed nothing that older nodes use."""
    wait_for(reason, lambda: reason in send(f"{cluster.url(node)}/health/ready", "").text)
    send(f"{cluster.url(node)}/health/ready", "").expect(503)
    cluster.chat(node, "app", "chat").expect(503)
    assert reason in cluster.try_cli("key create late", node).stderr, "`key create` does not fail with the reason"
    assert reason in cluster.try_cli("cluster status", node).stdout, "`cluster status` does not show the reason"
    assert (level(cluster, node), schema(cluster)) == (OLDER_LEVEL, OLDER_SCHEMA), "the node changed shared data"


def expect_serving(cluster: Cluster, nodes: tuple[int, ...]) -> None:
    for node in nodes:
        cluster.wait_until_ready(node)
        assert level(cluster, node) == SERVING_LEVEL, f"node {node} is at level {level(cluster, node)}"
        wait_for("the database", partial(has_keys, cluster, node))
    statuses = [cluster.chat(nodes[0], "app", "chat").status for _ in range(QUOTA - SPENT + 1)]
    assert statuses == [200] * (QUOTA - SPENT) + [429], f"the rest of the quota gave {statuses}"


def has_keys(cluster: Cluster, node: int) -> bool:
    return cluster.try_cli("key list", node).returncode == 0


def full_stop(cluster: Cluster) -> None:
    for node in NODES:
        cluster.shut_down(node)
    for node in NODES:
        cluster.launch(node, "current")
    expect_serving(cluster, NODES)


def older_member(cluster: Cluster) -> None:
    cluster.shut_down(3)
    cluster.launch(3, "current")
    expect_blocked(cluster, 3, "Node 1 runs a release before 0.3.0")
    cluster.create_key("other")
    cluster.chat(2, "other", "chat").expect(200)
    for node in (1, 2):
        cluster.shut_down(node)
        cluster.launch(node, "current")
    expect_serving(cluster, NODES)


def dead_member(cluster: Cluster) -> None:
    cluster.kill("node3")
    for node in (1, 2):
        cluster.shut_down(node)
    for node in (1, 2):
        cluster.launch(node, "current")
    for node in (1, 2):
        expect_blocked(cluster, node, "Node 3 is not responding")
    cluster.cli("cluster remove 3")
    expect_serving(cluster, (1, 2))


def lost_majority(cluster: Cluster) -> None:
    wait_for("the usage in the ledger", lambda: cluster.read(1, "/usage/verify")["agree"])
    for node in NODES:
        cluster.shut_down(node)
    cluster.cli("cluster recover --config node1.toml --apply", build="current")
    cluster.launch(1, "current")
    expect_serving(cluster, (1,))


def never_finalized(cluster: Cluster) -> None:
    for node in NODES:
        cluster.restart(node, "previous")
    assert level(cluster, 1) == OLDER_LEVEL, "the previous release raised the level"
    cluster.restart(1, "current")
    cluster.restart(1, "previous")
    expect_serving(cluster, NODES)


SCENARIOS: dict[str, Callable[[Cluster], None]] = {
    "an older release upgrades with a full stop": full_stop,
    "a node waits beside older members, which keep serving": older_member,
    "a dead member can be removed while the nodes wait": dead_member,
    "a single survivor is recovered offline": lost_majority,
    "a previous release that was never finalized upgrades and rolls back": never_finalized,
}


def run(scenario: Callable[[Cluster], None], programs: dict[str, Path]) -> None:
    folder = Path(tempfile.mkdtemp(prefix="serving-level-"))
    # PostgreSQL may run as another user.
    folder.chmod(0o711)
    for build, source in programs.items():
        (folder / build).symlink_to(source.resolve())
    cluster = Cluster(folder)
    try:
        start_older_release(cluster)
        scenario(cluster)
    except BaseException:
        print(f"Files and logs are in {folder}")
        raise
    finally:
        cluster.stop()
    shutil.rmtree(folder)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--older-bin", type=Path, required=True, help="folder with the programs of 0.2.0")
    parser.add_argument("--previous-bin", type=Path, required=True, help="folder with the previous release's programs")
    parser.add_argument("--bin", type=Path, required=True, help="folder with the current build's programs")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs = {"older": arguments.older_bin, "previous": arguments.previous_bin, "current": arguments.bin}
    report = Report()
    for claim, scenario in SCENARIOS.items():
        report.check(claim, partial(run, scenario, programs))
    return int(report.has_failed)


if __name__ == "__main__":
    sys.exit(main())
