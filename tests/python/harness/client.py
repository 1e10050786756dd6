"""Sends HTTP requests to a server on this machine, without a proxy."""

import http.client
import json
from collections.abc import Mapping
from contextlib import closing
from typing import NamedTuple


class Response(NamedTuple):
    status: int
    media_type: str
    body: bytes


def send(
    address: str, method: str, path: str, key: str = "", body: object = None, headers: Mapping[str, str] | None = None
) -> Response:
    """Sends one request to `HOST:PORT`. The body is encoded as JSON, unless it is `bytes`."""
    content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    defaults = {"content-type": "application/json"} | ({"authorization": f"Bearer {key}"} if key else {})
    with closing(http.client.HTTPConnection(address, timeout=600)) as connection:
        connection.request(method, path, content, defaults | {n.lower(): value for n, value in (headers or {}).items()})
        response = connection.getresponse()
        return Response(response.status, response.getheader("content-type", ""), response.read())


def call(address: str, method: str, path: str, key: str = "", body: object = None) -> bytes:
    """Sends a request that must succeed, and returns the body of the response."""
    response = send(address, method, path, key, body)
    if response.status >= 300:
        raise RuntimeError(f"{method} {path} returned {response.status}: {response.body[:1000]!r}")
    return response.body


def responds(address: str, path: str) -> bool:
    """Returns whether a health check succeeds."""
    try:
        return send(address, "GET", path).status == 200
    except (OSError, http.client.HTTPException):
        return False
