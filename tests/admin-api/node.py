"""Runs one gateway node and a scripted provider on loopback."""

import os
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

ADMIN_KEY = "adm_" + "0123456789abcdef" * 3
STARTUP_SECONDS = 120
CONFIG = """
[node]
data_dir = "$FOLDER/data"
[http]
listen = "127.0.0.1:$PORT"
[identity]
database_url = "sqlite:$FOLDER/identity.db"
admin_key = "$ADMIN_KEY"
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
    url: str
    provider_url: str

    def send(self, method: str, path: str, key: str, body: str = "") -> tuple[int, str, bytes]:
        """Sends a request, and returns the status, media type and body of the response."""
        headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, body.encode() or None, headers, method=method)
        try:
            response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.headers.get("Content-Type", ""), response.read()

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

    def is_ready(self) -> bool:
        try:
            return self.send("GET", "/health/ready", "")[0] == 200
        except OSError:
            return False


@contextmanager
def running(binaries: Path, extra_config: str = "") -> Iterator[Node]:
    """Runs a node with the model `m`. `$PROVIDER` in the extra configuration is the scripted provider's URL."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="admin-api-")))
        log = stack.enter_context((folder / "log").open("wb"))
        environment = {"PATH": os.environ["PATH"]}

        def spawn(*command: object) -> subprocess.Popen[bytes]:
            process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log, env=environment)
            stack.callback(process.wait)
            stack.callback(process.kill)
            return process

        with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
            port = first.getsockname()[1]
            provider = f"127.0.0.1:{second.getsockname()[1]}"
        node = Node(binaries, folder, f"http://127.0.0.1:{port}", f"http://{provider}")
        config = CONFIG + extra_config
        values = {"$FOLDER": folder, "$PORT": port, "$PROVIDER": node.provider_url, "$ADMIN_KEY": ADMIN_KEY}
        for name, value in values.items():
            config = config.replace(name, str(value))
        config_file = folder / "gateway.toml"
        config_file.write_text(config)
        spawn(binaries / "scripted-upstream", "--listen", provider)
        spawn(binaries / "gatewayd", "migrate", "--config", config_file).wait()
        gatewayd = spawn(binaries / "gatewayd", "serve", "--config", config_file)
        deadline = time.monotonic() + STARTUP_SECONDS
        while not node.is_ready():
            if gatewayd.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"The node did not start:\n{(folder / 'log').read_text()}")
            time.sleep(0.05)
        yield node
