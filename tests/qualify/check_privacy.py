"""Checks that no team saw another team's data, and that protected text never left the gateway."""

from collections import defaultdict

import plan
import probes
from check import OK, Check, Results, equal
from evidence import Evidence

PROMPT_SURFACES = ("file in a prompt", "previous response", "conversation in a prompt")


def isolated(evidence: Evidence) -> Results:
    for probe in evidence.probes:
        foreign = {team: text for team, text in probe.seen.items() if team != probe.viewer}
        yield f"team {probe.viewer} got {probe.status} for {probe.path} with {foreign}" if foreign else OK


def probes_worked(evidence: Evidence) -> Results:
    """On each surface, the owner saw its own data, and another team got a definite response."""
    controls = {probe.surface for probe in evidence.probes if probe.viewer == probe.owner and probe.owner in probe.seen}
    tried = {probe.surface for probe in evidence.probes if probe.viewer != probe.owner and 200 <= probe.status < 500}
    for surface in (*(path for _, path in probes.SURFACES), *PROMPT_SURFACES):
        yield OK if surface in controls else f"{surface} never showed a team its own data"
        yield OK if surface in tried else f"{surface} was never tried by another team"
    # An expired session would hide everything.
    for probe in evidence.probes:
        if probe.status == 401:
            yield f"team {probe.viewer} was not signed in for {probe.path}"


def responses_isolated(evidence: Evidence) -> Results:
    """The providers quote the canaries of each prompt. A cached response quotes the receipt of its first request."""
    teams_by_receipt = defaultdict(set)
    for request in evidence.requests:
        team = evidence.teams[evidence.callers[request.caller].team]
        if request.receipt:
            teams_by_receipt[request.receipt].add(team.name)
        if request.canaries:
            yield equal(f"canaries in the response to {request}", set(request.canaries), {team.canary})
    for receipt, teams in teams_by_receipt.items():
        yield OK if len(teams) == 1 else f"the teams {sorted(teams)} all got the response with receipt {receipt}"


def protected(evidence: Evidence) -> Results:
    """The providers and MCP servers search everything that they receive for the protected values."""
    receipts = {receipt.id: receipt for receipt in evidence.receipts}
    numbers = {receipt.number for receipt in evidence.receipts}
    for receipt in evidence.receipts:
        yield f"a provider received {receipt}" if receipt.protected else OK
    for call in evidence.tool_calls:
        yield f"an MCP server received {call}" if plan.PROTECTED.search(call.text) else OK

    # The protected values were really sent on each route: a placeholder arrived instead, or nothing did.
    redacted = {r.kind for r in evidence.requests if r.receipt in receipts and receipts[r.receipt].placeholders}
    redacted |= {receipt.model for receipt in evidence.receipts if receipt.placeholders}
    redacted |= {"tool" for call in evidence.tool_calls if plan.PLACEHOLDER.search(call.text)}
    for route in ("chat", "messages", "batch line", "tool", "response", "claude-sonnet-5-5", "gpt", *PROMPT_SURFACES):
        yield OK if route in redacted else f"no placeholder arrived for: {route}"
    blocked = [request for request in evidence.requests if request.protected == "blocked"]
    yield OK if blocked else "no request contained the blocked term"
    for request in blocked:
        yield OK if request.error and request.number not in numbers else f"not blocked: {request}"


def leak_to_a_viewer(evidence: Evidence) -> None:
    probe = next(probe for probe in evidence.probes if probe.viewer != probe.owner)
    probe.seen[probe.owner] = "corrupted"


def blind_a_probe(evidence: Evidence) -> None:
    for probe in evidence.probes:
        if probe.surface == "/v1/files":
            probe.seen.clear()


def share_a_cache_entry(evidence: Evidence) -> None:
    hit = next(request for request in evidence.requests if request.is_cache_hit and request.receipt)
    next(r for r in evidence.requests if r.kind == "cache" and r.caller != hit.caller).receipt = hit.receipt


def swap_a_response(evidence: Evidence) -> None:
    next(r for r in evidence.requests if r.caller == "search").canaries = (evidence.teams["legal"].canary,)


def leak_to_a_provider(evidence: Evidence) -> None:
    evidence.receipts[0].protected.append(plan.REDACTED_EMAIL)


def leak_to_a_tool(evidence: Evidence) -> None:
    evidence.tool_calls[0].text += plan.REDACTED_CARD


def forward_a_blocked_request(evidence: Evidence) -> None:
    evidence.receipts[0].number = next(r.number for r in evidence.requests if r.protected == "blocked")


CHECKS = [
    Check("No probe returned another team's data", isolated, (leak_to_a_viewer,)),
    Check("Every probe could see data", probes_worked, (blind_a_probe,)),
    Check(
        "No response or cache entry reached another team", responses_isolated, (share_a_cache_entry, swap_a_response)
    ),
    Check(
        "Protected text reached no provider or MCP server",
        protected,
        (leak_to_a_provider, leak_to_a_tool, forward_a_blocked_request),
    ),
]
