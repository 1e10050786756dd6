"""Sends a gateway's traces to Arize Phoenix, a real OTLP receiver, and checks what Phoenix stored.

Run it with `make tracing`. Phoenix accepts only Protobuf. The JSON encoding is therefore parsed with the official OTLP
message definitions, which reject unknown fields and wrong types, and is then forwarded to Phoenix.
"""

import argparse
import base64
import json
import pathlib
import sys
import tempfile
import time
from typing import Any

from google.protobuf import json_format  # type: ignore[import-untyped,unused-ignore]
from harness import client, nodes, processes, providers
from harness.ports import free_port
from harness.waiting import wait_for
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

PHOENIX_KEY = "a-phoenix-key-of-at-least-32-characters-1"
FIRST_TOKEN_DELAY_S = 0.2

# Phoenix's gRPC server always listens on all interfaces, and has no setting that turns it off.
PHOENIX = """
from phoenix.server import grpc_server, main
async def skip(self): pass
grpc_server.GrpcServer.__aenter__ = skip
main.main()
"""

USAGE = {"input_tokens": 10, "cache_read_input_tokens": 60, "cache_creation_input_tokens": 30, "output_tokens": 1}
MESSAGE = {"id": "msg_1", "type": "message", "role": "assistant", "model": "claude", "content": [], "usage": USAGE}
EVENTS: list[dict[str, Any]] = [
    {"type": "message_start", "message": MESSAGE},
    {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
    {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Grüße"}},
    {"type": "content_block_stop", "index": 0},
    {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 5}},
    {"type": "message_stop"},
]

SHARED = {"session.id": "run-7", "user.id": "ann", "tokligence.team": "search"}
EXPECTED: dict[str, dict[str, object]] = {
    "request claude": {"tokligence.outcome": "success", "tokligence.cost_usd": 0.105, "llm.token_count.prompt": None},
    "queue": {},
    "stream": {},
    # Phoenix derives the `llm.*` attributes from the `gen_ai.*` attributes.
    "chat claude": {
        "span_kind": "LLM",
        "llm.model_name": "claude",
        "llm.token_count.prompt": 100,
        "llm.token_count.completion": 5,
        "llm.token_count.prompt_details.cache_read": 60,
        "llm.token_count.prompt_details.cache_write": 30,
        "llm.input_messages.0.message.content": "Hello",
        "llm.output_messages.0.message.content": "Grüße",
        "gen_ai.request.stream": True,
        "gen_ai.usage.cost": 0.105,
    },
}


class Provider(providers.Handler):
    """Streams one response in Anthropic's format."""

    def do_POST(self) -> None:
        self.read_body()
        time.sleep(FIRST_TOKEN_DELAY_S)
        body = "".join(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in EVENTS).encode()
        self.reply(body, media_type="text/event-stream")


def json_converter(phoenix: str) -> type[providers.Handler]:
    """Returns a handler that converts OTLP/JSON to Protobuf and forwards it to Phoenix."""

    class Converter(providers.Handler):
        def do_POST(self) -> None:
            batch = json.loads(self.read_body())
            # OTLP encodes IDs in hexadecimal, where Protobuf's standard JSON mapping uses base64.
            for span in batch["resourceSpans"][0]["scopeSpans"][0]["spans"]:
                for field in span.keys() & {"traceId", "spanId", "parentSpanId"}:
                    span[field] = base64.b64encode(bytes.fromhex(span[field])).decode()
            body = json_format.ParseDict(batch, ExportTraceServiceRequest()).SerializeToString()
            headers = {name: self.headers[name] for name in ("authorization", "x-project-name")}
            headers["content-type"] = "application/x-protobuf"
            self.reply(b"", client.send(phoenix, "POST", self.path, body=body, headers=headers).status)

    return Converter


def send_traced_request(programs: pathlib.Path, folder: pathlib.Path, collector: str, protocol: str) -> None:
    """Starts a gateway in the new `folder`, sends one request, and stops the gateway, which exports its spans."""
    folder.mkdir()
    tables = f"""
[provider.local.claude]
dialect = "anthropic"
base_url = "{providers.Server(Provider).url}"
[prices.claude]
input_nano_usd_per_1k = 1000000000
cache_write_nano_usd_per_1k = 1000000000
output_nano_usd_per_1k = 1000000000
[traces]
endpoint = "http://{collector}"
protocol = "http/{protocol}"
content = true
user = "name"
[traces.headers]
authorization = "env:PHOENIX_AUTHORIZATION"
x-project-name = "{protocol}"
"""
    with nodes.serve(programs, folder, tables, {"PHOENIX_AUTHORIZATION": f"Bearer {PHOENIX_KEY}"}) as node:
        node.admin("POST", "/teams", {"name": "search"})
        node.admin("POST", "/users", {"name": "ann", "team": "search"})
        body = {"model": "claude", "stream": True, "messages": [{"role": "user", "content": "Hello"}]}
        key, session = node.create_key("app", user="ann"), {"x-tokligence-session": "run-7"}
        response = client.send(node.address, "POST", "/v1/chat/completions", key, body, session)
        if response.status != 200:
            raise SystemExit(f"The gateway returned {response.status}: {response.body!r}")
        node.stop()


def find_problems(phoenix: str, project: str) -> list[str]:
    """Compares the spans that Phoenix stored in a project with the expected spans."""

    def read_spans() -> dict[str, Any]:
        status, _, body = client.send(phoenix, "GET", f"/v1/projects/{project}/spans", PHOENIX_KEY)
        return {span["name"]: span for span in json.loads(body)["data"]} if status == 200 else {}

    wait_for(f"the spans of {project} in Phoenix", lambda: read_spans().keys() == EXPECTED.keys())
    spans = read_spans()
    problems = []
    for name, expected in EXPECTED.items():
        actual = spans[name] | spans[name]["attributes"]
        for field, value in (SHARED | expected).items():
            if actual.get(field) != value:
                problems.append(f"{project}: {field} of {name!r} is {actual.get(field)!r}, expected {value!r}")
    attempt = spans["chat claude"]
    if attempt["parent_id"] != spans["request claude"]["context"]["span_id"]:
        problems.append(f"{project}: the attempt is not a child of the request")
    if not FIRST_TOKEN_DELAY_S <= attempt["attributes"].get("gen_ai.response.time_to_first_chunk", 0) < 10:
        problems.append(f"{project}: the time to the first chunk is wrong: {attempt['attributes']}")
    return problems


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="the folder that contains gatewayd")
    programs = parser.parse_args().bin.resolve()
    port = free_port()
    phoenix = f"127.0.0.1:{port}"
    problems = []
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        variables = {
            "PHOENIX_HOST": "127.0.0.1",
            "PHOENIX_PORT": str(port),
            "PHOENIX_WORKING_DIR": str(folder / "phoenix"),
            "PHOENIX_ALLOW_EXTERNAL_RESOURCES": "false",
            "PHOENIX_TELEMETRY_ENABLED": "false",
            "PHOENIX_DISABLE_AGENT_ASSISTANT": "true",
            "PHOENIX_ENABLE_AUTH": "true",
            "PHOENIX_SECRET": "a-signing-secret-of-at-least-32-characters-2",
            "PHOENIX_ADMIN_SECRET": PHOENIX_KEY,
        }
        with processes.run([sys.executable, "-c", PHOENIX, "serve"], folder / "phoenix.log", variables) as program:
            program.wait_for(lambda: client.responds(phoenix, "/healthz"))
            for protocol, collector in (("protobuf", phoenix), ("json", providers.Server(json_converter(phoenix)).address)):
                send_traced_request(programs, folder / protocol, collector, protocol)
                problems += find_problems(phoenix, protocol)
    print("\n".join(problems) or "Phoenix stored the expected spans for both encodings.")
    return 1 if problems else 0


if __name__ == "__main__":
    raise SystemExit(main())
