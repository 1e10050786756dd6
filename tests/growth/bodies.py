"""Requests and answers that grow: bytes, messages, tool calls, tools, pictures, pieces of a stream."""
import base64
import json
import os
import pathlib
import random
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from node import Programs, node, pool, upstream
from point import Axis, Point

WORDS = "the quick brown fox jumps over a lazy dog and runs to the river bank where it drinks in the sun".split()
Body = Callable[[int], dict[str, Any]]


def text(size: int, seed: int = 0) -> str:
    """So many bytes of words."""
    draw = random.Random(seed)
    return " ".join(draw.choices(WORDS, k=size // 5 + 1))[:size]


def said(content: Any, **more: Any) -> dict[str, Any]:
    """A request of one message."""
    return {"max_tokens": 5, "messages": [{"role": "user", "content": content}], **more}


def known_text(size: int) -> dict[str, Any]:
    """The same text each time."""
    return said(text(size))


def picture(size: int) -> dict[str, Any]:
    """A picture of so many bytes in the request."""
    data = base64.b64encode(os.urandom(size * 3 // 4)).decode()
    return said([{"type": "text", "text": "see"},
                 {"type": "image_url", "image_url": {"url": f"data:image/png;base64,{data}"}}])


def messages(count: int) -> dict[str, Any]:
    """A conversation of so many messages."""
    turns = [{"role": "assistant" if at % 2 else "user", "content": text(60, at)} for at in range(count - 1)]
    return {"max_tokens": 5, "messages": [*turns, {"role": "user", "content": "go on"}]}


def tool_calls(count: int) -> dict[str, Any]:
    """A conversation of so many messages, most of them calls and their results."""
    turns: list[dict[str, Any]] = [{"role": "user", "content": "look"}]
    for at in range(count // 2):
        call = {"id": f"call_{at}", "type": "function", "function": {"name": "look", "arguments": f'{{"at":{at}}}'}}
        turns += [{"role": "assistant", "content": None, "tool_calls": [call]},
                  {"role": "tool", "tool_call_id": f"call_{at}", "content": text(60, at)}]
    return {"max_tokens": 5, "messages": turns, "tools": [tool("look")]}


def tool(name: str) -> dict[str, Any]:
    """A tool."""
    fields = {name: {"type": "string", "description": text(60, 7)} for name in ("path", "pattern", "why")}
    parameters = {"type": "object", "properties": fields, "required": ["path"]}
    return {"type": "function", "function": {"name": name, "description": text(200, 3), "parameters": parameters}}


def tools(count: int) -> dict[str, Any]:
    """A request with so many tools."""
    return said("hello", tools=[tool(f"tool_{at}") for at in range(count)])


def stream(pieces: int) -> dict[str, Any]:
    """A stream of so many pieces."""
    return said("hello", stream=True) | {"max_tokens": pieces}


def cost_of(make: Body, dialect: str, fresh: bool = False) -> Callable[[Programs, pathlib.Path, Iterable[int]], Iterator[Point]]:
    """What a request costs that the upstream gets in a dialect; `fresh`: with other text each time."""
    def measure(programs: Programs, folder: pathlib.Path, sizes: Iterable[int]) -> Iterator[Point]:
        for size in sizes:
            with upstream(programs) as address, \
                    node(programs, folder, pool("m", address, dialect)) as gateway:
                key = gateway.make_key(f"growth-{size}")
                bodies = [json.dumps({"model": "m", **make(size)}).encode() for _ in range(1 if not fresh else 4)]
                times = max(1, min(50, 3_000_000 // len(bodies[0])))

                def ask(at: int = 0) -> None:
                    gateway.ask("POST", "/v1/chat/completions", bodies[at], key)
                ask()
                if fresh:
                    rest = iter(range(1, len(bodies)))
                    cost = gateway.cost(lambda rest=rest: ask(next(rest)))
                else:
                    cost = gateway.cost(lambda times=times: [ask() for _ in range(times)]) / times
                yield Point(size, cost, gateway.memory_mb())
    return measure


def new_text(size: int) -> dict[str, Any]:
    """Text that was never seen."""
    return said(text(size, random.randrange(1 << 60)))


CLAUDE, GEMINI, RESPONSES = 'dialect = "anthropic"', 'dialect = "gemini"', 'api = "responses"'

AXES = [
    Axis("bytes of known text", [10_000, 100_000, 1_000_000, 10_000_000, 40_000_000], cost_of(known_text, "")),
    Axis("bytes of new text", [100_000, 1_000_000, 10_000_000], cost_of(new_text, "", fresh=True)),
    Axis("bytes of a picture", [300_000, 3_000_000, 30_000_000], cost_of(picture, "")),
    Axis("bytes of a picture, to Claude", [300_000, 3_000_000, 30_000_000], cost_of(picture, CLAUDE)),
    Axis("messages", [20, 200, 2_000, 20_000], cost_of(messages, "")),
    Axis("messages with tool calls, to Claude", [20, 200, 2_000, 20_000], cost_of(tool_calls, CLAUDE)),
    Axis("messages with tool calls, to Gemini", [20, 200, 2_000, 20_000], cost_of(tool_calls, GEMINI)),
    Axis("messages with tool calls, to Responses", [20, 200, 2_000, 20_000], cost_of(tool_calls, RESPONSES)),
    Axis("tools, to Claude", [10, 100, 1_000], cost_of(tools, CLAUDE)),
    Axis("pieces of a stream", [50, 500, 5_000, 50_000], cost_of(stream, "")),
    Axis("pieces of a stream, of Claude", [50, 500, 5_000, 50_000], cost_of(stream, CLAUDE)),
]
