"""`make bench-preview ONLY=decisions`: `why`, `preview`, `impact` and `advise` over BENCH_RECORDS (100000000) decisions of 14 days at one node.

A trace is sent by 1,000 keys as quickly as makes that many, under a limit that binds now and then. Its pages say nothing of the slot that they
stand in, so they are then repeated over all the days. Needs 90 bytes of disk in TMPDIR for each decision."""

import asyncio
import os
import pathlib
import random
import sqlite3
import subprocess
import sys
import time
from typing import Any

from traced import Gateway, gateway, read_trace, start_model

RECORDS, KEYS = int(os.environ.get("BENCH_RECORDS", "100000000")), 1_000
SLOT_S, SLOTS = 10, 14 * 8_640


def processor_s(node: Gateway) -> float:
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def timed(node: Gateway, line: str) -> Any:
    began, used = time.monotonic(), processor_s(node)
    answer = node.run(line)
    print(f"{time.monotonic() - began:8.2f} s, {processor_s(node) - used:6.2f} s of processor  gateway {line}", flush=True)
    return answer


def repeat(database: sqlite3.Connection) -> tuple[int, int, int]:
    """Fills the days before the recorded slots with these; gives the first and the last one that is whole, and how often they fit."""
    first, last = (slot + step for slot, step in zip(database.execute("SELECT min(slot), max(slot) FROM decision_pages").fetchone(), (1, -1)))
    length = last - first + 1
    # An hour is left free, so that nothing is old enough to be removed meanwhile.
    times = (SLOTS - 360) // length - 1
    for turn in range(1, times + 1):
        copy = "INSERT INTO decision_pages SELECT slot - ?, node, randomblob(8), entries, bytes, page FROM decision_pages WHERE slot BETWEEN ? AND ?"
        database.execute(copy, (turn * length + 1, first, last))
        if turn % 10 == 0:
            database.commit()
    database.commit()
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return first, last, times


async def main() -> None:
    trace, chance = read_trace(), random.Random(55)
    speed = 1.02 * RECORDS / (SLOTS * SLOT_S) / (len(trace) / trace[-1].at_s)
    tokens = round(sum(row.prompt + row.answer for row in trace) / trace[-1].at_s * speed * 60)
    async with gateway(await start_model(speed), 30_000) as node:
        subprocess.run([sys.executable, pathlib.Path(__file__).with_name("keys.py"), node.data / "identity.db", str(KEYS), node.data / "keys", "1000000000000"], check=True)
        keys = (node.data / "keys").read_text().split()
        node.run(f"model limits update m --tpm {tokens * 11 // 10}")
        print(f"sending {len(trace)} requests in {trace[-1].at_s / speed:.0f} s", flush=True)
        # A hundred keys make two thirds of all requests.
        rows = [(keys[chance.randrange(100 if chance.random() < 0.63 else KEYS)], row) for row in trace]
        replies = await node.replay(rows, time.monotonic(), speed)
        # Until the last pages are merged.
        await asyncio.sleep(3 * SLOT_S)
        database = sqlite3.connect(node.data / "identity.db", timeout=60)
        first, last, times = repeat(database)
        entries, size = database.execute("SELECT sum(entries), sum(bytes) FROM decision_pages").fetchone()
        print(f"{entries} decisions, {size / entries:.0f} bytes each; the file has {(node.data / 'identity.db').stat().st_size / 1e9:.1f} GB")
        longest = max((reply for reply in replies if first <= int(reply.id[4:16], 16) // 1_000 // SLOT_S <= last), key=lambda reply: reply.wait_ms)
        earlier_ms = (times // 2 * (last - first + 1) + 1) * SLOT_S * 1_000
        print("  ", *timed(node, f"why req_{int(longest.id[4:16], 16) - earlier_ms:012x}{longest.id[16:]}")["sentences"])
        timed(node, "why 'bench 7' yesterday at 14:10")
        for part in (1.3, 1.0, 0.7):
            print("  ", timed(node, f"preview 'model limits update m --tpm {round(part * tokens)}' --since 1d")["summary"])
        timed(node, "impact m --since 1d")
        timed(node, "advise --since 1d")
        memory = pathlib.Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0]
        print(f"the node had {int(memory) // 1_024} MB at the most")


asyncio.run(main())
