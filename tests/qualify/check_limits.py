"""Checks the limits against the providers' bill. The gateway's own records play no part."""

import bisect
import dataclasses
import itertools
import math
from collections.abc import Iterator

import plan
from check import OK, Check, Results
from checks import SEND_WITHIN_SECONDS
from evidence import AgentRun, Evidence, Limit, Receipt

# Windows up to this length are checked individually. Longer ones are covered by each setting's whole period.
WINDOW_SECONDS = 30
# A limit counts as reached if this share of it was used.
USED_SHARE_MIN = {"rate": 0.5, "concurrency": 1.0, "total": 0.7}


@dataclasses.dataclass
class Use:
    """A request was admitted between `sent` and `received`, and its provider was busy until `ended`."""

    sent: float
    received: float
    ended: float
    amount: int


def is_in_month(evidence: Evidence, limit: Limit, sent: float, received: float) -> bool:
    return {"": True, "old": received < evidence.month_end, "new": sent >= evidence.month_end}[limit.month]


def uses_of(evidence: Evidence, limit: Limit) -> list[Use]:
    requests = {request.number: request for request in evidence.requests}
    uses = []
    for receipt in evidence.receipts:
        request = requests.get(receipt.number)
        if limit.targets and receipt.target not in limit.targets:
            continue
        if limit.callers and not (request and request.caller in limit.callers):
            continue
        amounts = {"requests": 1, "tokens": receipt.input_tokens + receipt.output_tokens, "nano-USD": receipt.cost}
        sent = request.started if request else evidence.started
        if is_in_month(evidence, limit, sent, receipt.started):
            uses.append(Use(sent, receipt.started, receipt.ended, amounts[limit.unit]))
    return uses


def periods(limit: Limit) -> Iterator[tuple[float, float, int]]:
    """Yields the period in which each value applied alone, and the whole run with the highest value."""
    ends = [setting.started for setting in limit.settings[1:]] + [math.inf]
    for setting, end in zip(limit.settings, ends, strict=True):
        # A total also covers everything that was used before it was raised.
        yield 0 if limit.kind == "total" else setting.ended + plan.CHANGE_SECONDS, end, setting.value
    if len(limit.settings) > 1 and limit.kind != "total":
        yield 0, math.inf, max(setting.value for setting in limit.settings)


def rate_excess(uses: list[Use], rate: int, burst: int) -> float:
    """Returns the most by which a window exceeds the rate plus the burst.

    A window counts only the requests that were both sent and received in it, so delays cannot cause a false alarm.
    """
    received = [use.received for use in uses]
    first = min((use.sent for use in uses), default=0)
    excess = float(-burst)
    for start in (use.sent for use in uses):
        end = len(uses) if start == first else bisect.bisect(received, start + WINDOW_SECONDS)
        total = 0
        for use in uses[bisect.bisect_left(received, start) : end]:
            total += use.amount if use.sent >= start else 0
            excess = max(excess, total - burst - rate * (use.received - start + SEND_WITHIN_SECONDS))
    return excess


def peak(uses: list[Use]) -> int:
    changes = sorted([(use.received, 1) for use in uses] + [(use.ended, -1) for use in uses])
    return max(itertools.accumulate(change for _, change in changes), default=0)


def measure(evidence: Evidence, limit: Limit) -> Iterator[tuple[int, float, float]]:
    """Yields each period's value, the excess over that value, and the share of it that was used."""
    all_uses = uses_of(evidence, limit)
    for start, end, value in periods(limit):
        uses = [use for use in all_uses if use.sent >= start and use.received <= end]
        total = sum(use.amount for use in uses)
        if limit.kind == "rate":
            seconds = min(end, evidence.ended) - max(start, evidence.started)
            yield value, rate_excess(uses, value, limit.burst or value), total / (value * seconds)
        else:
            used = peak(uses) if limit.kind == "concurrency" else total
            yield value, used - value, used / value


def describe(evidence: Evidence) -> Iterator[str]:
    for limit in evidence.limits.values():
        shares = [share for _, _, share in measure(evidence, limit)][: len(limit.settings)]
        yield f"{limit.name}: {min(shares):.0%} to {max(shares):.0%} used, with {len(shares) - 1} changes"


