"""Checks the monthly figures, the parent teams' figures and the warehouse against the usage records.

`check_charges` matches those records with the providers' bill. A request at the moment of the month end or of a team's
move can count toward the budget on either side, but must count exactly once.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

import plan
from check import OK, Check, Results, equal
from check_reports import OWNERS, grouped
from evidence import Evidence, Json
from harness.warehouse import add_up

# The nodes agree on the start of a budget period within this time.
MIDNIGHT_SECONDS = 1


def cost(records: Iterable[Json]) -> int:
    return sum(record["cost_nano_usd"] for record in records)


def spend_before(evidence: Evidence, records: list[Json], earliest: float, latest: float) -> range:
    """Returns the possible spend before a change that took effect between two times, including queued requests."""
    least = cost(r for r in records if evidence.start_of(r) + r["queue_wait_us"] / 1e6 < earliest)
    most = cost(r for r in records if evidence.start_of(r) - r["queue_wait_us"] / 1e6 <= latest)
    return range(least, most + 1)


def within(subject: str, actual: int, possible: range) -> str:
    return OK if actual in possible else f"{subject}: {actual}, expected {possible[0]} to {possible[-1]}"


def records_under(evidence: Evidence, parent: str) -> list[Json]:
    """Returns all records of the teams that were below `parent` at the start."""
    children = {team for team, above in plan.PARENTS.items() if above == parent}
    below = children | {team for team, above in plan.PARENTS.items() if above in children}
    ids = {team.id for team in evidence.teams.values() if team.name in below}
    return [record for record in evidence.reports.usage if record["team_id"] in ids]


def monthly_reports(evidence: Evidence) -> Results:
    expected: Counter[str] = Counter()
    for record in evidence.reports.usage:
        expected[record["date"][:7]] += record["cost_nano_usd"]
        slack = MIDNIGHT_SECONDS + record["queue_wait_us"] / 1e6
        dates = [f"{datetime.fromtimestamp(record['started_at'] / 1e6 + shift, UTC):%F}" for shift in (-slack, slack)]
        yield OK if record["date"] in dates else f"the date is not that of the start time in {record}"
    yield equal("months with spend", len(+expected), 2)
    for source in ("summary", "CSV", "FOCUS", "trend"):
        yield equal(f"monthly spend in the {source}", evidence.reports.monthly.get(source), dict(expected))


def monthly_budgets(evidence: Evidence) -> Results:
    by_owner = {kind: grouped(evidence.reports.usage, f"{kind}_id") for kind in OWNERS}
    for scope in evidence.reports.quotas + evidence.reports.parent_quotas:
        # The check of the parent teams covers the two that exchange a team.
        if scope["name"] in (plan.PARENTS[plan.MOVED_TEAM], plan.NEW_PARENT):
            continue
        kind, owner = scope["scope"].split(":")
        records = by_owner[kind][owner] or records_under(evidence, scope["name"])
        midnight = evidence.month_end
        for quota in scope["quotas"]:
            if quota["quota"] == "budget_nano_usd":
                yield equal(f"both months of {scope['name']}", quota["used_before"] + quota["used"], cost(records))
                possible = spend_before(evidence, records, midnight - MIDNIGHT_SECONDS, midnight + MIDNIGHT_SECONDS)
                yield within(f"old month of {scope['name']}", quota["used_before"], possible)


def parent_figures(evidence: Evidence) -> dict[str, dict[str, int]]:
    """Returns each parent's spend according to the reports and to each type of budget."""
    figures = {"report": evidence.reports.parent_spend}
    for scope in evidence.reports.parent_quotas:
        for quota in scope["quotas"]:
            figures.setdefault(quota["quota"], {})[scope["name"]] = quota["used_before"] + quota["used"]
    return figures


