"""Generates a client from a node's OpenAPI document with openapi-python-client, and manages the node through it."""

import argparse
import importlib
import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from harness.nodes import ADMIN_KEY

from node import Node, running

PACKAGE = "gateway_client"
USAGE_WAIT_SECONDS = 60


def generate(node: Node) -> None:
    """Generates the client and makes it importable. A warning means that the generator skipped part of the API."""
    document = node.folder / "openapi.json"
    document.write_bytes(node.send("GET", "/api/v1/openapi.json", ADMIN_KEY)[2])
    programs = Path(sys.executable).parent
    command = [str(programs / "openapi-python-client"), "generate", "--meta", "none", "--fail-on-warning"]
    paths = ["--path", str(document), "--output-path", str(node.folder / PACKAGE)]
    subprocess.run(command + paths, check=True, env={**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"})
    sys.path.insert(0, str(node.folder))


def manage(node: Node) -> None:
    """Creates a team, a model and a key, sends a request with the key, and reads the team's usage."""
    models = importlib.import_module(f"{PACKAGE}.models")
    client = importlib.import_module(PACKAGE).AuthenticatedClient(base_url=node.url, token=ADMIN_KEY)

    def call(operation: str, *path: str, **arguments: Any) -> Any:
        result = importlib.import_module(f"{PACKAGE}.api.{operation}").sync(*path, client=client, **arguments)
        assert not isinstance(result, models.Error), result
        return result

    team = call("teams.create_team", body=models.CreateTeamRequest(name="research", budget_usd=25))
    assert (team.name, team.budget_nano_usd) == ("research", 25_000_000_000), team

    settings = {"base_url": f"{node.provider_url}/v1", "dialect": "openai", "api_key": "provider"}
    call("models.set_model", "small", body=models.SetModelRequest.from_dict({"new": True, "set": settings}))
    assert "small" in [model.name for model in call("models.list_models").models]

    key = call("api_keys.create_key", body=models.CreateKeyRequest(name="app", team="research", rpm=600))
    assert (key.team, key.rpm) == ("research", 600), key.name

    chat = json.dumps({"model": "small", "max_tokens": 8, "messages": [{"role": "user", "content": "Hello"}]})
    status, _, body = node.send("POST", "/v1/chat/completions", key.key, chat)
    assert status == 200, body

    deadline = time.monotonic() + USAGE_WAIT_SECONDS
    while not (summary := call("usage.summarize_usage", by="team", team="research")).sums:
        assert time.monotonic() < deadline, "the usage record was not stored"
        time.sleep(0.1)
    expected = json.loads(body)["usage"]["completion_tokens"]
    assert [(group.calls, group.completion_tokens) for group in summary.sums] == [(1, expected)], summary

    missing = importlib.import_module(f"{PACKAGE}.api.api_keys.get_key").sync("missing", client=client)
    assert missing.error.code == "not_found", missing


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="folder with gatewayd and scripted-upstream")
    with running(parser.parse_args().bin.resolve()) as node:
        generate(node)
        manage(node)
    print("The generated client created a team, a model and a key, and read their usage.")


if __name__ == "__main__":
    main()
