"""Runs the nodes, their stores and the CLI, each from either the previous release or the current build."""

import json
import os
import secrets
import shlex
import signal
import subprocess
from pathlib import Path
from typing import Any, Literal

from deployment import NODES, Deployment
from harness import postgres
from harness.waiting import wait_for
from http_client import Response, chat_body, send
from mock_services import MockServices
from node_config import node_config

Build = Literal["older", "previous", "current"]


class Cluster(Deployment):
    """Three nodes with mutual TLS, PostgreSQL and Redis. `folder` has one subfolder of programs for each build."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, folder / "current/gatewayd")
        self.services = MockServices(folder)
        self.builds: dict[int, Build] = {}
        # The secrets of API keys, by name.
        self.keys: dict[str, str] = {}

    def start_previous_release(self) -> None:
        self.create_certificates()
        self.start_postgres()
        self.spawn("redis", "redis-server", "--bind", "127.0.0.1", "--port", self.port("redis"), "--save", "")
        for name in ("seal-key", "passphrase"):
            (self.folder / name).write_text(secrets.token_hex(24))
        database = self.create_database("gateway")
        for node in NODES:
            (self.folder / f"node{node}.toml").write_text(node_config(self, node, database, self.services.url))
        self.run(self.folder / "previous/gatewayd", "migrate", "--config", "node1.toml")
        for node in NODES:
            self.launch(node, "previous")
        for node in NODES:
            self.wait_until_ready(node)

    def start_postgres(self) -> None:
        """Starts PostgreSQL without a password. An unoptimized build needs too long to hash one for each connection."""
        self.processes["postgres"] = postgres.start(self.folder / "postgres", self.port("postgres")).process

    def database_url(self, name: str) -> str:
        return f"postgres://gateway@127.0.0.1:{self.port('postgres')}/{name}"

    def psql(self, database: str, *arguments: object) -> None:
        self.run(postgres.program("psql"), "-Xq", "-v", "ON_ERROR_STOP=1", self.database_url(database), *arguments)

    def create_database(self, name: str) -> str:
        self.psql("postgres", "-c", f"CREATE DATABASE {name}")
        return self.database_url(name)

    def launch(self, node: int, build: Build, *environment: str) -> None:
        """Starts a node. `environment` has additional NAME=VALUE pairs."""
        self.builds[node] = build
        gatewayd = self.folder / build / "gatewayd"
        self.spawn(f"node{node}", "env", *environment, gatewayd, "serve", "--config", f"node{node}.toml")

    def shut_down(self, node: int) -> None:
        process = self.processes[f"node{node}"]
        self.kill(f"node{node}", signal.SIGTERM)
        assert process.returncode == 0, f"node {node} exited with code {process.returncode} after SIGTERM"

    def restart(self, node: int, build: Build) -> None:
        """Performs the steps of docs/operations/rolling-upgrades.md for one node."""
        self.shut_down(node)
        self.launch(node, build)
        self.wait_until_ready(node)
        wait_for("a healthy cluster", lambda: self.try_cli("cluster status", node).returncode == 0)

    def finalize(self, node: int) -> None:
        """Finalizes the upgrade, which has to raise the cluster's feature level."""
        level = self.read(node, "/cluster")["level"]
        self.cli("cluster upgrade status", node)
        self.cli("cluster upgrade finalize", node)
        wait_for(f"a level above {level}", lambda: self.read(node, "/cluster")["level"] > level, 20)

    def url(self, node: int) -> str:
        return f"http://127.0.0.1:{self.port(f'node{node}')}"

    def request(self, node: int, key: str, path: str, body: object = None, **headers: str) -> Response:
        """Sends a request with the named API key. Underscores in header names become hyphens."""
        hyphenated = {name.replace("_", "-"): value for name, value in headers.items()}
        return send(self.url(node) + path, self.keys[key], body, hyphenated)

    def chat(self, node: int, key: str, model: str, text: str = "hello", **headers: str) -> Response:
        return self.request(node, key, "/v1/chat/completions", chat_body(model, text), **headers)

    def read(self, node: int, path: str) -> Any:
        return send(f"{self.url(node)}/api/v1/admin{path}", self.admin_key).json()

    def cli_environment(self, node: int) -> dict[str, str]:
        return {"PATH": os.environ["PATH"], "HOME": str(self.folder), "TOKLIGENCE_ENDPOINT": self.url(node)}

    def try_cli(self, line: str, node: int = 1, build: Build | None = None) -> subprocess.CompletedProcess[str]:
        """Runs `gateway` against a node. By default, the CLI is from the same build as the node."""
        program = self.folder / (build or self.builds[node]) / "gateway"
        command = [str(program), "--yes", "--timeout", "60s", *shlex.split(line)]
        environment = self.cli_environment(node) | {"TOKLIGENCE_ADMIN_KEY": self.admin_key}
        return subprocess.run(
            command, cwd=self.folder, env=environment, input="", capture_output=True, text=True, check=False
        )

    def cli(self, line: str, node: int = 1, build: Build | None = None) -> str:
        result = self.try_cli(line, node, build)
        output = (result.stdout + result.stderr)[-600:]
        assert result.returncode == 0, f"`gateway {line}` exited with code {result.returncode}: {output}"
        return result.stdout

    def create_key(self, name: str, options: str = "", node: int = 1, build: Build | None = None) -> None:
        self.keys[name] = json.loads(self.cli(f"key create {name} {options} --output json", node, build))["key"]
