"""Measures resource use during the run, and collects the bills and the gateway's reports afterward."""

import contextlib
import csv
import json
import os
import re
import subprocess
import time
from collections import Counter
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from urllib.parse import quote

import plan
from billing_provider import request_id_of
from client import admin, any_node, send
from cluster import Cluster
from evidence import Evidence, Json, Receipt, Sample, ToolCall
from harness.waiting import WaitTimeout, wait_for
from harness.warehouse import Warehouse, add_up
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
    for node in cluster.members:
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


def monthly_spend(cluster: Cluster) -> dict[str, dict[str, int]]:
    months = [f"{cluster.clock.month_end - timedelta(days=days):%Y-%m}" for days in (1, 0)]

    def exported(file_format: str, column: str, scale: int) -> dict[str, int]:
        spend = {}
        for month in months:
            lines = cluster.cli("usage", "export", "--month", month, "--format", file_format).splitlines()
            spend[month] = int(scale * sum(Decimal(row[column]) for row in csv.DictReader(lines)))
        return spend

    trend: Counter[str] = Counter()
    for series in admin(cluster, "GET", f"/usage/trend?step=month&top=20&from={months[0]}-01")["series"]:
        trend.update(series["values"])
    return {
        "summary": {row["of"]: row["cost_nano_usd"] for row in admin(cluster, "GET", "/usage/summary?by=month")["sums"]},
        "CSV": exported("csv", "cost_nano_usd", 1),
        "FOCUS": exported("focus", "BilledCost", 10**9),
        "trend": dict(trend),
    }


def load_warehouse(cluster: Cluster, evidence: Evidence) -> None:
    """The feed uses a folder, because S3 signatures contain the time, and the S3 server's clock cannot be shifted."""
    reports = evidence.reports
    feed = cluster.folder / "feed"
    warehouse = Warehouse(cluster.folder, f"file('{feed}/{{files}}', 'JSONEachRow')")
    with contextlib.closing(warehouse.session):
        with contextlib.suppress(WaitTimeout):
            wait_for("the last delivery", lambda: warehouse.totals() == add_up(reports.usage), seconds=SETTLE_SECONDS)
        reports.warehouse_totals = warehouse.totals()
        rows = warehouse.session.query("SELECT * EXCEPT revision FROM gateway_usage FINAL", "JSONEachRow")
        reports.warehouse_rows = [json.loads(line) for line in rows.bytes().splitlines()]
    clock = evidence.clock
    reports.deliveries = [clock.to_monotonic(file.stat().st_mtime + clock.ahead) for file in feed.glob("*.jsonl.gz")]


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
    for parent in plan.PARENT_TEAMS:
        reports.parent_quotas.append(admin(cluster, "GET", f"/quotas/team:{parent}"))
        rows = admin(cluster, "GET", f"/usage/summary?by=team&team={parent}")["sums"]
        reports.parent_spend[parent] = sum(row["cost_nano_usd"] for row in rows)
    reports.monthly = monthly_spend(cluster)
    load_warehouse(cluster, evidence)
    evidence.observed["final members"] = sorted(node["id"] for node in admin(cluster, "GET", "/cluster")["nodes"])
    for node in cluster.host.nodes:
        reports.server_logs += (cluster.folder / f"node{node}.log").read_text().splitlines()

    bill = (cluster.folder / "receipts.jsonl").read_text().splitlines()
    evidence.receipts = sorted((Receipt(**json.loads(line)) for line in bill), key=lambda receipt: receipt.started)
    for server in plan.MCP_SERVERS:
        for call in send(cluster.host.port(server), "GET", "/_mcp/calls", {}).json():
            request_id = request_id_of(call["headers"].get("traceparent", ""))
            evidence.tool_calls.append(ToolCall(server, request_id, json.dumps(call["body"])))
