"""Validates what a gateway writes itself against the vendors' OpenAPI documents and SDK types.

A mock provider replays the inputs of the translation fixtures, and clients of every other API format receive them.
Prints each problem, and exits with 1 if there is any.
"""

from __future__ import annotations

import argparse
import collections
import dataclasses
import itertools
import json
import pathlib
import re
import sys
from collections.abc import Iterator
from typing import Any

import anthropic.types
import openai.types
import openai.types.chat
import openai.types.conversations
import openai.types.responses
from google.genai import types as gemini_types
from harness import providers
from harness.waiting import wait_for
from rig import MODELS, Gateway, Json, start_gateway
from schemas import Document, sdk_problems
from websockets.sync.client import connect

FIXTURES = pathlib.Path(__file__).parents[2] / "crates/core/dialects/src/tests/fixtures"
JSON, SSE = "application/json", "text/event-stream"
FORM = "multipart/form-data; boundary=b"
ANTHROPIC: Json = {"anthropic_version": "2023-06-01"}


@dataclasses.dataclass
class GeminiError:
    """The fields that Google's SDK reads from an error response. It has no type for them."""

    code: int
    message: str
    status: str
    details: list[dict[str, Any]]


# For each kind of value: its schema in each document, and its SDK type. `None` selects the schema by the event's type.
KINDS: dict[str, tuple[dict[str, str | None], Any]] = {
    "chat": ({"openai": "CreateChatCompletionResponse"}, openai.types.chat.ChatCompletion),
    "chat event": ({"openai": "CreateChatCompletionStreamResponse"}, openai.types.chat.ChatCompletionChunk),
    "chat error": ({"openai": "ErrorResponse"}, None),
    "responses": ({"openai": "Response", "open": "ResponseResource"}, openai.types.responses.Response),
    "responses event": ({"openai": None, "open": None}, openai.types.responses.ResponseStreamEvent),
    "responses error": ({"openai": "ErrorResponse"}, None),
    "socket error": ({"openai": "ResponseWsError", "open": "WebSocketErrorEvent"}, None),
    "compaction": ({"openai": "CompactResource", "open": "CompactResource"}, None),
    "compaction without user messages": ({}, openai.types.responses.CompactedResponse),
    "conversation": ({"openai": "ConversationResource"}, openai.types.conversations.Conversation),
    "conversation items": ({"openai": "ConversationItemList"}, openai.types.conversations.ConversationItemList),
    "deleted conversation": ({"openai": "DeletedConversationResource"}, None),
    "images": ({"openai": "ImagesResponse"}, openai.types.ImagesResponse),
    "image event": ({"openai": "ImageGenCompletedEvent"}, openai.types.ImageGenCompletedEvent),
    "input items": ({"openai": "ResponseItemList"}, openai.types.responses.ResponseItemList),
    "input tokens": ({"openai": "TokenCountsResource"}, openai.types.responses.InputTokenCountResponse),
    "embeddings": ({"openai": "CreateEmbeddingResponse"}, openai.types.CreateEmbeddingResponse),
    "models": ({"openai": "ListModelsResponse"}, None),
    "model": ({"openai": "Model"}, openai.types.Model),
    "deleted file": ({"openai": "DeleteFileResponse"}, openai.types.FileDeleted),
    "file": ({"openai": "OpenAIFile"}, openai.types.FileObject),
    "files": ({"openai": "ListFilesResponse"}, None),
    "batch": ({"openai": "Batch"}, openai.types.Batch),
    "batches": ({"openai": "ListBatchesResponse"}, None),
    "anthropic": ({"anthropic": "Message"}, anthropic.types.Message),
    "anthropic event": ({"anthropic": None}, anthropic.types.RawMessageStreamEvent),
    "anthropic error": ({"anthropic": "ErrorResponse"}, anthropic.types.ErrorResponse),
    "anthropic models": ({"anthropic": "ListResponse_ModelInfo_"}, None),
    "anthropic model": ({"anthropic": "ModelInfo"}, anthropic.types.ModelInfo),
    "anthropic file": ({"anthropic": "FileMetadataSchema"}, anthropic.types.FileMetadata),
    "anthropic files": ({"anthropic": "FileListResponse"}, None),
    "anthropic deleted file": ({"anthropic": "FileDeleteResponse"}, anthropic.types.DeletedFile),
    "anthropic batches": ({"anthropic": "ListResponse_MessageBatch_"}, None),
    "anthropic tokens": ({"anthropic": "CountMessageTokensResponse"}, anthropic.types.MessageTokensCount),
    "anthropic batch": ({"anthropic": "MessageBatch"}, anthropic.types.messages.MessageBatch),
    "anthropic result": ({"anthropic": "MessageBatchIndividualResponse"}, None),
    "gemini": ({}, gemini_types.GenerateContentResponse),
    "gemini event": ({}, gemini_types.GenerateContentResponse),
    "gemini file": ({}, gemini_types.File),
    "gemini files": ({}, gemini_types.ListFilesResponse),
    "gemini tokens": ({}, gemini_types.CountTokensResponse),
    "gemini error": ({}, dict[str, GeminiError]),
}


