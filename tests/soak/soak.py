"""The soak test: a cluster serves SDK traffic across realistic network distances while its leader is killed twice.

    OpenAI and Anthropic SDKs -> HAProxy -> three nodes, 30 ms apart, with mutual TLS
        -> PostgreSQL with TLS and SCRAM, 30 ms away
        -> nginx with TLS, 150 ms away, over HTTP/1.1 and HTTP/2 -> llama.cpp and a scripted provider

Run it with `make soak`. It exits with 1 if a check fails, and then keeps its logs.
"""

import argparse
import asyncio
import dataclasses
import json
import re
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import checks
from deployment import NODES, Deployment
from harness.waiting import WaitTimeout, wait_for
from provider import SCRIPTED_INPUT_TOKENS
from records import NANO_USD_PER_TOKEN, Key, Kill, Receipt, Request
from traffic import OUTPUT_TOKENS, Client

PROGRESS_SECONDS = 30
DOWNTIME_SECONDS = 10
VIOLATIONS_SHOWN = 10


def plan_keys(seconds: float) -> list[Key]:
    """Plans about 10 requests per second. The small budget runs out after the second kill."""
    request_cost = (SCRIPTED_INPUT_TOKENS + OUTPUT_TOKENS) * NANO_USD_PER_TOKEN
    return [
        Key("volume", "scripted", 3, rps=100, budget_nano_usd=10**12),
        Key("llama", "llama", 1, rps=100),
        Key("rate", "scripted", 3, rps=2, is_overloaded=True),
        Key("concurrency", "scripted", 2, concurrency=2, is_overloaded=True),
        Key("budget", "scripted", 1, budget_nano_usd=int(0.7 * seconds) * request_cost, is_overloaded=True),
    ]


def create_key(deployment: Deployment, key: Key) -> None:
    limits = {"rps": key.rps, "concurrency": key.concurrency, "budget_total_nano_usd": key.budget_nano_usd}
    created = deployment.admin("/keys", {"name": key.name} | {name: limit for name, limit in limits.items() if limit})
    key.id = created["id"]
    key.secret = created["key"]


def kill_leader(deployment: Deployment) -> Kill:
    """Kills the leader, waits for a new one, and restarts the killed node."""
    leader = deployment.leader()
    if leader is None:
        raise RuntimeError("the nodes do not agree on a leader, although none is down")
    started = time.monotonic()
    deployment.kill(f"node{leader}")
    kill = Kill(leader, started, time.monotonic())
    wait_for("a new leader", deployment.leader)
    print(f"killed the leader, node {leader}; a new leader was seen after {time.monotonic() - started:.1f} s")
    time.sleep(DOWNTIME_SECONDS)
    deployment.start_node(leader)
    deployment.wait_until_ready(leader)
    print(f"node {leader} is ready again")
    return kill


def summarize(requests: list[Request]) -> str:
    outcomes = Counter(request.outcome for request in requests if request.ended)
    summary = f"{outcomes['served']:,} served, {outcomes['rejected']:,} rejected, {outcomes['failed']:,} failed"
    latencies = [request.ended - request.started for request in requests if request.outcome == "served"]
    if latencies:
        summary += f"; latency p50 {statistics.median(latencies):.2f} s, max {max(latencies):.2f} s"
    return summary


async def drive(deployment: Deployment, keys: list[Key], seconds: float) -> tuple[list[Request], list[Kill]]:
    """Sends the traffic, and kills the leader after 30% and 60% of the time."""
    requests: list[Request] = []
    kills: list[Kill] = []
    clients = [Client(f"http://127.0.0.1:{deployment.port('haproxy')}", key, requests) for key in keys]
    started = time.monotonic()

    async def report_progress() -> None:
        while True:
            await asyncio.sleep(PROGRESS_SECONDS)
            print(f"{(time.monotonic() - started) / 60:4.1f} min: {summarize(requests)}")
            if exited := deployment.exited():
                raise RuntimeError(f"exited unexpectedly: {', '.join(exited)}")

    async with asyncio.TaskGroup() as tasks:
        progress = tasks.create_task(report_progress())
        traffic = [tasks.create_task(client.run(started + seconds)) for client in clients]
        for share in (0.3, 0.6):
            await asyncio.sleep(started + share * seconds - time.monotonic())
            kills.append(await asyncio.to_thread(kill_leader, deployment))
        await asyncio.wait(traffic)
        progress.cancel()
    return requests, kills


