"""Runs Claude Code and Codex against providers with prefix caches, and fails if the gateway causes a cache miss.

Each provider empties its cache before the last turn. The report must call that miss unknown, which shows that the
gateway matched the agent's turns and found no difference between their prompts.
"""

import argparse
import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import agents
import matrix_streams
from harness import nodes
from harness.waiting import wait_for
from matrix_column import CALL, Mock, Task, serve
from matrix_streams import Step
from standins import Json

TURNS = 5
NEEDS_MARKS = ("anthropic", "bedrock", "openrouter")


def blocks(body: Json) -> Iterator[Json]:
    """Yields the parts of a prompt in the order in which providers cache them."""
    yield from body.get("tools") or body.get("toolConfig", {}).get("tools", [])
    system = {"content": body.get("system") or body.get("instructions"), **body.get("systemInstruction", {})}
    for message in [system, *(body.get("messages") or body.get("input") or body["contents"])]:
        yield {name: value for name, value in message.items() if name not in ("content", "parts")}
        content = message.get("content") or message.get("parts") or []
        yield from [{"type": "text", "text": content}] if isinstance(content, str) else content


class CachingTask(Task):
    """A task of several tool calls at one provider, whose usage follows from its prefix cache."""

    def __init__(self, provider: str) -> None:
        super().__init__(provider)
        self.cache: set[bytes] = set()
        self.prompt_tokens: list[int] = []
        self.read_tokens: list[int] = []

    def next_step(self, provider: str, body: Json) -> Step | None:
        assert provider == self.primary, "The task must not use the fallback"
        is_last = len(self.prompt_tokens) == TURNS - 1
        self.served_by = [provider] * (CALL + is_last)
        step = super().next_step(provider, body)
        if step and (step.tool or is_last):
            if is_last:
                self.cache.clear()
            self.read_prompt(body)
            step.number = len(self.prompt_tokens)
            matrix_streams.CACHED = self.read_tokens[-1]
            matrix_streams.INPUT = self.prompt_tokens[-1] - self.read_tokens[-1]
        return step

    def read_prompt(self, body: Json) -> None:
        prefix, tokens, found, read = hashlib.sha256(), 0, 0, 0
        for block in blocks(body):
            is_billing_line = self.primary == "anthropic" and block.get("text", "").startswith("x-anthropic-billing")
            if "cachePoint" not in block and not is_billing_line:
                text = json.dumps({name: value for name, value in block.items() if name != "cache_control"})
                prefix.update(text.encode())
                tokens += len(text) // 4
                found = tokens if prefix.digest() in self.cache else found
            if self.primary not in NEEDS_MARKS or block.keys() & {"cache_control", "cachePoint"}:
                self.cache.add(prefix.digest())
                read = found
        self.prompt_tokens.append(tokens)
        self.read_tokens.append(read)


def check(node: nodes.Node, program: Path, provider: str) -> None:
    Mock.task = task = CachingTask(provider)
    problem = agents.run(program, "", node.url, node.create_key(program.name))
    assert problem is None, (problem, task.rejections)
    assert task.read_tokens == [0, *task.prompt_tokens[:-2], 0], (task.read_tokens, task.prompt_tokens)

    path = f"/cache-misses?key={program.name}"
    wait_for("the analysis", lambda: (report := node.admin("GET", path))["misses"] and report["turns"] >= TURNS, 30)
    causes = [(one["cause"], one["by_gateway"], one["tokens"]) for one in node.admin("GET", path)["causes"]]
    assert causes == [("unknown", False, task.prompt_tokens[-2])], causes
    print(f"ok   {program.name} on {provider} read {sum(task.read_tokens):,} tokens from the cache", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="directory that contains gatewayd")
    parser.add_argument("--agents", type=Path, required=True, help="directory that contains the agents")
    parser.add_argument("providers", nargs="*", default=[*NEEDS_MARKS, "openai", "gemini", "deepseek"])
    args = parser.parse_args()
    for provider in args.providers:
        with serve(args.bin.resolve(), provider) as node:
            for agent in ("claude", "codex"):
                check(node, args.agents / agent, provider)


if __name__ == "__main__":
    main()
