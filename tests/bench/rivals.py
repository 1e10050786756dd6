"""Compares Tokligence Gateway with a bare proxy and with other gateways, in front of the same mock provider.

Each scenario starts all gateways, warms them up, and measures them in turn for several rounds. A figure is the median
of the rounds with their range. CPU time includes everything that a gateway does after its warm-up: background jobs,
work between rounds and, for Tokligence Gateway, the shutdown. A round with a failed request has no valid result.

The mix and capacity scenarios send 100 KB agent prompts with paced responses of 400 chunks. Each gateway has one core.
Clients connect with TLS to an nginx load balancer, whose CPU time is not counted. The capacity scenarios limit each
gateway to a share of its core, which needs root, and add streams until the p99 chunk delay reaches 150 ms.

environment variables:
  BENCH_BIN         directory with the programs; without it, `make bench-rivals` builds them with BENCH_PROFILE
  AGENTGATEWAY      path of the agentgateway program
  BENCH_RIVALS      directory in which LiteLLM and Portkey are installed (default: target/rivals)
  LITELLM, PORTKEY  versions to install
"""

import argparse
import contextlib
import json
import os
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import contestants
import cpu_limits
import figures
import nginx
import programs
from contestants import AGENTGATEWAY, BARE, COUNTING, LITELLM, NGINX, OURS, PORTKEY, Contestant, Setup
from cpu_limits import GATEWAY_CORES, LOAD_CORES
from harness import processes
from programs import Json, MeasurementError, Protocol, Provider
from scenarios import CHUNK_INTERVAL_MS, SCENARIOS, Load, Scenario

ROOT = Path(__file__).resolve().parents[2]
IDLE_SECONDS = 3
# The time over which a mix scenario starts its streams.
PACED_START_SECONDS = 3
# The longest time for which a capacity scenario adds streams.
RAMP_SECONDS = 40
# The number of streams on a whole core at which a ramp ends.
RAMP_STREAMS_MAX = 9_000
# The clients, the load balancer and the provider can be the bottleneck if their cores have less idle time than this.
IDLE_SHARE_MIN = 0.05


