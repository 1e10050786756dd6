"""Starts gateway nodes, their database and the scripted provider on loopback, and calls them."""

import http.client
import json
import resource
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import postgres, providers
from harness.nodes import ADMIN_KEY, launch
from harness.ports import free_ports

CHUNK_DELAY_MS = 20
# With the default of 20,000, the Raft log grows for almost an hour before its first purge. A lower value lets the log
# reach its steady state during the soak's warm-up, so that the measured periods include snapshots and purges.
SNAPSHOT_ENTRIES = 2_000
SCRIPT = {"rules": [{"model": "paced", "reply": {"chunk_delay_ms": CHUNK_DELAY_MS}}]}


@dataclass
class Node:
    """A running `gatewayd`."""

    port: int
    pid: int

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)

    def call(self, method: str, path: str, key: str = "", body: object = None) -> tuple[int, bytes]:
        """Sends one request on a new connection."""
        with closing(self.connect()) as connection:
            response = send(connection, method, path, key, body)
            return response.status, response.read()

    def json(self, method: str, path: str, key: str, body: object = None) -> Any:
        status, text = self.call(method, path, key, body)
        if status >= 300:
            raise RuntimeError(f"{method} {path} returned {status}: {text!r}")
        return json.loads(text) if text else None

    def admin(self, method: str, path: str, body: object = None) -> Any:
        return self.json(method, f"/api/v1/admin{path}", ADMIN_KEY, body)

    def create_key(self, name: str, priority: int) -> str:
        return str(self.admin("POST", "/keys", {"name": name, "priority": priority})["key"])

    def metric(self, name: str) -> float:
        """Returns the sum of all series of a metric."""
        lines = self.call("GET", "/metrics")[1].decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))


def send(
    connection: http.client.HTTPConnection, method: str, path: str, key: str, body: object
) -> http.client.HTTPResponse:
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
    return connection.getresponse()


def chat(model: str, max_tokens: int, stream: bool = False) -> dict[str, object]:
    messages = [{"role": "user", "content": "hello " * 150}]
    return {"model": model, "max_tokens": max_tokens, "stream": stream, "messages": messages}


def node_config(folder: Path, number: int, port: int, peers: list[int], provider: str, database: str) -> str:
    text = f"""
[node]
id = {number}
data_dir = "{folder}/node{number}"
[http]
listen = "127.0.0.1:{port}"
[identity]
database_url = "{database}"
admin_key = "{ADMIN_KEY}"
"""
    if len(peers) > 1:
        members = json.dumps([f"{member}=127.0.0.1:{peer}" for member, peer in enumerate(peers, 1)])
        text += f'[peer]\nlisten = "127.0.0.1:{peers[number - 1]}"\n[cluster]\ninitial_members = {members}\n'
        text += f"snapshot_entries = {SNAPSHOT_ENTRIES}\n"
    for model in ("m", "paced"):
        # The limits are far above the load, but every request is counted against them.
        text += f"""
[provider.local.{model}]
dialect = "openai"
base_url = "http://{provider}/v1"
api_key = "provider"
tokenizer = "o200k_base"
max_tokens_per_sec = 1000000000
max_rps = 10000000
max_concurrent = 100000
[prices.{model}]
input_nano_usd_per_1k = 100
output_nano_usd_per_1k = 400
"""
    return text


@contextmanager
def running(binaries: Path, count: int, node_cpu: int | None) -> Iterator[list[Node]]:
    """Runs one node on SQLite, or several on PostgreSQL. With `node_cpu`, all nodes are pinned to that CPU."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="overload-")))
        ports = free_ports(2 * count)
        database = f"sqlite:{folder}/identity.db" if count == 1 else stack.enter_context(postgres.running())
        provider = stack.enter_context(providers.scripted_upstream(binaries, "--lean", script=SCRIPT))
        pinned = () if node_cpu is None else ("taskset", "-c", node_cpu)
        nodes = []
        for number, port in enumerate(ports[:count], 1):
            config = folder / f"node{number}.toml"
            config.write_text(node_config(folder, number, port, ports[count:], provider, database))
            if number == 1:
                subprocess.run([binaries / "gatewayd", "migrate", "--config", config], check=True, capture_output=True)
            command = [*pinned, binaries / "gatewayd", "serve", "--config", config]
            nodes.append(stack.enter_context(launch(command, folder / f"node{number}")))
        for node in nodes:
            node.wait_until_ready()
        yield [Node(port, node.process.pid) for port, node in zip(ports, nodes, strict=False)]
