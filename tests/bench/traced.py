"""Sends a trace of requests through a real gateway to a model that answers as the trace says. The parts of previews.py and decisions.py."""

import asyncio
import contextlib
import csv
import datetime
import json
import os
import pathlib
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from harness import nodes
from harness.nodes import ADMIN_KEY

BIN = pathlib.Path(os.environ.get("BENCH_BIN", "target/release"))
# As clients do it: the cap says nothing of how long the answer will be.
CAP = 1_024
# What a model takes for the first token, and for each further one, in the time of the trace.
FIRST_S, EACH_S = 0.2, 0.02


@dataclass(frozen=True)
class Row:
    at_s: float
    prompt: int
    answer: int


@dataclass(frozen=True)
class Reply:
    status: int
    wait_ms: int
    id: str


def read_trace() -> list[Row]:
    """The file BENCH_TRACE, in the form of the Azure LLM inference trace."""
    if not os.environ.get("BENCH_TRACE"):
        sys.exit("BENCH_TRACE must name a trace: https://github.com/Azure/AzurePublicDataset has AzureLLMInferenceTrace_conv.csv")
    with open(os.environ["BENCH_TRACE"], newline="") as file:
        rows = list(csv.DictReader(file))
    times = [datetime.datetime.fromisoformat(row["TIMESTAMP"][:26]).timestamp() for row in rows]
    return [Row(at - times[0], int(row["ContextTokens"]), int(row["GeneratedTokens"])) for at, row in zip(times, rows)]


async def read_message(reader: asyncio.StreamReader) -> tuple[str, dict[str, str], bytes]:
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    return first, headers, await reader.readexactly(int(headers.get("content-length", "0")))


async def start_model(speed: float) -> int:
    """A model whose prompts say how long their answers are; gives its port."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while True:
                text = json.loads((await read_message(reader))[2])["messages"][0]["content"]
                answer = int(text[:4])
                await asyncio.sleep((FIRST_S + EACH_S * answer) / speed)
                choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "x" * answer}}
                usage = {"prompt_tokens": len(text), "completion_tokens": answer, "total_tokens": len(text) + answer}
                body = json.dumps({"id": "a", "object": "chat.completion", "model": "m", "choices": [choice], "usage": usage}).encode()
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%b" % (len(body), body))

    server = await asyncio.start_server(serve, "127.0.0.1", 0, backlog=4_096)
    return int(server.sockets[0].getsockname()[1])


@dataclass
class Gateway:
    data: pathlib.Path
    address: str
    pid: int

    def run(self, line: str | list[str]) -> Any:
        """What a command of `gateway` says to scripts."""
        words = shlex.split(line) if isinstance(line, str) else line
        start = [BIN / "gateway", "--endpoint", f"http://{self.address}", "--output", "json", "--yes", *words]
        return json.loads(subprocess.run(start, env={"TOKLIGENCE_ADMIN_KEY": ADMIN_KEY}, stdout=subprocess.PIPE, check=True).stdout)

    async def ask(self, key: str, row: Row) -> Reply:
        text = f"{min(row.answer, CAP):04}".ljust(row.prompt, "x")
        body = json.dumps({"model": "m", "max_tokens": CAP, "messages": [{"role": "user", "content": text}]}).encode()
        head = f"POST /v1/chat/completions HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {key}\r\ncontent-length: {len(body)}\r\n\r\n"
        reader, writer = await asyncio.open_connection(*self.address.split(":"))
        writer.write(head.encode() + body)
        first, headers, _ = await read_message(reader)
        writer.close()
        return Reply(int(first.split()[1]), int(headers.get("x-tokligence-queue-wait-ms", "0")), headers["x-request-id"])

    async def replay(self, rows: list[tuple[str, Row]], begins: float, speed: float) -> list[Reply]:
        """Sends each row with its key at its time, whatever becomes of the others; `begins` is of time.monotonic."""
        asked = []
        for key, row in rows:
            await asyncio.sleep(begins + (row.at_s - rows[0][1].at_s) / speed - time.monotonic())
            asked.append(asyncio.create_task(self.ask(key, row)))
        return list(await asyncio.gather(*asked))


@contextlib.asynccontextmanager
async def gateway(model_port: int, wait_ms: int) -> AsyncIterator[Gateway]:
    tables = (
        f'[scheduling]\nqueue_timeout_ms = {wait_ms}\n[prices.m]\ninput_nano_usd_per_1k = 1250000\noutput_nano_usd_per_1k = 10000000\n'
        f'[provider.local.m]\nbase_url = "http://127.0.0.1:{model_port}/v1"\ntokenizer = "bytes"\n'
    )
    with tempfile.TemporaryDirectory() as folder, nodes.serve(BIN, pathlib.Path(folder), tables) as node:
        yield Gateway(node.data_dir, node.address, node.process.pid)
