"""A gateway in front of server.py, and its usage rows held against what that server noted."""

from __future__ import annotations

import contextlib
import json
import pathlib
import time
import urllib.request
from collections.abc import Iterator

import server
from agents import ADMIN_KEY, serving

# Each model's price, and what one of what the server notes costs by it, in nano-USD.
TOKENS = "input_nano_usd_per_1k = 1000\noutput_nano_usd_per_1k = 1000"
MODELS = {
    "gpt2": (TOKENS, 1),
    "minilm": (TOKENS, 1),
    "ranker": (TOKENS, 1),
    "omni-moderation-latest": ("request_nano_usd = 7", 7),
    "painter": ("image_nano_usd = 40000000", 40_000_000),
    "piper": ("characters_nano_usd_per_1k = 15000000", 15_000),
    "whisper": ("minute_nano_usd = 6000000", 100_000),
    "parrot": (f"{TOKENS}\nmedia_input_nano_usd_per_1k = 9000\nmedia_output_nano_usd_per_1k = 9000", 9),
}
# Packed sound is padded to whole frames, which its head counts. Units: seconds.
PADDING = 0.15


@contextlib.contextmanager
def gateway(programs: pathlib.Path) -> Iterator[tuple[str, str]]:
    url = server.start()
    tables = "".join(f'[provider.local."{model}"]\nbase_url = "{url}"\n[prices."{model}"]\n{price}\n' for model, (price, _) in MODELS.items())
    with serving(programs, tables) as client:
        yield client


def admin(base: str, method: str, path: str, body: object = None) -> server.Json:
    heads = {"authorization": f"Bearer {ADMIN_KEY}", "content-type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(f"{base}/api/v1/admin{path}", data, heads, method=method)) as answer:
        return json.load(answer)


def check(what: str, holds: object, seen: object = "") -> None:
    print(f"{'ok  ' if holds else 'FAIL'} {what} {seen}", flush=True)
    if not holds:
        raise SystemExit(1)


def check_rows(base: str) -> None:
    """Each call that the server has noted has its row, with the cost of what it used."""
    until, rows = time.monotonic() + 10, []
    while len(rows) < len(server.USED) and time.monotonic() < until:
        time.sleep(0.2)
        rows = [row for row in admin(base, "GET", "/usage?format=json") if row["provider"] != "answer-cache"]
    check("as many rows as calls", len(rows) == len(server.USED), len(rows))
    for row, (kind, used) in zip(rows, server.USED):
        price = MODELS[row["model"]][1]
        most = PADDING * price if row["model"] == "whisper" else 0
        over = row["cost_nano_usd"] - used * price
        holds = (row["kind"] or "") == kind and -min(most, PADDING * price) <= over <= most
        check(f"{kind or 'embeddings'} used {used:g}:", holds, f"{row['units'] or row['charged_tokens']}, {row['cost_nano_usd']} nano-USD {row['incomplete'] or ''}")
    check("no row is a guess", all(row["incomplete"] is None for row in rows))
