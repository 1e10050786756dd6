"""Configures and starts each gateway of `make bench-rivals`, and reads its CPU time and memory.

Tokligence Gateway checks API keys that each have a rate limit and a budget, counts tokens and writes usage records.
Each rival does as much of that as it can without a database.
"""

import contextlib
import json
import os
import re
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import nginx
import programs
from harness import client, nodes, processes
from harness.ports import free_port, is_listening
from programs import ANTHROPIC_MODEL, OPENAI_MODEL, Json, MeasurementError, Protocol, Provider

BARE = "bare-proxy"
NGINX = "nginx"
OURS = "tokligence"
AGENTGATEWAY = "agentgateway"
COUNTING = "agentgateway-counting"
LITELLM = "litellm"
PORTKEY = "portkey"
VERSIONS = {LITELLM: os.environ.get("LITELLM", "1.108.22"), PORTKEY: os.environ.get("PORTKEY", "1.15.2")}


@dataclass(frozen=True)
class Setup:
    """The inputs for starting one gateway."""

    binaries: Path
    # The program of each selected rival.
    rivals: dict[str, Path]
    folder: Path
    provider: Provider
    model: str
    key_count: int

    def invent_keys(self) -> list[str]:
        return [f"sk-bench-{number:038}" for number in range(self.key_count)]


@dataclass
class Contestant:
    """A running gateway."""

    process: subprocess.Popen[bytes]
    address: str
    keys: list[str]
    folder: Path
    # The address of the load balancer that terminates TLS for this gateway, if it has one.
    tls_address: str = ""

    def pids(self) -> list[int]:
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        return [self.process.pid, *map(int, children.read_text().split() if children.exists() else [])]

    def cpu_seconds(self) -> float:
        """Returns the user and system time of all threads. Source: clock_getcpuclockid(3)."""
        if self.process.poll() is not None:
            log = "".join(path.read_text()[-2000:] for path in self.folder.glob("*.log"))
            raise MeasurementError(f"{self.folder.name} exited during the measurement. Its log ends with:\n{log}")
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in self.pids())

    def memory_mb(self) -> float:
        """Returns the resident memory, including mapped files."""
        pages = sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.pids())
        return pages * os.sysconf("SC_PAGE_SIZE") / 2**20

    def settle(self) -> None:
        """Waits until the work that earlier requests caused is done, so that it cannot disturb the next gateway."""
        for _ in range(600):
            before = self.cpu_seconds()
            time.sleep(0.1)
            if self.cpu_seconds() - before < 0.01 and not self.has_backlog():
                return
        raise MeasurementError(f"{self.folder.name} was still busy a minute after its last request.")

    def has_backlog(self) -> bool:
        return False

    def finish(self, responses: int) -> float:
        """Completes all deferred work for `responses` successful requests, and returns the total CPU time."""
        return self.cpu_seconds()


class Tokligence(Contestant):
    """This project's gateway, which is the only one that stores usage records."""

    def has_backlog(self) -> bool:
        metrics = client.call(self.address, "GET", "/metrics").decode()
        sizes = re.findall(r"^tokligence_usage_waiting_bytes\S* (\S+)", metrics, re.MULTILINE)
        return any(float(size) for size in sizes)

    def finish(self, responses: int) -> float:
        """Shuts the node down, which writes everything that it still has in memory, and checks the usage records."""
        self.process.terminate()
        _, status, usage = os.wait4(self.process.pid, 0)
        with contextlib.closing(sqlite3.connect(self.folder / "gateway.db")) as database:
            (records,) = database.execute("SELECT count(*) FROM usage_entries").fetchone()
        if status != 0 or records < responses:
            raise MeasurementError(
                f"The gateway exited with code {os.waitstatus_to_exitcode(status)}, "
                f"and has {records:,} usage records for {responses:,} responses."
            )
        return usage.ru_utime + usage.ru_stime


