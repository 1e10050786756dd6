"""Counts the instructions and allocations of a request, and fails if either grew by more than 5%.

A debug build of gatewayd serves real requests under callgrind, for a key with a rate limit and a budget. Only the
thread that serves requests is counted, so the counts include the usage journal but not the jobs that read it. A timer
or a lease renewal can only add work to a request, so the result is the lowest count of several requests.

Instruction counts depend on the compiler and the machine, so each environment has its own baseline.
"""

import argparse
import contextlib
import http.client
import json
import mmap
import platform
import random
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import programs
from harness import nodes
from programs import Json, MeasurementError

HERE = Path(__file__).resolve().parent
BASELINES = HERE / "cost_baselines.json"
INCREASE_MAX = 0.05
# A larger decrease makes the baseline useless, or means that work has moved to a thread that is not counted.
DECREASE_MAX = 0.15
WARM_UP_REQUESTS = 12
SAMPLES = 6
# The speed of the gateway's clocks relative to real time, while it starts and while it serves requests.
STARTUP_CLOCK_SPEED = 0.1
CLOCK_SPEED = 0.005
# The functions of Rust's global allocator that return new memory.
ALLOCATOR = re.compile(r"__rust_(alloc|alloc_zeroed|realloc)\b")
# The fields of `control` in cost_probe.c.
BOOT_US, SAMPLE, IS_IDLE = range(3)

# The count for each request.
Counts = dict[str, int]


def request_bodies() -> dict[str, Json]:
    """Returns the measured requests. They must not depend on the files of the repository, as those of agent.py do."""
    numbers = random.Random(1)
    words = ["let", "value", "=", "self.limit(", '"name"', ");\n\t", "return", "the", "request", "{\n", "}", "// é"]

    def text(count: int) -> str:
        return " ".join(words[int(numbers.random() * len(words))] for _ in range(count))

    schema = {"type": "object", "properties": {"path": {"type": "string"}, "line": {"type": "integer"}}}
    functions = [{"name": f"tool_{n}", "description": text(80), "parameters": schema} for n in range(20)]
    turns: list[Json] = [{"role": "system", "content": text(1500)}, {"role": "user", "content": text(20)}]
    for n in range(20):
        call = {"id": f"call_{n}", "type": "function", "function": {"name": "tool_0", "arguments": '{"path":"/a.rs"}'}}
        turns.append({"role": "assistant", "content": text(10), "tool_calls": [call]})
        turns.append({"role": "tool", "tool_call_id": f"call_{n}", "content": text(180)})
    plain = {"model": programs.OPENAI_MODEL, "max_tokens": 16, "messages": [{"role": "user", "content": text(140)}]}
    return {
        "1 KB request": plain,
        "stream of 50 chunks": {**plain, "stream": True, "max_tokens": 50},
        # Parts of a request above 64 KB are processed on other threads, which are not counted.
        "translated agent prompt": {
            "model": programs.ANTHROPIC_MODEL,
            "max_tokens": 16,
            "messages": turns,
            "tools": [{"type": "function", "function": function} for function in functions],
        },
    }


class Clock:
    """Drives the gateway's clocks. They never stop entirely, so a request that waits for a timer still completes."""

    def __init__(self, control: memoryview) -> None:
        self.control, self.lock = control, threading.Lock()
        self.speed = STARTUP_CLOCK_SPEED
        self.advance(100)
        threading.Thread(target=self.tick, daemon=True).start()

    def advance(self, seconds: float) -> None:
        with self.lock:
            self.control[BOOT_US] += int(seconds * 1e6)

    def tick(self) -> None:
        while True:
            time.sleep(0.02)
            self.advance(0.02 * self.speed)


