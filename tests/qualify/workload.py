"""The requests of applications: chats, canceled streams, cached questions, tool calls and overload bursts."""

import random
import time
from concurrent.futures import ThreadPoolExecutor

import plan
from evidence import Json, Request
from recorder import Recorder

BURST_SECONDS = 8
BURST_CONNECTIONS = 200
# Reading and scanning a prompt of this size uses enough CPU time to overload a node.
LARGE_PROMPT = " ".join(f"line {number} of a long log file" for number in range(5_000))
MCP_VERSION = "2026-07-28"


def protected_text(request: Request, chance: random.Random) -> str:
    """Returns text that the guardrails must keep from the providers, for one request in five."""
    draw = chance.random()
    if draw < 0.15:
        request.protected = "redacted"
        return f" Write to {plan.REDACTED_EMAIL} about the card {plan.REDACTED_CARD} today."
    if draw < 0.2:
        request.protected = "blocked"
        return f" The project is {plan.BLOCKED_TERM} now."
    return ""


def chat_body(model: str, prompt: str, stream: bool = False) -> Json:
    messages = [{"role": "user", "content": prompt}]
    return {"model": model, "max_tokens": plan.MAX_TOKENS, "stream": stream, "messages": messages}


def chat(recorder: Recorder, caller: str, model: str, chance: random.Random, node: int = 0) -> None:
    request = recorder.start(caller, "chat", node=node)
    request.model = model
    body = chat_body(model, recorder.prompt(request), chance.random() < 0.5)
    recorder.generate(request, "/v1/chat/completions", body)


def canceled_stream(recorder: Recorder, caller: str, chance: random.Random, node: int = 0) -> None:
    request = recorder.start(caller, "canceled stream", node=node)
    request.model = chance.choice(["chat", "best"])
    body = chat_body(request.model, f"{recorder.prompt(request)} {plan.SLOW_PROMPT}", stream=True)
    recorder.send(request, "POST", chance.choice(["/v1/chat/completions", "/v1/messages"]), body)


def mixed_chat(recorder: Recorder, caller: str, chance: random.Random) -> None:
    """Uses both API formats, the alias, the fallback and the routing rules."""
    request = recorder.start(caller, chance.choice(["chat", "messages"]))
    request.model = chance.choice(["chat", "best", "flaky", "scarce"])
    prompt = recorder.prompt(request) + protected_text(request, chance)
    request.is_cheap = request.model == "chat" and chance.random() < 0.3
    headers = {"X-Tokligence-Tag": "cheap"} if request.is_cheap else {}
    path = "/v1/chat/completions" if request.kind == "chat" else "/v1/messages"
    recorder.generate(request, path, chat_body(request.model, prompt, chance.random() < 0.5), headers)
    if not request.error and not request.is_cheap:
        team = recorder.evidence.callers[caller].team
        role = "request" if caller == team else caller.split()[-1] + "_request"
        recorder.tenants.objects[team][role] = request.id


def cached_question(recorder: Recorder, caller: str, _: random.Random) -> None:
    """All teams send the same body, so only the team separates their cache entries."""
    request = recorder.start(caller, "cache")
    request.model = "chat-mini"
    prompt = f"Please reply with a few words to the question that all teams ask in period {int(request.started / 20)}."
    recorder.generate(request, "/v1/chat/completions", chat_body(request.model, prompt))


def tool_call(recorder: Recorder, caller: str, chance: random.Random, node: int = 0) -> None:
    request = recorder.start(caller, "tool", node=node)
    tool = f"{chance.choice(list(plan.MCP_SERVERS))}__echo"
    prompt = recorder.prompt(request)
    meta = {"io.modelcontextprotocol/protocolVersion": MCP_VERSION, "io.modelcontextprotocol/clientCapabilities": {}}
    params = {"name": tool, "arguments": {"text": prompt + protected_text(request, chance)}, "_meta": meta}
    headers = {"MCP-Protocol-Version": MCP_VERSION, "Mcp-Method": "tools/call", "Mcp-Name": tool}
    headers["Accept"] = "application/json, text/event-stream"
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    response = recorder.send(request, "POST", "/mcp", body, headers)
    if not request.error and prompt not in response.text:
        request.error = response.text[:400]


def burst(recorder: Recorder, scale: float) -> None:
    """Floods one node and a model with few slots, using a low-priority key. Some of the prompts are large."""
    node = random.choice(recorder.tenants.cluster.serving)
    deadline = time.monotonic() + BURST_SECONDS

    def flood(connection: int) -> None:
        while time.monotonic() < deadline:
            request = recorder.start("flood", "chat")
            request.model = "scarce"
            if connection % 2 and node in recorder.tenants.cluster.serving:
                request.node = node
            body = chat_body("scarce", f"{recorder.prompt(request)} {LARGE_PROMPT if connection % 4 == 1 else ''}")
            recorder.generate(request, "/v1/chat/completions", body, {"X-Tokligence-Timeout-Ms": "1000"})
            time.sleep(0.1)

    connections = max(16, int(BURST_CONNECTIONS * scale))
    with ThreadPoolExecutor(connections) as pool:
        list(pool.map(flood, range(connections)))
