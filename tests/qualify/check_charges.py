"""Matches each line of the providers' bill and each tool call with exactly one usage record. There is no tolerance.

The manual allows two differences. A health check is billed, but has no usage record (docs/reference/routing.md, "Target
health"). Each one must be small, must contain no client's prompt, and must follow a separate failure of its target.

The other difference is in docs/reference/accounting.md, "Failed requests". If a node is killed, each
attempt that it had admitted but not completed is recorded as `lost`, and is charged the full amount that it reserved.
The provider may or may not have received such an attempt. Each `lost` record must therefore meet all of these conditions:

- It started on a node shortly before that node was killed, and its client did not get a complete response.
- It is charged exactly its reserved tokens, at its model's prices. A tool call is charged its price.
- It matches at most one line of the bill, and is charged at least as much as that line.
"""

from collections import Counter, defaultdict

import plan
from check import OK, Check, Results, equal
from evidence import Evidence, Json, Receipt

# No provider response takes longer than this, even on a busy machine.
IN_FLIGHT_SECONDS = 10
# An attempt reaches the provider within this time.
ARRIVAL_SECONDS = 0.5
HEALTH_CHECK_TOKENS = 16
CACHE = "answer-cache"


def request_of(record: Json) -> str:
    return str(record["request_id"]).split(".")[0]


def is_tool(record: Json) -> bool:
    return str(record["model"]).startswith("mcp:")


def match(evidence: Evidence) -> tuple[list[tuple[Receipt, Json | None]], list[Json]]:
    """Returns each receipt with its usage record, and the remaining records. A lost attempt has no provider ID."""
    unmatched = defaultdict(list)
    for record in evidence.reports.usage:
        if not is_tool(record):
            unmatched[record["provider_request_id"] or (request_of(record), record["provider"])].append(record)
    pairs: list[tuple[Receipt, Json | None]] = []
    for receipt in evidence.receipts:
        if receipt.is_health_check:
            continue
        candidates = unmatched[receipt.id] or unmatched[receipt.request_id, receipt.target]
        pairs.append((receipt, candidates.pop() if candidates else None))
    remaining = [record for records in unmatched.values() for record in records]
    return [(receipt, record or take_lost_line(evidence, receipt, remaining)) for receipt, record in pairs], remaining


def take_lost_line(evidence: Evidence, receipt: Receipt, remaining: list[Json]) -> Json | None:
    """Batch lines are not traced, so a lost attempt is identified by its key, its target and its start time."""
    line = next((r for r in evidence.requests if r.number == receipt.number and r.kind == "batch line"), None)
    if line is None:
        return None
    expected = ("lost", evidence.callers[line.caller].key_id, receipt.target)
    for record in remaining:
        delay = receipt.started - evidence.start_of(record)
        if (record["status"], record["key_id"], record["provider"]) == expected and 0 <= delay <= ARRIVAL_SECONDS:
            remaining.remove(record)
            return record
    return None


def bill(evidence: Evidence) -> Results:
    pairs, remaining = match(evidence)
    canceled = {request.number for request in evidence.requests if request.kind == "canceled stream"}
    for receipt, record in pairs:
        if record is None:
            yield f"no usage record for {receipt}"
        elif record["status"] == "lost":
            yield OK if record["cost_nano_usd"] >= receipt.cost else f"{record} is charged less than {receipt}"
        else:
            is_cut = receipt.number in canceled and record["status"] == "cut"
            expected = {
                "status": "cut" if is_cut else "ok" if receipt.status == 200 else "failed",
                "provider": receipt.target,
                "prompt_tokens": receipt.input_tokens,
                "completion_tokens": receipt.output_tokens,
                "charged_tokens": receipt.input_tokens + receipt.output_tokens,
                "cost_nano_usd": receipt.cost,
            }
            yield equal(f"usage record {record['request_id']}", {name: record[name] for name in expected}, expected)
    hits = {
        request.id for request in evidence.requests if request.is_cache_hit or request.kind == "cache" and request.error
    }
    for record in remaining:
        if record["provider"] == CACHE:
            is_free_hit = record["cost_nano_usd"] == 0 and (request_of(record) in hits or "" in hits)
            yield OK if is_free_hit else f"no client saw a free cache hit for {record}"
        elif record["status"] != "lost":
            yield f"no provider billed {record}"


def health_checks(evidence: Evidence) -> Results:
    unchecked: Counter[str] = Counter()
    for receipt in evidence.receipts:
        if receipt.is_health_check:
            # A target that has never succeeded is also checked with an embedding, which generates no output tokens.
            limit = 0 if receipt.is_embedding else HEALTH_CHECK_TOKENS
            yield equal(f"prompt and limit of {receipt}", (receipt.number, receipt.max_tokens), (-1, limit))
            yield OK if unchecked[receipt.target] > 0 else f"no failure preceded {receipt}"
            unchecked[receipt.target] -= 1
        unchecked[receipt.target] += receipt.status != 200


def paid_by(evidence: Evidence, record: Json, name: str) -> str:
    caller = evidence.callers[name]
    actual = (record["key_id"], record["user_id"], record["team_id"])
    expected = (caller.key_id or record["key_id"], caller.user_id or record["user_id"], evidence.teams[caller.team].id)
    return equal(f"key, user and team of {record['request_id']}", actual, expected)