@contextlib.contextmanager
def start_bare_proxy(setup: Setup) -> Iterator[Contestant]:
    address, log = setup.folder / "address", setup.folder / "bare-proxy.log"
    tls = ["--ca-file", setup.provider.ca_file] if setup.provider.ca_file else []
    tls += ["--http1"] if setup.provider.protocol == Protocol.HTTP1 else []
    command = [setup.binaries / "bare-proxy", setup.provider.address, "--address-file", address, *tls]
    with processes.run(command, log) as program:
        program.wait_for(address.read_text)
        yield Contestant(program.process, address.read_text(), setup.invent_keys(), setup.folder)


@contextlib.contextmanager
def start_nginx(setup: Setup) -> Iterator[Contestant]:
    with nginx.run(setup.folder, setup.provider.base_url.removesuffix("/v1")) as (program, address):
        yield Contestant(program.process, address, setup.invent_keys(), setup.folder)


@contextlib.contextmanager
def start_tokligence(setup: Setup) -> Iterator[Contestant]:
    config = programs.write_gateway_config(setup.folder, setup.provider)
    environment = {"SSL_CERT_FILE": str(setup.provider.ca_file)} if setup.provider.ca_file else {}
    command = [setup.binaries / "gatewayd", "serve", "--config", config]
    with nodes.launch(command, setup.folder / "data", environment) as node:
        node.wait_until_ready()
        with ThreadPoolExecutor(2) as threads:
            names = [f"bench {number}" for number in range(setup.key_count)]
            keys = list(threads.map(lambda name: node.create_key(name, **programs.KEY_LIMITS), names))
        yield Tokligence(node.process, node.address, keys, setup.folder)


def agentgateway_config(setup: Setup, port: int, counts_tokens: bool) -> Json:
    """Its request and token limits are shared by all keys. Without `counts_tokens`, it charges tokens afterward."""
    policies: Json = {
        "apiKey": {"mode": "strict", "keys": [{"key": key} for key in setup.invent_keys()]},
        "backendAuth": {"key": "upstream"},
        "localRateLimit": [
            {"type": unit, "maxTokens": limit, "tokensPerFill": limit, "fillInterval": "1s"}
            for unit, limit in [("requests", 10**8), ("tokens", 10**11)]
        ],
    }
    if setup.provider.ca_file:
        protocol = "h2" if setup.provider.protocol == Protocol.HTTP2 else "http/1.1"
        policies["backendTLS"] = {"root": str(setup.provider.ca_file), "alpn": [protocol]}
    backend: Json = {"name": "bench", "hostOverride": setup.provider.address, "tokenize": counts_tokens}
    if setup.model == ANTHROPIC_MODEL:
        # Without a prefix, it would send the translated request to the client's path.
        backend |= {"provider": {"anthropic": {}}, "pathPrefix": "/v1"}
    else:
        backend |= {"provider": {"openAI": {}}}
    addresses = dict.fromkeys(["adminAddr", "statsAddr", "readinessAddr"], "127.0.0.1:0")
    return {
        "config": {**addresses, "enableIpv6": False, "logging": {"level": "error"}},
        "binds": [{"port": port, "listeners": [{"routes": [{"policies": policies, "backends": [{"ai": backend}]}]}]}],
    }


@contextlib.contextmanager
def start_agentgateway(setup: Setup, counts_tokens: bool = False) -> Iterator[Contestant]:
    """It has no setting for its listen address, so it accepts connections on all interfaces."""
    port, config, log = free_port(), setup.folder / "config.json", setup.folder / "agentgateway.log"
    config.write_text(json.dumps(agentgateway_config(setup, port, counts_tokens)))
    with processes.run([setup.rivals[AGENTGATEWAY], "--file", config], log) as program:
        program.wait_for(lambda: is_listening(port))
        yield Contestant(program.process, f"127.0.0.1:{port}", setup.invent_keys(), setup.folder)


