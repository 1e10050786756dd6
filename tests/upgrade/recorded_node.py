"""Runs one node of a release with that release's CLI, to record the data that the node stores."""

import json
import shlex
import signal
import subprocess
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import nodes, providers
from harness.waiting import wait_for
from http_client import Response, chat_body, send

FIXTURES = Path(__file__).resolve().parents[1] / "golden/stored"
# The key, the models and the settings are those of `config` in tests/it/storage_compat.rs, which reads the recordings.
ADMIN_KEY = "adm_stored-0123456789abcdef0123456789abcdef"
MODELS = """
[provider.local]
enabled = true
[provider.local.quick]
dialect = "loopback"
tokenizer = "bytes"
max_rps = 10000
max_tokens_per_sec = 1000000
max_concurrent = 500
[provider.local.shared]
dialect = "loopback"
tokenizer = "bytes"
max_rps = 10000
max_tokens_per_sec = 1000000
degraded_mode = "fair_share"
[provider.local.slow]
dialect = "openai"
base_url = "{url}"
api_key = "upstream-key"
tokenizer = "bytes"
max_rps = 100
max_concurrent = 7
"""
SETTINGS = """
[cluster]
snapshot_entries = 50
[idempotency]
ttl_hours = 1000000
[responses]
retention_hours = 1000000
[circuit]
failures = 3
"""
UNANSWERED = "never answered"


class Provider(providers.Server):
    """Reports 8 input tokens and 20 output tokens for every request, but never responds to the prompt UNANSWERED."""

    def __init__(self) -> None:
        super().__init__(ProviderHandler)
        self.unanswered = threading.Semaphore(0)


class ProviderHandler(providers.Handler):
    server: Provider

    def do_POST(self) -> None:
        if UNANSWERED.encode() in self.read_body():
            self.server.unanswered.release()
            threading.Event().wait()
        choice = {"index": 0, "message": {"role": "assistant", "content": "word"}, "finish_reason": "stop"}
        usage = {"prompt_tokens": 8, "completion_tokens": 20, "total_tokens": 28}
        self.reply({"id": "chatcmpl-1", "object": "chat.completion", "choices": [choice], "usage": usage})


@dataclass
class RecordedNode:
    """A node whose data directory is `folder/data`. It keeps its data and its API keys from one run to the next."""

    binaries: Path
    folder: Path
    provider: Provider = field(default_factory=Provider)
    # The secrets of API keys, by name.
    keys: dict[str, str] = field(default_factory=dict)
    url: str = ""

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @contextmanager
    def running(self, stop: signal.Signals, tables: str = "") -> Iterator[None]:
        """Runs the node until the block ends, and then sends `stop`. `tables` continues the table `[identity]`."""
        config = nodes.write_config(self.folder, tables + SETTINGS + MODELS.format(url=f"{self.provider.url}/v1"))
        config.write_text(config.read_text().replace(nodes.ADMIN_KEY, ADMIN_KEY))
        with nodes.launch([self.binaries / "gatewayd", "serve", "--config", config], self.data) as node:
            node.wait_until_ready()
            self.url = node.url
            wait_for("the database", lambda: send(f"{self.url}/api/v1/admin/keys", ADMIN_KEY).status == 200)
            yield
            node.stop(stop)

    def cli(self, line: str) -> Any:
        options = ["--endpoint", self.url, "--admin-key", ADMIN_KEY, "--output", "json"]
        command = [str(self.binaries / "gateway"), *shlex.split(line), *options]
        result = subprocess.run(command, cwd=self.folder, env={}, input="", capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"`gateway {line}` failed: {result.stdout}{result.stderr}"
        return json.loads(result.stdout)

    def create_key(self, name: str, options: str = "") -> None:
        self.keys[name] = self.cli(f"key create {name} {options}")["key"]

    def admin(self, path: str) -> Response:
        return send(f"{self.url}/api/v1/admin{path}", ADMIN_KEY).expect(200)

    def request(self, key: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Response:
        return send(self.url + path, self.keys[key], body, headers)

    def chat(self, key: str, model: str, text: str = "hello", headers: dict[str, str] | None = None) -> Response:
        return self.request(key, "/v1/chat/completions", chat_body(model, text), headers)

    def open_reservation(self, key: str) -> None:
        """Starts a request for 500 output tokens, which stays at the provider until the node is killed."""

        def call() -> None:
            with suppress(OSError):
                self.request(key, "/v1/chat/completions", chat_body("slow", UNANSWERED, max_tokens=500))

        threading.Thread(target=call, daemon=True).start()
        assert self.provider.unanswered.acquire(timeout=60), "the request did not reach the provider"

    def wait_for_usage(self, count: int) -> None:
        wait_for(f"{count} usage records", lambda: len(self.admin("/usage?format=json").json()) == count)

    def snapshots(self) -> set[Path]:
        return set(self.data.glob("snapshots/*.snap"))

    def pack(self, archive: Path) -> None:
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(self.data, ".")
