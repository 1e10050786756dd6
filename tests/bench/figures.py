"""Turns the rounds of `make bench-rivals` into figures and ratios with their spread, and prints them."""

import statistics
from collections.abc import Sequence

from contestants import AGENTGATEWAY, BARE
from programs import Json

LABELS = {
    "cpu_us": "CPU time per request (µs)",
    "per_second": "Responses per second",
    "memory_mb": "Memory (MB)",
    "p50_ms": "p50 latency (ms)",
    "p99_ms": "p99 latency (ms)",
    "cpu_ms": "CPU time per response (ms)",
    "streams_per_core": "Streams per core",
}
BASELINES = [BARE, AGENTGATEWAY]


def spread(values: Sequence[float | None]) -> Json | None:
    """Returns the median and the range of the rounds, or None if any round has no valid value."""
    valid = [value for value in values if value is not None]
    if len(valid) < len(values):
        return None
    return {"median": statistics.median(valid), "min": min(valid), "max": max(valid)}


def summarize(figure: str, rounds: dict[str, list[Json]]) -> Json:
    """Returns each gateway's value and ratios for one figure. A ratio compares values from the same round."""
    values = {name: [measured.get(figure) for measured in all_rounds] for name, all_rounds in rounds.items()}

    def ratio(name: str, baseline: str) -> Json | None:
        pairs = zip(values[name], values[baseline], strict=True)
        return spread([own / other if own is not None and other else None for own, other in pairs])

    return {
        name: {"value": spread(own), "ratios": {other: ratio(name, other) for other in BASELINES if other in values}}
        for name, own in values.items()
    }


def format_number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def format_spread(figure: Json | None) -> str:
    if figure is None:
        return "no valid result"
    return f"{format_number(figure['median'])} ({format_number(figure['min'])} to {format_number(figure['max'])})"


def print_scenario(scenario: Json) -> None:
    print(f"\n== {scenario['name']}: {scenario['title']}")
    for figure, gateways in scenario["figures"].items():
        rows = [[LABELS[figure], "median (range)", *(f"ratio to {name}" for name in gateways[BARE]["ratios"])]]
        for name, result in gateways.items():
            ratios = ["" if other == name else format_spread(ratio) for other, ratio in result["ratios"].items()]
            rows.append([f"  {name}", format_spread(result["value"]), *ratios])
        for row in rows:
            print("".join(f"{cell:27} " for cell in row).rstrip())
    for name, rounds in scenario["rounds"].items():
        if failed := sum(measured.get("failed", 0) for measured in rounds):
            total = failed + sum(measured["ok"] for measured in rounds)
            error = next(measured["first_error"] for measured in rounds if measured["failed"])
            print(f"FAILED: {failed:,} of {total:,} requests to {name}. First error: {error}")
