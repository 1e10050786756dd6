"""Upgrades a three-node cluster of the previous release under traffic, and then restores a backup of each release.

The nodes are upgraded one at a time. The leader is then rolled back and upgraded again, and the upgrade is finalized.
After each step, the changed nodes have to serve each feature of the previous release and report the same state.
"""

import argparse
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path

import checks
import load_checks
import mixed_commands
import restores
import stored_state
from cluster import Build, Cluster
from deployment import NODES
from harness.waiting import wait_for
from load import Load
from released_features import ReleasedFeatures

VIOLATIONS_SHOWN = 15
# Nodes report usage and ship usage records in the background, within a few seconds.
SETTLE_SECONDS = 6


class Report:
    """Prints the result of each check, and continues after a failure."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.has_failed = False

    def step(self, text: str) -> None:
        print(f"{time.monotonic() - self.started:4.0f} s  {text}")

    def check(self, claim: str, find_violations: Callable[[], Iterable[str] | None]) -> None:
        violations: list[str] = []
        try:
            violations.extend(find_violations() or ())
        except (AssertionError, OSError):
            violations.append(traceback.format_exc(limit=-3))
        self.has_failed |= bool(violations)
        print(f"  FAIL  {claim} ({len(violations):,} violations)" if violations else f"    ok  {claim}")
        for violation in violations[:VIOLATIONS_SHOWN]:
            print(f"          {violation}")


class Upgrade:
    def __init__(self, cluster: Cluster, report: Report) -> None:
        self.cluster = cluster
        self.report = report
        report.step("set up the previous release")
        cluster.start_previous_release()
        self.features = ReleasedFeatures(cluster)
        self.load = Load(cluster)
        self.load.start()
        self.report.check("node 1 serves the previous release's features", partial(self.features.check, 1))
        time.sleep(SETTLE_SECONDS)
        self.backup = restores.create_backup(cluster, "previous")

    def check_state(self, node: int) -> Iterator[str]:
        state = stored_state.read(self.cluster, node, list(self.backup.state))
        return stored_state.differences(self.backup.state, state)

    def check_node(self, node: int) -> None:
        check = self.report.check
        check(f"node {node} serves the previous release's features", partial(self.features.check, node))
        check(f"node {node} reports the same objects, counters and settings", partial(self.check_state, node))

    def switch(self, node: int, build: Build) -> None:
        self.report.step(f"restart node {node} with the {build} build")
        self.cluster.restart(node, build)
        self.load.raise_budget(node)
        self.check_node(node)

    def check_mixed_cluster(self) -> None:
        """Makes node 1 the leader, and runs the CLI of its build against node 2, which runs the other build."""
        cluster = self.cluster
        self.report.step("make node 1 the leader")
        cluster.cli("cluster transfer-leader 1")
        claim = f"the {cluster.builds[1]} CLI works against a node of the {cluster.builds[2]} build"
        self.report.check(f"{claim}: reads", partial(mixed_commands.check_reads, cluster, 2))
        self.report.check(f"{claim}: writes", partial(mixed_commands.check_writes, cluster, 2))
        self.report.check("the upgrade cannot be finalized yet", self.check_finalize_is_rejected)

    def check_finalize_is_rejected(self) -> Iterator[str]:
        for node in NODES:
            if (result := self.cluster.try_cli("cluster upgrade finalize", node)).returncode != 6:
                yield f"node {node}: exit code {result.returncode}: {result.stdout}{result.stderr}"

    def roll(self) -> None:
        cluster = self.cluster
        self.switch(1, "current")
        self.check_mixed_cluster()
        self.switch(2, "current")
        self.switch(3, "current")
        self.switch(1, "previous")
        self.check_mixed_cluster()
        self.switch(1, "current")
        self.report.step("finalize the upgrade")
        cluster.finalize(1)
        self.load.raise_budget(1)
        for node in NODES:
            self.check_node(node)

    def judge_load(self) -> None:
        load = self.load
        self.report.step("finish the batch and stop the traffic")
        results = load.finish_batch()
        load.stop()
        time.sleep(SETTLE_SECONDS)
        self.report.check("`gateway usage verify` finds no difference", self.verify_usage)
        run = load_checks.observations(load)
        outcomes = Counter(request.outcome for request in run.requests)
        self.report.step(", ".join(f"{count:,} {outcome}" for outcome, count in outcomes.items()))
        self.report.check("both builds of every node served requests", lambda: load_checks.check_coverage(run))
        self.report.check("no request failed", lambda: checks.check_failures(run))
        self.report.check("limits were reached and never exceeded", lambda: checks.check_limits(run))
        self.report.check("no budget was exceeded at any time", lambda: load_checks.check_budgets(load, run))
        self.report.check("usage records match the provider's receipts", lambda: checks.check_usage(run))
        self.report.check("counters match the provider's receipts", lambda: load_checks.check_counters(load, run))
        self.report.check("each batch line ran once", lambda: load_checks.check_batch(load, results))

    def verify_usage(self) -> None:
        wait_for("matching usage records", lambda: self.cluster.read(1, "/usage/verify")["agree"], 30)
        self.cluster.cli("cluster verify")

    def check_rollback_is_rejected(self) -> Iterator[str]:
        """Runs after all nodes have stopped."""
        command = [str(self.cluster.folder / "previous/gatewayd"), "serve", "--config", "node3.toml"]
        try:
            result = subprocess.run(command, cwd=self.cluster.folder, capture_output=True, timeout=60, check=False)
        except subprocess.TimeoutExpired:
            yield "the node is still running after 60 s"
        else:
            if result.returncode == 0:
                yield "the node exited with code 0"

    def check_logs(self) -> Iterator[str]:
        for log in sorted(self.cluster.folder.glob("node*.log")):
            yield from (f"{log.name}: {line}" for line in log.read_text().splitlines() if "panicked" in line)

    def restore_backups(self) -> None:
        cluster = self.cluster
        self.report.step("create a backup and stop the cluster")
        backups = [self.backup, restores.create_backup(cluster, "current")]
        for node in NODES:
            cluster.shut_down(node)
        self.report.check("the previous build exits on finalized data", self.check_rollback_is_rejected)
        for backup in backups:
            for with_dump in (False, True):
                claim = f"a backup of the {backup.name} build is restored {'with' if with_dump else 'without'} a dump"
                self.report.check(claim, partial(restores.check_live_backup, cluster, backup, with_dump))
        for release in restores.RELEASES:
            self.report.check(f"a backup of {release} is restored", partial(restores.check_fixture, cluster, release))
        self.report.check("no node panicked", self.check_logs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--previous-bin", type=Path, required=True, help="folder with the previous release's programs")
    parser.add_argument("--bin", type=Path, required=True, help="folder with the current build's programs")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    folder = Path(tempfile.mkdtemp(prefix="upgrade-"))
    # PostgreSQL may run as another user.
    folder.chmod(0o711)
    # Copies keep a concurrent build from changing the programs between restarts.
    programs = {folder / "previous": arguments.previous_bin, folder / "current": arguments.bin}
    for copy, source in programs.items():
        copy.mkdir()
        for program in ("gatewayd", "gateway"):
            shutil.copy(source / program, copy)
    print(f"Files and logs are in {folder}")
    report = Report()
    cluster = Cluster(folder)
    try:
        upgrade = Upgrade(cluster, report)
        upgrade.roll()
        upgrade.judge_load()
        upgrade.restore_backups()
    finally:
        cluster.stop()
        for copy in programs:
            shutil.rmtree(copy)
    if report.has_failed:
        print(f"FAILED. Files and logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    print("PASSED")
    return 0


if __name__ == "__main__":
    sys.exit(main())
