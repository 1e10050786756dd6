"""Sends a gateway's traces to Arize Phoenix, a real OTLP receiver, and checks what Phoenix stored.

Run it with `make tracing`. Phoenix accepts only Protobuf. The JSON encoding is therefore parsed with the official OTLP
message definitions, which reject unknown fields and wrong types, and is then forwarded to Phoenix.
"""

import argparse
import base64
import contextlib
import http.client
import http.server
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from google.protobuf import json_format  # type: ignore[import-untyped,unused-ignore]
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

ADMIN_KEY = "adm_a-key-for-the-tracing-check"
PHOENIX_KEY = "a-phoenix-key-of-at-least-32-characters-1"
TIMEOUT_S = 180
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


def call(port: int, path: str, headers: dict[str, str], body: bytes | None = None) -> tuple[int, bytes]:
    """Sends a request to a server on loopback. Returns status 0 if the server is not listening yet."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        try:
            connection.request("GET" if body is None else "POST", path, body, headers)
        except ConnectionRefusedError:
            return 0, b""
        response = connection.getresponse()
        return response.status, response.read()


class Provider(http.server.BaseHTTPRequestHandler):
    """Streams one response in Anthropic's format."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        time.sleep(FIRST_TOKEN_DELAY_S)
        body = "".join(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in EVENTS).encode()
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def json_converter(phoenix: int) -> type[http.server.BaseHTTPRequestHandler]:
    """Returns a handler that converts OTLP/JSON to Protobuf and forwards it to Phoenix."""

    class Converter(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            batch = json.loads(self.rfile.read(int(self.headers["content-length"])))
            # OTLP encodes IDs in hexadecimal, where Protobuf's standard JSON mapping uses base64.
            for span in batch["resourceSpans"][0]["scopeSpans"][0]["spans"]:
                for field in span.keys() & {"traceId", "spanId", "parentSpanId"}:
                    span[field] = base64.b64encode(bytes.fromhex(span[field])).decode()
            body = json_format.ParseDict(batch, ExportTraceServiceRequest()).SerializeToString()
            headers = {name: self.headers[name] for name in ("authorization", "x-project-name")}
            self.send_response(call(phoenix, self.path, headers | {"content-type": "application/x-protobuf"}, body)[0])
            self.end_headers()

    return Converter


def serve(handler: type[http.server.BaseHTTPRequestHandler]) -> int:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"Timed out waiting until {what}.")
        time.sleep(0.2)


@contextlib.contextmanager
def running(command: list[str], variables: dict[str, str], log: pathlib.Path, probe: tuple[int, str]) -> Iterator[None]:
    """Runs a server and waits until the port and path `probe` respond. Prints the end of its log if the check fails."""
    with log.open("wb") as output:
        environment = {"PATH": os.environ["PATH"], "HOME": str(log.parent)} | variables
        process = subprocess.Popen(command, stdout=output, stderr=output, env=environment, cwd=log.parent)
    try:
        wait_until(f"{log.stem} is ready", lambda: process.poll() is not None or call(*probe, {})[0] == 200)
        if process.poll() is not None:
            raise SystemExit(f"{log.stem} exited with code {process.returncode}.")
        yield
    except BaseException:
        print(log.read_text()[-3000:], file=sys.stderr)
        raise
    finally:
        process.terminate()
        process.wait()


def send_traced_request(programs: pathlib.Path, folder: pathlib.Path, collector: int, protocol: str) -> None:
    """Starts a gateway, sends one request, and stops the gateway, which exports its remaining spans."""
    port = free_port()
    config = folder / f"{protocol}.toml"
    config.write_text(f"""
node.data_dir = "{folder / protocol}"
http.listen = "127.0.0.1:{port}"
peer.listen = "127.0.0.1:{free_port()}"
identity.admin_key = "{ADMIN_KEY}"
[provider.local.claude]
dialect = "anthropic"
base_url = "http://127.0.0.1:{serve(Provider)}"
[prices.claude]
input_nano_usd_per_1k = 1000000000
cache_write_nano_usd_per_1k = 1000000000
output_nano_usd_per_1k = 1000000000
[traces]
endpoint = "http://127.0.0.1:{collector}"
protocol = "http/{protocol}"
content = true
user = "name"
[traces.headers]
authorization = "env:PHOENIX_AUTHORIZATION"
x-project-name = "{protocol}"
""")
    command = [str(programs / "gatewayd"), "serve", "--config", str(config)]
    variables = {"PHOENIX_AUTHORIZATION": f"Bearer {PHOENIX_KEY}"}
    with running(command, variables, folder / "gatewayd.log", (port, "/health/ready")):

        def post(path: str, key: str, body: dict[str, object]) -> bytes:
            headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
            status, reply = call(port, path, headers | {"x-tokligence-session": "run-7"}, json.dumps(body).encode())
            if status not in (200, 201):
                raise SystemExit(f"{path} returned {status}: {reply!r}")
            return reply

        post("/api/v1/admin/teams", ADMIN_KEY, {"name": "search"})
        post("/api/v1/admin/users", ADMIN_KEY, {"name": "ann", "team": "search"})
        key = json.loads(post("/api/v1/admin/keys", ADMIN_KEY, {"name": "app", "user": "ann"}))["key"]
        messages = [{"role": "user", "content": "Hello"}]
        post("/v1/chat/completions", key, {"model": "claude", "stream": True, "messages": messages})


def find_problems(phoenix: int, project: str) -> list[str]:
    """Compares the spans that Phoenix stored in a project with the expected spans."""

    def read_spans() -> dict[str, Any]:
        status, body = call(phoenix, f"/v1/projects/{project}/spans", {"authorization": f"Bearer {PHOENIX_KEY}"})
        return {span["name"]: span for span in json.loads(body)["data"]} if status == 200 else {}

    wait_until(f"Phoenix has stored the spans of {project}", lambda: read_spans().keys() == EXPECTED.keys())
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
    phoenix = free_port()
    problems = []
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        variables = {
            "PHOENIX_HOST": "127.0.0.1",
            "PHOENIX_PORT": str(phoenix),
            "PHOENIX_WORKING_DIR": str(folder / "phoenix"),
            "PHOENIX_ALLOW_EXTERNAL_RESOURCES": "false",
            "PHOENIX_TELEMETRY_ENABLED": "false",
            "PHOENIX_DISABLE_AGENT_ASSISTANT": "true",
            "PHOENIX_ENABLE_AUTH": "true",
            "PHOENIX_SECRET": "a-signing-secret-of-at-least-32-characters-2",
            "PHOENIX_ADMIN_SECRET": PHOENIX_KEY,
        }
        with running([sys.executable, "-c", PHOENIX, "serve"], variables, folder / "phoenix.log", (phoenix, "/healthz")):
            for protocol, collector in (("protobuf", phoenix), ("json", serve(json_converter(phoenix)))):
                send_traced_request(programs, folder, collector, protocol)
                problems += find_problems(phoenix, protocol)
    print("\n".join(problems) or "Phoenix stored the expected spans for both encodings.")
    return 1 if problems else 0


if __name__ == "__main__":
    raise SystemExit(main())
