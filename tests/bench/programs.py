"""Starts the mock provider and the gateway of a measurement."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import client, nodes, providers

Json = dict[str, Any]

OPENAI_MODEL = "gpt-4o"
ANTHROPIC_MODEL = "claude-sonnet-4-5"
# Every limit is enforced, but is far above the load.
KEY_LIMITS = {"rpm": 100_000_000, "budget_nano_usd": 10**15}


class MeasurementError(Exception):
    """A measurement could not be completed, or its result would be wrong."""


@dataclass(frozen=True)
class Provider:
    """A running mock provider. If `ca_file` is set, `address` serves only TLS and HTTP/2."""

    address: str
    control_address: str
    ca_file: Path | None

    @property
    def base_url(self) -> str:
        return f"{'https' if self.ca_file else 'http'}://{self.address}/v1"

    def stats(self) -> Json:
        return dict(json.loads(client.call(self.control_address, "GET", "/_control/stats")))


@contextlib.contextmanager
def provider(programs: Path, folder: Path, reply: Json, tls: bool = False) -> Iterator[Provider]:
    """Runs the scripted upstream, which sends `reply` to every request."""
    options = ["--lean", *(["--tls-dir", folder / "tls"] if tls else [])]
    with providers.scripted_upstream(programs, *options, script={"otherwise": reply}) as address:
        served = (folder / "tls/address").read_text() if tls else address
        yield Provider(served, address, folder / "tls/ca.pem" if tls else None)


def write_gateway_config(folder: Path, upstream: Provider) -> Path:
    """Configures one node with a model in each API format. Both models have limits and prices."""
    text = f'database_url = "sqlite:{folder}/gateway.db"'
    for model, dialect in [(OPENAI_MODEL, "openai"), (ANTHROPIC_MODEL, "anthropic")]:
        text += f"""
[provider.local."{model}"]
dialect = "{dialect}"
base_url = "{upstream.base_url}"
api_key = "upstream"
tokenizer = "o200k_base"
max_tokens_per_sec = 1000000000
max_rps = 10000000
max_concurrent = 1000000
[prices."{model}"]
input_nano_usd_per_1k = 100
output_nano_usd_per_1k = 400
"""
    return nodes.write_config(folder, text)
