"""The release qualification: one cluster with every feature on, under traffic and faults. Run it with `make qualify`.

    applications, SSO users, Claude Code and Codex -> three nodes, 30 ms apart, with mutual TLS
        -> PostgreSQL with TLS and a streaming standby, 10 ms away, and Redis
        -> scripted providers with TLS, 100 ms away, and two MCP servers
        -> the usage feed, which ClickHouse loads at the end

The run exits with 1 if a check fails, and then keeps its logs and its evidence.
"""

import argparse
import pickle
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import coding_agents
import collect
import faults
import tenants
import verdicts
from administration import Administration
from cluster import Cluster
from evidence import Evidence
from recorder import Recorder
from traffic_mix import Traffic

PROGRAMS = ("gatewayd", "gateway", "scripted-upstream")
SAMPLE_SECONDS = 10
CLOCK_SECONDS = 0.1
PROGRESS_SECONDS = 60
MINUTES_MIN = 6


def log(evidence: Evidence, message: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - evidence.started), 60)
    print(f"{minutes:3}:{seconds:02} {message}")


def log_progress(evidence: Evidence) -> None:
    ended = [request for request in list(evidence.requests) if request.ended]
    counts = Counter("served" if not r.error else "rejected" if r.status in (400, 429) else "failed" for r in ended)
    latest = evidence.samples[-1].values if evidence.samples else {}
    memory = ", ".join(f"{value >> 20}" for name, value in latest.items() if name.endswith("memory"))
    outcomes = f"{counts['served']:,} served, {counts['rejected']:,} rejected, {counts['failed']:,} failed or shed"
    others = f"{len(evidence.probes):,} probes; {len(evidence.agent_runs)} agent runs"
    log(evidence, f"{outcomes}; {others}; node memory {memory} MiB")


def drive(state: tenants.Tenants, seconds: float, seed: int, scale: float) -> None:
    """Sends the traffic and injects the faults. On a slow machine, the run continues until all faults have run."""
    evidence = state.evidence
    recorder = Recorder(state)
    chance = random.Random(seed)
    injector = Administration(recorder, chance, scale, seconds)
    traffic = Traffic(recorder, seed, scale)

    def wait_until(offset: float) -> None:
        while time.monotonic() < evidence.started + offset:
            if problems := traffic.crashes or [f"{name} exited" for name in state.cluster.host.exited()]:
                raise RuntimeError(problems[0])
            time.sleep(0.2)

    state.cluster.clock.start_countdown()
    evidence.clock.ahead = state.cluster.clock.ahead
    evidence.started = time.monotonic()
    evidence.clock.sample()
    traffic.start()
    traffic.in_turn(1, [injector.listed.request])
    traffic.in_turn(CLOCK_SECONDS, [lambda _: evidence.clock.sample()])
    traffic.in_turn(SAMPLE_SECONDS, [lambda _: evidence.samples.append(collect.sample(state.cluster))])
    traffic.in_turn(PROGRESS_SECONDS, [lambda _: log_progress(evidence)])
    try:
        for offset, kind in faults.schedule(seconds, chance):
            wait_until(offset)
            log(evidence, kind.replace("_", " "))
            getattr(injector, kind)()
        wait_until(max(seconds, time.monotonic() - evidence.started + 5))
    except BaseException:
        traffic.abort()
        raise
    evidence.ended = time.monotonic()
    evidence.month_end = evidence.clock.to_monotonic(state.cluster.clock.month_end.timestamp())
    log(evidence, "waiting for the last requests")
    traffic.stop()
    if traffic.crashes:
        raise RuntimeError(traffic.crashes[0])


def run(cluster: Cluster, seconds: float, seed: int, scale: float) -> Evidence:
    state = tenants.Tenants(cluster, Evidence())
    try:
        cluster.start(seed, tenants.plan_teams(state, random.Random(seed)))
        tenants.create_all(state, seconds, seconds / faults.round_count(seconds))
        drive(state, seconds, seed, scale)
        collect.collect(state)
    finally:
        cluster.stop()
        coding_agents.stop_running()
        (cluster.folder / "evidence.pickle").write_bytes(pickle.dumps(state.evidence))
        for program in PROGRAMS:
            (cluster.folder / program).unlink()
    return state.evidence


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help=f"folder that contains {', '.join(PROGRAMS)}")
    parser.add_argument("--tools", type=Path, required=True, help="folder that contains the npm packages")
    parser.add_argument("--minutes", type=float, default=60, help=f"duration, at least {MINUTES_MIN} (default: 60)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="seed of the traffic and the faults")
    parser.add_argument("--rate", type=float, default=1, help="traffic multiplier, e.g. 0.25 for a debug build")
    parser.add_argument(
        "--slow",
        action="store_true",
        help="for a busy machine: long election timeouts, and a database without latency or SCRAM",
    )
    parser.add_argument("--keep", action="store_true", help="keep the logs and the evidence of a run that passes")
    parser.add_argument("--recheck", type=Path, metavar="FOLDER", help="only repeat the checks of an earlier run")
    options = parser.parse_args()
    if options.recheck:
        return 0 if verdicts.judge(pickle.loads((options.recheck / "evidence.pickle").read_bytes())) else 1
    if options.minutes < MINUTES_MIN or options.rate <= 0:
        parser.error(f"--minutes must be at least {MINUTES_MIN}, and --rate must be positive")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    folder = Path(tempfile.mkdtemp(prefix="qualify-"))
    # PostgreSQL may run as another user.
    folder.chmod(0o711)
    # A copy keeps a concurrent build from changing the programs between restarts.
    for program in PROGRAMS:
        shutil.copy(options.bin / program, folder)
    print(f"Running for {options.minutes:g} minutes with seed {options.seed}. Logs are in {folder}")
    cluster = Cluster(folder, options.tools.resolve(), options.slow, faults.MONTH_END * 60 * options.minutes)
    evidence = run(cluster, 60 * options.minutes, options.seed, options.rate)
    if not verdicts.judge(evidence):
        print(f"FAILED with seed {options.seed}. The logs and the evidence are in {folder}")
        return 1
    if not options.keep:
        shutil.rmtree(folder)
    print(f"PASSED with seed {options.seed}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