def parents(evidence: Evidence) -> Results:
    former = plan.PARENTS[plan.MOVED_TEAM] or ""
    for move in evidence.faults_of("move_team"):
        moved = grouped(evidence.reports.usage, "team_id")[evidence.teams[plan.MOVED_TEAM].id]
        stays = spend_before(evidence, moved, move.started, move.ended + plan.CHANGE_SECONDS)
        yield OK if 0 < stays[0] and stays[-1] < cost(moved) else "the moved team did not spend under both parents"
        unmoved = {parent: cost(records_under(evidence, parent)) for parent in plan.PARENT_TEAMS}
        figures = parent_figures(evidence)
        for source in ("report", "budget_nano_usd", "budget_total_nano_usd"):
            spend = figures[source]
            taken = unmoved[former] - spend[former]
            yield within(f"spend that stayed in the {source} of {former}", cost(moved) - taken, stays)
            expected = unmoved | {former: unmoved[former] - taken, plan.NEW_PARENT: unmoved[plan.NEW_PARENT] + taken}
            yield equal(f"{source} of the parents", spend, expected)


def warehouse(evidence: Evidence) -> Results:
    reports = evidence.reports
    expected = add_up(reports.usage)
    for group in expected.keys() | reports.warehouse_totals.keys():
        yield equal(f"warehouse totals of {group}", reports.warehouse_totals.get(group), expected.get(group))
    rows = grouped(reports.warehouse_rows, "request_id")
    for record in reports.usage:
        found = rows[record["request_id"]]
        is_equal = len(found) == 1 and found[0].items() <= record.items()
        yield OK if is_equal else f"the warehouse has {found} for {record}"
    # A single delivery at the end would not have met the faults.
    for fault in evidence.faults_of("failover") + evidence.faults_of("replace_node"):
        is_between = reports.deliveries and min(reports.deliveries) < fault.started < max(reports.deliveries)
        yield OK if is_between else f"the feed was not delivered before and after {fault}"


def describe(evidence: Evidence) -> Iterator[str]:
    reports = evidence.reports
    billed = sum(receipt.cost for receipt in evidence.receipts) + plan.TOOL_PRICE * len(evidence.tool_calls)
    lost = [record for record in reports.usage if record["status"] == "lost"]
    yield f"nano-USD: {billed:,} billed, {cost(reports.usage):,} recorded, {cost(reports.warehouse_rows):,} in the warehouse"
    yield f"{len(lost)} attempts on killed nodes were charged their reservations, {cost(lost):,} nano-USD in total"
    checks = [receipt.cost for receipt in evidence.receipts if receipt.is_health_check]
    yield f"{len(checks)} health checks were billed without a usage record, {sum(checks):,} nano-USD in total"
    for source, spend in parent_figures(evidence).items():
        yield f"parents by {source}: " + ", ".join(f"{name} {amount:,}" for name, amount in spend.items())


def shift_spend_between_months(evidence: Evidence) -> None:
    spend = evidence.reports.monthly["FOCUS"]
    spend[min(spend)] -= 1
    spend[max(spend)] += 1


def skip_a_reset(evidence: Evidence) -> None:
    quota = next(quota for quota in evidence.reports.parent_quotas[0]["quotas"] if quota["used_before"])
    quota["used"] += quota["used_before"]
    quota["used_before"] = 0


def overcharge_a_parent(evidence: Evidence) -> None:
    for quota in evidence.reports.parent_quotas[0]["quotas"]:
        quota["used"] += 1


def ignore_the_move(evidence: Evidence) -> None:
    evidence.reports.parent_spend = {parent: cost(records_under(evidence, parent)) for parent in plan.PARENT_TEAMS}


def drop_a_warehouse_row(evidence: Evidence) -> None:
    evidence.reports.warehouse_rows.pop()


def drop_a_warehouse_total(evidence: Evidence) -> None:
    evidence.reports.warehouse_totals.popitem()


def deliver_only_at_the_end(evidence: Evidence) -> None:
    evidence.reports.deliveries = [evidence.ended]


CHECKS = [
    Check("Monthly reports match the usage records", monthly_reports, (shift_spend_between_months,)),
    Check("Monthly budgets were reset at the month end", monthly_budgets, (skip_a_reset, overcharge_a_parent)),
    Check("Parent teams' budgets and reports followed the move", parents, (ignore_the_move, overcharge_a_parent)),
    Check(
        "The warehouse matches the usage records",
        warehouse,
        (drop_a_warehouse_row, drop_a_warehouse_total, deliver_only_at_the_end),
    ),
]
