"""Runs all clients at their rates until the run stops. A slow response never delays the next request."""

import contextlib
import functools
import itertools
import random
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import coding_agents
import probes
import sso
import stored_data
import workload
from recorder import Recorder
from tenants import PRODUCT_TEAMS, SHARED_USER

Action = Callable[[random.Random], None]
# Requests per second. Unlike the other rates, these are not scaled, because they must exceed the callers' limits.
LIMITED_RATES = {"rate": 4, "concurrency": 3, "tokens-a": 1.2, "tokens-b": 1.2}
LIMITED_RATES |= {"quota": 1, "user budget": 1, "team-budget": 1}
MONTHLY_BUDGET_RATES = {"retail": 0.5, "wholesale": 0.5, "invited": 1}
STORAGE_TASKS = (stored_data.file_in_prompt, stored_data.stored_response, stored_data.conversation, stored_data.batch)


class Traffic:
    def __init__(self, recorder: Recorder, seed: int, scale: float) -> None:
        self.recorder = recorder
        self.seed = seed
        self.scale = scale
        self.stopping = threading.Event()
        self.is_aborted = False
        self.pool = ThreadPoolExecutor(600)
        self.threads: list[threading.Thread] = []
        # The errors of the scenario's own code, which end the run.
        self.crashes: list[str] = []

    def guarded(self, action: Action, chance: random.Random) -> None:
        try:
            action(chance)
        except Exception:  # noqa: BLE001 - The main thread reports the error.
            self.crashes.append(traceback.format_exc())

    def spawn(self, loop: Action) -> None:
        chance = random.Random(f"{self.seed} {len(self.threads)}")
        self.threads.append(threading.Thread(target=self.guarded, args=(loop, chance), daemon=True))
        self.threads[-1].start()

    def at_rate(self, per_second: float, action: Action) -> None:
        def loop(chance: random.Random) -> None:
            while not self.stopping.wait(chance.expovariate(per_second)):
                self.pool.submit(self.guarded, action, random.Random(chance.random()))

        self.spawn(loop)

    def in_turn(self, pause: float, actions: list[Action]) -> None:
        """Repeats the actions in order. Every action runs at least once, even if the run stops before that."""

        def loop(chance: random.Random) -> None:
            for count, action in enumerate(itertools.cycle(actions)):
                if self.stopping.wait(pause) and (self.is_aborted or count >= len(actions)):
                    return
                action(chance)

        self.spawn(loop)

    def store(self, task: Callable[[stored_data.Task], None], team: str, chance: random.Random) -> None:
        with contextlib.suppress(stored_data.StepFailed):
            task(stored_data.Task(self.recorder, team, chance))

    def sign_in(self, _: random.Random) -> None:
        request = self.recorder.start("search", "sign-in")
        request.depends_since = request.started
        request.node = 0
        try:
            sso.sign_in(self.recorder.tenants.cluster, self.recorder.tenants.name("search", "visitor"))
            request.status = 200
        except RuntimeError as error:
            request.error = str(error)
        request.ended = time.monotonic()

    def run_agent(self, job: coding_agents.Job, _: random.Random) -> None:
        coding_agents.run(self.recorder.tenants, job)

    def start(self) -> None:
        recorder = self.recorder
        bind = functools.partial
        for caller, rate in LIMITED_RATES.items():
            self.at_rate(rate, bind(workload.chat, recorder, caller, "chat"))
        for caller, rate in MONTHLY_BUDGET_RATES.items():
            self.at_rate(rate, bind(workload.chat, recorder, caller, "chat-mini"))
        # These rates are not scaled either, because even a short run must reach every node.
        self.at_rate(0.3, bind(workload.chat, recorder, "employee", "chat-mini"))
        self.at_rate(0.3, bind(workload.tool_call, recorder, "MCP client"))
        self.at_rate(0.3, bind(workload.canceled_stream, recorder, "support"))
        for caller in ("search token", f"search {SHARED_USER}", f"legal {SHARED_USER}"):
            self.at_rate(self.scale, bind(workload.mixed_chat, recorder, caller))
        for index, team in enumerate(PRODUCT_TEAMS):
            self.at_rate(4 * self.scale, bind(workload.mixed_chat, recorder, team))
            self.at_rate(self.scale, bind(workload.mixed_chat, recorder, f"{team} member"))
            self.at_rate(self.scale, bind(workload.cached_question, recorder, team))
            self.at_rate(self.scale, bind(workload.tool_call, recorder, team))
            tasks = STORAGE_TASKS[-index:] + STORAGE_TASKS[:-index]
            self.in_turn(min(5, 2 / self.scale), [bind(self.store, task, team) for task in tasks])
        tenants = recorder.tenants
        for part in range(2):
            self.in_turn(0.4, [bind(probes.probe, tenants, *surface) for surface in probes.SURFACES[part::2]])
        self.in_turn(20, [self.sign_in])
        self.in_turn(10, [bind(self.run_agent, job) for job in coding_agents.JOBS])

    def abort(self) -> None:
        self.is_aborted = True
        self.stopping.set()

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self.pool.shutdown()
