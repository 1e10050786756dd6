"""Checks that memory and disk use have leveled off, by the figures in docs/operations/sizing.md.

The first third of the time after the last kill is a warm-up. The last third is compared with the second.
"""

import statistics
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

import plan
from check import OK, Check, NotChecked, Results
from evidence import Evidence, Sample

MIB = 1 << 20
SECONDS_MIN = 600
JOURNAL_SEGMENT_MB = 16
# The upper bounds of a node's folders. Other folders must not grow.
BOUNDS_MB = {
    "raft": 60,
    "usage": plan.JOURNAL_KEEP_MB + 2 * JOURNAL_SEGMENT_MB,
    "captures": plan.CAPTURES_MB + 1,
    "answers": plan.RESPONSE_CACHE_MB + 1,
}
USAGE_RECORD_BYTES = 500
LOG_ENTRY_BYTES = 230
STATISTICS_BYTES = 140
# The manual has no figure for stored responses, conversations and batches, which are kept for 30 days.
STORED_OBJECT_BYTES = 4096
STORED_KINDS = ("response", "conversation in a prompt", "batch line", "sign-in")


@dataclass
class Trend:
    name: str
    early: float
    late: float
    allowed: float


def steady_period(evidence: Evidence) -> tuple[float, float]:
    """Returns the time of the last kill or replacement, and a third of the time from then to the end of the run."""
    restarts = [fault.ended for fault in evidence.faults if fault.kind.startswith(("kill", "replace"))]
    start = max(restarts, default=evidence.started)
    return start, (evidence.ended - start) / 3


def trends(evidence: Evidence) -> Iterator[Trend]:
    start, third = steady_period(evidence)
    if 3 * third < SECONDS_MIN:
        raise NotChecked(f"needs {SECONDS_MIN // 60} minutes after the last kill, e.g. MINUTES=25")
    # A sample lacks the tables if the database did not respond.
    samples = [sample for sample in evidence.samples if "table usage_entries" in sample.values]
    periods = [[s for s in samples if start + n * third <= s.at < start + (n + 1) * third] for n in (1, 2)]
    if not all(periods):
        return
    for sample in (*periods[0], *periods[1]):
        sample.values["database"] = sum(size for name, size in sample.values.items() if name.startswith("table "))
    since, until = (statistics.median(sample.at for sample in period) for period in periods)
    for name in sorted(periods[1][-1].values):
        early, late = (statistics.median(sample.values.get(name, 0) for sample in period) for period in periods)
        folder = name.split()[-1]
        if name.endswith("memory"):
            yield Trend(name, early, late, max(1.1 * early, early + 5 * MIB))
        elif name.endswith("open files"):
            yield Trend(name, early, late, max(1.1 * early, early + 20))
        elif " disk " in name:
            yield Trend(name, early, late, BOUNDS_MB[folder] * MIB if folder in BOUNDS_MB else early + MIB)
        elif name == "database":
            allowed = early + database_growth(evidence, since, until) + MIB
            yield Trend(f"database ({fastest_tables(periods[0][0], periods[1][-1])})", early, late, allowed)


def fastest_tables(first: Sample, last: Sample) -> str:
    growth = Counter({name: size - first.values.get(name, 0) for name, size in last.values.items() if "table " in name})
    return "fastest growth: " + ", ".join(f"{name.split()[1]} {size:+,} bytes" for name, size in growth.most_common(5))


def database_growth(evidence: Evidence, since: float, until: float) -> int:
    """Returns the bytes that the requests of a period may add to the database."""
    requests = [request for request in evidence.requests if since <= request.started < until]
    attempts = sum(since <= evidence.start_of(record) < until for record in evidence.reports.usage)
    stored = sum(request.kind in STORED_KINDS for request in requests)
    per_request = LOG_ENTRY_BYTES + STATISTICS_BYTES
    return USAGE_RECORD_BYTES * attempts + per_request * len(requests) + STORED_OBJECT_BYTES * stored


def text(trend: Trend) -> str:
    unit, divisor = ("", 1) if trend.name.endswith("open files") else (" MiB", MIB)
    early, late, allowed = (f"{value / divisor:.1f}" for value in (trend.early, trend.late, trend.allowed))
    return f"{trend.name}: from {early} to {late}{unit}, at most {allowed} allowed"


def describe(evidence: Evidence) -> list[str]:
    try:
        return [text(trend) for trend in trends(evidence)]
    except NotChecked:
        return []


def memory(evidence: Evidence) -> Results:
    for trend in trends(evidence):
        if trend.name.endswith(("memory", "open files")):
            yield OK if 0 < trend.late <= trend.allowed else text(trend)


def disk(evidence: Evidence) -> Results:
    for trend in trends(evidence):
        if not trend.name.endswith(("memory", "open files")):
            yield OK if trend.late <= trend.allowed else text(trend)


def leak(evidence: Evidence, name: str, added: int) -> None:
    """Adds to a value in the last period."""
    start, third = steady_period(evidence)
    for sample in evidence.samples:
        if sample.at >= start + 2 * third:
            sample.values[name] = sample.values.get(name, 0) + added


def leak_memory(evidence: Evidence) -> None:
    leak(evidence, "node 1 memory", max(sample.values.get("node 1 memory", 0) for sample in evidence.samples) // 2)


def leak_files(evidence: Evidence) -> None:
    leak(evidence, "node 1 disk files", 2 * MIB)


def leak_rows(evidence: Evidence) -> None:
    leak(evidence, "table outbox", 2 * MIB + database_growth(evidence, evidence.started, evidence.ended))


CHECKS = [
    Check("Memory and open files have leveled off", memory, (leak_memory,)),
    Check("Disk use has leveled off, apart from the documented growth", disk, (leak_files, leak_rows)),
]