class Client:
    """Sends one request at a time to a gateway that runs with the probe."""

    def __init__(self, connection: socket.socket, key: str, clock: Clock) -> None:
        self.connection, self.key, self.clock, self.control = connection, key, clock, clock.control

    def send(self, body: Json, sample: int = 0) -> None:
        """Sends a request once the gateway is idle, and reads its response. A new `sample` ends the previous one."""
        deadline = time.monotonic() + 120
        while not self.control[IS_IDLE]:
            if time.monotonic() > deadline:
                raise MeasurementError("No thread named gatewayd-core became idle. Update cost_probe.c.")
            time.sleep(0.002)
        self.clock.advance(0.002)
        self.control[SAMPLE] = sample
        content = json.dumps(body, ensure_ascii=False).encode()
        head = f"POST /v1/chat/completions HTTP/1.1\r\nhost: gateway\r\nauthorization: Bearer {self.key}\r\n"
        head += f"content-type: application/json\r\ncontent-length: {len(content)}\r\n\r\n"
        self.connection.sendall(head.encode() + content)
        response = http.client.HTTPResponse(self.connection)
        response.begin()
        text = response.read()
        if response.status != 200 or text.count(b"word") != body["max_tokens"]:
            raise MeasurementError(f"The gateway returned {response.status}: {text[:300]!r}")


@contextlib.contextmanager
def gateway_under_callgrind(binaries: Path, folder: Path) -> Iterator[Client]:
    """Runs a gateway whose samples are written to the files `sample.*` in `folder`."""
    probe, control_file = folder / "probe.so", folder / "control"
    subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", probe, HERE / "cost_probe.c"], check=True)
    control_file.write_bytes(bytes(24))
    with control_file.open("r+b") as file:
        control = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    clock = Clock(control)
    callgrind = ["valgrind", "--tool=callgrind", "--vgdb=no", "--instr-atstart=no", "--separate-threads=yes"]
    callgrind += ["--dump-line=no", "--callgrind-out-file=sample"]
    environment = {"LD_PRELOAD": str(probe), "COST_CONTROL": str(control_file)}
    with programs.provider(binaries, folder, {}) as upstream:
        config = programs.write_gateway_config(folder, upstream)
        command = [*callgrind, binaries / "gatewayd", "serve", "--config", config]
        with nodes.launch(command, folder / "data", environment) as node:
            node.wait_until_ready(600)
            key = node.create_key("cost", **programs.KEY_LIMITS)
            host, port = node.address.split(":")
            with socket.create_connection((host, int(port)), timeout=120) as connection:
                clock.speed = CLOCK_SPEED
                yield Client(connection, key, clock)


def read_sample(folder: Path, sample: int) -> tuple[int, int]:
    """Returns the instructions and the allocations in one of callgrind's files."""
    files = list(folder.glob(f"sample.{sample}-*"))
    if len(files) != 1:
        raise MeasurementError(f"Callgrind wrote {len(files)} files for sample {sample}, but one was expected.")
    text = files[0].read_text(errors="replace")
    names = dict(re.findall(r"^c?fn=\((\d+)\) (.*)", text, re.MULTILINE))
    calls = re.findall(r"^cfn=\((\d+)\).*\ncalls=(\d+)", text, re.MULTILINE)
    allocations = sum(int(count) for function, count in calls if ALLOCATOR.search(names[function]))
    if not allocations or "*4base5clock7boot_us*" not in names.values():
        raise MeasurementError("The sample has no call of the allocator or base::clock::boot_us. Use a debug build.")
    return int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0]), allocations


def measure(binaries: Path, folder: Path) -> tuple[Counts, Counts]:
    """Returns the instructions and the allocations of each request."""
    bodies = request_bodies()
    order = [name for name in bodies for _ in range(SAMPLES)]
    with gateway_under_callgrind(binaries, folder) as client:
        for body in bodies.values():
            for _ in range(WARM_UP_REQUESTS):
                client.send(body)
        # The last request only ends the last sample.
        for sample, name in enumerate([*order, order[0]], 1):
            client.send(bodies[name], sample)
    samples = [(name, *read_sample(folder, sample)) for sample, name in enumerate(order, 1)]
    instructions = {name: min(count for of, count, _ in samples if of == name) for name in bodies}
    allocations = {name: min(count for of, _, count in samples if of == name) for name in bodies}
    return instructions, allocations


