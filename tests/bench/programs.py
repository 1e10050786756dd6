"""Starts the mock provider and the gateway of a measurement."""

import contextlib
import enum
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


class Protocol(enum.Enum):
    """The protocol between a gateway and the provider."""

    PLAIN = "HTTP/1.1"
    HTTP1 = "TLS and HTTP/1.1"
    HTTP2 = "TLS and HTTP/2"


@dataclass(frozen=True)
class Provider:
    """A running mock provider. `address` serves only `protocol`."""

    address: str
    control_address: str
    protocol: Protocol
    ca_file: Path | None

    @property
    def base_url(self) -> str:
        return f"{'https' if self.ca_file else 'http'}://{self.address}/v1"

    def stats(self) -> Json:
        return dict(json.loads(client.call(self.control_address, "GET", "/_control/stats")))


@contextlib.contextmanager
def provider(programs: Path, folder: Path, reply: Json, protocol: Protocol = Protocol.PLAIN) -> Iterator[Provider]:
    """Runs the scripted upstream, which sends `reply` to every request."""
    tls = protocol != Protocol.PLAIN
    options = ["--lean", *(["--tls-dir", folder / "tls"] if tls else [])]
    options += ["--http1"] if protocol == Protocol.HTTP1 else []
    with providers.scripted_upstream(programs, *options, script={"otherwise": reply}) as address:
        served = (folder / "tls/address").read_text() if tls else address
        yield Provider(served, address, protocol, folder / "tls/ca.pem" if tls else None)


def write_gateway_config(folder: Path, upstream: Provider, more_models: str = "") -> Path:
    """Configures one node with a model in each API format, and the tables in `more_models`."""
    database = f'database_url = "sqlite:{folder}/gateway.db"'
    return nodes.write_config(folder, database + model_tables(upstream.base_url) + more_models)


def model_tables(base_url: str, suffix: str = "") -> str:
    """Returns a model with limits and prices in each API format. Their names end with `suffix`."""
    text = ""
    for name, dialect in [(OPENAI_MODEL, "openai"), (ANTHROPIC_MODEL, "anthropic")]:
        model = name + suffix
        text += f"""
[provider.local."{model}"]
dialect = "{dialect}"
base_url = "{base_url}"
api_key = "upstream"
tokenizer = "o200k_base"
max_tokens_per_sec = 1000000000
max_rps = 10000000
max_concurrent = 1000000
[prices."{model}"]
input_nano_usd_per_1k = 100
output_nano_usd_per_1k = 400
"""
    return text