def check_ledger(deployment: Deployment) -> Iterator[str]:
    """The gateway's own comparison of usage records with its budget counters finds no difference."""
    try:
        wait_for("usage records", lambda: deployment.admin("/usage/verify")["agree"], seconds=30)
    except WaitTimeout:
        yield json.dumps(deployment.admin("/usage/verify"))


def check_logs(deployment: Deployment) -> Iterator[str]:
    """No node panicked or treated the database as down."""
    down = "is unavailable|is not responding|did not respond|connection timed out"
    for node in NODES:
        for line in (deployment.folder / f"node{node}.log").read_text().splitlines():
            if re.search(f"panicked|(key store|database) ({down})", line):
                yield f"node {node}: {line}"


def soak(deployment: Deployment, seconds: float) -> bool:
    """Runs the scenario, prints the result of each check, and returns whether all passed."""
    keys = plan_keys(seconds)
    for key in keys:
        create_key(deployment, key)
    requests, kills = asyncio.run(drive(deployment, keys, seconds))
    # Keys without a budget are not covered by the ledger check, so their last records get time to be shipped.
    time.sleep(5)
    ledger_violations = list(check_ledger(deployment))

    folder = deployment.folder
    receipts = [Receipt(**json.loads(line)) for line in (folder / "receipts.jsonl").read_text().splitlines()]
    routed = re.findall(r"^request (\d+) (\S+)", (folder / "haproxy.log").read_text(), re.MULTILINE)
    nodes = {int(number): node for number, node in routed}
    run = checks.Run(seconds, keys, requests, receipts, kills, nodes, deployment.admin("/usage?format=json"))
    (folder / "run.json").write_text(json.dumps(dataclasses.asdict(run)))

    for key in keys:
        print(f"key {key.name}: {summarize([request for request in requests if request.key == key.name])}")
    print(f"total: {summarize(requests)}; {len(receipts):,} provider requests, {len(run.usage):,} usage records")
    results = {
        "every route was exercised": list(checks.check_coverage(run)),
        "only requests in flight on a killed node failed": list(checks.check_failures(run)),
        "limits admitted and rejected requests, and none was exceeded": list(checks.check_limits(run)),
        "usage records match what the providers received": list(checks.check_usage(run)),
        "usage records match the budget counters": ledger_violations,
        "no node panicked or treated the database as down": list(check_logs(deployment)),
    }
    for claim, violations in results.items():
        print(f"FAIL {claim} ({len(violations):,} violations)" if violations else f"ok   {claim}")
        for violation in violations[:VIOLATIONS_SHOWN]:
            print(f"       {violation}")
    return not any(results.values())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="folder that contains gatewayd")
    parser.add_argument("--minutes", type=float, required=True, help="duration of the traffic, at least 2")
    parser.add_argument("--llama-server", type=Path, required=True)
    parser.add_argument("--llama-model", type=Path, required=True)
    arguments = parser.parse_args()
    if arguments.minutes < 2:
        parser.error("--minutes must be at least 2, to leave time for two kills and restarts")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    folder = Path(tempfile.mkdtemp(prefix="soak-"))
    # PostgreSQL may run as another user.
    folder.chmod(0o711)
    # A copy keeps a concurrent build from changing the binary between restarts.
    deployment = Deployment(folder, Path(shutil.copy(arguments.bin / "gatewayd", folder)))
    print(f"starting the deployment in {folder}")
    try:
        deployment.start(arguments.llama_server.resolve(), arguments.llama_model.resolve())
        print(f"sending traffic for {arguments.minutes:g} minutes")
        passed = soak(deployment, 60 * arguments.minutes)
    finally:
        deployment.stop()
        deployment.gatewayd.unlink()
    if not passed:
        print(f"FAILED. Logs and observations (run.json) are in {folder}")
        return 1
    shutil.rmtree(folder)
    print("PASSED")
    return 0


if __name__ == "__main__":
    sys.exit(main())
