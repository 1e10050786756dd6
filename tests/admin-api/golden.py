"""Replays the transcripts in tests/golden/admin against a new node, and fails if a response has changed.

A line that starts with `$ ` is a step, and the lines after it are its recorded output. `#` starts a comment.

    $ POST /keys {"name": "app"}     Call the admin API. Paths under /api, /v1 and /oauth are absolute.
    $ gateway key list               Run the CLI.
    $ set KEY keys.0.id              Save a field of the last JSON response as $KEY. $PROVIDER is predefined.
    $ mask latency_ms uptime_s       Record only the type of these JSON fields from now on.
    $ hide REGEX                     Replace the matches in all later output.
    $ file prices.csv a,b\\n1,2       Write a file for the CLI.

These prefixes modify a call or a command:

    as $KEY       Use this key instead of the admin key.
    until         Repeat the step until it gives its recorded output, for data that is stored in the background. To
                  record a new or changed output, the step is repeated for a minute. A successful write is not repeated.
    quiet         Record only the status or exit code.
    shape         Record only the names and types of the JSON fields.
    unordered     Sort JSON arrays, or the lines of other output.

NAME.toml, if it exists, is added to the configuration for NAME.txt.
"""

import argparse
import contextlib
import difflib
import json
import re
import shlex
import sys
import time
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

from harness.nodes import ADMIN_KEY

from node import Node, running

TRANSCRIPTS = Path(__file__).parent.parent / "golden" / "admin"
WAIT_SECONDS = 60
# Values that differ between runs.
PLACEHOLDERS = [
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z| UTC|[+-]\d\d:\d\d)?", "<time>"),
    (r"\b20\d\d-\d\d(-\d\d)?\b", "<date>"),
    (r"tok_[\w-]+", "<secret>"),
    (r"\b\d+-[0-9a-f]{16}\b", "<reviewed>"),
    (r"\b(req_|batch_|file-)?[0-9a-f]{32}\b", "<id>"),
    (r"127\.0\.0\.1:\d+", "<address>"),
]


def shape(value: Any) -> Any:
    """Replaces each value with its type. An array keeps one item of each shape."""
    if isinstance(value, dict):
        return {name: shape(member) for name, member in value.items()}
    if isinstance(value, list):
        return [json.loads(item) for item in sorted({json.dumps(shape(item), sort_keys=True) for item in value})]
    return None if value is None else f"<{type(value).__name__}>"