def not_exceeded(evidence: Evidence) -> Results:
    for limit in evidence.limits.values():
        if not uses_of(evidence, limit):
            yield f"{limit.name}: the providers received no requests"
        for value, excess, _ in measure(evidence, limit):
            yield f"{limit.name} of {value:,} was exceeded by {excess:,.1f} {limit.unit}" if excess > 0 else OK


def reached(evidence: Evidence) -> Results:
    """Each value of each limit was used, so rejections cannot hide an outage, and the callers were rejected."""
    for limit in evidence.limits.values():
        for value, _, share in itertools.islice(measure(evidence, limit), len(limit.settings)):
            yield OK if share >= USED_SHARE_MIN[limit.kind] else f"{limit.name} of {value:,} was only {share:.0%} used"
        if not limit.diverts:
            callers = limit.callers or ("flood",)
            rejected = (r for r in evidence.requests if r.status == 429 and r.caller in callers)
            is_rejected = any(is_in_month(evidence, limit, r.started, r.ended) for r in rejected)
            yield OK if is_rejected else f"{limit.name} never rejected a request"


def agent_receipts(evidence: Evidence, run: AgentRun) -> list[Receipt]:
    """Only one agent runs at a time, and only agents use these models."""
    models = ("claude-sonnet-5-5", "gpt")
    return [r for r in evidence.receipts if r.model in models and run.started <= r.started <= run.ended]


def session_budgets(evidence: Evidence) -> Results:
    """The provider's response names each tool call that it requests, so a call can be traced to its agent run."""
    for run in evidence.agent_runs:
        if run.task == "tools":
            receipts = agent_receipts(evidence, run)
            texts = [f'"{receipt.tool_call}"' for receipt in receipts if receipt.tool_call]
            calls = sum(text in call.text for call in evidence.tool_calls for text in texts)
            spent = sum(receipt.cost for receipt in receipts) + calls * plan.TOOL_PRICE
            # A request can reserve the whole session budget, which is charged if its node is killed.
            may_end_early = bool(run.error or evidence.faults_during("kill", run.started, run.ended))
            is_within = spent <= plan.SESSION_BUDGET and (calls > 0 or may_end_early)
            yield OK if is_within else f"{run.agent} spent {spent:,} of {plan.SESSION_BUDGET:,} with {calls} tool calls"


def bill_again(evidence: Evidence, name: str) -> None:
    limit = evidence.limits[name]
    numbers = {request.number for request in evidence.requests if request.caller in limit.callers}
    evidence.receipts += 2 * [receipt for receipt in evidence.receipts if receipt.number in numbers]
    evidence.receipts.sort(key=lambda receipt: receipt.started)


def triple_the_request_rate(evidence: Evidence) -> None:
    bill_again(evidence, "key requests per second")


def triple_the_token_rate(evidence: Evidence) -> None:
    bill_again(evidence, "team tokens")


def triple_the_concurrency(evidence: Evidence) -> None:
    bill_again(evidence, "key concurrency")


def exceed_a_budget_by_one(evidence: Evidence) -> None:
    limit = evidence.limits["team budget"]
    limit.settings[0].value = sum(use.amount for use in uses_of(evidence, limit)) - 1


def spend_both_months_in_one(evidence: Evidence) -> None:
    evidence.month_end = evidence.ended


def drop_most_receipts(evidence: Evidence) -> None:
    evidence.receipts = evidence.receipts[::4]


def drop_the_rejections(evidence: Evidence) -> None:
    evidence.requests = [request for request in evidence.requests if request.status != 429]


def repeat_the_tool_calls(evidence: Evidence) -> None:
    evidence.tool_calls *= 5


CHECKS = [
    Check(
        "No limit or budget was exceeded at the providers",
        not_exceeded,
        (
            triple_the_request_rate,
            triple_the_token_rate,
            triple_the_concurrency,
            exceed_a_budget_by_one,
            spend_both_months_in_one,
        ),
    ),
    Check("Every limit was reached", reached, (drop_most_receipts, drop_the_rejections)),
    Check("No agent run exceeded its session budget", session_budgets, (repeat_the_tool_calls,)),
]
