"""Four Claude Codes at once, as npm gives them, with one key and one budget, in front of a model with 100,000 tokens a minute. None ends by
itself: together they get what the model's limit allows, spend the budget to its last cent, and not more. Started by run.sh."""

from __future__ import annotations

import argparse
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from agents import Models, gateway_of, run_agent
from budget import MODEL, Provider, admin, set_prices
from standins import StandIn

AGENTS = 4
TOKENS_PER_MIN = 100_000
# What saves up beside the rate (docs/internals/ledger.md): a request that is larger than the burst goes when the bucket is full.
BURST_MAX = TOKENS_PER_MIN
# Prompts cost next to nothing, so that an answer that is short enough can spend what is left.
USD = (0.1, 200.0)
BUDGET_USD, CENT = 4, 10_000_000
PATIENCE_S = 600


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd")
    parser.add_argument("--agents", type=pathlib.Path, required=True, help="folder of the agents' programs")
    given = parser.parse_args()
    provider = Provider(sub_agents=0, usd=USD)
    models: Models = {MODEL: ("anthropic", "chat", provider.answer)}
    with gateway_of(given.bin, models, {MODEL: StandIn(provider.answer)}) as (base, _):
        set_prices(base, USD)
        admin(base, "PUT", f"/pools/{MODEL}", {"tokens_per_min": TOKENS_PER_MIN})
        key = str(admin(base, "POST", "/keys", {"name": "shared", "budget_usd": BUDGET_USD})["key"])
        began = time.monotonic()
        with ThreadPoolExecutor(AGENTS) as at_once:
            program = given.agents / "claude"
            runs = [at_once.submit(run_agent, program, MODEL, base, key, patience_s=PATIENCE_S) for _ in range(AGENTS)]
            said = [f"{run.result().stdout} {run.result().stderr}".strip() for run in runs]
        took = time.monotonic() - began
        (quota,) = admin(base, "GET", "/quotas/key:shared")["quotas"]
    billed, budget = provider.nano_usd, BUDGET_USD * 1_000_000_000
    allowed = TOKENS_PER_MIN * took / 60
    print(f"{provider.calls} calls, {provider.tokens} tokens of {allowed:.0f}, billed ${billed / 1e9:.4f} of ${BUDGET_USD} in {took:.0f} s")
    for words in said:
        print(f"an agent said: {words[-300:]}")
    wrong = [
        why
        for is_so, why in (
            (billed != quota["used"], f"the provider's bill is not what was booked: {billed} {quota['used']}"),
            (billed > budget, "the budget was passed"),
            (budget - billed >= CENT, f"${(budget - billed) / 1e9:.4f} of the budget were left"),
            (provider.tokens > allowed + BURST_MAX, "more tokens came than the model's limit allows"),
            (provider.tokens < 0.8 * allowed, "a fifth of what the model's limit allows was not used"),
        )
        if is_so
    ]
    print("\n".join(f"FAIL {why}" for why in wrong) or "ok   four Claude Codes spend one budget to its last cent")
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