class Measurement:
    """The measurement of one scenario."""

    def __init__(self, args: argparse.Namespace, rivals: dict[str, Path], scenario: Scenario, folder: Path) -> None:
        self.args, self.rivals, self.scenario, self.folder = args, rivals, scenario, folder
        self.request = scenario.request()
        self.reply = {"chunk_delay_ms": CHUNK_INTERVAL_MS} if scenario.is_mix else {}
        self.runs = 0
        self.names = [BARE, OURS]
        # Debian's nginx does not support HTTP/2 to an upstream.
        if scenario.protocol == Protocol.HTTP1:
            self.names.append(NGINX)
        if AGENTGATEWAY in rivals:
            self.names += [AGENTGATEWAY, COUNTING] if scenario.with_counting else [AGENTGATEWAY]
        self.names += [name for name in [PORTKEY, LITELLM] if name in rivals and scenario.with_slow_rivals]

    def pinned(self, cores: list[int]) -> contextlib.AbstractContextManager[None]:
        return cpu_limits.pinned(cores) if self.scenario.is_mix else contextlib.nullcontext()

    @contextlib.contextmanager
    def start(self, names: list[str]) -> Iterator[tuple[Provider, dict[str, Contestant]]]:
        """Starts the mock provider and the named gateways, with new data directories."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        key_count = self.args.keys if self.scenario.many_keys else 1
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.pinned(LOAD_CORES))
            provider = stack.enter_context(programs.provider(self.args.bin, folder, self.reply, self.scenario.protocol))
            gateways = {}
            for name in names:
                (folder / name).mkdir()
                setup = Setup(self.args.bin, self.rivals, folder / name, provider, self.request["model"], key_count)
                with self.pinned(GATEWAY_CORES):
                    gateways[name] = gateway = stack.enter_context(contestants.STARTERS[name](setup))
                if self.scenario.is_mix:
                    files = Path(tempfile.mkdtemp(dir=folder))
                    balancer = nginx.run(files, f"http://{gateway.address}", folder / "tls")
                    # In a ramp, the load balancer gets the rest of the gateway's core, but never interrupts it.
                    with self.pinned(GATEWAY_CORES if self.scenario.load == Load.RAMP else LOAD_CORES):
                        program, gateway.tls_address = stack.enter_context(balancer)
                    os.sched_setscheduler(program.process.pid, os.SCHED_BATCH, os.sched_param(0))
            yield provider, gateways

    def load_options(self, seconds: float) -> Json:
        args = self.args
        options: dict[Load, Json] = {
            Load.SATURATED: {"connections": args.connections},
            Load.SEQUENTIAL: {"connections": 1},
            # A percentile needs more time than a mean.
            Load.FIXED_RATE: {"connections": 2 * args.connections, "rate": args.rate, "seconds": 2 * seconds},
            Load.ONE_CONNECTION: {"connections": 1, "rate": args.single_rate, "seconds": 2 * seconds},
            Load.PACED: {
                "connections": args.streams,
                "rate": max(args.streams // PACED_START_SECONDS, 1),
                "seconds": PACED_START_SECONDS,
            },
            Load.RAMP: {
                "connections": int(RAMP_STREAMS_MAX * args.share),
                "seconds": RAMP_SECONDS,
                "token-interval-ms": CHUNK_INTERVAL_MS,
            },
        }
        return {"seconds": seconds, **options[self.scenario.load]}

    def send(self, provider: Provider, gateway: Contestant, options: Json, **changes: int) -> Json:
        """Runs the load generator with `changes` to the request. Returns its summary with CPU time and peak memory."""
        body, keys = self.folder / "body.json", self.folder / "keys.txt"
        body.write_text(json.dumps(self.request | changes, ensure_ascii=False, separators=(",", ":")))
        keys.write_text("\n".join(gateway.keys))
        self.runs += 1
        command = [self.args.bin / "bench-load", gateway.tls_address or gateway.address, "--body", body, "--keys", keys]
        command += ["--ca-file", provider.ca_file] if gateway.tls_address else []
        command += [f"--{name}={value}" for name, value in {**options, "first-number": self.runs * 10**9}.items()]
        counter = "http2_requests" if self.scenario.protocol == Protocol.HTTP2 else "requests"
        forwarded, cpu, memory = provider.stats()[counter], gateway.cpu_seconds(), 0.0
        log = self.folder / "bench-load.log"
        log.unlink(missing_ok=True)
        idle = cpu_limits.IdleTime()
        with processes.run(command, log) as generator:
            while generator.process.poll() is None:
                memory = max(memory, gateway.memory_mb())
                idle.sample()
                time.sleep(0.1)
        if generator.process.returncode != 0:
            raise MeasurementError(f"Cannot send requests to {gateway.folder.name}: {log.read_text()}")
        # A ramp abandons its streams, and its gateway is not used again.
        if "token-interval-ms" not in options:
            gateway.settle()
        result = {**json.loads(log.read_text()), "cpu_seconds": gateway.cpu_seconds() - cpu, "memory_mb": memory}
        # A ramp overloads everything in its last seconds, which are not part of its result.
        result["idle_share"] = idle.lowest_share(without_last_seconds=3 if "history" in result else 0)
        if self.scenario.is_mix and result["idle_share"] < IDLE_SHARE_MIN:
            raise MeasurementError("The clients and the provider were short of CPU. Lower --share or --streams.")
        result[f"provider_{counter}"] = forwarded = provider.stats()[counter] - forwarded
        if forwarded < result["ok"]:
            raise MeasurementError(
                f"{gateway.folder.name} returned {result['ok']:,} responses, "
                f"but the provider counted only {forwarded:,} {counter}."
            )
        return result

    def turns(self) -> Iterator[str]:
        """Yields the gateways in the order of measurement. Each round starts with a different gateway."""
        for number in range(self.args.rounds):
            first = number % len(self.names)
            yield from self.names[first:] + self.names[:first]

    def measure_idle(self) -> dict[str, list[Json]]:
        rounds: dict[str, list[Json]] = {name: [] for name in self.names}
        for _ in range(self.args.rounds):
            with self.start(self.names) as (_, gateways):
                time.sleep(IDLE_SECONDS)
                for name, gateway in gateways.items():
                    rounds[name].append({"memory_mb": gateway.memory_mb()})
        return rounds

    def measure_requests(self) -> dict[str, list[Json]]:
        rounds: dict[str, list[Json]] = {name: [] for name in self.names}
        with self.start(self.names) as (provider, gateways):
            warm_up_options = {**self.load_options(0), "seconds": self.args.seconds / 3}
            warm_ups, started = {}, {}
            for name, gateway in gateways.items():
                warm_ups[name] = self.send(provider, gateway, warm_up_options)["ok"]
                started[name] = gateway.cpu_seconds()
            for name in self.turns():
                rounds[name].append(self.send(provider, gateways[name], self.load_options(self.args.seconds)))
            for name, gateway in gateways.items():
                responses = sum(result["ok"] for result in rounds[name])
                total = gateway.finish(warm_ups[name] + responses) - started[name]
                # The median would hide deferred work that only one round paid for, so all rounds share it.
                deferred = total - sum(result["cpu_seconds"] for result in rounds[name])
                for result in rounds[name]:
                    if result["failed"] or not result["ok"]:
                        result |= dict.fromkeys(self.scenario.figures)
                        continue
                    result["deferred_cpu_us"] = deferred * 1e6 / responses
                    result["cpu_us"] = result["cpu_seconds"] * 1e6 / result["ok"] + result["deferred_cpu_us"]
                    result["per_second"] = result["ok"] / result["seconds"]
        return rounds

    def measure_streams(self) -> dict[str, list[Json]]:
        """Starts new processes for each turn, so that neither memory nor a backlog carries over."""
        rounds: dict[str, list[Json]] = {name: [] for name in self.names}
        measure = self.measure_capacity if self.scenario.load == Load.RAMP else self.measure_paced
        for name in self.turns():
            with self.start([name]) as (provider, gateways):
                rounds[name].append(measure(provider, gateways[name]))
        return rounds

    def measure_paced(self, provider: Provider, gateway: Contestant) -> Json:
        # The warm-up uses concurrent streams, so that the connections to the provider are already open.
        streams = self.args.streams
        warm_up = self.send(provider, gateway, {"connections": streams, "rate": streams, "seconds": 1}, max_tokens=40)
        started = gateway.cpu_seconds()
        result = self.send(provider, gateway, self.load_options(0))
        cpu_seconds = gateway.finish(warm_up["ok"] + result["ok"]) - started
        return {**result, "cpu_ms": None if result["failed"] else cpu_seconds * 1000 / result["ok"]}

    def measure_capacity(self, provider: Provider, gateway: Contestant) -> Json:
        self.send(provider, gateway, {"connections": 1, "seconds": 0.2}, max_tokens=1)
        with cpu_limits.limited(gateway.process.pid, self.args.share):
            result = self.send(provider, gateway, self.load_options(0))
        if not result["is_saturated"]:
            raise MeasurementError(f"{gateway.folder.name} carried all streams. Raise RAMP_STREAMS_MAX in rivals.py.")
        return {**result, "streams_per_core": result["ok"] / self.args.share}

    def run(self) -> Json:
        special = {Load.NONE: self.measure_idle, Load.PACED: self.measure_streams, Load.RAMP: self.measure_streams}
        rounds = special.get(self.scenario.load, self.measure_requests)()
        return {
            "name": self.scenario.name,
            "title": self.scenario.title.format(**vars(self.args)),
            "figures": {figure: figures.summarize(figure, rounds) for figure in self.scenario.figures},
            "rounds": rounds,
        }


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names, rivals = [scenario.name for scenario in SCENARIOS], [AGENTGATEWAY, LITELLM, PORTKEY]
    add = parser.add_argument
    add("--bin", type=Path, default=os.environ.get("BENCH_BIN"), metavar="DIR", help="the same as BENCH_BIN")
    add("--scenarios", nargs="+", choices=names, default=names, metavar="NAME", help=f"any of: {', '.join(names)}")
    available = rivals if os.environ.get("AGENTGATEWAY") else rivals[1:]
    add("--rivals", nargs="*", choices=rivals, default=available, metavar="NAME", help=f"any of: {', '.join(rivals)}")
    add("--json", type=Path, default=ROOT / "target/rivals.json", metavar="FILE", help="default: target/rivals.json")
    add("--seconds", type=float, default=2.0, help="length of a turn, doubled for latency (default: 2)")
    add("--share", type=float, default=0.3, help="a gateway's share of a core in the capacity scenarios (default: 0.3)")
    for option, default, description in [
        ("--rounds", 3, "turns of each gateway in a scenario"),
        ("--connections", 32, "concurrent requests"),
        ("--keys", 1000, "API keys in the scenario keys"),
        ("--rate", 2000, "requests per second in the scenario fixed-rate"),
        ("--single-rate", 500, "requests per second in the scenario one-connection"),
        ("--streams", 210, "concurrent streams in the mix scenarios"),
    ]:
        add(option, type=positive, default=default, metavar="N", help=f"{description} (default: {default:,})")
    args = parser.parse_args()
    if args.bin is None:
        parser.error("set BENCH_BIN or --bin, or run `make bench-rivals`")
    args.bin = args.bin.resolve()
    for program in ["gatewayd", "bare-proxy", "scripted-upstream", "bench-load"]:
        if not (args.bin / program).is_file():
            parser.error(f"{args.bin} does not contain {program}")
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    return args


def main() -> int:
    args = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    installed = Path(os.environ.get("BENCH_RIVALS", ROOT / "target/rivals")).resolve()
    rivals = {name: contestants.install(name, installed) for name in args.rivals}
    if AGENTGATEWAY not in rivals:
        print("agentgateway is not included. To include it, set AGENTGATEWAY to its program.", file=sys.stderr)
    results: list[Json] = []
    versions = {name: version for name, version in contestants.VERSIONS.items() if name in rivals}
    report = {"options": vars(args), "cpus": os.cpu_count(), "versions": versions, "scenarios": results}
    args.json.parent.mkdir(parents=True, exist_ok=True)
    started, status = time.monotonic(), 0
    for scenario in (scenario for scenario in SCENARIOS if scenario.name in args.scenarios):
        try:
            with tempfile.TemporaryDirectory() as folder:
                results.append(Measurement(args, rivals, scenario, Path(folder)).run())
        except MeasurementError as error:
            print(f"\n== {scenario.name}\nFAILED: {error}", flush=True)
            status = 1
            continue
        figures.print_scenario(results[-1])
        sys.stdout.flush()
        args.json.write_text(json.dumps(report, indent=1, default=str) + "\n")
        own_rounds = [result for name in [BARE, OURS] for result in results[-1]["rounds"][name]]
        if any(result.get("failed") for result in own_rounds):
            status = 1
    if results:
        print(f"\nWrote {args.json} after {time.monotonic() - started:.0f} s. Draw it with tests/bench/chart.py.")
    return status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except MeasurementError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