def tool_calls(evidence: Evidence) -> Results:
    ran = Counter((call.request_id, call.server) for call in evidence.tool_calls)
    recorded = defaultdict(list)
    for record in filter(is_tool, evidence.reports.usage):
        recorded[request_of(record), record["model"].removeprefix("mcp:").split("/")[0]].append(record)
    for call in ran.keys() | recorded.keys():
        costs = [record["cost_nano_usd"] for record in recorded[call]]
        yield equal(f"charges for the tool call {call}", costs, [plan.TOOL_PRICE])
        is_lost = any(record["status"] == "lost" for record in recorded[call])
        yield OK if ran[call] == 1 or (is_lost and not ran[call]) else f"the tool call {call} ran {ran[call]} times"
    for request in evidence.requests:
        if request.kind == "tool" and not request.error:
            records = [record for server in plan.MCP_SERVERS for record in recorded[request.id, server]]
            yield equal(f"number of charges for {request}", len(records), 1)
            yield from (paid_by(evidence, record, request.caller) for record in records)


def lost_attempts(evidence: Evidence) -> Results:
    nodes = {entry["id"]: entry["node"] for entry in evidence.reports.log}
    completed = {r.id for r in evidence.requests if not r.error and r.kind not in ("batch line", "canceled stream")}
    max_tokens = {id(record): receipt.max_tokens for receipt, record in match(evidence)[0]}
    for record in evidence.reports.usage:
        if record["status"] != "lost":
            continue
        started = evidence.start_of(record)
        kills = evidence.faults_during("kill", started, started + IN_FLIGHT_SECONDS)
        was_killed = any(kill.node == nodes.get(request_of(record)) for kill in kills)
        yield OK if was_killed else f"lost without a kill: {record}"
        yield OK if request_of(record) not in completed else f"lost, although the client got its response: {record}"
        if is_tool(record):
            continue
        yield equal(f"charged tokens of {record}", record["charged_tokens"], record["reserved_tokens"])
        model = record["pool"]
        if model in ("claude-sonnet-5-5", "gpt"):
            # The reservation of an agent's request depends on its session, so only its upper bound is known.
            most = plan.cost(model, record["reserved_tokens"], max(max_tokens.get(id(record), 0), 128_000))
            yield OK if record["cost_nano_usd"] <= most else f"charged more than it can reserve: {record}"
        else:
            output = max_tokens.get(id(record), plan.MAX_TOKENS)
            reserved = plan.cost(model, record["reserved_tokens"] - output, output)
            if model == "listed":
                reserved *= [factor.value for factor in evidence.list_factors if factor.started < started][-1]
            yield equal(f"cost of {record}", record["cost_nano_usd"], reserved)


def payers(evidence: Evidence) -> Results:
    """Each charge went to the key and the team of the client that sent the prompt."""
    requests = {request.number: request for request in evidence.requests}
    for receipt, record in match(evidence)[0]:
        if record and (request := requests.get(receipt.number)):
            yield paid_by(evidence, record, request.caller)


def first_record(evidence: Evidence, status: str = "ok", tool: bool = False) -> Json:
    usage = evidence.reports.usage
    return next(
        r
        for r in usage
        if r["status"] == status
        and is_tool(r) == tool
        and r["model"] not in ("gpt", "claude-sonnet-5-5")
        and r["cost_nano_usd"]
    )


def overcharge_by_one(evidence: Evidence) -> None:
    first_record(evidence)["cost_nano_usd"] += 1


def drop_a_record(evidence: Evidence) -> None:
    evidence.reports.usage.remove(first_record(evidence))


def repeat_a_record(evidence: Evidence) -> None:
    evidence.reports.usage.append(dict(first_record(evidence)))


def disguise_a_request(evidence: Evidence) -> None:
    next(receipt for receipt in evidence.receipts if receipt.target == "on-demand").is_health_check = True


def drop_a_tool_record(evidence: Evidence) -> None:
    evidence.reports.usage.remove(first_record(evidence, tool=True))


def overcharge_a_lost_attempt(evidence: Evidence) -> None:
    first_record(evidence, "lost")["cost_nano_usd"] += 1


def lose_without_a_kill(evidence: Evidence) -> None:
    first_record(evidence)["status"] = "lost"


def charge_another_team(evidence: Evidence) -> None:
    number = next(request.receipt for request in evidence.requests if request.receipt and request.kind == "chat")
    next(r for r in evidence.reports.usage if r["provider_request_id"] == number)["team_id"] = "corrupted"


CHECKS = [
    Check("Every charge matches the providers' bill", bill, (overcharge_by_one, drop_a_record, repeat_a_record)),
    Check("Health checks were small and followed failures", health_checks, (disguise_a_request,)),
    Check("Every tool call was charged once", tool_calls, (drop_a_tool_record,)),
    Check(
        "Attempts in flight at a kill were charged their reservation",
        lost_attempts,
        (overcharge_a_lost_attempt, lose_without_a_kill),
    ),
    Check("Every charge went to the right key and team", payers, (charge_another_team,)),
]
