"""Sends client requests to a random node, and records each one as evidence."""

import itertools
import json
import random
import re
import time
from collections.abc import Iterator

import plan
from client import Response, bearer, send
from evidence import Request
from tenants import Tenants

NUMBERS = itertools.count()


def strings_named(names: tuple[str, ...], value: object) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from strings_named(names, item)
    elif isinstance(value, dict):
        for name, item in value.items():
            if name in names and isinstance(item, str):
                yield item
            yield from strings_named(names, item)


def output_text(response: Response) -> str:
    """Returns the generated text of a response or a stream in any API format."""
    events = re.findall(r"^data: (\{.*)$", response.text, re.MULTILINE) or [response.text]
    return "".join(strings_named(("content", "text"), [json.loads(event) for event in events]))


class Recorder:
    def __init__(self, tenants: Tenants) -> None:
        self.tenants = tenants
        self.evidence = tenants.evidence

    def start(self, caller: str, kind: str, depends_since: float | None = None, node: int = 0) -> Request:
        node = node or random.choice(self.tenants.cluster.serving)
        request = Request(next(NUMBERS), caller, kind, node, time.monotonic(), depends_since)
        self.evidence.requests.append(request)
        return request

    def canary(self, caller: str) -> str:
        return self.evidence.teams[self.evidence.callers[caller].team].canary

    def prompt(self, request: Request) -> str:
        text = f"This is request number {request.number}. Please reply with a few words about this topic, which is"
        return f"{text} {self.canary(request.caller)}."

    def send(
        self, request: Request, method: str, path: str, body: object = None, headers: dict[str, str] | None = None
    ) -> Response:
        caller = self.evidence.callers[request.caller]
        common = bearer(caller.secret) | caller.headers | {"X-Tokligence-Tag": f"tag-{self.canary(caller.name)}"}
        port = self.tenants.cluster.host.port(f"node{request.node}")
        response = send(port, method, path, common | (headers or {}), body, request.kind == "canceled stream")
        request.ended = time.monotonic()
        request.status = response.status
        request.id = response.headers.get("X-Request-Id", "")
        request.rule = response.headers.get("X-Tokligence-Rule", "")
        request.is_cache_hit = response.headers.get("X-Tokligence-Cache") == "hit"
        request.canaries = tuple(set(plan.CANARY.findall(response.text)))
        if response.status != 200:
            request.error = response.text[:400] or "no response body"
        return response

    def generate(self, request: Request, path: str, body: object, headers: dict[str, str] | None = None) -> Response:
        """Sends a request to a model, and checks that the response is complete and belongs to this request."""
        response = self.send(request, "POST", path, body, headers)
        if request.error:
            return response
        text = output_text(response)
        request.canaries = tuple({*request.canaries, *plan.CANARY.findall(text)})
        number = -1 if request.kind == "cache" else request.number
        if quoted := re.fullmatch(rf"Response to number {number}, receipt (r\d+):.* end", text):
            request.receipt = quoted[1]
        else:
            request.error = f"wrong response: {response.text[-400:]}"
            return response
        if request.protected == "redacted" and not (plan.REDACTED_EMAIL in text and plan.REDACTED_CARD in text):
            request.error = f"the redacted values were not restored: {text}"
        return response
