"""Judges the traffic of a finished upgrade with the soak test's checks, and adds those that concern the upgrade."""

import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import checks
from deployment import NODES
from load import BATCH_LINES, REQUEST_NANO_USD, Load


def usage_records(load: Load, key_ids: set[str]) -> list[Any]:
    return [record for record in load.cluster.read(1, "/usage?format=json") if record["key_id"] in key_ids]


def observations(load: Load) -> checks.Run:
    cluster = load.cluster
    usage = usage_records(load, {key.id for key in load.keys})
    seconds = max(request.started for request in load.requests) - load.started
    return checks.Run(seconds, load.keys, load.requests, cluster.services.receipts, [], load.destinations, usage)


def check_coverage(run: checks.Run) -> Iterator[str]:
    """Both builds of every node served requests."""
    served = {run.nodes[request.number] for request in run.requests if request.outcome == "served"}
    expected = {f"node {node} ({build} build)" for node in NODES for build in ("previous", "current")}
    for destination in sorted(expected - served):
        yield f"{destination} served no request"


def check_budgets(load: Load, run: checks.Run) -> Iterator[str]:
    """The spend at the provider stayed within the budget that applied at each time."""
    for until, budget in [*load.budgets, (time.monotonic(), load.budgeted.budget_nano_usd or 0)]:
        spend = REQUEST_NANO_USD * sum(receipt.started < until for receipt in run.receipts_for(load.budgeted))
        if spend > budget:
            yield f"{spend:,} nano-USD were spent after {until - load.started:.0f} s with a budget of {budget:,}"


def check_counters(load: Load, run: checks.Run) -> Iterator[str]:
    """The lifetime counters equal what the provider served."""
    for key in load.keys:
        receipts = run.receipts_for(key)
        tokens = sum(receipt.input_tokens + receipt.output_tokens for receipt in receipts)
        served = {"tokens_total": tokens, "budget_total_nano_usd": REQUEST_NANO_USD * len(receipts)}
        for quota in load.cluster.read(1, f"/quotas/key:{key.name}")["quotas"]:
            if quota["used"] != served[quota["quota"]]:
                yield f"key {key.name}: {quota['quota']} is {quota['used']:,} instead of {served[quota['quota']]:,}"


def check_batch(load: Load, results: list[Any]) -> Iterator[str]:
    """Each line reached the provider once, has one result and has one usage record."""
    if [result["custom_id"] for result in results] != [str(line) for line in range(BATCH_LINES)]:
        yield f"the {len(results)} results are not the batch's {BATCH_LINES} lines in order"
    for result in results:
        if result["response"]["body"]["choices"][0]["message"]["content"] != f"batch line {result['custom_id']}":
            yield f"wrong result: {result}"
    received = Counter(load.cluster.services.batch_lines)
    for line in range(BATCH_LINES):
        if received[line] != 1:
            yield f"the provider received line {line} {received[line]} times"
    key_id = load.cluster.read(1, "/keys/batch")["id"]
    records = [record for record in usage_records(load, {key_id}) if record["charged_tokens"]]
    if len(records) != BATCH_LINES:
        yield f"the batch has {len(records)} usage records"
