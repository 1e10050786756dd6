"""Checks that allowed traffic was served and routed correctly, from what the clients saw."""

import re
from collections import Counter
from collections.abc import Iterator

import faults
import plan
from check import OK, Check, Results, equal
from evidence import Evidence, Request

# A queued request is shed after at most this time.
SHED_SECONDS = 2
KINDS: tuple[str, ...] = ("chat", "messages", "cache", "tool", "storage", "batch line", "sign-in", "response")
KINDS += ("file in a prompt", "previous response", "conversation in a prompt", "canceled stream")


def was_on_killed_node(evidence: Evidence, request: Request) -> bool:
    kills = evidence.faults_during("kill", request.started, request.ended)
    return any(kill.node == request.node or request.kind == "sign-in" for kill in kills)


def was_deactivated(evidence: Evidence, request: Request) -> bool:
    periods = zip(evidence.faults_of("deactivate"), evidence.faults_of("reactivate"), strict=True)
    overlaps = any(off.started <= request.ended and request.started <= on.ended for off, on in periods)
    return overlaps and request.caller in plan.EMPLOYEE_CALLERS


def outcome(evidence: Evidence, request: Request) -> str:
    """Returns `served`, the documented reason why the request was not served, or `failed`."""
    if request.kind == "unsent":
        return "not sent"
    if not request.error:
        return "served"
    if request.protected == "blocked" and re.search("firewall_blocked|codename", request.error):
        return "blocked by a guardrail"
    if request.status == 429 and evidence.callers[request.caller].is_limited:
        return "rejected by a limit"
    if request.status in (401, 403) and was_deactivated(evidence, request):
        return "sent by a deactivated user"
    if (request.model, request.status) == ("listed", 404) and evidence.faults_during("retire", 0, request.ended):
        return "sent to the retired model"
    is_shed = request.status in (503, 529) and "overloaded" in request.error
    if is_shed and evidence.faults_during("burst", request.started - SHED_SECONDS, request.ended):
        return "shed during a burst"
    if (request.status == 0 or request.kind == "sign-in") and was_on_killed_node(evidence, request):
        return "in flight on a killed node"
    # These requests need the database, and their data can be among the commits that the standby never received.
    if request.depends_since and evidence.faults_during("failover", request.depends_since, request.ended):
        return "needed data during the failover"
    return "failed"


def describe(evidence: Evidence) -> Iterator[str]:
    counts = Counter(outcome(evidence, request) for request in evidence.requests)
    yield "requests: " + ", ".join(f"{count:,} {name}" for name, count in counts.most_common())


def served(evidence: Evidence) -> Results:
    for request in evidence.requests:
        at = request.started - evidence.started
        yield f"at {at:.0f} s: {request}" if outcome(evidence, request) == "failed" else OK


def agents_finished(evidence: Evidence) -> Results:
    """An agent retries its model calls, so its run must succeed even if a node is killed."""
    for run in evidence.agent_runs:
        yield f"at {run.started - evidence.started:.0f} s: {run}" if run.error else OK


def routed(evidence: Evidence) -> Results:
    """Each response came from the model that the aliases, rules and fallbacks select."""
    receipts = {receipt.id: receipt for receipt in evidence.receipts}
    applies = [fault for fault in evidence.faults if fault.kind == "apply"]
    for request in evidence.requests:
        if not request.receipt:
            continue
        expected = {request.model}
        if request.model == "best":
            before = sum(apply.ended + plan.CHANGE_SECONDS < request.started for apply in applies)
            after = sum(apply.started < request.ended for apply in applies)
            expected = {plan.APPLIED[count % len(plan.APPLIED)][1] for count in (before, after)}
        elif request.model == "stable":
            moves = evidence.faults_of("move_alias")
            is_done = any(move.ended + plan.CHANGE_SECONDS < request.started for move in moves)
            has_started = any(move.started < request.ended for move in moves)
            expected = {"chat-mini" if is_moved else "listed" for is_moved in (is_done, has_started)}
        elif request.is_cheap:
            expected = {"chat-mini"}
        elif request.model == "flaky" or request.caller == "team-budget":
            expected.add("chat-mini")
        model = receipts[request.receipt].model if request.receipt in receipts else "no provider"
        yield OK if model in expected else f"served by {model} instead of {expected}: {request}"


def exercised(evidence: Evidence) -> Results:
    """Every fault was injected, and every feature worked. Each type of request also worked after the failover."""
    failover = max((fault.ended for fault in evidence.faults if fault.kind == "failover"), default=0)
    done = [request for request in evidence.requests if not request.error]
    models = {receipt.id: receipt.target for receipt in evidence.receipts}
    routes = {(request.model, models.get(request.receipt)) for request in done}
    seen = {f"fault {fault.kind}" for fault in evidence.faults}
    seen |= {f"{request.kind} after the failover" for request in done if request.started > failover}
    seen |= {f"caller {request.caller}" for request in done}
    seen |= {f"rule {rule}" for request in done for rule in request.rule.split(",")}
    seen |= {f"{model} on {target}" for model, target in routes}
    seen |= {f"{run.agent} with the task {run.task}" for run in evidence.agent_runs if not run.error}
    seen |= {"a cache hit" for request in done if request.is_cache_hit}

    expected = [f"fault {kind}" for kind in faults.KINDS] + [f"{kind} after the failover" for kind in KINDS]
    expected += [f"caller {name}" for name in evidence.callers if not name.startswith(("agent", "flood"))]
    expected += [f"rule {rule}" for rule in ("save-budget", "cheap-tag", "provisioned-first")]
    expected += [
        "chat on provisioned",
        "chat on on-demand",
        "flaky on flaky",
        "flaky on chat-mini",
        "best on chat-mini",
        "stable on listed",
        "stable on chat-mini",
    ]
    expected += [f"{agent} with the task {task}" for agent in ("claude", "codex") for task in ("file", "tools")]
    for item in (*expected, "a cache hit"):
        yield OK if item in seen else f"missing: {item}"


def no_panics(evidence: Evidence) -> Results:
    for line in evidence.reports.server_logs:
        yield equal(line, "panicked" in line, False)


def fail_a_request(evidence: Evidence) -> None:
    request = next(r for r in evidence.requests if not r.error and r.caller == "search" and r.kind == "chat")
    request.status = 429
    request.error = "corrupted"


def disconnect_before_any_kill(evidence: Evidence) -> None:
    request = next(r for r in evidence.requests if not r.error and r.kind == "chat")
    request.status = 0
    request.error = "corrupted"


def fail_an_agent(evidence: Evidence) -> None:
    evidence.agent_runs[0].error = "corrupted"


def ignore_the_alias_change(evidence: Evidence) -> None:
    evidence.faults = [fault for fault in evidence.faults if fault.kind != "apply"]


def ignore_the_alias_move(evidence: Evidence) -> None:
    evidence.faults.remove(evidence.faults_of("move_alias")[0])


def skip_the_failover(evidence: Evidence) -> None:
    evidence.faults = [fault for fault in evidence.faults if fault.kind != "failover"]


def log_a_panic(evidence: Evidence) -> None:
    evidence.reports.server_logs.append("thread 'main' panicked")


CHECKS = [
    Check("Every fault and feature was exercised", exercised, (skip_the_failover,)),
    Check("Allowed requests were served", served, (fail_a_request, disconnect_before_any_kill)),
    Check("Coding agents completed their tasks", agents_finished, (fail_an_agent,)),
    Check("Aliases, rules and fallbacks chose the right model", routed, (ignore_the_alias_change, ignore_the_alias_move)),
    Check("No node panicked", no_panics, (log_a_panic,)),
]
