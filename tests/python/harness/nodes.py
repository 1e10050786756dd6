"""Runs gateway nodes on loopback."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import client, processes

ADMIN_KEY = "adm_" + "0123456789abcdef" * 3


@dataclass
class Node(processes.Program):
    """A `gatewayd` process. Its address, `HOST:PORT`, is known once it is ready."""

    data_dir: Path
    address: str = ""

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    def wait_until_ready(self, seconds: float = processes.STARTUP_SECONDS) -> None:
        def is_ready() -> bool:
            self.address = json.loads((self.data_dir / "ready.json").read_text())["address"]
            return client.responds(self.address, "/health/ready")

        self.wait_for(is_ready, seconds)

    def admin(self, method: str, path: str, body: object = None) -> Any:
        """Calls the admin API with `ADMIN_KEY`, and returns the JSON of its successful response."""
        return json.loads(client.call(self.address, method, f"/api/v1/admin{path}", ADMIN_KEY, body) or "null")

    def create_key(self, name: str, **settings: object) -> str:
        return str(self.admin("POST", "/keys", {"name": name, **settings})["key"])


@contextmanager
def launch(command: Sequence[object], data_dir: Path, env: Mapping[str, str] | None = None) -> Iterator[Node]:
    """Runs a `gatewayd` command without waiting for it, because a member of a cluster needs the others to get ready."""
    # A file from an earlier process would contain the wrong port.
    (data_dir / "ready.json").unlink(missing_ok=True)
    with processes.run(command, data_dir.with_name(f"gatewayd-{data_dir.name}.log"), env) as program:
        yield Node(program.process, program.log, data_dir)


def write_config(folder: Path, tables: str) -> Path:
    """Writes the configuration of a single node with `ADMIN_KEY`, a port of its own choice and `folder/data`.

    `tables` follows the table `[identity]`, so it can start with more settings of that table.
    """
    config = folder / "gateway.toml"
    config.write_text(f"""
[node]
data_dir = {json.dumps(str(folder / "data"))}
[http]
listen = "127.0.0.1:0"
drain_notice_ms = 0
[identity]
admin_key = "{ADMIN_KEY}"
{tables}
""")
    return config


@contextmanager
def serve(binaries: Path, folder: Path, tables: str, env: Mapping[str, str] | None = None) -> Iterator[Node]:
    """Runs a single node that `write_config` configures, and waits until it is ready."""
    command = [binaries / "gatewayd", "serve", "--config", write_config(folder, tables)]
    with launch(command, folder / "data", env) as node:
        node.wait_until_ready()
        yield node


@contextmanager
def dev(binaries: Path, data_dir: Path) -> Iterator[Node]:
    """Runs `gatewayd dev`, and waits until it is ready."""
    with launch([binaries / "gatewayd", "dev", "--data-dir", data_dir, "--listen", "127.0.0.1:0"], data_dir) as node:
        node.wait_until_ready()
        yield node
