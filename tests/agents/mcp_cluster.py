"""Claude Code and Codex, unmodified, call the tools of two MCP servers through three nodes.

Requests alternate between the nodes, and the leader is killed during each run. The mock model never stops calling
tools, so each run must end at the session budget that its model calls and tool calls share. Started by run.sh.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import functools
import http.client
import http.server
import itertools
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator

from agents import command
from budget import admin
from harness import client, processes, providers
from harness.nodes import ADMIN_KEY
from harness.ports import free_ports
from standins import Json, StandIn, claude_pieces, responses_events, steps

MODELS = {"claude": "claude-sonnet-5-5", "codex": "gpt"}
SERVERS = {"wiki": "modern", "tickets": "legacy"}
NANO = 1_000_000_000
BUDGET = NANO
TOOL_PRICE = NANO // 20
# A model call has up to 2,000 output tokens at $5 per million, and its input is free.
OUTPUT_TOKENS = 2_000
TOKEN_PRICE = 5_000
KILL_AFTER_TOOL_CALLS = 5
TIMEOUT_S = 300
HOP_HEADERS = {"connection", "keep-alive", "transfer-encoding", "content-length", "date", "server"}

NODE_CONFIG = """
[node]
id = {id}
data_dir = "{folder}/node-{id}"
[http]
listen = "127.0.0.1:{port}"
[peer]
listen = "127.0.0.1:{peer_port}"
[cluster]
initial_members = {members}
[identity]
admin_key = "{admin_key}"
database_url = "sqlite:{folder}/identity.db"
[provider.local."claude-sonnet-5-5"]
dialect = "anthropic"
base_url = "{provider}"
[provider.local."gpt"]
dialect = "openai"
api = "responses"
base_url = "{provider}"
"""
PRICES = "".join(
    f'[prices."{model}"]\ninput_nano_usd_per_1k = 0\noutput_nano_usd_per_1k = {TOKEN_PRICE * 1_000}\n'
    for model in MODELS.values()
)


class Model:
    """A mock provider whose models call the two servers in turn, and the bill that it keeps."""

    def __init__(self) -> None:
        self.billed = 0
        self.numbers = itertools.count(1)
        self.last_request = ""

    def respond(self, path: str, body: Json) -> list[str]:
        number = next(self.numbers)
        tool = f"{list(SERVERS)[number % 2]}__echo"
        arguments = {"text": f"call {number}"}
        tokens = min(OUTPUT_TOKENS, body.get("max_tokens") or body.get("max_output_tokens") or OUTPUT_TOKENS)
        self.billed += tokens * TOKEN_PRICE
        self.last_request = json.dumps(body)
        usage = {"input_tokens": 10, "output_tokens": tokens}
        if path.endswith("/responses"):
            call = {"id": f"fc_{number}", "type": "function_call", "status": "completed", "call_id": f"call_{number}"}
            call |= {"namespace": "mcp__tokligence", "name": tool, "arguments": json.dumps(arguments)}
            response: Json = {"id": f"resp_{number}", "object": "response", "created_at": 1, "model": body["model"]}
            response |= {"status": "completed", "output": [call], "usage": {**usage, "total_tokens": 10 + tokens}}
            return steps(responses_events(response))
        block = {"type": "tool_use", "id": f"toolu_{number}", "name": f"mcp__tokligence__{tool}", "input": arguments}
        start, deltas = claude_pieces(block)
        message = {"id": f"msg_{number}", "type": "message", "role": "assistant", "model": body["model"]}
        events: list[Json] = [
            {"type": "message_start", "message": {**message, "content": [], "usage": usage}},
            {"type": "content_block_start", "index": 0, "content_block": start},
            *({"type": "content_block_delta", "index": 0, "delta": delta} for delta in deltas),
            {"type": "content_block_stop", "index": 0},
            {"type": "message_delta", "delta": {"stop_reason": "tool_use"}, "usage": usage},
            {"type": "message_stop"},
        ]
        return steps(events)


class Cluster:
    """Three nodes that share one database."""

    def __init__(self, programs: pathlib.Path, folder: pathlib.Path, provider: str) -> None:
        self.programs, self.folder = programs, folder
        self.processes: dict[int, processes.Program] = {}
        ports = free_ports(6)
        self.ports = {node: ports[node - 1] for node in (1, 2, 3)}
        members = json.dumps([f"{node}=127.0.0.1:{ports[node + 2]}" for node in self.ports])
        for node, port in self.ports.items():
            values = {"folder": folder, "members": members, "admin_key": ADMIN_KEY, "provider": provider}
            config = NODE_CONFIG.format(id=node, port=port, peer_port=ports[node + 2], **values)
            (folder / f"node-{node}.toml").write_text(config + PRICES)

    def url(self) -> str:
        """Returns the URL of a running node."""
        return f"http://127.0.0.1:{self.ports[min(self.processes)]}"

    def start_stopped_nodes(self) -> None:
        for node in self.ports.keys() - self.processes.keys():
            start = [self.programs / "gatewayd", "serve", "--config", self.folder / f"node-{node}.toml"]
            self.processes[node] = processes.spawn(start, self.folder / f"node-{node}.log")
        for node, program in self.processes.items():
            program.wait_for(functools.partial(client.responds, f"127.0.0.1:{self.ports[node]}", "/health/ready"))

    def kill(self, node: int) -> None:
        self.processes.pop(node).stop(signal.SIGKILL)

    def kill_leader(self) -> None:
        self.kill(admin(self.url(), "GET", "/cluster")["leader_id"])

    def stop(self) -> None:
        for node in list(self.processes):
            self.kill(node)


class Balancer:
    """Sends each request to the next node that accepts a connection, and kills the leader after some tool calls."""

    def __init__(self, cluster: Cluster) -> None:
        self.tool_calls: collections.Counter[int] = collections.Counter()
        self.revisions: set[str] = set()
        # Tool calls rotate in the opposite direction, so that most reach another node than the preceding model call.
        tool_turns = itertools.cycle(reversed(cluster.ports))
        other_turns = itertools.cycle(cluster.ports)
        balancer = self

        class Handler(providers.Handler):
            def connect(self, turns: Iterator[int]) -> tuple[int, http.client.HTTPConnection]:
                for node in itertools.islice(turns, 6):
                    connection = http.client.HTTPConnection("127.0.0.1", cluster.ports[node])
                    with contextlib.suppress(ConnectionRefusedError):
                        connection.connect()
                        return node, connection
                raise ConnectionRefusedError("no node is running")

            def forward(self) -> None:
                body = self.read_body()
                is_tool_call = self.path == "/mcp" and b'"tools/call"' in body
                if is_tool_call and balancer.tool_calls.total() == KILL_AFTER_TOOL_CALLS:
                    cluster.kill_leader()
                node, connection = self.connect(tool_turns if is_tool_call else other_turns)
                if is_tool_call:
                    balancer.tool_calls[node] += 1
                    balancer.revisions.add(self.headers["mcp-protocol-version"])
                with contextlib.closing(connection), contextlib.suppress(ConnectionError):
                    connection.request(self.command, self.path, body, dict(self.headers))
                    response = connection.getresponse()
                    self.send_response(response.status)
                    for name, value in response.getheaders():
                        if name.lower() not in HOP_HEADERS:
                            self.send_header(name, value)
                    self.end_headers()
                    while chunk := response.read1():
                        self.wfile.write(chunk)

            do_GET = do_POST = do_PATCH = do_DELETE = do_HEAD = forward

        self.server = providers.Server(Handler)
        self.url = self.server.url


def received_texts(server: str) -> list[str]:
    """Returns the argument of each tool call that a server has run."""
    with urllib.request.urlopen(f"{server}/_mcp/calls") as response:
        return [call["body"]["params"]["arguments"]["text"] for call in json.load(response)]


def run_agent(program: pathlib.Path, base: str, key: str) -> str:
    """Adds the gateway with the command in docs/mcp/README.md, runs the agent to its end, and returns its output."""
    arguments, environment, files = command(program.name, MODELS[program.name], base, key)
    header = "Authorization: Bearer ${TOKLIGENCE_API_KEY}"
    add = {
        "claude": ["--transport", "http", "--scope", "user", "tokligence", f"{base}/mcp", "--header", header],
        "codex": ["tokligence", "--url", f"{base}/mcp", "--bearer-token-env-var", "TOKLIGENCE_API_KEY"],
    }
    with tempfile.TemporaryDirectory() as home:
        for name, text in files.items():
            path = pathlib.Path(home, name)
            path.parent.mkdir(parents=True)
            # The only file is Codex's configuration. A session budget rejects web search, whose cost is unknown.
            path.write_text(f'web_search = "disabled"\n{text}')
        environment |= {"PATH": os.environ["PATH"], "HOME": home, "TERM": "dumb", "TOKLIGENCE_API_KEY": key}

        def run(*words: str) -> str:
            ended = subprocess.run(
                [str(program), *words],
                cwd=home,
                env=environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
                check=False,
            )
            return f"{ended.stdout} {ended.stderr}".strip()

        run("mcp", "add", *add[program.name])
        return run(*arguments)


def check_agent(program: pathlib.Path, cluster: Cluster, model: Model, servers: dict[str, str]) -> list[str]:
    """Runs one agent with its own key, and returns the checks that failed."""
    name = program.name
    key = admin(cluster.url(), "POST", "/keys", {"name": name, "session_budget_usd": BUDGET / NANO})["key"]
    for server in servers:
        admin(cluster.url(), "POST", f"/mcp-servers/{server}/grant", {"subject": f"key:{name}"})
    earlier = {server: len(received_texts(url)) for server, url in servers.items()}
    model.billed = 0
    balancer = Balancer(cluster)
    output = run_agent(program, balancer.url, key)
    balancer.server.shutdown()

    calls = {server: received_texts(url)[earlier[server] :] for server, url in servers.items()}
    texts = [text for received in calls.values() for text in received]
    spent = model.billed + len(texts) * TOOL_PRICE
    sessions = admin(cluster.url(), "GET", f"/sessions?key={name}")["sessions"]
    recorded = sum(session["budget_nano_usd"]["used"] for session in sessions)
    print(f"{name} ({', '.join(balancer.revisions)}): tool calls by node {dict(sorted(balancer.tool_calls.items()))},")
    print(f"  by server { {server: len(received) for server, received in calls.items()} };")
    print(f"  ${model.billed / NANO:.2f} for the model and ${len(texts) * TOOL_PRICE / NANO:.2f} for tools,")
    print(f"  ${recorded / NANO:.2f} of ${BUDGET / NANO:.2f} recorded. Last output: {output[-400:]}")
    checks = {
        "one node was killed": len(cluster.processes) == 2,
        "every node served a tool call": len(balancer.tool_calls) == 3,
        "both servers were used after the kill": all(len(each) > KILL_AFTER_TOOL_CALLS for each in calls.values()),
        "no tool call ran twice": len(set(texts)) == len(texts),
        "the model received the results": all(model.last_request.count(text) >= 2 for text in texts[:2]),
        "model calls and tool calls share one session": len(sessions) == 1,
        "the session records at least what was spent": spent <= recorded,
        "the budget was not exceeded": spent <= BUDGET and recorded <= BUDGET,
        "the run ended at its budget": [session["state"] for session in sessions] == ["spent"],
        "the agent reports the budget": "session_budget_usd" in output,
    }
    return [check for check, has_passed in checks.items() if not has_passed]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd and scripted-upstream")
    parser.add_argument("--agents", type=pathlib.Path, required=True, help="folder of the agents' programs")
    options = parser.parse_args()
    model = Model()
    failures = 0
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = {
            name: "http://" + stack.enter_context(providers.scripted_upstream(options.bin, "--mcp", generation))
            for name, generation in SERVERS.items()
        }
        cluster = Cluster(options.bin, folder, StandIn(model.respond).url)
        stack.callback(cluster.stop)
        cluster.start_stopped_nodes()
        for name, url in servers.items():
            limits = {"price_usd": str(TOOL_PRICE / NANO)}
            admin(cluster.url(), "POST", "/mcp-servers", {"name": name, "url": f"{url}/mcp", "limits": limits})
        for agent in MODELS:
            cluster.start_stopped_nodes()
            failed = check_agent(options.agents.resolve() / agent, cluster, model, servers)
            failures += len(failed)
            success = f"ok   {agent} uses two MCP servers through three nodes, and stops at the shared budget"
            print("\n".join(f"FAIL {agent}: expected that {check}" for check in failed) or success, flush=True)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
