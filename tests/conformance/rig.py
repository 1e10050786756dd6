"""Starts a gateway on loopback with one model for each API format, and sends requests to it."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import pathlib
import tempfile
from collections.abc import Iterator
from typing import Any

from harness import client, nodes

Json = dict[str, Any]
# Each model is named after its provider's API format.
MODELS = {
    "chat": "",
    "responses": 'api = "responses"',
    "anthropic": 'dialect = "anthropic"',
    "gemini": 'dialect = "gemini"',
}


@dataclasses.dataclass
class Gateway:
    url: str
    key: str = nodes.ADMIN_KEY

    def send(self, method: str, path: str, body: Json | bytes | None = None, **headers: str) -> tuple[int, str]:
        """Returns the status and the body. Underscores in header names become hyphens."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        response = client.send(self.url.removeprefix("http://"), method, path, self.key, body, named)
        return response.status, response.body.decode()

    def admin(self, method: str, path: str, body: Json) -> Any:
        status, text = Gateway(self.url).send(method, f"/api/v1/admin{path}", body)
        if status >= 300:
            raise RuntimeError(f"{method} {path} returned {status}: {text}")
        return json.loads(text)


@contextlib.contextmanager
def start_gateway(binaries: pathlib.Path, urls: dict[str, str]) -> Iterator[Gateway]:
    """Runs a gateway. `urls` maps each name in `MODELS` to the base URL of its mock provider."""
    models = (f'[provider.local.{model}]\nbase_url = "{url}"\n{MODELS[model]}' for model, url in urls.items())
    tables = "\n".join(["[circuit]\nfailures = 0", *models])
    with tempfile.TemporaryDirectory() as folder, nodes.serve(binaries, pathlib.Path(folder), tables) as node:
        yield Gateway(node.url, node.create_key("conformance"))
