"""One loopback server for everything outside the gateway: providers, the issuer, a guardrail, webhooks and MCP."""

import json
import re
import time
import uuid
from collections import Counter
from pathlib import Path
from typing import Any

from harness import providers
from issuer import Issuer
from records import Receipt

INPUT_TOKENS = 8
OUTPUT_TOKENS = 20
# The time that the provider takes for a numbered request, so that requests are in flight when a node stops.
RESPONSE_SECONDS = 1.5
# The key that the provider requires under /keyed. The cluster receives it only through `gateway target key set`.
PROVIDER_KEY = "provider-key-set-by-command"
USAGE = {"prompt_tokens": INPUT_TOKENS, "completion_tokens": OUTPUT_TOKENS}
# Responses that do not depend on the request, by the end of the path.
FIXED: dict[str, object] = {
    "/v1/models": {"object": "list", "data": []},
    "/health": {},
    "/v1/completions": {"choices": [{"index": 0, "text": "word", "finish_reason": "stop"}], "usage": USAGE},
    "/embeddings": {"data": [{"index": 0, "embedding": [0.5]}], "usage": {"prompt_tokens": 8, "total_tokens": 8}},
    "/images/generations": {"created": 1, "data": [{"b64_json": "AAAA"}]},
    "/audio/transcriptions": {"text": "word", "usage": {"type": "duration", "seconds": 3}},
    "/rerank": {"results": [{"index": 0, "relevance_score": 0.5}], "usage": {"total_tokens": 8}},
    "/moderations": {"id": "modr-1", "results": [{"flagged": False}]},
    "/v1/messages": {
        "id": "msg_1",
        "type": "message",
        "role": "assistant",
        "content": [{"type": "text", "text": "word"}],
        "stop_reason": "end_turn",
        "usage": {"input_tokens": INPUT_TOKENS, "output_tokens": OUTPUT_TOKENS},
    },
    ":generateContent": {
        "candidates": [{"content": {"role": "model", "parts": [{"text": "word"}]}, "finishReason": "STOP"}],
        "usageMetadata": {"promptTokenCount": INPUT_TOKENS, "candidatesTokenCount": OUTPUT_TOKENS},
    },
    "/catalog.json": {"listed": {"input_cost_per_token": 2e-06, "output_cost_per_token": 4e-06, "mode": "chat"}},
    "/hooks/alerts": {},
    "/hooks/heartbeat": {},
    "/v1/traces": {},
}


class MockServices(providers.Server):
    """Records what it receives, independently of the gateway."""

    def __init__(self, folder: Path) -> None:
        super().__init__(Handler)
        self.issuer = Issuer(f"{self.url}/issuer", folder / "issuer.key")
        self.receipts: list[Receipt] = []
        self.batch_lines: list[int] = []
        self.prompts: list[str] = []
        self.paths: Counter[str] = Counter()


class Handler(providers.Handler):
    """Serves one request per connection."""

    server: MockServices

    def do_GET(self) -> None:
        self.do_POST()

    def do_POST(self) -> None:
        path = self.path.partition("?")[0]
        body = self.read_body().decode(errors="replace")
        self.server.paths[path] += 1
        fixed = [response for end, response in FIXED.items() if path.endswith(end)]
        if path.startswith("/issuer/"):
            self.serve_issuer(path.removeprefix("/issuer/"), body)
        elif path.startswith("/broken/"):
            self.reply({"error": {"message": "the provider is down"}}, 500)
        elif path.startswith("/keyed/") and self.headers["Authorization"] != f"Bearer {PROVIDER_KEY}":
            self.reply({"error": {"message": "wrong key"}}, 401)
        elif path.endswith("/chat/completions"):
            self.serve_chat(json.loads(body))
        elif path.endswith("/litellm_basic_guardrail_api"):
            self.reply({"action": "BLOCKED", "blocked_reason": "policy"} if "forbidden" in body else {"action": "NONE"})
        elif path.endswith("/audio/speech"):
            self.reply(bytes(100), headers={"Content-Type": "audio/mpeg"})
        elif path == "/mcp" and body:
            self.serve_mcp(json.loads(body))
        elif fixed:
            self.reply(fixed[0])
        else:
            self.reply({"error": {"message": "not found"}}, 404)

    def serve_issuer(self, path: str, body: str) -> None:
        issuer = self.server.issuer
        if path == "token":
            self.reply(issuer.exchange(body))
        else:
            self.reply(issuer.keys() if path == "keys" else issuer.discovery())

    def serve_chat(self, request: dict[str, Any]) -> None:
        """Responds with the last message, so that a client can match the response with its request."""
        prompt = json.dumps(request["messages"])
        receipt_id = uuid.uuid4().hex
        self.server.prompts.append(prompt)
        if line := re.search(r"batch line (\d+)", prompt):
            self.server.batch_lines.append(int(line[1]))
        if number := re.search(r"request number (\d+)", prompt):
            started = time.monotonic()
            time.sleep(RESPONSE_SECONDS)
            tokens = (INPUT_TOKENS, OUTPUT_TOKENS)
            self.server.receipts.append(Receipt(receipt_id, int(number[1]), "", started, time.monotonic(), *tokens))
        message = {"role": "assistant", "content": str(request["messages"][-1]["content"])}
        common = {"id": f"chatcmpl-{receipt_id}", "created": 1, "model": request["model"]}
        headers = {"X-Request-Id": receipt_id}
        if not request.get("stream"):
            choice = {"index": 0, "message": message, "finish_reason": "stop"}
            self.reply(common | {"object": "chat.completion", "choices": [choice], "usage": USAGE}, headers=headers)
            return
        chunks: list[dict[str, object]] = [
            {"choices": [{"index": 0, "delta": message, "finish_reason": None}]},
            {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]},
            {"choices": [], "usage": USAGE},
        ]
        events = [json.dumps(common | {"object": "chat.completion.chunk"} | chunk) for chunk in chunks] + ["[DONE]"]
        stream = "".join(f"data: {event}\n\n" for event in events)
        self.reply(stream.encode(), headers=headers | {"Content-Type": "text/event-stream"})

    def serve_mcp(self, message: dict[str, Any]) -> None:
        server_info = {"name": "wiki", "version": "1"}
        results = {
            "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "serverInfo": server_info},
            "ping": {},
            "tools/list": {"tools": [{"name": "search", "description": "Search", "inputSchema": {"type": "object"}}]},
            "tools/call": {"content": [{"type": "text", "text": "found a page"}]},
        }
        if "id" not in message:
            self.reply(b"", 202)
        elif message["method"] in results:
            self.reply({"jsonrpc": "2.0", "id": message["id"], "result": results[message["method"]]})
        else:
            self.reply({"jsonrpc": "2.0", "id": message["id"], "error": {"code": -32601, "message": "unknown method"}})
