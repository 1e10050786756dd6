"""Codex with only its base address changed, so that it opens a WebSocket first: in front of each stand-in, with a budget that is spent, and while its
node is drained in the middle of a turn. Prints a line for each; exits 1 when one fails. Started by run.sh."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

from agents import ADMIN_KEY, MODELS, PATIENCE_S, PROMPT, gateway_of, redact_all
from budget import admin
from harness.nodes import Node, launch
from harness.ports import free_ports
from standins import LAST_WORDS, Json, StandIn, qwen

# Only the first two lines are about the gateway; the others keep Codex from asking its makers for anything.
CODEX = """
model = "{model}"
openai_base_url = "{base}/v1"
check_for_update_on_startup = false
[analytics]
enabled = false
[features]
plugins = false
apps = false
"""
NODE = """
[node]
id = {number}
data_dir = "{folder}/{number}"
[http]
listen = "127.0.0.1:0"
drain_notice_ms = 0
[peer]
listen = "{peer}"
tls = "off"
[cluster]
initial_members = {members}
[identity]
admin_key = "{admin}"
database_url = "sqlite:{folder}/identity.db"
[provider.local."*"]
base_url = "{url}"
api_key = "up-key"
"""


class Balancer:
    """Hands each connection to the first node that takes it, and notes the line that it begins with."""

    def __init__(self, bases: list[str]) -> None:
        self.ports = [int(base.rsplit(":", 1)[1]) for base in bases]
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.base = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.asked: list[tuple[int, str]] = []
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            client, _ = self.listener.accept()
            for number, port in enumerate(self.ports):
                with contextlib.suppress(ConnectionRefusedError):
                    node = socket.create_connection(("127.0.0.1", port))
                    threading.Thread(target=self.carry, args=(client, node, number), daemon=True).start()
                    threading.Thread(target=self.carry, args=(node, client, None), daemon=True).start()
                    break

    def carry(self, source: socket.socket, sink: socket.socket, number: int | None) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if number is not None and data.startswith((b"GET /v1/responses", b"POST /v1/responses")):
                    self.asked.append((number, data.split(b" ")[0].decode()))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)


def run(codex: pathlib.Path, model: str, base: str, key: str) -> tuple[str | None, str]:
    """Has Codex write its file; says what went wrong, and what it has said beside."""
    with tempfile.TemporaryDirectory() as home:
        pathlib.Path(home, ".codex").mkdir()
        pathlib.Path(home, ".codex/config.toml").write_text(CODEX.format(model=model, base=base))
        environment = {"PATH": os.environ["PATH"], "HOME": home, "TERM": "dumb", "CODEX_API_KEY": key}
        start = [str(codex), "exec", "--skip-git-repo-check", "--dangerously-bypass-approvals-and-sandbox", PROMPT]
        ended = subprocess.run(
            start, cwd=home, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )
        is_done = pathlib.Path(home, "made.txt").exists() and LAST_WORDS in ended.stdout
        return (None if is_done else f"not done: {ended.stdout[-300:]} {ended.stderr[-600:]}"), ended.stderr


@contextlib.contextmanager
def three_nodes(programs: pathlib.Path, url: str) -> Iterator[tuple[list[Node], list[str], str]]:
    """A cluster in front of a stand-in: its processes, their addresses, and a key."""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        peers = [f"127.0.0.1:{port}" for port in free_ports(3)]
        members, nodes = json.dumps([f"{number}={peer}" for number, peer in enumerate(peers, 1)]), []
        for number, peer in enumerate(peers, 1):
            config = pathlib.Path(folder, f"{number}.toml")
            config.write_text(NODE.format(number=number, folder=folder, peer=peer, members=members, admin=ADMIN_KEY, url=url))
            start = [programs / "gatewayd", "serve", "--config", config]
            nodes.append(stack.enter_context(launch(start, pathlib.Path(folder, str(number)))))
        for node in nodes:
            node.wait_until_ready()
        yield nodes, [node.url for node in nodes[:2]], nodes[0].create_key("agents")


def drained(programs: pathlib.Path, codex: pathlib.Path) -> str | None:
    """The first node is told to stop while the first answer of the turn is being made."""
    calls = []

    def answer(path: str, asked: Json) -> Json | list[str]:
        calls.append(asked)
        if len(calls) == 1:
            nodes[0].process.terminate()
            time.sleep(1)
        return qwen(path, asked)

    with three_nodes(programs, StandIn(answer).url) as (nodes, bases, key):
        balancer = Balancer(bases)
        wrong, _ = run(codex, "qwen3-coder", balancer.base, key)
        ways = sorted(set(balancer.asked))
        return wrong or (None if (ways, len(calls)) == ([(0, "GET"), (1, "GET")], 2) else f"{len(calls)} calls, by {ways}")


def spent(codex: pathlib.Path, base: str) -> str | None:
    """Codex stops at the first refusal and shows its sentence."""
    admin(base, "PUT", "/prices/gpt", {"input_nano_usd_per_1k": 3_000_000, "output_nano_usd_per_1k": 15_000_000})
    key = admin(base, "POST", "/keys", {"name": "spent", "budget_usd": 5})["key"]
    admin(base, "POST", "/quotas/key:spent/adjust", {"quota": "budget_nano_usd", "delta": 5_000_000_000})
    _, said = run(codex, "gpt", base, str(key))
    refused = len(admin(base, "GET", "/refusals?key=spent")["refusals"])
    return None if refused == 1 and "monthly budget of $5.00" in said else f"{refused} refusals: {said[-600:]}"


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd")
    parser.add_argument("--agents", type=pathlib.Path, required=True, help="folder of the agents' programs")
    given = parser.parse_args()
    stand_ins, failed = {model: StandIn(answer) for model, (_, _, answer) in MODELS.items()}, 0

    def note(what: str, began: float, wrong: str | None) -> int:
        print(f"{'ok  ' if wrong is None else 'FAIL'} codex over a WebSocket {what} ({time.monotonic() - began:.1f} s) {wrong or ''}", flush=True)
        return int(wrong is not None)

    with gateway_of(given.bin, MODELS, stand_ins) as (base, key):
        redact_all(base)
        for model, stand_in in stand_ins.items():
            began, balancer = time.monotonic(), Balancer([base])
            wrong, said = run(given.agents / "codex", model, balancer.base, key)
            is_direct = balancer.asked == [(0, "GET")] and "Reconnecting" not in said and not stand_in.refusals
            failed += note(f"in front of {model}", began, wrong or (None if is_direct else f"{balancer.asked} {stand_in.refusals} {said[-300:]}"))
        failed += note("stops at a spent budget", time.monotonic(), spent(given.agents / "codex", base))
    failed += note("goes on at another node", time.monotonic(), drained(given.bin, given.agents / "codex"))
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
