"""A small HTTP client, and the admin API on top of it."""

import contextlib
import http.client
import json
import random
import time
from dataclasses import dataclass
from typing import Any

from cluster import Cluster

TIMEOUT_SECONDS = 90
ATTEMPTS = 5


@dataclass
class Response:
    """If the connection failed, `status` is 0 and `text` describes the error."""

    status: int
    text: str
    headers: http.client.HTTPMessage

    def json(self) -> Any:
        return json.loads(self.text)


def send(
    port: int, method: str, path: str, headers: dict[str, str], body: object = None, cancels: bool = False
) -> Response:
    """Sends one request on a new connection. A body that is not `bytes` is sent as JSON.

    If `cancels` is set, the client disconnects after the first line of a successful response.
    """
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    received = http.client.HTTPMessage()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)) as connection:
        try:
            connection.request(method, path, data, {"Content-Type": "application/json"} | headers)
            response = connection.getresponse()
            received = response.headers
            with response:
                content = response.readline() if cancels and response.status == 200 else response.read()
            return Response(response.status, content.decode(errors="replace"), received)
        except (OSError, http.client.HTTPException) as error:
            return Response(0, repr(error), received)


def bearer(secret: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {secret}"}


def any_node(cluster: Cluster) -> int:
    """Returns the port of a node that is serving."""
    return cluster.host.port(f"node{random.choice(cluster.serving)}")


def call(cluster: Cluster, secret: str, method: str, path: str, body: object = None) -> Any:
    """Sends an operator's request, which must succeed, and returns its JSON response. Repeats it after a 503."""
    for _ in range(ATTEMPTS):
        response = send(any_node(cluster), method, path, bearer(secret), body)
        if response.status != 503:
            break
        print(f"       repeating {method} {path}: {response.text}")
        time.sleep(1)
    if not 200 <= response.status < 300:
        raise RuntimeError(f"{method} {path} returned {response.status}: {response.text}")
    return response.json() if response.text else None


def admin(cluster: Cluster, method: str, path: str, body: object = None) -> Any:
    return call(cluster, cluster.host.admin_key, method, f"/api/v1/admin{path}", body)
