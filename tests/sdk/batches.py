#!/usr/bin/env python3
"""Batches by the official SDKs of OpenAI and Anthropic, unmodified, as their guides show them, against `gatewayd dev`.

Prints one line for each fact. `make sdk` runs it in a virtual environment of its own.
"""

import argparse
import json
import pathlib
import sys
import tempfile
from collections.abc import Callable
from typing import Any

import anthropic
import openai
from anthropic.types.message_create_params import MessageCreateParamsNonStreaming
from anthropic.types.messages.batch_create_params import Request
from harness import nodes
from harness.waiting import wait_for
from openai.types import Batch
from openai_sdk import PATIENCE_S, Checks, equal

MODEL = "loopback"
BODIES: dict[Any, dict[str, Any]] = {
    "/v1/chat/completions": {"messages": [{"role": "user", "content": "Hello world!"}], "max_tokens": 1000},
    "/v1/responses": {"input": "Hello world!"},
}


def until(is_so: Callable[[], bool]) -> None:
    wait_for("the batch", is_so, PATIENCE_S)


def is_gone(error: type[Exception], ask: Callable[[], object]) -> None:
    try:
        ask()
    except error:
        return
    raise AssertionError("it is still there")


def run_file(client: openai.OpenAI, folder: pathlib.Path, endpoint: Any, count: int) -> Batch:
    """The steps of OpenAI's guide."""
    body = {"model": MODEL} | BODIES[endpoint]
    lines = ({"custom_id": f"request-{at}", "method": "POST", "url": endpoint, "body": body} for at in range(count))
    path = folder / "batchinput.jsonl"
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    with path.open("rb") as file:
        batch_input_file = client.files.create(file=file, purpose="batch")
    equal((batch_input_file.filename, batch_input_file.bytes), (path.name, path.stat().st_size))
    return client.batches.create(
        input_file_id=batch_input_file.id,
        endpoint=endpoint,
        completion_window="24h",
        metadata={"description": "nightly eval job"},
    )


def openai_checks(checks: Checks, client: openai.OpenAI, folder: pathlib.Path) -> None:
    def answered(endpoint: str) -> None:
        made = run_file(client, folder, endpoint, 2)
        until(lambda: client.batches.retrieve(made.id).status == "completed")
        batch = client.batches.retrieve(made.id)
        assert batch.output_file_id and batch.usage and batch.usage.input_tokens > 0
        equal((batch.metadata, batch.error_file_id), ({"description": "nightly eval job"}, None))
        results = [json.loads(line) for line in client.files.content(batch.output_file_id).text.splitlines()]
        equal([(one["custom_id"], one["response"]["status_code"]) for one in results], [("request-0", 200), ("request-1", 200)])

    def cancelled() -> None:
        made = run_file(client, folder, "/v1/chat/completions", 20_000)
        equal(client.batches.cancel(made.id).status, "cancelling")
        until(lambda: client.batches.retrieve(made.id).status == "cancelled")

    def listed() -> None:
        batches = list(client.batches.list(limit=2))
        equal([batch.status for batch in batches], ["cancelled"] + ["completed"] * len(BODIES))
        files = list(client.files.list(purpose="batch", limit=2, order="asc"))
        equal([file.id for file in files], [batch.input_file_id for batch in reversed(batches)])

    def short_lived() -> None:
        file = client.files.create(file=b"{}", purpose="batch", expires_after={"anchor": "created_at", "seconds": 3600})
        equal(client.files.wait_for_processing(file.id).expires_at, file.created_at + 3600)
        equal(client.files.delete(file.id).deleted, True)
        is_gone(openai.NotFoundError, lambda: client.files.retrieve(file.id))

    for endpoint in BODIES:
        checks.run(f"OpenAI: a batch of {endpoint}", lambda endpoint=endpoint: answered(endpoint))
    checks.run("OpenAI: a batch is cancelled", cancelled)
    checks.run("OpenAI: batches and files are listed page by page", listed)
    checks.run("OpenAI: a file has its time, and is deleted", short_lived)


def anthropic_checks(checks: Checks, client: anthropic.Anthropic) -> None:
    def make(count: int) -> str:
        params = MessageCreateParamsNonStreaming(model=MODEL, max_tokens=1024, messages=[{"role": "user", "content": "Hello, world"}])
        return client.messages.batches.create(requests=[Request(custom_id=f"my-request-{at}", params=params) for at in range(count)]).id

    def ended(batch: str) -> list[Any]:
        until(lambda: client.messages.batches.retrieve(batch).processing_status == "ended")
        return list(client.messages.batches.results(batch))

    def answered() -> None:
        results = ended(make(2))
        equal([(one.custom_id, one.result.type) for one in results], [("my-request-0", "succeeded"), ("my-request-1", "succeeded")])
        assert "Hello, world" in results[0].result.message.content[0].text

    def cancelled() -> None:
        batch = make(5_000)
        equal(client.messages.batches.cancel(batch).processing_status, "canceling")
        results = ended(batch)
        equal((len(results), results[-1].result.type), (5_000, "canceled"))

    def listed() -> None:
        newer, older = (batch.id for batch in client.messages.batches.list(limit=1))
        equal([batch.id for batch in client.messages.batches.list(before_id=older)], [newer])
        equal(client.beta.messages.batches.retrieve(older).request_counts.succeeded, 2)
        equal(client.messages.batches.delete(older).type, "message_batch_deleted")
        is_gone(anthropic.NotFoundError, lambda: client.messages.batches.retrieve(older))

    checks.run("Anthropic: a batch of messages", answered)
    checks.run("Anthropic: a batch is cancelled", cancelled)
    checks.run("Anthropic: batches are listed page by page, and deleted", listed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=pathlib.Path, default="target/debug", help="where gatewayd is")
    binaries, checks = parser.parse_args().bin, Checks()
    print(f"openai {openai.__version__}, anthropic {anthropic.__version__}")
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        with nodes.dev(binaries, folder / "dev") as node:
            base, key = node.url, (node.data_dir / "key").read_text().strip()
            # With this the SDKs hold each answer against their types.
            openai_checks(checks, openai.OpenAI(base_url=f"{base}/v1", api_key=key, _strict_response_validation=True), folder)
            anthropic_checks(checks, anthropic.Anthropic(base_url=base, api_key=key, _strict_response_validation=True))
    return int(checks.failed > 0)


if __name__ == "__main__":
    sys.exit(main())
