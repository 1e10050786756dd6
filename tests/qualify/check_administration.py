"""Checks that each administrative change took effect, and that traffic met the state before and after the change."""

import math

import plan
from check import OK, Check, Results, equal
from check_charges import match, request_of
from deployment import NODES
from evidence import Evidence

EXPECTED = {
    "unused invitation": 200,
    "used invitation": 404,
    "approval by a sibling team's lead": 403,
    "approvals by the parent team's lead": [200] * len(NODES),
    "approval after the month end": 409,
    "budget requests": ["expired", "approved"],
    "MCP token outside MCP": 401,
    "prices that need approval": {"groq/listed"},
    "key in the retirement warning": True,
    "alias prevents the deletion": True,
    "final members": list(plan.NEW_NODES),
}


def responses(evidence: Evidence) -> Results:
    for subject, expected in EXPECTED.items():
        yield equal(subject, evidence.observed.get(subject), expected)


def deactivations(evidence: Evidence) -> Results:
    """Every node rejected the user's API key and MCP token, and accepted both again after the reactivation."""
    billed = {receipt.request_id for receipt in evidence.receipts} | {call.request_id for call in evidence.tool_calls}
    for caller in plan.EMPLOYEE_CALLERS:
        requests = [request for request in evidence.requests if request.caller == caller]
        for off, on in zip(evidence.faults_of("deactivate"), evidence.faults_of("reactivate"), strict=True):
            during = [request for request in requests if off.ended <= request.started and request.ended <= on.started]
            yield equal(f"nodes that {caller} tried after {off}", len({r.node for r in during}), len(NODES))
            for request in during:
                is_stopped = request.status in (401, 403) and request.id not in billed
                yield OK if is_stopped else f"a deactivated user sent {request}"
            is_restored = any(request.started > on.ended and not request.error for request in requests)
            yield OK if is_restored else f"{caller} was not served after {on}"


def replacements(evidence: Evidence) -> Results:
    """Credentials and limits from the first nodes still worked when none of those nodes was left."""
    replaced = evidence.faults_of("replace_node")
    yield equal("replaced nodes", tuple(fault.node for fault in replaced), NODES)
    last = max((fault.ended for fault in replaced), default=math.inf)
    later = {(request.caller, request.node, request.status) for request in evidence.requests if request.started > last}
    for node in plan.NEW_NODES:
        for caller, status in (("search", 200), ("employee", 200), ("MCP client", 200), ("invited", 429)):
            yield OK if (caller, node, status) in later else f"node {node} never returned {status} to {caller}"


def catalog(evidence: Evidence) -> Results:
    """Each list price was charged. After the retirement, the model was rejected and its alias was still served."""
    records = [record for record in evidence.reports.usage if record["pool"] == "listed" and record["status"] == "ok"]
    factors = {r["cost_nano_usd"] / plan.cost("listed", r["prompt_tokens"], r["completion_tokens"]) for r in records}
    yield equal("charged multiples of the base price", factors, set(plan.LIST_FACTORS))
    retired = min((fault.ended for fault in evidence.faults_of("retire_model")), default=math.inf) + plan.CHANGE_SECONDS
    later = [request for request in evidence.requests if request.started > retired]
    for model, status in (("listed", 404), ("stable", 200)):
        nodes = {request.node for request in later if (request.model, request.status) == (model, status)}
        yield equal(f"nodes that returned {status} for {model}", len(nodes), len(NODES))
    numbers = {request.number for request in later}
    for receipt in evidence.receipts:
        if receipt.model == "listed":
            yield f"the retired model received {receipt}" if receipt.number in numbers else OK


def cancellations(evidence: Evidence) -> Results:
    """On every node, a client left while the provider was still generating, and was charged for the whole response."""
    canceled = {r.number: r for r in evidence.requests if r.kind == "canceled stream" and not r.error}
    outcomes = {entry["id"]: entry["outcome"] for entry in evidence.reports.log}
    nodes = set()
    for receipt, record in match(evidence)[0]:
        request = canceled.get(receipt.number)
        if request and record and record["status"] == "cut" and request.ended < receipt.ended:
            nodes.add(request.node)
            actual = (record["cost_nano_usd"], record["incomplete"], outcomes.get(request_of(record)))
            yield equal(f"cost, mark and outcome of {request}", actual, (receipt.cost, None, "canceled"))
    yield equal("nodes with a canceled stream", nodes, {*NODES, *plan.NEW_NODES})


def approve_an_expired_request(evidence: Evidence) -> None:
    evidence.observed["approval after the month end"] = 200


def serve_a_deactivated_user(evidence: Evidence) -> None:
    since = evidence.faults_of("deactivate")[0].ended
    next(r for r in evidence.requests if r.caller == "MCP client" and r.started > since).status = 200


def silence_the_mcp_client(evidence: Evidence) -> None:
    evidence.requests = [request for request in evidence.requests if request.caller != "MCP client"]


def keep_a_node(evidence: Evidence) -> None:
    evidence.faults.remove(evidence.faults_of("replace_node")[0])


def skip_a_list_price(evidence: Evidence) -> None:
    changed = evidence.list_factors[1].ended
    evidence.reports.usage = [record for record in evidence.reports.usage if evidence.start_of(record) > changed]


def call_the_retired_model(evidence: Evidence) -> None:
    next(r for r in evidence.receipts if r.model == "listed").number = evidence.requests[-1].number


def refund_the_canceled_streams(evidence: Evidence) -> None:
    for record in evidence.reports.usage:
        if record["status"] == "cut":
            record["cost_nano_usd"] = 0


def cancel_after_the_end(evidence: Evidence) -> None:
    for request in evidence.requests:
        request.ended = math.inf


CHECKS = [
    Check("Invitations, approvals and other changes got the right responses", responses, (approve_an_expired_request,)),
    Check("SCIM stopped and restored a user's access", deactivations, (serve_a_deactivated_user, silence_the_mcp_client)),
    Check("Every node was replaced", replacements, (keep_a_node, silence_the_mcp_client)),
    Check("Catalog updates and the retirement took effect", catalog, (skip_a_list_price, call_the_retired_model)),
    Check("Canceled streams cost their bill", cancellations, (refund_the_canceled_streams, cancel_after_the_end)),
]
