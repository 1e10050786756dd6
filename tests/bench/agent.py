"""Writes a request as a coding agent sends it in the middle of a run: agent.py openai|anthropic MODEL BYTES

A long system prompt, 20 tools, and turns in which generated files are read until the request has so many bytes. So its texts have
the line breaks, quotes and signs of code, and they are many.
"""

import itertools
import json
import sys
from collections.abc import Iterator
from typing import Any

from texts import Texts

Json = dict[str, Any]

SYSTEM = Texts(1).prose(14_000)
# The lines that a tool reads of a file, in turn.
LINES = (12, 150, 40, 4, 80)


def tools() -> list[Json]:
    """Name, description and schema of each."""
    manual = Texts(2).prose(14_000)
    members = {
        "file_path": {"type": "string", "description": "The absolute path of the file"},
        "offset": {"type": "integer", "minimum": 0, "description": "The line to begin at"},
        "mode": {"type": "string", "enum": ["content", "names", "count"], "description": "What is shown"},
    }
    schema = {"type": "object", "properties": members, "required": ["file_path"], "additionalProperties": False}
    return [{"name": f"tool_{n}", "description": manual[n * 700 : (n + 1) * 700], "schema": schema} for n in range(20)]


def steps() -> Iterator[tuple[str, Json, str]]:
    """The id of a call, its arguments, and what it read."""
    texts = Texts(5)
    for n in itertools.count():
        lines = [texts.code_line() for _ in range(LINES[n % len(LINES)])]
        read = "".join(f"{number:6}\t{line}\n" for number, line in enumerate(lines, 1))
        yield f"call_{n:024}", {"file_path": f"/src/{texts.name()}.rs"}, read


def openai(size: int) -> Json:
    functions = [{"name": tool["name"], "description": tool["description"], "parameters": tool["schema"]} for tool in tools()]
    turns: list[Json] = [{"role": "system", "content": SYSTEM}, {"role": "user", "content": "Find out why the test fails."}]
    request = {"messages": turns, "tools": [{"type": "function", "function": function} for function in functions]}
    for name, arguments, read in steps():
        if len(json.dumps(request)) >= size:
            break
        call = {"id": name, "type": "function", "function": {"name": "tool_0", "arguments": json.dumps(arguments)}}
        turns.append({"role": "assistant", "content": "I will read the next file.", "tool_calls": [call]})
        turns.append({"role": "tool", "tool_call_id": name, "content": read})
    return request


def anthropic(size: int) -> Json:
    known = [{"name": tool["name"], "description": tool["description"], "input_schema": tool["schema"]} for tool in tools()]
    turns: list[Json] = [{"role": "user", "content": "Find out why the test fails."}]
    system = [{"type": "text", "text": SYSTEM, "cache_control": {"type": "ephemeral"}}]
    request = {"system": system, "messages": turns, "tools": known}
    for name, arguments, read in steps():
        if len(json.dumps(request)) >= size:
            break
        call = {"type": "tool_use", "id": name, "name": "tool_0", "input": arguments}
        turns.append({"role": "assistant", "content": [{"type": "text", "text": "I will read the next file."}, call]})
        turns.append({"role": "user", "content": [{"type": "tool_result", "tool_use_id": name, "content": read}]})
    return request


if __name__ == "__main__":
    dialect, model, size = sys.argv[1:]
    body = {"model": model, "max_tokens": 16, **{"openai": openai, "anthropic": anthropic}[dialect](int(size))}
    sys.stdout.buffer.write(json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode())
