"""Measures resource use during the run, and collects the bills and the gateway's reports afterward."""

import contextlib
import json
import os
import re
import subprocess
import time
from pathlib import Path
from urllib.parse import quote

import plan
from billing_provider import request_id_of
from client import admin, any_node, send
from cluster import Cluster
from deployment import NODES
from evidence import Json, Receipt, Sample, ToolCall
from harness.waiting import WaitTimeout, wait_for
from tenants import PRODUCT_TEAMS, Tenants

GROUPINGS = ("team", "user", "key", "model")
# Nodes ship their records every second, and write their rejection counts every two seconds.
SETTLE_SECONDS = 8
TABLE_SIZES = "SELECT relname, pg_total_relation_size(relid) FROM pg_stat_user_tables"


def size_of(path: Path) -> int:
    total = 0
    for file in (
        [path] if path.is_file() else (Path(folder, name) for folder, _, names in os.walk(path) for name in names)
    ):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total


def sample(cluster: Cluster) -> Sample:
    """Measures what is running. Memory excludes mapped files, because the kernel can drop them and hide growth."""
    values = {}
    for node in NODES:
        if process := cluster.host.processes.get(f"node{node}"):
            with contextlib.suppress(OSError):
                if memory := re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                    values[f"node {node} memory"] = 1024 * int(memory[1])
                    values[f"node {node} open files"] = len(os.listdir(f"/proc/{process.pid}/fd"))
        for entry in (cluster.folder / f"node{node}").iterdir():
            name = f"node {node} disk {entry.name if entry.is_dir() else 'other'}"
            values[name] = values.get(name, 0) + size_of(entry)
    with contextlib.suppress(subprocess.CalledProcessError):
        values |= {f"table {name}": int(size) for name, size in cluster.databases.query(TABLE_SIZES) if size}
    return Sample(time.monotonic(), values)


def request_log(cluster: Cluster, last_seconds: int) -> list[Json]:
    entries: list[Json] = []
    after = ""
    while True:
        page = admin(cluster, "GET", f"/logs?last_s={last_seconds}&limit=1000{after}")
        entries += page["requests"]
        if not page["next"]:
            return entries
        after = f"&after={quote(page['next'])}"


def collect(tenants: Tenants) -> None:
    cluster = tenants.cluster
    evidence = tenants.evidence
    reports = evidence.reports
    time.sleep(SETTLE_SECONDS)
    with contextlib.suppress(WaitTimeout):
        wait_for("the quota counters", lambda: admin(cluster, "GET", "/usage/verify")["agree"], seconds=30)
    reports.verification = admin(cluster, "GET", "/usage/verify")
    reports.usage = admin(cluster, "GET", "/usage?format=json")
    last_seconds = int(time.monotonic() - evidence.started) + 3600
    reports.log = request_log(cluster, last_seconds)
    for by in GROUPINGS:
        reports.summaries[by] = admin(cluster, "GET", f"/usage/summary?by={by}")["sums"]
        reports.stats[by] = admin(cluster, "GET", f"/stats?by={by}&top=200&last_s={last_seconds}")["groups"]
    for team in PRODUCT_TEAMS:
        path = f"/api/v1/admin/stats?last_s={last_seconds}"
        reports.lead_stats[team] = send(any_node(cluster), "GET", path, tenants.viewers[team]["lead"]).json()["total"]
    scopes = {
        f"{kind}:{record[f'{kind}_id']}"
        for record in reports.usage
        for kind in ("team", "user")
        if record[f"{kind}_id"]
    }
    scopes |= {f"key:{caller.key_id}" for caller in evidence.callers.values() if caller.key_id}
    reports.quotas = [admin(cluster, "GET", f"/quotas/{scope}") for scope in sorted(scopes)]
    for node in NODES:
        reports.server_logs += (cluster.folder / f"node{node}.log").read_text().splitlines()

    bill = (cluster.folder / "receipts.jsonl").read_text().splitlines()
    evidence.receipts = sorted((Receipt(**json.loads(line)) for line in bill), key=lambda receipt: receipt.started)
    for server in plan.MCP_SERVERS:
        for call in send(cluster.host.port(server), "GET", "/_mcp/calls", {}).json():
            request_id = request_id_of(call["headers"].get("traceparent", ""))
            evidence.tool_calls.append(ToolCall(server, request_id, json.dumps(call["body"])))
