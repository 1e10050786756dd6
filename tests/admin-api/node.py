"""Runs one gateway node with the model `m`, which the scripted upstream serves."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import client, nodes, providers

CONFIG = """
database_url = "sqlite:$FOLDER/identity.db"
[usage]
low_disk_percent = 0
[provider.local.m]
dialect = "openai"
base_url = "$PROVIDER/v1"
api_key = "provider"
max_concurrent = 100
[prices.m]
input_nano_usd_per_1k = 1000000
output_nano_usd_per_1k = 4000000
"""


@dataclass
class Node:
    """A running `gatewayd`."""

    binaries: Path
    folder: Path
    address: str
    provider_url: str

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    def send(self, method: str, path: str, key: str, body: str = "") -> client.Response:
        return client.send(self.address, method, path, key, body.encode() or None)

    def run_cli(self, arguments: list[str], key: str) -> subprocess.CompletedProcess[str]:
        environment = {"HOME": str(self.folder), "TOKLIGENCE_ADMIN_KEY": key}
        command = [str(self.binaries / "gateway"), "--endpoint", self.url, "--timeout", "60s", *arguments]
        return subprocess.run(
            command,
            check=False,
            cwd=self.folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )


@contextmanager
def running(binaries: Path, extra_config: str = "") -> Iterator[Node]:
    """Runs the node. `$PROVIDER` in the extra configuration is the scripted upstream's URL."""
    with tempfile.TemporaryDirectory(prefix="admin-api-") as name, providers.scripted_upstream(binaries) as provider:
        tables = (CONFIG + extra_config).replace("$FOLDER", name).replace("$PROVIDER", f"http://{provider}")
        with nodes.serve(binaries, Path(name), tables) as node:
            yield Node(binaries, Path(name), node.address, f"http://{provider}")
