"""Claude Code and Codex edit a folder through the firewall with all rules on, each with its own tools. The model is scripted: it writes from what
it was sent and from nothing else. The files have to be right, and no value may reach it. Without `gateway guardrail coding-agent` they have to be
wrong, or this would show nothing. With --names, `tokligence-names` looks too, and what it costs is printed."""

from __future__ import annotations

import argparse
import contextlib
import difflib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator

import standins
from agents import ADMIN_KEY, MODELS, gateway_of, run_agent
from standins import Call, Json, StandIn

# Made up, and put together here so that no scanner of repositories takes them for real.
KEY = "sk_" + "live_" + "4eC39HqLyjWDarjtT1zdp7dc"
PEM = "".join(f"  {line}\n" for line in ("-----BEGIN " + "PRIVATE KEY-----", "MIIEvQIBADANBgkq" * 4, "hkiG9w0BAQEFAASC" * 4, "-----END PRIVATE KEY-----"))
VALUES = [KEY, "hkiG9w0BAQEFAASC", "s3cretpw", "198.51.100.87", "ops@shop.example", "4111 1111 1111 1111", "DE89370400440532013000"]
NAME = "Margaret Thornton"
BEFORE = {
    ".env": f"STRIPE_KEY={KEY}\nDATABASE_URL=postgres://app:s3cretpw@db.shop.example:5432/shop\nADMIN=ops@shop.example\nDEBUG=false\n",
    "app.yml": f"# Ask {NAME} before a change.\nmetrics: http://198.51.100.87:9090/metrics\niban: DE89370400440532013000\nkey: |\n{PEM}retries: 1\n",
    "test_pay.py": 'def test_card():\n    assert pay("4111 1111 1111 1111", "ops@shop.example")\n',
}
MADE_UP = '\n\ndef test_other():\n    assert pay("5555 5555 5555 4444", "new.user@example.org", host="203.0.113.99")\n'
EDITS = {
    ".env": lambda text: text.replace("DEBUG=false", "DEBUG=true").replace(":5432/", ":6432/"),
    "app.yml": lambda text: text.replace(":9090/metrics", ":9091/health").replace("retries: 1", "retries: 3"),
    "test_pay.py": lambda text: text + MADE_UP,
}


class Model:
    """Reads each file and then writes it; what it knows is what the tools gave back."""

    def __init__(self) -> None:
        self.folder = ""
        self.sent: list[str] = []

    def next_call(self, tools: object, called: object, body: Json) -> Call | None:
        self.sent.append(json.dumps(body))
        offered, results = dict(tools), list(results_of(body))  # type: ignore[call-overload]
        if not offered.keys() & {"Read", "exec_command"} or len(results) >= 2 * len(BEFORE):
            return None
        name = list(BEFORE)[len(results) % len(BEFORE)]
        path = f"{self.folder}/{name}"
        if len(results) < len(BEFORE):
            return ("Read", {"file_path": path}) if "Read" in offered else ("exec_command", {"cmd": f"cat {name}"})
        read = results[len(results) - len(BEFORE)]
        if "Read" not in offered:
            return "exec_command", {"cmd": patch(name, read.split("Output:\n", 1)[1])}
        text = "".join(f"{line}\n" for line in re.findall(r"^ *\d+[\t→](.*)$", read, re.MULTILINE)).rstrip("\n") + "\n"
        if name == ".env":
            return "Edit", {"file_path": path, "old_string": text, "new_string": EDITS[name](text)}
        return "Write", {"file_path": path, "content": EDITS[name](text)}


def results_of(body: Json) -> Iterator[str]:
    for item in body.get("messages") or body["input"]:
        if item.get("type") == "function_call_output":
            yield item["output"]
        for part in item["content"] if isinstance(item.get("content"), list) else []:
            if part.get("type") == "tool_result":
                yield part["content"] if isinstance(part["content"], str) else part["content"][0]["text"]


def patch(name: str, text: str) -> str:
    """Each change with three lines around it: of the private key those are a part, which no rule would know."""
    lines = list(difflib.unified_diff(text.splitlines(), EDITS[name](text).splitlines(), lineterm=""))[2:]
    hunks = "".join("@@\n" if line.startswith("@@") else f"{line}\n" for line in lines)
    return f"apply_patch <<'END'\n*** Begin Patch\n*** Update File: {name}\n{hunks}*** End Patch\nEND"


def edit(program: pathlib.Path, name: str, model: Model, client: tuple[str, str], secret: list[str]) -> list[str]:
    """Has an agent edit the folder; says what is wrong."""
    with tempfile.TemporaryDirectory() as folder:
        model.folder, model.sent = folder, []
        for file, text in BEFORE.items():
            pathlib.Path(folder, file).write_text(text)
        ended = run_agent(program, name, *client, folder)
        after = {file: pathlib.Path(folder, file).read_text() for file in BEFORE}
    wrong = [f"{file} is {text!r}" for file, text in after.items() if text != EDITS[file](BEFORE[file])]
    wrong += [f"the model read {value}" for value in secret if any(value in body for body in model.sent)]
    return wrong + ([] if standins.LAST_WORDS in ended.stdout else [f"it did not end: {ended.stdout[-300:]} {ended.stderr[-300:]}"])