class Provider(providers.Handler):
    """Responds to every request with `response`: a status, a content type and a body."""

    response = (200, JSON, "")

    def do_POST(self) -> None:
        self.read_body()
        status, content_type, body = self.response
        self.reply(body.encode(), status, content_type)


def fixtures(path: str) -> Iterator[tuple[str, str]]:
    """Yields the name and the provider's output of each case in a fixture file."""
    for case in re.split(r"^== ", (FIXTURES / path).read_bytes().decode(), flags=re.MULTILINE)[1:]:
        name, rest = case.split("\n", 1)
        yield name, re.split(r"^-- ", rest, flags=re.MULTILINE)[0]


def request(client: str, model: str, stream: bool) -> tuple[str, Json]:
    """Returns the path and the body of a request with one tool."""
    schema = {"type": "object", "properties": {}}
    common: Json = {"model": model, "stream": stream}
    turns = {**common, "max_tokens": 100, "messages": [{"role": "user", "content": "hi"}]}
    if client == "chat":
        usage = {"stream_options": {"include_usage": True}} if stream else {}
        return "/v1/chat/completions", {**turns, **usage, "tools": [{"type": "function", "function": {"name": "f"}}]}
    if client == "anthropic":
        return "/v1/messages", {**turns, "tools": [{"name": "f", "input_schema": schema}]}
    if client == "responses":
        options = {"text": {"verbosity": "low"}, "reasoning": {"effort": "low"}}
        return "/v1/responses", {**common, **options, "input": "hi", "tools": [{"type": "function", "name": "f"}]}
    method = "streamGenerateContent?alt=sse" if stream else "generateContent"
    return f"/v1beta/models/{model}:{method}", {"contents": [{"parts": [{"text": "hi"}]}]}


def chat_reply(text: str, stream: bool) -> tuple[int, str, str]:
    """Returns a Chat Completions response with log probabilities."""
    token = {"token": text, "logprob": -0.5, "bytes": None}
    choice = {"index": 0, "logprobs": {"content": [{**token, "top_logprobs": [token]}]}, "finish_reason": "stop"}
    body = json.dumps({"choices": [{**choice, "delta" if stream else "message": {"content": text}}]})
    return (200, SSE, f"data: {body}\n\ndata: [DONE]\n\n") if stream else (200, JSON, body)


def upload_form(content: str, purpose: str | None = None) -> bytes:
    """Returns the body of a file upload. Anthropic's uploads have no `purpose`."""
    parts = [*([("purpose", "", purpose)] if purpose else []), ("file", '; filename="a.txt"', content)]
    form = "".join(f'--b\r\nContent-Disposition: form-data; name="{a}"{b}\r\n\r\n{c}\r\n' for a, b, c in parts)
    return f"{form}--b--\r\n".encode()


