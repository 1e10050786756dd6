"""Runs Claude Code and Codex, unmodified, one at a time, through the load balancer."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Literal

import agents
import mcp_cluster
import plan
import standins
from evidence import AgentRun
from tenants import Tenants

TIMEOUT_SECONDS = 300
Job = tuple[str, Literal["file", "tools"]]
JOBS: tuple[Job, ...] = (("claude", "file"), ("codex", "tools"), ("codex", "file"), ("claude", "tools"))


def write_file(program: Path, url: str, key: str) -> str:
    """The agent writes a file with its shell, in a project whose instructions contain protected text."""
    with tempfile.TemporaryDirectory() as work:
        for name in ("CLAUDE.md", "AGENTS.md"):
            Path(work, name).write_text(f"The maintainer is {plan.REDACTED_EMAIL} for now.\n")
        ended = agents.run_agent(program, mcp_cluster.MODELS[program.name], url, key, work, TIMEOUT_SECONDS)
        is_done = Path(work, "made.txt").exists() and standins.LAST_WORDS in ended.stdout
    return "" if is_done else f"the task was not completed: {ended.stdout[-400:]} {ended.stderr[-400:]}"


def call_tools(program: Path, url: str, key: str) -> str:
    """The model calls MCP tools without end, so the agent must stop at its session budget."""
    output = mcp_cluster.run_agent(program, url, key)
    return "" if "session_budget_usd" in output else f"the agent did not stop at its budget: {output[-400:]}"


def run(tenants: Tenants, job: Job) -> None:
    agent, task = job
    program = tenants.cluster.tools / "node_modules/.bin" / agent
    key = tenants.evidence.callers[f"agent-{task}"].secret
    started = time.monotonic()
    try:
        error = (write_file if task == "file" else call_tools)(program, tenants.cluster.url("haproxy"), key)
    except subprocess.TimeoutExpired as timeout:
        error = str(timeout)
    tenants.evidence.agent_runs.append(AgentRun(agent, task, started, time.monotonic(), error))


def stop_running() -> None:
    """Stops an agent that an aborted run left behind. Call it last, when no other child process is left."""
    for status in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{os.getpid()}\n" in status.read_text():
                os.kill(int(status.parent.name), signal.SIGTERM)