@contextlib.contextmanager
def start_litellm(setup: Setup) -> Iterator[Contestant]:
    """It runs as one process, which is its default, with its master key and with limits on the model."""
    port, config, log = free_port(), setup.folder / "config.yaml", setup.folder / "litellm.log"
    address, keys = f"127.0.0.1:{port}", setup.invent_keys()
    target = {"model": f"openai/{OPENAI_MODEL}", "api_base": setup.provider.base_url, "api_key": "upstream"}
    settings = {
        "model_list": [{"model_name": OPENAI_MODEL, "litellm_params": {**target, "rpm": 10**8, "tpm": 10**11}}],
        "router_settings": {"optional_pre_call_checks": ["enforce_model_rate_limits"]},
        "general_settings": {"master_key": keys[0]},
    }
    config.write_text(json.dumps(settings))
    # These variables stop it from downloading files at startup.
    files = ["MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "AUTOROUTER_PRESETS", "BLOG_POSTS", "POLICY_TEMPLATES"]
    environment = {f"LITELLM_LOCAL_{name}": "True" for name in files}
    environment |= {"LITELLM_MODE": "PRODUCTION", "LITELLM_LOG": "ERROR"}
    command = [setup.rivals[LITELLM], "--config", config, "--host", "127.0.0.1", "--port", port]
    with processes.run(command, log, environment) as program:
        program.wait_for(lambda: client.responds(address, "/health/liveliness"))
        yield Contestant(program.process, address, keys, setup.folder)


@contextlib.contextmanager
def start_portkey(setup: Setup) -> Iterator[Contestant]:
    """Its open-source gateway runs as one process, and has neither keys nor limits."""
    port, log = free_port(), setup.folder / "portkey.log"
    preload = Path(__file__).resolve().with_name("portkey.cjs")
    command = ["node", "--require", preload, setup.rivals[PORTKEY], "--headless", f"--port={port}"]
    with processes.run(command, log, {"NODE_ENV": "production", "BENCH_UPSTREAM": setup.provider.base_url}) as program:
        program.wait_for(lambda: is_listening(port))
        yield Contestant(program.process, f"127.0.0.1:{port}", ["upstream"], setup.folder)


STARTERS: dict[str, Callable[[Setup], contextlib.AbstractContextManager[Contestant]]] = {
    BARE: start_bare_proxy,
    NGINX: start_nginx,
    OURS: start_tokligence,
    AGENTGATEWAY: start_agentgateway,
    COUNTING: lambda setup: start_agentgateway(setup, counts_tokens=True),
    LITELLM: start_litellm,
    PORTKEY: start_portkey,
}


def install(rival: str, folder: Path) -> Path:
    """Returns the program of a rival. LiteLLM and Portkey are installed in `folder` unless they are already there."""
    if rival == AGENTGATEWAY:
        program = Path(os.environ.get("AGENTGATEWAY", ""))
        if not program.is_file():
            raise MeasurementError("agentgateway is in no package registry. Set AGENTGATEWAY to its program.")
        return program.resolve()
    home = folder / f"{rival}-{VERSIONS[rival]}"
    commands: list[list[str | Path]]
    if rival == LITELLM:
        program = home / "bin/litellm"
        package = f"litellm[proxy]=={VERSIONS[rival]}"
        commands = [[sys.executable, "-m", "venv", home], [home / "bin/pip", "install", "--quiet", package]]
    else:
        program = home / "node_modules/@portkey-ai/gateway/build/start-server.js"
        package = f"@portkey-ai/gateway@{VERSIONS[rival]}"
        commands = [["npm", "install", "--silent", "--ignore-scripts", "--prefix", home, package]]
    if not program.exists():
        print(f"Installing {package}", file=sys.stderr)
        try:
            for command in commands:
                subprocess.run(command, check=True, stdout=sys.stderr)
        except (OSError, subprocess.CalledProcessError) as error:
            raise MeasurementError(f"Cannot install {package}: {error}. Use --rivals to run without it.") from error
    return program
