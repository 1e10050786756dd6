"""`make bench-preview ONLY=previews`: is a preview what then really happens? Each third of a trace is one recorded day, sent BENCH_SPEED (4) times as
quickly by four keys. Two gateways get the same day, each under its own limits; each then previews the limits of the other.
BENCH_SEED (55) says which key sends which request."""

import asyncio
import collections
import contextlib
import datetime
import os
import random
import statistics
import sys
import time

from traced import EACH_S, FIRST_S, Gateway, Reply, Row, gateway, read_trace, start_model

SPEED = float(os.environ.get("BENCH_SPEED", "4"))
# Names, tiers, teams, and shares of the requests.
KEYS = (("chat", "internal", "product", 3), ("agents", "partner", "product", 1), ("search", "standard", "data", 3), ("batch", "external", "data", 3))
# The aims: refusals in percent of a key's requests; the median wait in percent of itself, or within what a few rounds of the leader take.
REFUSED_PERCENT, WAIT_PERCENT, WAIT_SLACK_MS = 2, 10, 20
MISSED = "MISSED"


def limits_of(day: int, rows: list[Row]) -> tuple[list[str], list[str]]:
    """Two sets of limits, in parts of what the day asks for."""
    minutes = (rows[-1].at_s - rows[0].at_s) / SPEED / 60
    tokens = sum(row.prompt + row.answer for row in rows) / minutes
    running = sum(FIRST_S + EACH_S * row.answer for row in rows) / SPEED / 60 / minutes
    dollars = sum(1.25 * row.prompt + 10 * row.answer for row in rows) / 1e6
    now = datetime.datetime.now(datetime.UTC)
    begins, ends = (f"{now + datetime.timedelta(minutes=1 + part * minutes):%H:%M}" for part in (0.2, 0.7))

    def of_callers(rpm: float, budget: float, concurrent: float) -> list[str]:
        return [
            f"key update chat --rpm {rpm * 0.3 * len(rows) / minutes:.0f}",
            f"budget set team:data --budget-usd {budget * 0.6 * dollars:.2f}",
            f"schedule set noon --from {begins} --to {ends} --set m.max_concurrent={concurrent * running:.0f}",
        ]

    return [
        ([f"model limits update m --tpm {tokens:.0f}"], [f"model limits update m --tpm {0.7 * tokens:.0f}"]),
        (
            [f"model limits update m --concurrency {0.95 * running:.0f}", "key update batch --tier external"],
            [f"model limits update m --concurrency {0.75 * running:.0f}", "key update batch --tier partner"],
        ),
        (of_callers(1.5, 0.9, 1.5), of_callers(0.7, 0.6, 0.7)),
    ][day]


def prepare(node: Gateway, limits: list[str]) -> dict[str, str]:
    for team in sorted({team for _, _, team, _ in KEYS}):
        node.run(f"team create {team}")
    keys = {name: node.run(f"key create {name} --tier {tier} --team {team}")["key"] for name, tier, team, _ in KEYS}
    for command in limits:
        node.run(command)
    return keys


def is_within(real: int, ends: list[int], slack: float) -> bool:
    return min(ends) - slack <= real <= max(ends) + slack


def compared(node: Gateway, limits: list[str], real: list[tuple[str, Reply]]) -> list[str]:
    """Prints what one gateway predicts of other limits, beside what the clients of the gateway with these got; gives the verdict of each key."""
    preview, verdicts = node.run(["preview", *limits]), []
    print(f"  preview of: {'; '.join(limits)}")
    for key in sorted(preview["keys"], key=lambda key: key["key"]):
        replies = [reply for name, reply in real if name == key["key"]]
        refused = sum(reply.status != 200 for reply in replies)
        wait_ms = statistics.median_low([reply.wait_ms for reply in replies if reply.status == 200] or [0])
        predicted = key["changed"]
        off = (predicted["refused"] - refused) * 100 / len(replies)
        aims = {"refused": (refused, len(replies) * REFUSED_PERCENT / 100), "wait_median_ms": (wait_ms, max(wait_ms * WAIT_PERCENT / 100, WAIT_SLACK_MS))}
        is_near = all(is_within(was, [predicted[name]], slack) for name, (was, slack) in aims.items())
        is_in_range = all(is_within(was, key["range"][name], slack) for name, (was, slack) in aims.items())
        if key["requests"] != len(replies) or not (is_near or is_in_range and not key["is_close"]):
            verdicts.append(MISSED)
        else:
            verdicts.append("near" if key["is_close"] else "near, and it gave a range" if is_near else "only within the range that it gave")
        ranges = "" if key["is_close"] else " ({} to {} refused, {} to {} ms)".format(*key["range"]["refused"], *key["range"]["wait_median_ms"])
        print(
            f"    {key['key']:7}{len(replies):9}{key['happened']['refused']:10}{predicted['refused']:11}{refused:7}{off:+8.1f} %"
            f"{key['happened']['wait_median_ms']:10}{predicted['wait_median_ms']:11}{wait_ms:7}"
            f"  {verdicts[-1]}{ranges}{'' if key['is_confirmed'] else ' (it says that it is not confirmed)'}"
        )
    return verdicts


async def main() -> bool:
    trace, port, chance = read_trace(), await start_model(SPEED), random.Random(int(os.environ.get("BENCH_SEED", "55")))
    days = [trace[third * len(trace) // 3 : (third + 1) * len(trace) // 3] for third in range(3)]
    names = [chance.choices([key[0] for key in KEYS], [key[3] for key in KEYS], k=len(rows)) for rows in days]
    limits = [limits_of(day, rows) for day, rows in enumerate(days)]
    async with contextlib.AsyncExitStack() as stack:
        nodes = {(day, side): await stack.enter_async_context(gateway(port, int(30_000 / SPEED))) for day in range(3) for side in range(2)}
        keys = {(day, side): prepare(node, limits[day][side]) for (day, side), node in nodes.items()}
        print(f"sending {len(trace)} requests to each of two gateways, for {trace[-1].at_s / SPEED / 180:.0f} minutes or so", flush=True)
        begins = time.monotonic() + 1
        runs = (node.replay([(keys[at][name], row) for name, row in zip(names[at[0]], days[at[0]])], begins, SPEED) for at, node in nodes.items())
        replies = dict(zip(nodes, await asyncio.gather(*runs)))
        await asyncio.sleep(2)
        print(f"{'':20}{'refused':>28}{'median wait, ms':>38}\n    key     requests  recorded  predicted   real       off  recorded  predicted   real")
        verdicts: collections.Counter[str] = collections.Counter()
        for (day, side), node in nodes.items():
            print(f"day {day + 1}, recorded under: {'; '.join(limits[day][side])}")
            verdicts.update(compared(node, limits[day][1 - side], list(zip(names[day], replies[day, 1 - side]))))
        print("; ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common()))
        return MISSED not in verdicts


sys.exit(0 if asyncio.run(main()) else "a preview is farther from what happened than it may be")