class Validator:
    def __init__(self, gateway: Gateway, documents: list[Document]) -> None:
        self.gateway = gateway
        self.documents = {document.vendor: document for document in documents}
        self.counts: collections.Counter[str] = collections.Counter()
        self.problems: dict[str, str] = {}

    def check(self, kind: str, value: Any, case: str) -> None:
        schemas, sdk_type = KINDS[kind]
        # The Open Responses specification has no generated images.
        if "image_generation_call" in json.dumps(value):
            schemas = {"openai": schemas["openai"]}
        found = [one for vendor, name in schemas.items() for one in self.documents[vendor].problems(name, value)]
        for problem in found + (sdk_problems(sdk_type, value) if sdk_type else []):
            self.problems.setdefault(f"{kind}: {problem}", case)
        self.counts[kind] += 1

    def call(self, kind: str, method: str, path: str, body: Json | bytes | None = None, **headers: str) -> Any:
        """Sends a request that must succeed, and validates its response as `kind`."""
        status, text = self.gateway.send(method, path, body, **headers)
        if status != 200:
            raise RuntimeError(f"{method} {path} returned {status}: {text}")
        self.check(kind, json.loads(text), path)
        return json.loads(text)

    def generate(self, client: str, model: str, stream: bool, case: str, more: Json | None = None) -> int:
        """Sends a model request, validates its response, stream or error, and returns the status."""
        path, body = request(client, model, stream)
        status, text = self.gateway.send("POST", path, {**body, **(more or {})})
        case = f"{model} provider, {case}"
        if status != 200 or not stream:
            self.check(client if status == 200 else f"{client} error", json.loads(text), case)
            return status
        for data in re.findall(r"^data: (.*)", text, flags=re.MULTILINE):
            event = {"type": "ping"} if data == "[DONE]" else json.loads(data)
            if event.get("type") != "ping":
                is_error = "error" in event and client != "responses"
                self.check(f"{client} {'error' if is_error else 'event'}", event, case)
        return status

    def translations(self) -> None:
        for model, client in itertools.permutations(MODELS, 2):
            for name, body in fixtures(f"answers/{model}.txt"):
                Provider.response = (200, JSON, body)
                self.generate(client, model, False, name)
            for name, body in fixtures(f"streams/{model}.txt"):
                Provider.response = (200, SSE, body)
                self.generate(client, model, True, name)
            # Errors between OpenAI's two formats are forwarded unchanged.
            if {model, client} == {"chat", "responses"}:
                continue
            for name, body in fixtures(f"errors/{'openai' if model in ('chat', 'responses') else model}.txt"):
                # The gateway would wait for a provider's rate limit to reset.
                if not name.startswith("429"):
                    Provider.response = (int(name[:3]), JSON, body)
                    self.generate(client, model, False, name)

    def logprobs(self) -> None:
        options: dict[str, Json] = {
            "responses": {"top_logprobs": 1},
            "gemini": {"generationConfig": {"responseLogprobs": True, "logprobs": 1}},
        }
        result = {"chosenCandidates": [{"token": "a"}], "topCandidates": [{"candidates": [{"token": "b"}]}]}
        candidate = {"content": {"parts": [{"text": "a"}]}, "logprobsResult": result, "finishReason": "STOP"}
        body = json.dumps({"candidates": [candidate]})
        for stream in (False, True):
            Provider.response = chat_reply("a", stream)
            for client, more in options.items():
                self.generate(client, "chat", stream, "logprobs", more)
            Provider.response = (200, SSE, f"data: {body}\n\n") if stream else (200, JSON, body)
            self.generate("chat", "gemini", stream, "logprobs", {"logprobs": True, "top_logprobs": 1})

    def rejections(self) -> None:
        key = self.gateway.key
        limited = self.gateway.admin("POST", "/keys", {"name": "limited", "tpm": 1})["key"]
        for client in MODELS:
            statuses = [self.generate(client, "unknown", False, "unknown model")]
            statuses.append(self.generate(client, "anthropic", False, "bad input", {"tools": 7, "stream": "yes"}))
            for self.gateway.key in ("wrong", limited):
                statuses.append(self.generate(client, "chat", False, "rejected key"))
            self.gateway.key = key
            if min(statuses) < 400:
                raise RuntimeError(f"A {client} request was not rejected: {statuses}")

    def resources(self) -> None:
        Provider.response = chat_reply("a", False)
        image = {"type": "input_image", "image_url": "data:image/png;base64,AAAA"}
        items = [
            {"role": "user", "content": [image]},
            {"role": "assistant", "content": "a"},
            {"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"},
            {"type": "function_call_output", "call_id": "c", "output": "b"},
        ]
        body = {"model": "chat", "input": items}
        path = f"/v1/responses/{self.call('responses', 'POST', '/v1/responses', body)['id']}"
        self.call("responses", "GET", path)
        self.call("input items", "GET", f"{path}/input_items")
        compacted = self.call("compaction", "POST", "/v1/responses/compact", {"model": "chat", "input": "hi"})
        output = [item for item in compacted["output"] if item.get("role") != "user"]
        self.check("compaction without user messages", {**compacted, "output": output}, "/v1/responses/compact")
        conversation = self.call("conversation", "POST", "/v1/conversations", {"items": items})
        self.call("conversation items", "GET", f"/v1/conversations/{conversation['id']}/items")
        self.call("deleted conversation", "DELETE", f"/v1/conversations/{conversation['id']}")
        self.call("gemini tokens", "POST", "/v1beta/models/chat:countTokens", request("gemini", "chat", False)[1])
        self.call("input tokens", "POST", "/v1/responses/input_tokens", body)
        self.call("anthropic tokens", "POST", "/v1/messages/count_tokens", request("anthropic", "chat", False)[1])
        self.call("models", "GET", "/v1/models")
        self.call("anthropic models", "GET", "/v1/models", **ANTHROPIC)
        self.call("model", "GET", "/v1/models/chat")
        self.call("anthropic model", "GET", "/v1/models/chat", **ANTHROPIC)
        Provider.response = (200, JSON, '{"embeddings":[{"values":[0.5]}],"embedding":{"values":[0.5]}}')
        self.call("embeddings", "POST", "/v1/embeddings", {"model": "gemini", "input": "a"})

    def batches(self) -> None:
        Provider.response = chat_reply("a", False)
        self.call("files", "GET", "/v1/files")
        path, body = request("chat", "chat", False)
        line = json.dumps({"custom_id": "a", "method": "POST", "url": path, "body": body})
        file = self.call("file", "POST", "/v1/files", upload_form(line, "batch"), content_type=FORM)
        batch = {"input_file_id": file["id"], "endpoint": path, "completion_window": "24h"}
        self.call("batch", "POST", "/v1/batches", batch)
        self.call("files", "GET", "/v1/files")
        params = request("anthropic", "chat", False)[1]
        lines = [{"custom_id": "a", "params": params}, {"custom_id": "b", "params": {**params, "tools": 7}}]
        created = self.call("anthropic batch", "POST", "/v1/messages/batches", {"requests": lines})
        path = f"/v1/messages/batches/{created['id']}"
        url = wait_for("the message batch", lambda: self.call("anthropic batch", "GET", path)["results_url"])
        for result in self.gateway.send("GET", url)[1].splitlines():
            self.check("anthropic result", json.loads(result), url)
        self.call("batches", "GET", "/v1/batches")
        self.call("anthropic batches", "GET", "/v1/messages/batches")

    def files(self) -> None:
        for purpose in ("user_data", "vision", "assistants"):
            file = self.call("file", "POST", "/v1/files", upload_form("a", purpose), content_type=FORM)
        other = self.call("anthropic file", "POST", "/v1/files", upload_form("a"), content_type=FORM, **ANTHROPIC)
        self.call("file", "GET", f"/v1/files/{other['id']}")
        self.call("files", "GET", "/v1/files")
        self.call("anthropic files", "GET", "/v1/files", **ANTHROPIC)
        listed = self.call("gemini files", "GET", "/v1beta/files")
        self.call("gemini file", "GET", f"/v1beta/{listed['files'][0]['name']}")
        self.call("deleted file", "DELETE", f"/v1/files/{file['id']}")
        self.call("anthropic deleted file", "DELETE", f"/v1/files/{other['id']}", **ANTHROPIC)

    def images(self) -> None:
        parts = [{"text": "a"}, {"inlineData": {"mimeType": "image/png", "data": "iVBORw0KGgo="}}]
        usage = {"promptTokenCount": 1, "candidatesTokenCount": 1290}
        candidate = {"content": {"parts": parts}, "finishReason": "STOP"}
        body = json.dumps({"candidates": [candidate], "usageMetadata": usage})
        for stream in (True, False):
            Provider.response = (200, SSE, f"data: {body}\n\n") if stream else (200, JSON, body)
            for client in ("chat", "responses", "anthropic"):
                self.generate(client, "gemini", stream, "image")
        prompt = {"model": "gemini", "prompt": "a"}
        self.call("images", "POST", "/v1/images/generations", prompt)
        text = self.gateway.send("POST", "/v1/images/generations", {**prompt, "stream": True})[1]
        self.check("image event", json.loads(text.split("data: ")[1]), "/v1/images/generations")

    def route_errors(self) -> None:
        for client, headers, paths in (
            ("chat", {}, ("/v1/vector_stores", "/v1/files/a", "/v1/conversations/a", "/v1/embeddings", "/openai/a")),
            ("anthropic", ANTHROPIC, ("/v1/skills", "/v1/files/a", "/v1/messages/batches/a", "/v1/messages", "/v1/a")),
            ("gemini", {}, ("/v1beta/cachedContents", "/v1beta/files/a", "/v1beta/models/a", "/v1beta/a")),
        ):
            for path in paths:
                self.check(f"{client} error", json.loads(self.gateway.send("GET", path, None, **headers)[1]), path)

    def sockets(self) -> None:
        Provider.response = chat_reply("a", True)
        url = f"{self.gateway.url.replace('http', 'ws', 1)}/v1/responses"
        with connect(url, additional_headers={"authorization": f"Bearer {self.gateway.key}"}, proxy=None) as socket:
            options: list[Json] = [{}, {"generate": False}, {"model": "unknown"}, {"input": 7}, {"type": "other"}]
            for more in options:
                socket.send(json.dumps({"type": "response.create", "model": "chat", "input": "hi", **more}))
                kind = ""
                while kind not in ("error", "response.completed"):
                    event = json.loads(socket.recv(timeout=30))
                    kind = event["type"]
                    self.check("socket error" if kind == "error" else "responses event", event, f"WebSocket {more}")

    def guardrails(self) -> None:
        for mode in ("redact", "enforce"):
            self.gateway.admin("PUT", "/firewall/rules/email", {"mode": mode, "unreadable": "pass"})
            for stream in (False, True):
                Provider.response = chat_reply("Ask ann@example.com now", stream)
                for client in ("responses", "anthropic", "gemini"):
                    self.generate(client, "chat", stream, f"guardrail in {mode} mode")
            Provider.response = (
                200,
                SSE,
                'data: {"candidates":[{"content":{"parts":[{"text":"ann@example.com "}]}}]}\n\n',
            )
            self.generate("chat", "gemini", True, f"guardrail in {mode} mode")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder that contains gatewayd")
    for option, name in (("openai", "openai"), ("anthropic", "anthropic"), ("open-responses", "open")):
        parser.add_argument(f"--{option}", dest=name, type=pathlib.Path, required=True, help="OpenAPI document (JSON)")
    arguments = parser.parse_args()
    documents = [Document(vendor, getattr(arguments, vendor)) for vendor in ("openai", "anthropic", "open")]
    with start_gateway(arguments.bin, dict.fromkeys(MODELS, f"{providers.Server(Provider).url}/v1")) as gateway:
        validator = Validator(gateway, documents)
        try:
            validator.logprobs()
            validator.rejections()
            validator.resources()
            validator.batches()
            validator.files()
            validator.images()
            validator.route_errors()
            validator.sockets()
            validator.translations()
            validator.guardrails()
        finally:
            for problem, case in validator.problems.items():
                print(f"FAILED {problem} (first in: {case})")
    print(", ".join(f"{kind}: {count}" for kind, count in validator.counts.items()))
    print(f"Validated {validator.counts.total():,} values and found {len(validator.problems)} problems")
    return int(bool(validator.problems))


if __name__ == "__main__":
    sys.exit(main())
