"""The faults and configuration changes, and their schedule."""

import contextlib
import random
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import plan
import workload
from client import admin
from evidence import Fault, Setting
from harness.waiting import wait_for
from recorder import Recorder

ROUND_SECONDS = 300
DOWNTIME_SECONDS = 6
# The manual promises that nodes usually find the new primary within 3 seconds of its promotion.
FAILOVER_RECOVERY_SECONDS = 5
# The share of the run after which the month ends.
MONTH_END = 0.45
# The steps that run once, each after a share of the run. The monthly budgets are exhausted before they are raised, and
# again before the month ends. Like kills, replacements leave the second half of the run to the memory check.
STEPS = (
    (0.10, "approve_budget"),
    (0.11, "raise_budget"),
    (0.13, "change_price"),
    (0.18, "replace_node"),
    (0.26, "move_team"),
    (0.32, "replace_node"),
    (0.47, "replace_node"),
    (0.55, "approve_too_late"),
    (0.60, "approve_price"),
    (0.70, "move_alias"),
    (0.80, "retire_model"),
)
KINDS: tuple[str, ...] = ("burst", "apply", "rename", "limits", "redis", "kill_follower", "kill_leader", "failover")
KINDS += ("deactivate", "refresh_token", *(kind for _, kind in STEPS))


def round_count(seconds: float) -> int:
    return max(1, round(seconds / ROUND_SECONDS))


def schedule(seconds: float, chance: random.Random) -> list[tuple[float, str]]:
    """Returns each fault's start in seconds.

    Nodes are killed only in the first half of the rounds. A restart frees a node's memory, so the other half is needed
    to see whether memory levels off. The database fails over in the last round that kills nodes.
    """
    rounds = round_count(seconds)
    last_with_kills = (rounds - 1) // 2
    planned = [(share * seconds, kind) for share, kind in STEPS]
    for number in range(rounds):
        kinds = ["burst", "apply", "rename", "redis", "deactivate", "refresh_token"]
        if number <= last_with_kills:
            kinds += ["kill_follower", "kill_leader_during_burst" if number % 2 else "kill_leader"]
        if number == last_with_kills:
            kinds.append("failover")
        chance.shuffle(kinds)
        # Limits are raised in the middle of a round, after the traffic has exhausted them.
        kinds.insert(len(kinds) // 2, "limits")
        for index, kind in enumerate(kinds):
            planned.append((seconds / rounds * (number + (index + 0.6) / len(kinds)), kind))
    return sorted(planned)


class Faults:
    """Each method that `schedule` names injects one fault, and returns when the fault is over."""

    def __init__(self, recorder: Recorder, chance: random.Random, scale: float) -> None:
        self.recorder = recorder
        self.tenants = recorder.tenants
        self.cluster = recorder.tenants.cluster
        self.evidence = recorder.evidence
        self.chance = chance
        self.scale = scale

    @contextlib.contextmanager
    def recorded(self, kind: str, node: int = 0) -> Iterator[None]:
        started = time.monotonic()
        yield
        self.evidence.faults.append(Fault(kind, started, time.monotonic(), node))

    def count(self, kind: str) -> int:
        return sum(fault.kind == kind for fault in self.evidence.faults)

    def burst(self) -> None:
        with self.recorded("burst"):
            workload.burst(self.recorder, self.scale)

    def leader(self) -> int:
        leaders: list[int | None] = []

        def has_leader() -> bool:
            leaders.append(self.cluster.host.leader())
            return leaders[-1] is not None

        wait_for("a leader", has_leader)
        return leaders[-1] or 0

    def kill(self, kind: str, node: int) -> None:
        host = self.cluster.host
        with self.recorded(kind, node):
            host.kill(f"node{node}")
            self.cluster.serving = [other for other in self.cluster.members if other != node]
        time.sleep(DOWNTIME_SECONDS)
        host.start_node(node)
        host.wait_until_ready(node)
        self.cluster.serving = list(self.cluster.members)

    def kill_follower(self) -> None:
        leader = self.leader()
        self.kill("kill_follower", self.chance.choice([node for node in self.cluster.members if node != leader]))

    def kill_leader(self) -> None:
        self.kill("kill_leader", self.leader())

    def kill_leader_during_burst(self) -> None:
        with ThreadPoolExecutor(1) as pool:
            burst = pool.submit(self.burst)
            time.sleep(workload.BURST_SECONDS / 2)
            self.kill_leader()
            burst.result()

    def failover(self) -> None:
        with self.recorded("failover"):
            self.cluster.databases.fail_over()
            time.sleep(FAILOVER_RECOVERY_SECONDS)

    def redis(self) -> None:
        with self.recorded("redis"):
            self.cluster.host.kill("redis")
            time.sleep(DOWNTIME_SECONDS)
            self.cluster.databases.start_redis()

    def apply(self) -> None:
        """Exports the configuration, changes a target's limit and the alias in the file, and applies the file."""
        rate, model = plan.APPLIED[(self.count("apply") + 1) % len(plan.APPLIED)]
        with self.recorded("apply"):
            text = self.cluster.cli("config", "export")
            for pattern, replacement in (
                (r"\bmax_rps = \d+", f"max_rps = {rate}"),
                (r"\nbest = .*", f'\nbest = "{model}"'),
            ):
                text, matches = re.subn(pattern, replacement, text)
                if matches != 1:
                    raise RuntimeError(f"the export has {matches} matches for {pattern}:\n{text}")
            file = self.cluster.folder / "cluster.toml"
            file.write_text(text)
            started = time.monotonic()
            self.cluster.cli("config", "apply", file)
        self.evidence.limits["target requests"].settings.append(Setting(rate, started, time.monotonic()))

    def rename(self) -> None:
        """Renames a team that uses every feature, with its member and its API key."""
        with self.recorded("rename"):
            for kind in ("team", "user", "key"):
                name = self.tenants.name("support", f"{kind}{self.count('rename')}")
                admin(self.cluster, "PATCH", f"/{kind}s/{self.tenants.objects['support'][kind]}", {"name": name})

    def limits(self) -> None:
        """Raises each budget and quota by its first value. Rate and concurrency limits go up and down in turn."""
        with self.recorded("limits"):
            for name, (path, field) in self.tenants.limit_fields.items():
                limit = self.evidence.limits[name]
                first = limit.settings[0].value
                value = first * (len(limit.settings) + 1) if limit.kind == "total" else first + len(limit.settings) % 2
                started = time.monotonic()
                admin(self.cluster, "PATCH", path, {field: value})
                limit.settings.append(Setting(value, started, time.monotonic()))
