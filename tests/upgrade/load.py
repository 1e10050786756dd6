"""Sends continuous traffic to the ready nodes, as a load balancer would, and runs one long batch."""

import itertools
import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from cluster import Cluster
from deployment import NODES
from harness.waiting import wait_for
from http_client import chat_body, send, upload
from mock_services import INPUT_TOKENS, OUTPUT_TOKENS
from records import NANO_USD_PER_TOKEN, Key, Request

REQUEST_NANO_USD = (INPUT_TOKENS + OUTPUT_TOKENS) * NANO_USD_PER_TOKEN
BUDGET_STEP_NANO_USD = 4 * REQUEST_NANO_USD
BATCH_LINES = 250
READINESS_SECONDS = 1
# Each key sends this many consecutive requests to one node, as a client with a persistent connection would.
REQUESTS_PER_NODE = 8
ROUTES = [("/v1/chat/completions", False), ("/v1/chat/completions", True), ("/v1/messages", True)]


class Load:
    """The requests of four keys: one within its limits, and three that exceed a rate, a concurrency and a budget."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.budgeted = Key("budgeted", "chat", 1, budget_nano_usd=BUDGET_STEP_NANO_USD, is_overloaded=True)
        self.keys = [
            Key("steady", "chat", 0.5),
            Key("rate-limited", "chat", 1.8, rps=1, is_overloaded=True),
            Key("serial", "chat", 0.8, concurrency=1, is_overloaded=True),
            self.budgeted,
        ]
        self.requests: list[Request] = []
        # The node and build that received each request.
        self.destinations: dict[int, str] = {}
        # The budget that applied until each of these times.
        self.budgets: list[tuple[float, int]] = []
        self.ready = set(NODES)
        self.lock = threading.Lock()
        self.stopped = threading.Event()
        self.senders = ThreadPoolExecutor(200)
        self.threads: list[threading.Thread] = []
        self.started = time.monotonic()
        self.batch_id = ""

    def start(self) -> None:
        options = ["--tokens-total 90000000", "--rps 1", "--concurrency 1", f"--budget-usd-total {self.budget_usd()}"]
        for key, limit in zip(self.keys, options, strict=True):
            self.cluster.create_key(key.name, limit)
            key.id = self.cluster.read(1, f"/keys/{key.name}")["id"]
        self.start_batch()
        self.started = time.monotonic()
        for node in NODES:
            self.repeat(READINESS_SECONDS, partial(self.probe, node))
        for key in self.keys:
            self.repeat(1 / key.offered_rps, partial(self.senders.submit, self.send, key, itertools.count()))

    def stop(self) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()
        self.senders.shutdown()

    def repeat(self, seconds: float, action: Callable[[], object]) -> None:
        def run() -> None:
            while not self.stopped.wait(seconds):
                action()

        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def probe(self, node: int) -> None:
        try:
            is_ready = send(f"{self.cluster.url(node)}/health/ready", "").status == 200
        except OSError:
            is_ready = False
        with self.lock:
            self.ready = self.ready | {node} if is_ready else self.ready - {node}

    def send(self, key: Key, turns: "itertools.count[int]") -> None:
        turn = next(turns)
        path, streamed = ROUTES[turn % len(ROUTES)]
        with self.lock:
            request = Request(len(self.requests), key.name, path, streamed, time.monotonic())
            self.requests.append(request)
            nodes = sorted(self.ready) or list(NODES)
        node = nodes[turn // REQUESTS_PER_NODE % len(nodes)]
        self.destinations[request.number] = f"node {node} ({self.cluster.builds[node]} build)"
        text = f"request number {request.number}"
        try:
            response = self.cluster.request(node, key.name, path, chat_body(key.model, text, stream=streamed))
        except OSError as error:
            request.error = repr(error)
        else:
            request.id = response.headers.get("x-request-id", "")
            is_complete = not streamed or "[DONE]" in response.text or "message_stop" in response.text
            if response.status == 200 and is_complete and text in response.text:
                request.outcome = "served"
                request.input_tokens = INPUT_TOKENS
                request.output_tokens = OUTPUT_TOKENS
            else:
                request.outcome = "rejected" if response.status == 429 and key.is_overloaded else "failed"
                request.error = f"{response.status} {response.text[:300]}"
        request.ended = time.monotonic()

    def budget_usd(self) -> str:
        return f"{(self.budgeted.budget_nano_usd or 0) / 1e9:.6f}"

    def exhaust_budget(self) -> None:
        """Waits until the budget rejects a new request."""
        first = len(self.requests)

        def is_rejected() -> bool:
            return any(r.key == self.budgeted.name and r.outcome == "rejected" for r in self.requests[first:])

        wait_for("a rejection by the budget", is_rejected)

    def raise_budget(self, node: int) -> None:
        """Raises the budget by a few requests, and waits until the current combination of builds has spent them."""
        budget = self.budgeted.budget_nano_usd or 0
        self.budgets.append((time.monotonic(), budget))
        self.budgeted.budget_nano_usd = budget + BUDGET_STEP_NANO_USD
        self.cluster.cli(f"budget set key:budgeted --budget-usd-total {self.budget_usd()}", node)
        self.exhaust_budget()

    def start_batch(self) -> None:
        cluster = self.cluster
        cluster.create_key("batch")
        cluster.cli("model limits update bulk --rpm 8")
        url = "/v1/chat/completions"
        bodies = [chat_body("bulk", f"batch line {line}") for line in range(BATCH_LINES)]
        lines = [{"custom_id": str(n), "method": "POST", "url": url, "body": body} for n, body in enumerate(bodies)]
        content = "\n".join(map(json.dumps, lines)).encode()
        file = upload(f"{cluster.url(1)}/v1/files", cluster.keys["batch"], {"purpose": "batch"}, "in.jsonl", content)
        batch = {"input_file_id": file.json()["id"], "endpoint": url, "completion_window": "24h"}
        self.batch_id = cluster.request(1, "batch", "/v1/batches", batch).json()["id"]

    def batch(self) -> Any:
        return self.cluster.request(1, "batch", f"/v1/batches/{self.batch_id}").json()

    def finish_batch(self) -> list[Any]:
        """Lifts the limit that slows the batch down, and returns the batch's results."""
        assert self.batch()["status"] == "in_progress", "the batch did not run throughout the upgrade"
        self.cluster.cli("model limits update bulk --rpm 1800")
        wait_for("the batch", lambda: self.batch()["status"] == "completed", 600)
        output = self.cluster.request(2, "batch", f"/v1/files/{self.batch()['output_file_id']}/content")
        return [json.loads(line) for line in output.expect(200).text.splitlines()]
