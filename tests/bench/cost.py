"""Counts the instructions and allocations of requests, chunks and background work, and fails if any grew by over 5%.

A debug build of gatewayd serves real requests under callgrind, for a key with a rate limit and a budget. For requests
and chunks, only the thread that serves them is counted, which includes writing the usage journal. Background work is
what it takes to copy the journal to the database. A timer or a lease renewal can only add work, so each
result is the lowest count of several samples.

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
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import programs
import stepped_provider
from harness import nodes
from programs import Json, MeasurementError
from stepped_provider import SteppedProvider

HERE = Path(__file__).resolve().parent
BASELINES = HERE / "cost_baselines.json"
INCREASE_MAX = 0.05
# A larger decrease makes the baseline useless, or means that work has moved to a thread that is not counted.
DECREASE_MAX = 0.15
WARM_UP_REQUESTS = 12
SAMPLES = 6
# The chunks or requests in one sample. Some work happens only once for several of them.
PACED_CHUNKS = 20
BACKGROUND_REQUESTS = 100
BACKGROUND_SAMPLES = 3
BACKGROUND = f"background of {BACKGROUND_REQUESTS} requests"
# The job that stores usage records, the request log and statistics, and the statements that SQLite runs for it. Other
# jobs run at fixed intervals, so they would make the count depend on the machine's speed.
BACKGROUND_FUNCTIONS = ["store::usage::shipper::Shipper::ship_pending::{{closure}}", "sqlite3_step"]
# The interval at which the gateway writes usage records to the database.
SHIP_SECONDS = 0.5
# The speed of the gateway's clocks relative to real time, while it starts and while it serves requests.
STARTUP_CLOCK_SPEED = 0.1
CLOCK_SPEED = 0.005
# The functions of Rust's global allocator that return new memory.
ALLOCATOR = re.compile(r"__rust_(alloc|alloc_zeroed|realloc)\b")
# The fields of `control` in cost_probe.c.
BOOT_US, SAMPLE, IS_IDLE, DUMPS_ALL_THREADS = range(4)

# The count for each type of work.
Counts = dict[str, int]


def request_bodies() -> dict[str, Json]:
    """Returns the measured requests."""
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
    """Sends one request at a time to a gateway that runs with the probe, and divides its work into samples."""

    def __init__(self, address: str, key: str, clock: Clock, database: Path) -> None:
        self.address, self.key, self.clock, self.control = address, key, clock, clock.control
        self.database, self.responses = database, 0
        self.connection = self.connect()
        # The name of each sample, or None if it only separates two others.
        self.samples: list[str | None] = []

    def connect(self) -> socket.socket:
        host, port = self.address.split(":")
        return socket.create_connection((host, int(port)), timeout=120)

    def wait_until_idle(self) -> None:
        deadline = time.monotonic() + 120
        while not self.control[IS_IDLE]:
            if time.monotonic() > deadline:
                raise MeasurementError("No thread named gatewayd-core became idle. Update cost_probe.c.")
            time.sleep(0.002)

    def start_sample(self, name: str | None) -> None:
        """Ends the previous sample, and starts the next one, when the gateway next receives data."""
        self.wait_until_idle()
        self.samples.append(name)
        self.control[SAMPLE] = len(self.samples)

    def start_request(self, connection: socket.socket, body: Json) -> http.client.HTTPResponse:
        self.wait_until_idle()
        self.clock.advance(0.002)
        content = json.dumps(body, ensure_ascii=False).encode()
        head = f"POST /v1/chat/completions HTTP/1.1\r\nhost: gateway\r\nauthorization: Bearer {self.key}\r\n"
        head += f"content-type: application/json\r\ncontent-length: {len(content)}\r\n\r\n"
        connection.sendall(head.encode() + content)
        response = http.client.HTTPResponse(connection)
        response.begin()
        if response.status != 200:
            raise MeasurementError(f"The gateway returned {response.status}: {response.read()[:300]!r}")
        return response

    def send(self, body: Json) -> None:
        text = self.start_request(self.connection, body).read()
        if text.count(b"word") != body["max_tokens"]:
            raise MeasurementError(f"The gateway returned an incomplete response: {text[:300]!r}")
        self.responses += 1

    def wait_for_usage_records(self) -> None:
        """Waits until every response has its usage record in the database."""
        for _ in range(600):
            with contextlib.closing(sqlite3.connect(self.database)) as database:
                if database.execute("SELECT count(*) FROM usage_entries").fetchone()[0] >= self.responses:
                    return
            time.sleep(0.2)
        raise MeasurementError("The usage records did not reach the database.")


def sample_requests(client: Client, bodies: dict[str, Json]) -> None:
    for body in bodies.values():
        for _ in range(WARM_UP_REQUESTS):
            client.send(body)
    for name, body in bodies.items():
        for _ in range(SAMPLES):
            client.start_sample(name)
            client.send(body)


def sample_chunks(client: Client, provider: SteppedProvider, name: str, body: Json) -> socket.socket:
    """Relays chunks one by one. Returns the connection, because closing it would cause more work."""

    def read_token() -> None:
        while b"word" not in (line := response.readline()):
            if not line:
                raise MeasurementError(f'The stream of "{name}" ended early.')

    client.start_sample(None)
    connection = client.connect()
    response = client.start_request(connection, {**body, "stream": True, "max_tokens": 1000})
    read_token()
    for _ in range(SAMPLES):
        client.start_sample(name)
        for _ in range(PACED_CHUNKS):
            client.wait_until_idle()
            provider.send_token()
            read_token()
    return connection


def sample_background(client: Client, body: Json) -> None:
    """Each sample starts just after the records of the previous one were written, so that it has one transaction."""
    client.start_sample(None)
    client.send(body)
    client.control[DUMPS_ALL_THREADS] = 1
    for number in range(BACKGROUND_SAMPLES + 1):
        client.clock.advance(SHIP_SECONDS)
        client.wait_for_usage_records()
        is_last = number == BACKGROUND_SAMPLES
        client.start_sample(None if is_last else BACKGROUND)
        for _ in range(1 if is_last else BACKGROUND_REQUESTS):
            client.send(body)


@contextlib.contextmanager
def gateway_under_callgrind(binaries: Path, folder: Path, stepped: SteppedProvider) -> Iterator[Client]:
    """Runs a gateway whose samples are written to the files `sample.*` in `folder`."""
    probe, control_file = folder / "probe.so", folder / "control"
    subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", probe, HERE / "cost_probe.c"], check=True)
    control_file.write_bytes(bytes(32))
    with control_file.open("r+b") as file:
        control = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
    clock = Clock(control)
    callgrind = ["valgrind", "--tool=callgrind", "--vgdb=no", "--instr-atstart=no", "--separate-threads=yes"]
    callgrind += ["--dump-line=no", "--callgrind-out-file=sample"]
    environment = {"LD_PRELOAD": str(probe), "COST_CONTROL": str(control_file)}
    with programs.provider(binaries, folder, {}) as upstream:
        stepped_models = programs.model_tables(f"{stepped.url}/v1", stepped_provider.SUFFIX)
        config = programs.write_gateway_config(folder, upstream, stepped_models)
        command = [*callgrind, binaries / "gatewayd", "serve", "--config", config]
        with nodes.launch(command, folder / "data", environment) as node:
            node.wait_until_ready(600)
            key = node.create_key("cost", **programs.KEY_LIMITS)
            client = Client(node.address, key, clock, folder / "gateway.db")
            with client.connection:
                clock.speed = CLOCK_SPEED
                yield client


def read_calls(text: str) -> list[tuple[str, int, int]]:
    """Returns the function, the number of calls and their instructions for each call site in a file of callgrind."""
    names = dict(re.findall(r"^c?fn=\((\d+)\) (.*)", text, re.MULTILINE))
    calls = re.findall(r"^cfn=\((\d+)\).*\ncalls=(\d+).*\n\S+ (\d+)", text, re.MULTILINE)
    return [(names[function], int(count), int(instructions)) for function, count, instructions in calls]


def read_serving_thread(files: list[Path]) -> tuple[int, int]:
    """Returns the instructions and the allocations in a sample of the thread that serves requests."""
    if len(files) != 1:
        raise MeasurementError(f"Callgrind wrote {len(files)} files for a sample, but one was expected.")
    text = files[0].read_text(errors="replace")
    allocations = sum(count for function, count, _ in read_calls(text) if ALLOCATOR.search(function))
    return int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0]), allocations


def read_background(files: list[Path]) -> int:
    """Returns the instructions of `BACKGROUND_FUNCTIONS` in a sample of all threads."""
    calls = [call for file in files for call in read_calls(file.read_text(errors="replace"))]
    totals = [sum(cost for function, _, cost in calls if function == wanted) for wanted in BACKGROUND_FUNCTIONS]
    if not all(totals):
        raise MeasurementError("A function in BACKGROUND_FUNCTIONS was not called. Update that list in cost.py.")
    return sum(totals)


def measure(binaries: Path, folder: Path) -> tuple[Counts, Counts]:
    """Returns the instructions and the allocations of each type of work."""
    bodies, provider = request_bodies(), SteppedProvider()
    plain = bodies["1 KB request"]
    with contextlib.ExitStack() as streams, gateway_under_callgrind(binaries, folder, provider) as client:
        sample_requests(client, bodies)
        for form, model in [("paced", programs.OPENAI_MODEL), ("translated paced", programs.ANTHROPIC_MODEL)]:
            body = {**plain, "model": model + stepped_provider.SUFFIX}
            streams.enter_context(sample_chunks(client, provider, f"{PACED_CHUNKS} {form} chunks", body))
        sample_background(client, plain)
    first = list(folder.glob("sample.1-*"))
    if not read_serving_thread(first)[1] or "*4base5clock7boot_us*" not in first[0].read_text(errors="replace"):
        raise MeasurementError("The sample has no call of the allocator or base::clock::boot_us. Use a debug build.")
    instructions: Counts = {}
    allocations: Counts = {}
    for name in dict.fromkeys(filter(None, client.samples)):
        numbers = [number for number, of in enumerate(client.samples, 1) if of == name]
        samples = [list(folder.glob(f"sample.{number}-*")) for number in numbers]
        if name == BACKGROUND:
            instructions[name] = min(map(read_background, samples))
        else:
            instructions[name], allocations[name] = map(min, zip(*map(read_serving_thread, samples)))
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
        change = (count - baseline[name]) / max(baseline[name], 1)
        verdict = ""
        if change > INCREASE_MAX:
            verdict = f"  FAILED: more than {INCREASE_MAX:.0%} above the baseline"
        elif change < -DECREASE_MAX:
            verdict = f"  FAILED: more than {DECREASE_MAX:.0%} below the baseline, which is out of date"
        passed = passed and not verdict
        print(f"{name:27} {count:>11,} {unit:12} baseline {baseline[name]:>11,} {change:+7.1%}{verdict}")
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
