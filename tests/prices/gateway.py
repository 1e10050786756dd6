"""Sends each case through a new gateway that has no prices but the built-in ones."""

import contextlib
import io
import json
import pathlib
import time
import wave
from collections.abc import Iterator
from typing import Any

import httpx
from cases import Case, Json
from harness import nodes
from provider import Provider
from websockets.sync.client import connect

# Each provider's host, and the rest of its model configuration.
PROVIDERS = {
    "openai": ("api.openai.com", "/v1", ""),
    "anthropic": ("api.anthropic.com", "/v1", 'dialect = "anthropic"'),
    "gemini": ("generativelanguage.googleapis.com", "/v1beta", 'dialect = "gemini"'),
    "azure": ("example.openai.azure.com", "/openai/v1", ""),
    "bedrock": ("bedrock-runtime.us-east-1.amazonaws.com", "", 'dialect = "anthropic"\nauth = "aws"'),
    "xai": ("api.x.ai", "/v1", ""),
    "mistral": ("api.mistral.ai", "/v1", ""),
    "groq": ("api.groq.com", "/openai/v1", ""),
    "deepseek": ("api.deepseek.com", "/v1", ""),
    "cohere": ("api.cohere.com", "/v2", ""),
}
MESSAGES = [{"role": "user", "content": "hi"}]


def recording() -> bytes:
    """Returns 12 seconds of silence."""
    buffer = io.BytesIO()
    with wave.open(buffer, "wb") as file:
        file.setparams((1, 2, 8000, 0, "NONE", ""))
        file.writeframes(bytes(12 * 16_000))
    return buffer.getvalue()


@contextlib.contextmanager
def running(binaries: pathlib.Path, folder: pathlib.Path, provider: Provider) -> Iterator[str]:
    """Starts a gateway that reaches every provider through `provider`, and yields its address."""
    models = [
        f'[provider.local."{name}/*"]\nbase_url = "https://{host}{path}"\nupstream_model = "*"\napi_key = "k"\n{more}'
        for name, (host, path, more) in PROVIDERS.items()
    ]
    models.append(
        '[provider.local."responses/*"]\nbase_url = "https://api.openai.com/v1"\nupstream_model = "*"\napi = "responses"'
    )
    tables = "\n".join([f'[upstream]\nproxy = "{provider.url}"', *models])
    with nodes.serve(binaries, folder, tables, {"SSL_CERT_FILE": str(provider.certificate)}) as node:
        yield node.address


def send(client: httpx.Client, address: str, key: str, case: Case, tag: str) -> None:
    model = f"{'responses' if case.endpoint == 'responses' else case.provider}/{case.model}"
    headers = {"Authorization": f"Bearer {key}", "X-Tokligence-Tag": tag}
    if case.endpoint == "realtime":
        with connect(f"ws://{address}/v1/realtime?model={model}", additional_headers=headers, proxy=None) as socket:
            socket.send(json.dumps({"type": "response.create"}))
            while json.loads(socket.recv(20))["type"] != "response.done":
                pass
        return
    requests: dict[str, tuple[str, Json]] = {
        "chat": ("/v1/chat/completions", {"messages": MESSAGES}),
        "messages": ("/v1/messages", {"messages": MESSAGES, "max_tokens": 1000}),
        "generate": (f"/v1beta/models/{model}:generateContent", {"contents": [{"parts": [{"text": "hi"}]}]}),
        "images": ("/v1/images/generations", {"prompt": "a boat"}),
        "completions": ("/v1/completions", {"prompt": "hi"}),
        "speech": ("/v1/audio/speech", {}),
        "rerank": ("/v1/rerank", {}),
        "ocr": ("/v1/ocr", {}),
    }
    path, body = requests.get(case.endpoint, (f"/v1/{case.endpoint}", {"input": "hi"}))
    if case.endpoint == "transcriptions":
        response = client.post(
            "/v1/audio/transcriptions", data={"model": model}, files={"file": ("a.wav", recording())}, headers=headers
        )
    else:
        named = {} if case.endpoint == "generate" else {"model": model}
        response = client.post(path, json={**named, **body, **case.request}, headers=headers)
    if response.status_code != 200:
        raise RuntimeError(f"{case.name}: {response.status_code} {response.text}")


def usage_records(address: str, provider: Provider, cases: list[Case]) -> list[dict[str, Any]]:
    """Sends the cases, and returns the usage record of each."""
    with httpx.Client(base_url=f"http://{address}", trust_env=False, timeout=60) as client:
        admin = {"Authorization": f"Bearer {nodes.ADMIN_KEY}"}
        key = ""
        for number, case in enumerate(cases):
            if number % 50 == 0:  # A key can use only 100 tags a day.
                key = client.post("/api/v1/admin/keys", json={"name": f"k{number}"}, headers=admin).json()["key"]
            provider.case = case
            send(client, address, key, case, str(number))
        for _ in range(100):
            rows = client.get("/api/v1/admin/usage?format=json", headers=admin).json()
            by_tag = {row["tag"]: row for row in rows if row["prompt_tokens"] or row["units"]}
            if len(by_tag) == len(cases):
                return [by_tag[str(number)] for number in range(len(cases))]
            time.sleep(0.2)
        raise RuntimeError(f"{len(by_tag)} usage records for {len(cases)} requests")