@dataclass
class Replay:
    """The state of one transcript while it runs."""

    node: Node
    variables: dict[str, str]
    masked_fields: set[str] = field(default_factory=set)
    placeholders: list[tuple[str, str]] = field(default_factory=lambda: list(PLACEHOLDERS))
    last_json: Any = None

    def run_step(self, step: str, recorded: list[str]) -> list[str]:
        step = re.sub(r"\$([A-Z][A-Z_]+)", lambda match: self.variables[match[1]], step)
        word, _, rest = step.partition(" ")
        if word == "set":
            name, path = rest.split()
            value = self.last_json
            for part in path.split("."):
                value = value[int(part) if isinstance(value, list) else part]
            self.variables[name] = str(value)
        elif word == "mask":
            self.masked_fields.update(rest.split())
        elif word == "hide":
            self.placeholders.append((rest, "<hidden>"))
        elif word == "file":
            name, _, text = rest.partition(" ")
            (self.node.folder / name).write_text(text.replace("\\n", "\n") + "\n")
        else:
            return self.run_action(step, recorded)
        return []

    def run_action(self, step: str, recorded: list[str]) -> list[str]:
        options = {"as": ADMIN_KEY}
        while (word := step.split(" ")[0]) in ("as", "until", "quiet", "shape", "unordered"):
            step = step.partition(" ")[2]
            options[word] = ""
            if word == "as":
                options[word], _, step = step.partition(" ")
        deadline = time.monotonic() + (WAIT_SECONDS if "until" in options else 0)
        while True:
            status, text = self.execute(step, options["as"])
            output = self.render(status, text, options)
            has_written = status.startswith("2") and not step.startswith("GET ")
            if output == recorded or has_written or time.monotonic() >= deadline:
                return output
            time.sleep(0.1)

    def render(self, status: str, text: str, options: dict[str, str]) -> list[str]:
        """Returns a step's output as a transcript records it."""
        lines = []
        if text.startswith(("{", "[")):
            with contextlib.suppress(ValueError):
                # The CLI can print an error after its JSON output.
                self.last_json, end = json.JSONDecoder().raw_decode(text)
                value = self.normalize(self.last_json, "unordered" in options)
                lines = [json.dumps(shape(value) if "shape" in options else value, sort_keys=True, ensure_ascii=False)]
                text = text[end:]
        # The width of a table's column depends on the values that were replaced.
        rest = [re.sub(r"  +", "  ", line).rstrip() for line in self.replace(text).splitlines() if line.strip()]
        lines += sorted(rest) if "unordered" in options else rest
        return [status] if "quiet" in options else [status, *(f"| {line}" for line in lines)]

    def execute(self, step: str, key: str) -> tuple[str, str]:
        """Runs a call or a command, and returns its status line and its output."""
        if step.startswith("gateway "):
            result = self.node.run_cli(shlex.split(step)[1:], key)
            return f"exit {result.returncode}", result.stdout + result.stderr
        method, path, *body = step.split(" ", 2)
        prefix = "" if path.startswith(("/api/", "/v1/", "/oauth/")) else "/api/v1/admin"
        status, media_type, content = self.node.send(method, prefix + path, key, *body)
        return f"{status} {media_type}".strip(), content.decode(errors="replace")

    def normalize(self, value: Any, is_unordered: bool) -> Any:
        if isinstance(value, dict):
            return {
                self.replace(name): shape(item) if name in self.masked_fields else self.normalize(item, is_unordered)
                for name, item in value.items()
            }
        if isinstance(value, list):
            items = [self.normalize(item, is_unordered) for item in value]
            return sorted(items, key=lambda item: json.dumps(item, sort_keys=True)) if is_unordered else items
        return self.replace(value) if isinstance(value, str) else value

    def replace(self, text: str) -> str:
        text = text.replace(str(self.node.folder), "<folder>")
        for pattern, placeholder in self.placeholders:
            text = re.sub(pattern, placeholder, text)
        return text


def is_output(line: str) -> bool:
    return bool(line) and not line.startswith(("$ ", "#"))


def replay_transcript(path: Path, binaries: Path) -> list[str]:
    """Returns the transcript with the output that the binaries produce."""
    config = path.with_suffix(".toml")
    lines = []
    with running(binaries, config.read_text() if config.exists() else "") as node:
        replay = Replay(node, {"PROVIDER": node.provider_url})
        transcript = path.read_text().splitlines()
        for number, line in enumerate(transcript, start=1):
            if line.startswith("$ "):
                lines += [line, *replay.run_step(line[2:], list(takewhile(is_output, transcript[number:])))]
            elif not is_output(line):
                lines.append(line)
    return lines


def print_difference(expected: list[str], actual: list[str]) -> None:
    """Prints each changed step, with one JSON field per line."""

    def steps(lines: list[str]) -> list[list[str]]:
        return [step.replace(', "', ',\n"').splitlines() for step in "\n".join(lines).split("\n$ ")]

    for old, new in zip(steps(expected), steps(actual), strict=True):
        if old != new:
            print(f"$ {old[0]}", *list(difflib.unified_diff(old, new, lineterm="", n=1))[2:], sep="\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="folder with gatewayd, gateway and scripted-upstream")
    parser.add_argument("--record", action="store_true", help="replace the recorded output instead of comparing it")
    parser.add_argument("names", nargs="*", help="transcripts to run, without .txt (default: all)")
    options = parser.parse_args()
    paths = [TRANSCRIPTS / f"{name}.txt" for name in options.names] or sorted(TRANSCRIPTS.glob("*.txt"))
    has_changed = False
    for path in paths:
        expected = path.read_text().splitlines()
        actual = replay_transcript(path, options.bin.resolve())
        if options.record:
            path.write_text("\n".join(actual) + "\n")
        elif actual != expected:
            has_changed = True
            print_difference(expected, actual)
        print(f"{path.name}: {'recorded' if options.record else 'ok' if actual == expected else 'CHANGED'}")
    return int(has_changed or not paths)


if __name__ == "__main__":
    sys.exit(main())