def describe_environment(gatewayd: Path) -> str:
    """Describes everything other than the source code that changes instruction counts."""
    with gatewayd.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as binary:
        at = binary.rfind(b"rustc version ")
        compiler = binary[at : at + 40].split()[2].decode()
        # Only a build that is not incremental names its code generation units after their crate.
        build = "not incremental" if re.search(rb"\0ledger\.[0-9a-f]+-cgu\.", binary[at:]) else "incremental"
    # Valgrind emulates one of a few CPUs, which it selects by these features.
    flags = set(Path("/proc/cpuinfo").read_text().split())
    cpu = " ".join([platform.machine(), *(flag for flag in ["avx", "avx2"] if flag in flags)])
    valgrind = subprocess.run(["valgrind", "--version"], capture_output=True, text=True, check=True).stdout.strip()
    return f"rustc {compiler}, {build}, {cpu}, {' '.join(platform.libc_ver())}, {valgrind}"


def compare(unit: str, counts: Counts, baseline: Counts) -> bool:
    """Prints each count beside its baseline, and returns whether all are within their limits."""
    passed = True
    for name, count in counts.items():
        if name not in baseline:
            raise MeasurementError(f'"{name}" has no baseline. Run `make cost-record`.')
        change = count / baseline[name] - 1
        verdict = ""
        if change > INCREASE_MAX:
            verdict = f"  FAILED: more than {INCREASE_MAX:.0%} above the baseline"
        elif change < -DECREASE_MAX:
            verdict = f"  FAILED: more than {DECREASE_MAX:.0%} below the baseline, which is out of date"
        passed = passed and not verdict
        print(f"{name:24} {count:>11,} {unit:12} baseline {baseline[name]:>11,} {change:+7.1%}{verdict}")
    return passed


def check(baselines: Json, environment: str, instructions: Counts, allocations: Counts) -> bool:
    """Prints the comparison with the baselines, and returns whether it passed."""
    print(f"Environment: {environment}")
    passed = compare("allocations", allocations, baselines["allocations"])
    entry = json.dumps({environment: instructions})[1:-1]
    if environment not in baselines["instructions"]:
        print("NOT CHECKED: instruction counts, because this environment has no baseline. To add it, run")
        print(f"`make cost-record`, or add this entry to {BASELINES.name}:\n  {entry}")
    elif not compare("instructions", instructions, baselines["instructions"][environment]):
        passed = False
    if not passed:
        print("To find the cause, add ARGS='--keep DIR' and read the files DIR/sample.* with callgrind_annotate.")
        print(f"If the change is intended, run `make cost-record`, or use this entry in {BASELINES.name}:\n  {entry}")
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="directory with the debug programs")
    parser.add_argument("--record", action="store_true", help="save the counts as the baseline of this environment")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="new directory for the logs and callgrind's files")
    args = parser.parse_args()
    if sys.platform != "linux":
        print("NOT CHECKED: instruction and allocation counts, because callgrind needs Linux.")
        return int(args.record)
    if not shutil.which("valgrind"):
        raise MeasurementError("Valgrind is not installed. Run `make services`.")
    with tempfile.TemporaryDirectory() as temporary:
        if args.keep:
            args.keep.mkdir(parents=True)
        instructions, allocations = measure(args.bin.resolve(), (args.keep or Path(temporary)).resolve())
    environment = describe_environment(args.bin / "gatewayd")
    baselines = json.loads(BASELINES.read_text())
    if not args.record:
        return int(not check(baselines, environment, instructions, allocations))
    baselines["allocations"] = allocations
    baselines["instructions"][environment] = instructions
    BASELINES.write_text(json.dumps(baselines, indent=2, sort_keys=True) + "\n")
    print(f"Recorded the baseline for: {environment}")
    for other in sorted(baselines["instructions"].keys() - {environment}):
        print(f"Not updated: {other}")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except MeasurementError as error:
        sys.exit(str(error))
