"""The life of a model that has a list price: two price changes, the move of its alias, and its retirement."""

import contextlib
import json
import random
import threading
import time
from collections.abc import Iterator
from datetime import timedelta

import plan
import workload
from client import admin, any_node, bearer, send
from evidence import Setting
from harness.waiting import wait_for
from recorder import Recorder

# The manual promises that all nodes use a catalog update within this time.
CATALOG_SECONDS = 5
CALLER = "legacy-app"


class ListedModel:
    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.cluster = recorder.tenants.cluster
        self.evidence = recorder.evidence
        self.paused = threading.Lock()
        recorder.tenants.create_key(CALLER, "labs", {})
        with self.price_change(plan.LIST_FACTORS[0]):
            self.update_catalog(plan.LIST_FACTORS[0])

    def request(self, chance: random.Random) -> None:
        with self.paused:
            workload.chat(self.recorder, CALLER, chance.choice(["listed", "stable"]), chance)

    def request_on_every_node(self, model: str) -> None:
        for node in self.cluster.serving:
            workload.chat(self.recorder, CALLER, model, random.Random(node), node)

    @contextlib.contextmanager
    def price_change(self, factor: int) -> Iterator[None]:
        """Changes the provider's price. This model's traffic pauses, so that each request has one correct price."""
        with self.paused:
            started = time.monotonic()
            yield
            time.sleep(CATALOG_SECONDS)
            (self.cluster.folder / plan.LIST_FACTOR_FILE).write_text(str(factor))
            self.evidence.list_factors.append(Setting(factor, started, time.monotonic()))

    def update_catalog(self, factor: int, retires: str = "2999-01-01") -> None:
        entry: dict[str, object] = {"litellm_provider": "groq", "mode": "chat", "deprecation_date": retires}
        for side, price in zip(("input", "output"), plan.PRICES["listed"], strict=True):
            entry[f"{side}_cost_per_token"] = factor * price / 10**9
        file = self.cluster.folder / "catalog.json"
        file.write_text(json.dumps({"groq/listed": entry}))
        self.cluster.cli("catalog", "update", file)

    def change_price(self) -> None:
        """Applies a small change. A large change follows, which must not be charged before its approval."""
        with self.price_change(plan.LIST_FACTORS[1]):
            for factor in plan.LIST_FACTORS[1:]:
                self.update_catalog(factor)
        self.request_on_every_node("listed")

    def approve_price(self) -> None:
        held = admin(self.cluster, "GET", "/catalog")["held"]
        self.evidence.observed["prices that need approval"] = {change["model"] for change in held}
        with self.price_change(plan.LIST_FACTORS[2]):
            self.cluster.cli("catalog", "approve", "groq/listed")
        self.request_on_every_node("stable")

    def announce_retirement(self) -> None:
        day = (self.cluster.clock.month_end + timedelta(days=10)).date().isoformat()
        self.update_catalog(plan.LIST_FACTORS[2], day)

        def warnings() -> list[str]:
            findings = map(json.dumps, admin(self.cluster, "GET", "/doctor")["findings"])
            return [finding for finding in findings if f"will retire on {day}" in finding]

        observed = self.evidence.observed
        observed["key in the retirement warning"] = CALLER in wait_for("the retirement warning", warnings)[0]
        headers = bearer(self.cluster.host.admin_key)
        response = send(any_node(self.cluster), "DELETE", "/api/v1/admin/models/listed", headers)
        observed["alias prevents the deletion"] = 400 <= response.status < 500 and "stable" in response.text
