"""Checks that reports, statistics, request logs and quota counters agree with the usage records and the clients."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from datetime import datetime

import check_service
from check import OK, Check, Results, equal
from check_charges import request_of
from evidence import Evidence, Json

AMOUNTS = ("cost_nano_usd", "prompt_tokens", "completion_tokens", "charged_tokens")
STATS_AMOUNTS = ("cost_nano_usd", "input_tokens", "output_tokens", "charged_tokens")
OWNERS = ("team", "user", "key")
# A node writes its rejection counts every two seconds, and loses the unwritten ones when it is killed.
UNWRITTEN_SECONDS = 3
# Every write to the usage totals takes this database lock.
TOTALS_LOCK = "pg_advisory_xact_lock(8102640151)"


def totals(records: Iterable[Json]) -> list[int]:
    """Returns the number of records, followed by their amounts."""
    records = list(records)
    return [len(records), *(sum(record[amount] for record in records) for amount in AMOUNTS)]


def grouped(rows: list[Json], field: str) -> defaultdict[str, list[Json]]:
    groups = defaultdict(list)
    for row in rows:
        groups[row[field] or ""].append(row)
    return groups


def summaries(evidence: Evidence) -> Results:
    for by, rows in evidence.reports.summaries.items():
        records = grouped(evidence.reports.usage, by if by == "model" else f"{by}_id")
        reported = {row["of"] or "": [row[name] for name in ("calls", *AMOUNTS)] for row in rows}
        for group in reported.keys() | records.keys():
            yield equal(f"report for {by} {group}", reported.get(group), totals(records[group]))


def statistics(evidence: Evidence) -> Results:
    """Amounts come from the usage records, and request counts from the request log."""
    reports = evidence.reports
    # The log shows the name that a client requested. Statistics omit unknown names, because clients can invent them.
    log = [e | {"model": None} if (e["model"], e["status"]) == ("listed", 404) else e for e in reports.log]
    for by, groups in reports.stats.items():
        figures = {group["name" if by == "model" else "id"] or "": group["total"] for group in groups}
        records = grouped(reports.usage, "model" if by == "model" else f"{by}_id")
        entries = grouped([e for e in log if e["endpoint_type"]], "model" if by == "model" else f"{by}_id")
        for group in figures.keys() | records.keys() | entries.keys():
            total = figures.get(group, Counter())
            amounts = [total[name] for name in ("usage_records", *STATS_AMOUNTS)]
            yield equal(f"statistics of {by} {group}", amounts, totals(records[group]))
            logged = [sum(e["count"] for e in entries[group] if e["outcome"] == name) for name in ("success", "lost")]
            logged.append(sum(entry["count"] for entry in entries[group]))
            yield equal(f"requests of {by} {group}", [total[n] for n in ("succeeded", "lost", "requests")], logged)
    for name, total in reports.lead_stats.items():
        own = totals(record for record in reports.usage if record["team_id"] == evidence.teams[name].id)
        yield equal(f"statistics for the lead of {name}", [total[n] for n in ("usage_records", *STATS_AMOUNTS)], own)


def killed_between_attempts(evidence: Evidence, records: dict[str, list[Json]]) -> set[str]:
    """Returns the requests whose node was killed after a failed attempt, and before it recorded the next one."""
    killed = {r.number for r in evidence.requests if r.status == 0 and check_service.was_on_killed_node(evidence, r)}
    ids = {receipt.request_id for receipt in evidence.receipts if receipt.number in killed}
    return {request_id for request_id in ids if all(record["status"] == "failed" for record in records[request_id])}


def request_log(evidence: Evidence) -> Results:
    entries = grouped(evidence.reports.log, "id")
    records = defaultdict(list)
    for record in evidence.reports.usage:
        records[request_of(record)].append(record)
    # A node can recover a request's entry only from an attempt that was running.
    for request_id in entries.keys() | (records.keys() - killed_between_attempts(evidence, records)):
        logged = [[entry[name] for name in STATS_AMOUNTS[:3]] for entry in entries[request_id]]
        yield equal(f"log entries of {request_id}", logged, [totals(records[request_id])[1:4]])
    for request in evidence.requests:
        if not request.error and (request.receipt or request.kind == "tool"):
            team = evidence.teams[evidence.callers[request.caller].team].id
            logged = [[entry["outcome"], entry["team_id"]] for entry in entries[request.id]]
            yield equal(f"log entries of {request}", logged, [["success", team]])


def write_stalls(evidence: Evidence) -> list[tuple[float, float]]:
    """Returns the start and end of each slow wait for the lock on the usage totals that a node logged."""
    stalls = []
    for line in evidence.reports.server_logs:
        if TOTALS_LOCK in line and "slow statement" in line:
            event = json.loads(line)
            ended = evidence.clock.to_monotonic(datetime.fromisoformat(event["timestamp"]).timestamp())
            stalls.append((ended - event["elapsed_secs"], ended))
    return sorted(stalls)


def written_by(stalls: list[tuple[float, float]], counted: float) -> float:
    """Returns the time by which a count must be in the database. A stall delays the write until the stall ends."""
    deadline = counted + UNWRITTEN_SECONDS
    for started, ended in stalls:
        if started <= deadline:
            deadline = max(deadline, ended + UNWRITTEN_SECONDS)
    return deadline


def rejections(evidence: Evidence) -> Results:
    """A count can lack only what was unwritten at a kill or the failover, and can add only unseen responses."""
    reports = evidence.reports
    reported = {row["of"]: row["rejected"] for row in reports.summaries.get("key", [])}
    entries = grouped(reports.log, "key_id")
    stalls = write_stalls(evidence)
    for caller in evidence.callers.values():
        if not caller.is_limited:
            continue
        requests = [request for request in evidence.requests if request.caller == caller.name]
        # A rejection has no key if the node could not look the key up.
        rejected = [r for r in requests if r.status in (429, 503, 529) and "verify your API key" not in r.error]
        unseen = sum(
            request.status == 0 and check_service.was_on_killed_node(evidence, request) for request in requests
        )
        at_kill = sum(
            any(kill.node == r.node for kill in evidence.faults_during("kill", r.started, r.ended + UNWRITTEN_SECONDS))
            for r in rejected
        )
        unwritten = sum(
            any(kill.node == r.node for kill in evidence.faults_during("kill", r.started, written_by(stalls, r.ended)))
            or bool(evidence.faults_during("failover", r.started, written_by(stalls, r.ended)))
            for r in rejected
        )
        logged = sum(entry["count"] for entry in entries[caller.key_id] if entry["outcome"] == "rejected")
        for source, count, lost in (
            ("log", logged, at_kill),
            ("report", reported.get(caller.key_id, 0), unwritten),
        ):
            is_within = len(rejected) - lost <= count <= len(rejected) + unseen
            message = f"the {source} has {count} rejections of {caller.name}, but its client saw {len(rejected)}"
            yield OK if is_within else f"{message} ({lost} near a fault, {unseen} responses unseen)"


def quota_counters(evidence: Evidence) -> Results:
    reports = evidence.reports
    records = {kind: grouped(reports.usage, f"{kind}_id") for kind in OWNERS}
    for scope in reports.quotas:
        kind, owner = scope["scope"].split(":")
        count, cost, *_ = totals(records[kind][owner])
        for quota in scope["quotas"]:
            # `check_finance` checks the monthly budgets.
            if quota["quota"] == "budget_nano_usd":
                continue
            expected = {"budget_total_nano_usd": cost, "requests_total": count}[quota["quota"]]
            yield equal(f"{quota['quota']} of {scope['name']}", quota["used"], expected)
    if reports.verification:
        yield OK if reports.verification["agree"] else f"`gateway usage verify` reports {reports.verification}"


def change_a_report(evidence: Evidence) -> None:
    evidence.reports.summaries["team"][0]["cost_nano_usd"] += 1


def change_the_spend(evidence: Evidence) -> None:
    evidence.reports.stats["model"][0]["total"]["cost_nano_usd"] += 1


def change_a_request_count(evidence: Evidence) -> None:
    evidence.reports.stats["key"][0]["total"]["requests"] += 1


def drop_a_log_entry(evidence: Evidence) -> None:
    evidence.reports.log.remove(next(entry for entry in evidence.reports.log if entry["outcome"] == "success"))


def count_rejections_twice(evidence: Evidence) -> None:
    for row in evidence.reports.summaries["key"]:
        row["rejected"] *= 2


def drop_rejections(evidence: Evidence) -> None:
    for row in evidence.reports.summaries["key"]:
        row["rejected"] //= 2


def change_a_counter(evidence: Evidence) -> None:
    quotas = (quota for scope in evidence.reports.quotas for quota in scope["quotas"])
    next(quota for quota in quotas if quota["quota"] == "budget_total_nano_usd")["used"] += 1


CHECKS = [
    Check("Usage reports match the usage records", summaries, (change_a_report,)),
    Check("Statistics match the usage records and the log", statistics, (change_the_spend, change_a_request_count)),
    Check("The request log matches the usage records and the clients", request_log, (drop_a_log_entry,)),
    Check("Rejection counts match the clients", rejections, (count_rejections_twice, drop_rejections)),
    Check("Quota counters match the usage records", quota_counters, (change_a_counter,)),
]
