"""The scripted providers: `billing_provider.py PORT SEED`, with `server.crt` and `server.key` in the current folder.

The providers write their own bill to `receipts.jsonl`, independently of the gateway. Like real providers, they bill a
request in full even if the gateway disconnects. The server also accepts the gateway's traces, and discards them.
"""

import contextlib
import dataclasses
import http.server
import itertools
import json
import random
import re
import ssl
import sys
import threading
import time
from pathlib import Path

import mcp_cluster
import plan
import standins
from evidence import Json, Receipt
from harness import providers

RESPONSE_SECONDS = 0.4
SLOW_RESPONSE_SECONDS = 4
CHUNKS = 4
FLAKY_SHARE = 0.25
RECEIPT_NUMBERS = itertools.count()
BILL_LOCK = threading.Lock()


def request_id_of(traceparent: str) -> str:
    """The gateway's trace ID has the same digits as its request ID."""
    return f"req_{traceparent.split('-')[1]}" if traceparent else ""


def agent_response(path: str, body: Json, receipt: Receipt) -> Json | list[str]:
    """Calls MCP tools without end if the agent has any, and otherwise makes the agent write a file."""
    response: Json | list[str]
    if "mcp__tokligence" in json.dumps(body):
        # The model's only state is the number of its next tool call.
        model = mcp_cluster.Model()
        model.numbers = itertools.count(int(receipt.id[1:]))
        response = model.respond(path, body)
        receipt.tool_call = f"call {receipt.id[1:]}"
    else:
        response = (standins.responses if path.endswith("/responses") else standins.claude)(path, body)
    text = "".join(response) if isinstance(response, list) else json.dumps(response)
    receipt.input_tokens = int(re.findall(r'"input_tokens": (\d+)', text)[-1])
    receipt.output_tokens = int(re.findall(r'"output_tokens": (\d+)', text)[-1])
    return response


def chat_response(prompt: str, body: Json, receipt: Receipt, chance: random.Random) -> Json | list[str]:
    """Quotes the prompt's number, canaries and placeholders, so that a client can recognize another's response."""
    receipt.input_tokens = chance.choice(plan.INPUT_TOKENS)
    receipt.output_tokens = min(chance.choice(plan.OUTPUT_TOKENS), receipt.max_tokens)
    quoted = " ".join(plan.CANARY.findall(prompt) + plan.PLACEHOLDER.findall(prompt))
    text = f"Response to number {receipt.number}, receipt {receipt.id}: {quoted} end"
    usage = {"prompt_tokens": receipt.input_tokens, "completion_tokens": receipt.output_tokens}
    usage["total_tokens"] = receipt.input_tokens + receipt.output_tokens
    common = {"id": f"chatcmpl-{receipt.id}", "created": 1, "model": body["model"]}
    if not body.get("stream"):
        choice = {"index": 0, "message": {"role": "assistant", "content": text}, "finish_reason": "stop"}
        return common | {"object": "chat.completion", "choices": [choice], "usage": usage}
    size = len(text) // CHUNKS + 1
    deltas = [{"role": "assistant", "content": text[at : at + size]} for at in range(0, len(text), size)]
    events: list[Json] = [{"choices": [{"index": 0, "delta": delta, "finish_reason": None}]} for delta in deltas]
    events += [{"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}, {"choices": [], "usage": usage}]
    lines = [json.dumps(common | {"object": "chat.completion.chunk"} | event) for event in events]
    return [f"data: {line}\n\n" for line in (*lines, "[DONE]")]


class Handler(providers.Handler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()

    def do_POST(self) -> None:
        size = int(self.headers["content-length"])
        raw = self.rfile.read(size)
        if len(raw) < size or self.path == "/v1/traces":
            self.send_response(200)
            self.send_header("content-length", "0")
            self.end_headers()
            return
        body = json.loads(raw)
        # Encoding the body again removes any escapes that could hide protected text.
        prompt = f"{self.headers} {json.dumps(body, ensure_ascii=False)}"
        numbers = re.findall(r"request number (\d+)", prompt)
        receipt = Receipt(
            id=f"r{next(RECEIPT_NUMBERS)}",
            request_id=request_id_of(self.headers.get("traceparent", "")),
            number=int(numbers[-1]) if numbers else -1,
            target=self.path.split("/")[1],
            model=body["model"],
            started=time.monotonic(),
            max_tokens=body.get("max_tokens") or body.get("max_completion_tokens") or body.get("max_output_tokens", 0),
            placeholders=len(plan.PLACEHOLDER.findall(prompt)),
            is_health_check=self.headers["user-agent"] == "tokligence-health-check",
            is_embedding=self.path.endswith("/embeddings"),
            protected=plan.PROTECTED.findall(prompt),
        )
        factor = int(Path(plan.LIST_FACTOR_FILE).read_text()) if receipt.model == "listed" else 1
        seconds = SLOW_RESPONSE_SECONDS if plan.SLOW_PROMPT in prompt else RESPONSE_SECONDS
        try:
            self.send(receipt, self.respond(prompt, body, receipt), seconds)
        finally:
            receipt.ended = receipt.ended or time.monotonic()
            receipt.cost = factor * plan.cost(receipt.model, receipt.input_tokens, receipt.output_tokens)
            with BILL_LOCK, open("receipts.jsonl", "a") as bill:
                print(json.dumps(dataclasses.asdict(receipt)), file=bill)

    def respond(self, prompt: str, body: Json, receipt: Receipt) -> Json | list[str]:
        chance = random.Random(f"{sys.argv[2]} {receipt.id}")
        if receipt.model == "flaky" and chance.random() < FLAKY_SHARE:
            receipt.status = 500
            return {"error": {"type": "server_error", "message": "The server had an error."}}
        if receipt.model not in mcp_cluster.MODELS.values():
            return chat_response(prompt, body, receipt, chance)
        try:
            return agent_response(self.path, body, receipt)
        except standins.Refused as rejection:
            receipt.status = 400
            return {"type": "error", "error": {"type": "invalid_request_error", "message": str(rejection)}}

    def send(self, receipt: Receipt, response: Json | list[str], seconds: float) -> None:
        is_stream = isinstance(response, list)
        chunks = response if isinstance(response, list) else [json.dumps(response)]
        self.send_response(receipt.status)
        self.send_header("content-type", "text/event-stream" if is_stream else "application/json")
        self.send_header("transfer-encoding", "chunked")
        self.send_header("x-request-id", receipt.id)
        for index, chunk in enumerate(chunks):
            time.sleep(seconds / len(chunks))
            if index == 0:
                self.end_headers()
            if index == len(chunks) - 1:
                # The gateway cannot release the request's capacity before this moment.
                receipt.ended = time.monotonic()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk.encode()), chunk.encode()))
        self.wfile.write(b"0\r\n\r\n")


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("server.crt", "server.key")
    server = Server(("127.0.0.1", int(sys.argv[1])), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()


if __name__ == "__main__":
    main()
