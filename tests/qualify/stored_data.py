"""Tasks that store a team's data in the gateway: files, stored responses, conversations and batches."""

import json
import random
import re
import time
from typing import Any

import plan
from client import Response
from evidence import Json, Request
from probes import record_probe
from recorder import Recorder
from tenants import PRODUCT_TEAMS
from workload import chat_body, protected_text

BATCH_LINES = 12
BATCH_SECONDS = 120
BOUNDARY = "qualify-boundary"


class StepFailed(Exception):
    """A task cannot continue. The failed request is in the evidence, and the checks decide whether it may fail."""


class Task:
    """A sequence of requests by one team's application."""

    def __init__(self, recorder: Recorder, team: str, chance: random.Random) -> None:
        self.recorder = recorder
        self.team = team
        self.chance = chance
        self.canary = recorder.canary(team)
        self.objects = recorder.tenants.objects[team]
        self.started = time.monotonic()

    def start(self, kind: str) -> Request:
        return self.recorder.start(self.team, kind, self.started)

    def step(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Response:
        request = self.start("storage")
        response = self.recorder.send(request, method, path, body, headers)
        if request.error:
            raise StepFailed
        return response

    def upload(self, purpose: str, content: str) -> str:
        part = f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{{}}\r\n\r\n{{}}\r\n'
        form = part.format('purpose"', purpose) + part.format(f'file"; filename="{self.canary}.txt"', content)
        headers = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"}
        return str(self.step("POST", "/v1/files", f"{form}--{BOUNDARY}--\r\n".encode(), headers).json()["id"])

    def replace_file(self, role: str, file: str) -> None:
        """Keeps only the newest file, so that the files do not grow."""
        previous = self.objects.get(role)
        self.objects[role] = file
        if previous:
            created = float(self.objects[f"{role} created"])
            self.recorder.send(self.recorder.start(self.team, "storage", created), "DELETE", f"/v1/files/{previous}")
        self.objects[f"{role} created"] = str(self.started)

    def respond(self, kind: str, fields: Json, text: str = "", attached: tuple[Json, ...] = ()) -> Any:
        """Creates a response. Unless `text` has the canary, the model gets the canary only from stored data."""
        request = self.start(kind)
        request.model = "chat-mini"
        prompt = f"This is request number {request.number}. Please reply with a few words about the topic. {text}"
        body = {"model": request.model, "max_output_tokens": plan.MAX_TOKENS} | fields
        body["input"] = [{"role": "user", "content": [*attached, {"type": "input_text", "text": prompt}]}]
        if not text:
            other = self.chance.choice([team for team in PRODUCT_TEAMS if team != self.team])
            record_probe(self.recorder.tenants, kind, other, "app", self.team, "/v1/responses", body)
            # The node that was chosen before the probe might have been killed since.
            request.started = time.monotonic()
            request.node = random.choice(self.recorder.tenants.cluster.serving)
        response = self.recorder.generate(request, "/v1/responses", body)
        if request.error:
            raise StepFailed
        if not text:
            record_probe(self.recorder.tenants, kind, self.team, "app", self.team, "/v1/responses", response=response)
        return response.json()


def file_in_prompt(task: Task) -> None:
    file = task.upload("user_data", f"The topic is {task.canary}. The contact is {plan.REDACTED_EMAIL} for now.")
    task.replace_file("file", file)
    task.respond("file in a prompt", {"store": False}, attached=({"type": "input_file", "file_id": file},))


def stored_response(task: Task) -> None:
    first = task.respond("response", {}, f"The topic is {task.canary}, and the contact is {plan.REDACTED_EMAIL} now.")
    task.objects["response"] = first["id"]
    task.respond("previous response", {"previous_response_id": first["id"], "store": False})


def conversation(task: Task) -> None:
    items = [{"role": "user", "content": f"The topic is {task.canary}, and the card is {plan.REDACTED_CARD} now."}]
    created = task.step("POST", "/v1/conversations", {"items": items, "metadata": {"topic": task.canary}}).json()
    task.objects["conversation"] = created["id"]
    task.respond("conversation in a prompt", {"conversation": created["id"], "store": False})


def batch(task: Task) -> None:
    """Runs a batch, and records each line as a request."""
    lines = {}
    content = ""
    for _ in range(BATCH_LINES):
        line = task.start("batch line")
        line.node = 0
        line.model = task.chance.choice(["chat", "flaky", "scarce"])
        line.error = "the batch was not created"
        body = chat_body(line.model, task.recorder.prompt(line) + protected_text(line, task.chance))
        content += json.dumps({"custom_id": str(line.number), "body": body}) + "\n"
        lines[line.number] = line
    try:
        file = task.upload("batch", content)
        body = {"input_file_id": file, "endpoint": "/v1/chat/completions", "completion_window": "24h"}
        created = task.step("POST", "/v1/batches", body | {"metadata": {"topic": task.canary}}).json()
    except StepFailed:
        for line in lines.values():
            line.kind = "unsent"
        raise
    task.objects["batch"] = created["id"]
    try:
        read_results(task, created["id"], lines)
        task.replace_file("batch_input", file)
    finally:
        for line in lines.values():
            line.ended = time.monotonic()


def poll(task: Task, path: str) -> Response:
    """Repeats a failed request, because a batch continues during faults. Each attempt is checked separately."""
    while True:
        time.sleep(1)
        request = task.start("storage")
        response = task.recorder.send(request, "GET", path)
        if not request.error:
            return response
        if response.status == 404 or time.monotonic() > task.started + BATCH_SECONDS:
            raise StepFailed


def read_results(task: Task, batch_id: str, lines: dict[int, Request]) -> None:
    for line in lines.values():
        line.error = f"{batch_id} has no result for this line"
    while (state := poll(task, f"/v1/batches/{batch_id}").json())["status"] in ("in_progress", "finalizing"):
        if time.monotonic() > task.started + BATCH_SECONDS:
            # The batch still exists, so a failover does not excuse this.
            for line in lines.values():
                line.depends_since = None
            raise StepFailed
    for role in ("output", "error"):
        if not (file := state[f"{role}_file_id"]):
            continue
        for text in poll(task, f"/v1/files/{file}/content").text.splitlines():
            result = json.loads(text)
            line = lines[int(result["custom_id"])]
            line.status = (result["response"] or {}).get("status_code", 0)
            line.id = (result["response"] or {}).get("request_id", "")
            line.canaries = tuple(set(plan.CANARY.findall(text)))
            quoted = re.search(rf"Response to number {line.number}, receipt (r\d+):", text)
            line.receipt = quoted[1] if quoted else ""
            line.error = "" if quoted else text[:600]
        task.replace_file(f"batch_{role}", file)
