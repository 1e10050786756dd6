"""The scenarios of `make bench-rivals`, and their requests."""

import enum
import re
from collections.abc import Callable
from dataclasses import dataclass

import agent
from programs import ANTHROPIC_MODEL, OPENAI_MODEL, Json, Protocol

# The load generator replaces this text with the number of each request.
MARKER = "@" * 12
PACED_CHUNKS = 400
CHUNK_INTERVAL_MS = 30


class Load(enum.Enum):
    """The way in which requests are sent."""

    NONE = enum.auto()
    # Each connection sends its next request as soon as it has a response.
    SATURATED = enum.auto()
    SEQUENTIAL = enum.auto()
    # Requests are due at a fixed rate, and their latency counts from that time.
    FIXED_RATE = enum.auto()
    ONE_CONNECTION = enum.auto()
    # A fixed number of paced streams, which keep the gateway's core far from full.
    PACED = enum.auto()
    # More and more paced streams, until the gateway falls behind.
    RAMP = enum.auto()


def small_request() -> Json:
    return {"model": OPENAI_MODEL, "max_tokens": 16, "messages": [{"role": "user", "content": agent.SYSTEM[:900]}]}


def stream_request() -> Json:
    return {**small_request(), "stream": True, "max_tokens": 50}


def agent_request() -> Json:
    return {"model": OPENAI_MODEL, "max_tokens": 16, **agent.openai(100_000)}


def translated_request() -> Json:
    return {**agent_request(), "model": ANTHROPIC_MODEL}


def mix_request(model: str = OPENAI_MODEL) -> Json:
    """Returns a turn of a coding agent. Only its last two tool results are new, and the response is a long stream."""
    request = {**agent_request(), "model": model, "stream": True, "max_tokens": PACED_CHUNKS}
    make_new({"messages": request["messages"][-3:]})
    return request


def make_new(request: Json) -> Json:
    """Puts a marker into every 500 characters of every text, so that no cache has seen any part of the prompt."""

    def mark(text: str) -> str:
        return re.sub(r"(?s).{1,500}", lambda part: MARKER + part[0][len(MARKER) :], text)

    for message in request["messages"]:
        message["content"] = mark(message["content"])
    for tool in request.get("tools", []):
        tool["function"]["description"] = mark(tool["function"]["description"])
    return request


@dataclass(frozen=True)
class Scenario:
    """A workload, and the figures that it reports. In `title`, `{name}` is the value of a command-line option."""

    name: str
    title: str
    figures: tuple[str, ...] = ("cpu_us", "memory_mb")
    request: Callable[[], Json] = small_request
    load: Load = Load.SATURATED
    many_keys: bool = False
    protocol: Protocol = Protocol.PLAIN
    # Whether agentgateway also runs with token counting.
    with_counting: bool = False
    # Whether LiteLLM and Portkey take part. They cannot sustain the fixed rates, and run without HTTP/2 and many keys.
    with_slow_rivals: bool = False

    @property
    def is_mix(self) -> bool:
        """Whether each gateway has one core, behind a load balancer that terminates the clients' TLS."""
        return self.load in (Load.PACED, Load.RAMP)


LATENCY = ("p50_ms", "p99_ms")
COST = ("cpu_ms", "memory_mb")
CAPACITY = ("streams_per_core", "memory_mb")
SCENARIOS = [
    Scenario("mix-http1", "Agent turn, HTTP/1.1", COST, mix_request, Load.PACED, protocol=Protocol.HTTP1),
    Scenario("mix-http2", "Agent turn, HTTP/2", COST, mix_request, Load.PACED, protocol=Protocol.HTTP2),
    Scenario(
        "mix-translated",
        "Agent turn, HTTP/2, translated",
        COST,
        lambda: mix_request(ANTHROPIC_MODEL),
        Load.PACED,
        protocol=Protocol.HTTP2,
    ),
    Scenario("capacity-http1", "Most agent turns, HTTP/1.1", CAPACITY, mix_request, Load.RAMP, protocol=Protocol.HTTP1),
    Scenario("capacity-http2", "Most agent turns, HTTP/2", CAPACITY, mix_request, Load.RAMP, protocol=Protocol.HTTP2),
    Scenario("idle", "Idle, before the first request", ("memory_mb",), load=Load.NONE, with_slow_rivals=True),
    Scenario("small", "1 KB request", ("cpu_us", "memory_mb", "per_second"), with_counting=True, with_slow_rivals=True),
    Scenario("keys", "1 KB request, {keys:,} busy keys", many_keys=True),
    Scenario("fixed-rate", "1 KB request, {rate:,} per second", LATENCY, load=Load.FIXED_RATE),
    Scenario("one-connection", "One connection, {single_rate:,} per second", LATENCY, load=Load.ONE_CONNECTION),
    Scenario("sequential", "One connection, back to back", LATENCY, load=Load.SEQUENTIAL, with_slow_rivals=True),
    Scenario("stream", "Stream of 50 chunks", request=stream_request, with_slow_rivals=True),
    Scenario("agent", "100 KB agent prompt", request=agent_request, with_slow_rivals=True),
    Scenario("translated", "100 KB agent prompt, translated", request=translated_request),
    Scenario(
        "new-small",
        "1 KB request, new text",
        request=lambda: make_new(small_request()),
        with_counting=True,
        with_slow_rivals=True,
    ),
    Scenario(
        "new-agent",
        "100 KB agent prompt, new text",
        request=lambda: make_new(agent_request()),
        with_counting=True,
        with_slow_rivals=True,
    ),
    Scenario("tls", "1 KB request, TLS and HTTP/2", protocol=Protocol.HTTP2),
]
