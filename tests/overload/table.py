"""Prints how nodes behave when one low-priority key floods them with 64 to 10,000 busy connections. See docs/internals/benchmarks.md.

The nodes are pinned to one CPU. wrk, the scripted provider and the probes share another. Each measurement uses new
processes. The speed of a shared machine drifts, so each throughput is divided by that of a reference load, which runs on
the same processes just before and just after the flood.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path

import probes
from harness.nodes import ADMIN_KEY
from nodes import CHUNK_DELAY_MS, Node, chat, running

LOADS = {"small": ("900", "plain"), "large": ("100000", "plain"), "stream": ("900", "stream")}
# wrk opens all connections at once. Throughput and latencies are measured after this period.
RAMP_SECONDS = 4
REFERENCE_CONNECTIONS = 64
REFERENCE_SECONDS = 4


@dataclass
class Row:
    """One measurement. Durations are in milliseconds, except for the recovery."""

    nodes: int
    load: str
    connections: int
    served_per_second: float
    served_per_second_with_ramp: float
    reference_per_second: float
    relative_throughput: float
    rejected_per_second: float
    health_max: float
    health_max_in_ramp: float
    metrics_max: float
    admin_max: float
    urgent_p99: float
    stream_gap_max: float
    recovery_seconds: float
    elections: int
    failures: int

    def missed_aims(self, peak: float) -> list[str]:
        aims = {
            "throughput": self.relative_throughput >= 0.9 * peak,
            "health": self.health_max <= 250,
            "metrics": self.metrics_max <= 250,
            "priority 0": self.urgent_p99 < 100,
            "stream": self.stream_gap_max <= 250,
            "recovery": self.recovery_seconds <= 2,
            "election": self.elections == 0,
            "failures": self.failures == 0,
        }
        return [name for name, is_met in aims.items() if not is_met]


def term(nodes: list[Node]) -> int:
    return max(int(node.admin("GET", "/cluster")["term"]) for node in nodes)


def flood(node: Node, key: str, load: str, connections: int, seconds: int) -> subprocess.Popen[str]:
    script = Path(__file__).with_name("flood.lua")
    options = ["-t1", f"-c{connections}", f"-d{seconds}", "--timeout", "60", "-s", str(script)]
    command = ["wrk", *options, f"http://127.0.0.1:{node.port}", "--", key, *LOADS[load]]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def counters(nodes: list[Node]) -> tuple[float, float, float]:
    """Returns the numbers of successful and of shed requests so far, and the time."""
    served = sum(node.metric('tokligence_requests_total{outcome="ok"}') for node in nodes)
    return served, sum(node.metric("tokligence_overload_shed_total") for node in nodes), time.monotonic()


def reference_throughput(nodes: list[Node], key: str, load: str) -> float:
    """Returns the successful requests per second of a load that keeps the CPU busy without overloading it."""
    floods = [flood(node, key, load, REFERENCE_CONNECTIONS // len(nodes), REFERENCE_SECONDS) for node in nodes]
    return successful_per_second(wait_for_totals(floods))


def wait_for_totals(floods: list[subprocess.Popen[str]]) -> list[dict[str, float]]:
    return [json.loads(process.communicate()[0].splitlines()[-1]) for process in floods]


def successful_per_second(totals: list[dict[str, float]]) -> float:
    return sum((total["responses"] - total["rejected"]) / total["seconds"] for total in totals)


def measure(nodes: list[Node], load: str, connections: int, seconds: int) -> Row:
    node = nodes[0]
    flood_key = node.create_key("flood", 7)
    urgent_key = node.create_key("urgent", 0)
    for each in nodes:
        flood(each, flood_key, load, 16, 1).communicate()
    reference_before = reference_throughput(nodes, flood_key, load)
    first_term = term(nodes)
    health = probes.gets(node, "/health/live", "", 0.1)
    metrics = probes.gets(node, "/metrics", "", 0.5)
    admin = probes.gets(node, "/api/v1/admin/keys", ADMIN_KEY, 0.5)
    urgent = probes.chats(node, urgent_key, chat("m", 16), 0.02)
    stream = probes.stream_gaps(node, flood_key, (seconds + 120) * 1000 // CHUNK_DELAY_MS)
    started = time.monotonic()
    floods = [flood(each, flood_key, load, connections // len(nodes), seconds) for each in nodes]
    time.sleep(RAMP_SECONDS)
    first = counters(nodes)
    time.sleep(max(0, started + seconds - 1 - time.monotonic()))
    served, shed, elapsed = (last - earlier for earlier, last in zip(first, counters(nodes), strict=True))
    totals = wait_for_totals(floods)
    recovery = max(probes.seconds_until_normal(each, flood_key) for each in nodes)
    watchers = (health, metrics, admin, urgent, stream)
    for probe in watchers:
        probe.stop()
        if probe.last_error:
            print(f"A probe failed: {probe.last_error}", file=sys.stderr)
    reference = (reference_before + reference_throughput(nodes, flood_key, load)) / 2
    steady = started + RAMP_SECONDS
    return Row(
        nodes=len(nodes),
        load=load,
        connections=connections,
        served_per_second=served / elapsed,
        served_per_second_with_ramp=successful_per_second(totals),
        reference_per_second=reference,
        relative_throughput=served / elapsed / reference,
        rejected_per_second=shed / elapsed,
        health_max=health.milliseconds(1, since=steady),
        health_max_in_ramp=health.milliseconds(1, until=steady),
        metrics_max=metrics.milliseconds(1, since=steady),
        admin_max=admin.milliseconds(1, since=steady),
        urgent_p99=urgent.milliseconds(0.99),
        stream_gap_max=stream.milliseconds(1, since=steady),
        recovery_seconds=recovery,
        elections=term(nodes) - first_term,
        failures=sum(probe.failures for probe in watchers) + sum(int(total["broken"]) for total in totals),
    )


def combine(runs: list[Row]) -> Row:
    """Returns the median of each rate, and the worst value of every other figure."""
    combined = {}
    for field in fields(Row):
        values = [getattr(run, field.name) for run in runs]
        is_rate = "per_second" in field.name or field.name == "relative_throughput"
        combined[field.name] = statistics.median(values) if is_rate else max(values)
    return replace(runs[0], **combined)


def print_table(rows: list[Row], peak: float) -> None:
    print(f"\n{rows[0].nodes} node(s), {rows[0].load} requests. Latencies are in ms.\n")
    print(
        "| busy connections | successful/s (including the ramp) | of reference | of peak | 503/s "
        "| slowest `/health/live` (in the ramp) "
        "| slowest `/metrics` | slowest admin call | priority 0 p99 | longest stream gap | recovery | missed aims |"
    )
    print("|---" * 12 + "|")
    for row in rows:
        print(
            f"| {row.connections:,} | {row.served_per_second:,.0f} ({row.served_per_second_with_ramp:,.0f}) "
            f"| {row.relative_throughput:.0%} | {row.relative_throughput / peak:.0%} "
            f"| {row.rejected_per_second:,.0f} | {row.health_max:.0f} ({row.health_max_in_ramp:.0f}) "
            f"| {row.metrics_max:.0f} | {row.admin_max:.0f} | {row.urgent_p99:.0f} | {row.stream_gap_max:.0f} "
            f"| {row.recovery_seconds:.1f} s | {', '.join(row.missed_aims(peak))} |"
        )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the folder with gatewayd and scripted-upstream")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--loads", nargs="+", choices=list(LOADS), default=list(LOADS))
    parser.add_argument("--connections", type=int, nargs="+", default=[64, 500, 2000, 6000, 10000])
    parser.add_argument("--seconds", type=int, default=20, help="the duration of each measurement")
    parser.add_argument("--repeats", type=int, default=3, help="the number of measurements for each row")
    parser.add_argument("--output", choices=["text", "json"], default="text")
    options = parser.parse_args()
    if options.seconds < RAMP_SECONDS + 3:
        parser.error(f"--seconds must be at least {RAMP_SECONDS + 3}")
    node_cpu, *other_cpus = sorted(os.sched_getaffinity(0))
    if not other_cpus:
        parser.error("the benchmark needs two CPUs")
    os.sched_setaffinity(0, other_cpus)
    has_missed = False
    for count in options.nodes:
        for load in options.loads:
            runs: dict[int, list[Row]] = {connections: [] for connections in options.connections}
            for connections in options.connections * options.repeats:
                print(f"Measuring {count} node(s), {load} requests, {connections} connections", file=sys.stderr)
                with running(options.bin.resolve(), count, node_cpu) as nodes:
                    runs[connections].append(measure(nodes, load, connections, options.seconds))
                run = runs[connections][-1]
                progress = f"{run.served_per_second:,.0f} successful/s, {run.relative_throughput:.0%} of the reference"
                print(f"  {progress}", file=sys.stderr)
            rows = [combine(each) for each in runs.values()]
            peak = max(row.relative_throughput for row in rows)
            # The aims apply to one node. Three nodes share a CPU here, so their rows are for information.
            has_missed |= count == 1 and any(row.missed_aims(peak) for row in rows)
            if options.output == "json":
                print(json.dumps([asdict(row) for row in rows]))
            else:
                print_table(rows, peak)
    return int(has_missed)


if __name__ == "__main__":
    sys.exit(main())
