"""A small HTTP client that returns error responses instead of raising them, and never retries."""

import json
import urllib.error
import urllib.request
from dataclasses import dataclass
from email.message import Message
from typing import Any

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
BOUNDARY = "upgrade-check-boundary"


@dataclass
class Response:
    status: int
    headers: Message
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    def json(self) -> Any:
        """Returns the body of a successful response."""
        return json.loads(self.expect(200, 201).body)

    def expect(self, *statuses: int) -> "Response":
        if self.status not in statuses:
            raise AssertionError(f"expected status {statuses[0]}, got {self.status}: {self.text[:400]}")
        return self


def send(url: str, key: str, body: object = None, headers: dict[str, str] | None = None) -> Response:
    """Sends a GET request, or a POST request if there is a body. A body that is not `bytes` is sent as JSON."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    defaults = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    try:
        with OPENER.open(urllib.request.Request(url, data, defaults | (headers or {})), timeout=120) as response:
            return Response(response.status, response.headers, response.read())
    except urllib.error.HTTPError as error:
        return Response(error.code, error.headers, error.read())


def upload(url: str, key: str, fields: dict[str, str], filename: str, content: bytes) -> Response:
    """Posts a form with one file."""
    parts = [f'name="{name}"\r\n\r\n{value}'.encode() for name, value in fields.items()]
    parts.append(f'name="file"; filename="{filename}"\r\n\r\n'.encode() + content)
    form = b"".join(f"--{BOUNDARY}\r\nContent-Disposition: form-data; ".encode() + part + b"\r\n" for part in parts)
    form += f"--{BOUNDARY}--\r\n".encode()
    return send(url, key, form, {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"})


def chat_body(model: str, text: str = "hello", **more: object) -> dict[str, Any]:
    return {"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": text}], **more}
