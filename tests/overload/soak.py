"""Runs three nodes under a steady mix of chats, streams, batches and admin changes, and checks that nothing grows.

The first quarter of the run is the warm-up. The last quarter is compared with the second.
"""

import argparse
import itertools
import json
import statistics
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import probes
from nodes import Node, chat, running

SAMPLE_SECONDS = 5
BATCH_LINES = 200


@dataclass
class Trend:
    """A quantity early and late in the run. It is flat if it grew by at most `ratio`, or by at most `noise`."""

    name: str
    early: float
    late: float
    ratio: float
    noise: float

    def is_flat(self) -> bool:
        return self.late <= max(self.early * self.ratio, self.early + self.noise)


def memory_mb(node: Node) -> float:
    """Returns the resident heap and stacks. Mapped files are left out, because the kernel may drop them and hide growth."""
    return int(Path(f"/proc/{node.pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def open_files(node: Node) -> float:
    return len(list(Path(f"/proc/{node.pid}/fd").iterdir()))


def run_batch(node: Node, key: str) -> bool:
    """Creates a batch, waits for it, and checks that every line succeeded."""
    params = {"model": "m", "max_tokens": 16, "messages": [{"role": "user", "content": "hello"}]}
    requests = [{"custom_id": f"line-{line}", "params": params} for line in range(BATCH_LINES)]
    batch = node.json("POST", "/v1/messages/batches", key, {"requests": requests})
    path = f"/v1/messages/batches/{batch['id']}"
    deadline = time.monotonic() + 120
    while batch["processing_status"] != "ended" and time.monotonic() < deadline:
        time.sleep(1)
        batch = node.json("GET", path, key)
    results = [json.loads(line)["result"]["type"] for line in node.call("GET", f"{path}/results", key)[1].splitlines()]
    return results == ["succeeded"] * BATCH_LINES


def change_settings(node: Node, number: int) -> bool:
    """Creates, uses and revokes a key, and changes a model's limit."""
    name = f"temporary-{number}"
    created = node.admin("POST", "/keys", {"name": name, "rpm": 600})
    node.json("POST", "/v1/chat/completions", created["key"], chat("m", 16))
    node.admin("DELETE", f"/keys/{name}")
    node.admin("PUT", "/pools/m", {"concurrent": 100_000 + number % 2})
    return True


def start_traffic(nodes: list[Node]) -> dict[str, list[probes.Probe]]:
    key = nodes[0].create_key("soak", 5)
    numbers = itertools.count()
    turns = itertools.cycle(nodes)
    return {
        "chats": [probes.chats(node, key, chat("m", 16), 0.02) for node in nodes * 4],
        "streams": [probes.chats(node, key, chat("paced", 50, stream=True), 0.01) for node in nodes * 8],
        "batches": [probes.Probe(lambda: run_batch(next(turns), key), 5)],
        "admin changes": [probes.Probe(lambda: change_settings(next(turns), next(numbers)), 2)],
    }


def soak(nodes: list[Node], seconds: float) -> bool:
    traffic = start_traffic(nodes)
    started = time.monotonic()
    samples: list[list[tuple[float, float]]] = []
    while time.monotonic() - started < seconds:
        time.sleep(SAMPLE_SECONDS)
        samples.append([(memory_mb(node), open_files(node)) for node in nodes])
        if len(samples) % 12 == 0:
            usage = ", ".join(f"{memory:.0f} MB and {files:.0f} files" for memory, files in samples[-1])
            print(f"Minute {(time.monotonic() - started) / 60:.0f}: {usage}", file=sys.stderr)
    for probe in itertools.chain(*traffic.values()):
        probe.stop()

    trends = []
    quarter = len(samples) // 4
    periods = (samples[quarter : 2 * quarter], samples[-quarter:])
    for index in range(len(nodes)):
        for column, name in enumerate(("memory, MB", "open files")):
            early, late = (statistics.median(sample[index][column] for sample in period) for period in periods)
            trends.append(Trend(f"node {index + 1} {name}", early, late, ratio=1.1, noise=5))
    windows = [(started + seconds * part / 4, started + seconds * (part + 1) / 4) for part in (1, 3)]
    for kind, quantile in (("chats", 0.5), ("chats", 0.99), ("streams", 0.5), ("admin changes", 0.5)):
        early, late = (
            statistics.median(probe.milliseconds(quantile, *window) for probe in traffic[kind]) for window in windows
        )
        trends.append(Trend(f"{kind} p{quantile * 100:.0f}, ms", early, late, ratio=1.25, noise=1))

    print("| quantity | second quarter | last quarter | flat |\n|---|---|---|---|")
    for trend in trends:
        print(f"| {trend.name} | {trend.early:.1f} | {trend.late:.1f} | {'yes' if trend.is_flat() else 'NO'} |")
    failures = 0
    for kind, group in traffic.items():
        failed = sum(probe.failures for probe in group)
        failures += failed
        errors = {probe.last_error for probe in group if probe.last_error}
        print(f"{kind}: {sum(len(probe.samples) for probe in group):,} done, {failed} failed", *errors)
    return failures == 0 and all(trend.is_flat() for trend in trends)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the folder with gatewayd and scripted-upstream")
    parser.add_argument("--minutes", type=int, default=60)
    options = parser.parse_args()
    with running(options.bin.resolve(), 3, None) as nodes:
        return 0 if soak(nodes, 60 * options.minutes) else 1


if __name__ == "__main__":
    sys.exit(main())
