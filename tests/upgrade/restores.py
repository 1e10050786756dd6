"""Restores each release's backup into an empty data directory and database, with the steps in the manual."""

import json
import re
import shutil
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass

import shifted_clock
import stored_state
from cluster import Cluster
from deployment import NODES
from harness import postgres
from harness.waiting import wait_for
from recorded_node import FIXTURES, MODELS

LEDGER_ONLY_RELEASES = ("93975bf", "c22e63d")
RELEASES = (*LEDGER_ONLY_RELEASES, "8aec84b", "af0c3911", "d7e5216b")
# The restored node. Its port is not one of the old cluster's.
NODE = 4


@dataclass
class Backup:
    """The files NAME.backup and NAME.sql, and the state that the cluster reported when they were created."""

    name: str
    state: stored_state.State


def create_backup(cluster: Cluster, name: str) -> Backup:
    state = stored_state.read(cluster, 1, stored_state.SETTINGS + stored_state.HISTORY)
    cluster.cli(f"cluster backup {name}.backup --passphrase-file passphrase")
    cluster.run(postgres.program("pg_dump"), "--file", f"{name}.sql", cluster.database_url("gateway"))
    return Backup(name, state)


def restore(cluster: Cluster, name: str, old_config: str, backup: str) -> None:
    """Writes the new node's configuration from `old_config`, and restores the backup into the data directory `name`."""
    (cluster.folder / "old.toml").write_text(old_config)
    (cluster.folder / "admin-key").write_text(cluster.admin_key)
    (cluster.folder / f"node{NODE}.toml").unlink(missing_ok=True)
    cluster.builds[NODE] = "current"
    init = f"init --file node{NODE}.toml --like old.toml --id 1 --data-dir {name}"
    init += f" --listen 127.0.0.1:{cluster.port(f'node{NODE}')} --peer-listen 127.0.0.1:{cluster.port(f'peer{NODE}')}"
    cluster.cli(f"{init} --cert peers/node-1.pem --key peers/node-1.key --ca peers/ca.pem", NODE)
    cluster.cli(f"cluster restore {backup} --try", NODE)
    cluster.cli(f"cluster restore {backup} --config node{NODE}.toml", NODE)


def start(cluster: Cluster, *environment: str) -> None:
    cluster.launch(NODE, "current", *environment)
    cluster.wait_until_ready(NODE)
    cluster.cli("cluster status", NODE)


def check_live_backup(cluster: Cluster, backup: Backup, with_dump: bool) -> Iterator[str]:
    """Restores a backup of the cluster that was upgraded. All nodes of that cluster must have stopped."""
    name = f"{backup.name}_{'with' if with_dump else 'without'}_dump"
    database = cluster.create_database(name)
    if with_dump:
        cluster.psql(name, "--file", f"{backup.name}.sql")
    cluster.run("redis-cli", "-p", cluster.port("redis"), "flushall")
    old_config = (cluster.folder / "node1.toml").read_text().replace(cluster.database_url("gateway"), database)
    restore(cluster, name, old_config, f"{backup.name}.backup --passphrase-file passphrase")
    try:
        start(cluster)
        for lost in NODES[1:]:
            cluster.cli(f"cluster fence {lost}", NODE)
        paths = stored_state.SETTINGS + (stored_state.HISTORY if with_dump else [])
        expected = {path: backup.state[path] for path in paths}
        differences = stored_state.differences(expected, stored_state.read(cluster, NODE, paths))
        # Without its audit log, a finalized cluster cannot tell what the database lost, and raises every version.
        raises_versions = backup.name == "current" and not with_dump
        yield from (found for found in differences if not (raises_versions and stored_state.is_raised_version(found)))
        requests = [("probe", model, "hello", 200) for model in ("chat", "best", "keyed")]
        requests += [("revoked", "chat", "hello", 401), ("exhausted", "chat", "hello", 429)]
        requests += [("access-token", "chat", "hello", 200), ("guarded", "chat", "project bluebird", 400)]
        for key, model, text, status in requests:
            if (response := cluster.chat(NODE, key, model, text)).status != status:
                yield f"key {key} got {response.status} for model {model}: {response.text}"
        if backup.name == "previous":
            cluster.finalize(NODE)
        if "wiki" not in cluster.cli("mcp list", NODE):
            yield "the MCP server is missing"
    finally:
        cluster.shut_down(NODE)


def check_fixture(cluster: Cluster, release: str) -> Iterator[str]:
    """Restores the backup that a release recorded. The release's SQLite file takes the place of a dump."""
    recorded = json.loads((FIXTURES / release / "seen.json").read_text())
    old = cluster.folder / f"old_{release}"
    with tarfile.open(FIXTURES / release / "data.tgz") as archive:
        archive.extractall(old, filter="data")
    name = f"restored_{release}"
    database = cluster.create_database(name)
    cluster.cli(f"database move --from sqlite:{old}/identity.db --to {database} --once", build="current")
    old_config = f"""
        upstream.proxy = "none"
        batches.retention_days = 3650
        responses.retention_hours = 1000000
        [identity]
        database_url = "{database}"
        admin_key = "{cluster.admin_key}"
    """ + MODELS.format(url=cluster.services.url)
    restore(cluster, name, re.sub(r"(?m)^ +", "", old_config), str(FIXTURES / release / "ledger.backup"))
    for settings in ("firewall.json", "target-keys.json"):
        if release in LEDGER_ONLY_RELEASES and (old / settings).exists():
            shutil.copy(old / settings, cluster.folder / name)
    cluster.keys |= {f"{release}-{key}": secret for key, secret in recorded["keys"].items()}
    try:
        # A stored schedule lowers limits from 22:00 to 06:00 UTC, so the time of day has to match the recording.
        schedules = recorded["seen"].get("/time-rules", {}).get("time_rules", [])
        is_night = any(schedule["name"] == "night" and schedule["in_force"] for schedule in schedules)
        start(cluster, *shifted_clock.environment(cluster, 2 if is_night else 12))
        yield from stored_state.differences(recorded["seen"], stored_state.read(cluster, NODE, list(recorded["seen"])))
        cluster.chat(NODE, f"{release}-app", "quick").expect(200)
        cluster.chat(NODE, f"{release}-revoked", "quick").expect(401)
        response = recorded["again"]["response"]
        stored = cluster.request(NODE, f"{release}-app", f"/v1/responses/{response['id']}").json()
        if stored["output"] != response["output"]:
            yield "the stored response changed"
        cluster.finalize(NODE)
        wait_for("a request after finalizing", lambda: cluster.chat(NODE, f"{release}-app", "quick").status == 200)
    finally:
        cluster.shut_down(NODE)