def firewall(programs: pathlib.Path, base: str, *arguments: str) -> str:
    environment = {"PATH": os.environ["PATH"], "TOKLIGENCE_ENDPOINT": base, "TOKLIGENCE_ADMIN_KEY": ADMIN_KEY}
    return subprocess.run([programs / "gateway", "guardrail", *arguments], env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout


@contextlib.contextmanager
def names_at(program: pathlib.Path) -> Iterator[str]:
    with subprocess.Popen([program, "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().split()[2]  # type: ignore[union-attr]
        finally:
            process.terminate()


def ask(client: tuple[str, str], text: str) -> tuple[int, str]:
    body = json.dumps({"model": "gpt", "input": [{"role": "user", "content": text}]}).encode()
    heads = {"authorization": f"Bearer {client[1]}", "content-type": "application/json"}
    try:
        with urllib.request.urlopen(urllib.request.Request(f"{client[0]}/v1/responses", body, heads)) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()


def limits_of_names(programs: pathlib.Path, client: tuple[str, str], model: Model) -> Iterator[tuple[str, bool]]:
    """What has to hold of the rule `names` beside agents, and whether it does."""
    base, lines = client[0], [f"Letter {number} is from Harold Finch.\n" for number in range(60)]
    yield "`test` shows names", "to <PERSON_" in firewall(programs, base, "test", "--key", "agents", f"Write to {NAME}.")
    ask(client, json.dumps({"dateOfBirth": "1984-03-02", "createdAt": "2026-01-05"}))
    yield "a member's name counts", "1984-03-02" not in model.sent[-1] and "2026-01-05" in model.sent[-1]
    firewall(programs, base, "set", "names", "--new-characters", "700", "--allow", "Ada Lovelace")
    ask(client, "It was written by Ada Lovelace.")
    yield "exceptions hold", "Ada Lovelace" in model.sent[-1]
    status, said = ask(client, "".join(lines[:40]))
    yield "too much that is new is refused", status == 400 and "at most 700 characters" in said
    yield "what was seen does not count", [ask(client, "".join(lines[:end]))[0] for end in (20, 40)] == [200, 200] and "Finch" not in model.sent[-1]
    firewall(programs, base, "set", "names", "--new-characters", "0", "--beyond", "pass")
    status, _ = ask(client, f"{lines[0]}It was signed by Ingrid Solberg.")
    yield "or it passes unread", status == 200 and "Finch" not in model.sent[-1] and "Solberg" in model.sent[-1]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd and gateway")
    parser.add_argument("--agents", type=pathlib.Path, required=True, help="folder of the agents' programs")
    parser.add_argument("--names", type=pathlib.Path, help="the program tokligence-names")
    given, model, holds = parser.parse_args(), Model(), []
    standins.next_call = model.next_call  # type: ignore[assignment]
    pairs = {"claude": "claude-sonnet-5-5", "codex": "gpt"}
    models = {name: MODELS[name] for name in pairs.values()}

    def check(what: str, is_right: bool, wrong: object = "") -> None:
        holds.append(is_right)
        print(f"ok   {what}" if is_right else f"FAIL {what} {wrong}", flush=True)

    def edit_all(how: str, secret: list[str]) -> None:
        for agent, name in pairs.items():
            began = time.monotonic()
            wrong = edit(given.agents / agent, name, model, client, secret)
            check(f"{agent} {how} ({time.monotonic() - began:.1f} s, {max(map(len, model.sent), default=0) // 1_000} KB)", not wrong, wrong)

    with gateway_of(given.bin, models, {name: StandIn(answer) for name, (_, _, answer) in models.items()}) as client:
        firewall(given.bin, client[0], "set", "all", "redact")
        wrong = edit(given.agents / "codex", "gpt", model, client, VALUES)
        check("without the command the files are wrong", any(one.startswith(".env is") for one in wrong), wrong)
        firewall(given.bin, client[0], "coding-agent", "--key", "agents")
        edit_all("writes the right files", VALUES)
        if given.names:
            with names_at(given.names) as url:
                print(firewall(given.bin, client[0], "set", "names", "redact", "--key", "agents", "--names", url))
                edit_all("does so with names, all of which is new", [*VALUES, NAME])
                edit_all("does so once more", [*VALUES, NAME])
                for what, is_right in limits_of_names(given.bin, client, model):
                    check(what, is_right)
    return int(not all(holds))


if __name__ == "__main__":
    sys.exit(main())
