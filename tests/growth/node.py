"""The programs that are measured: a gateway, and a scripted upstream."""
import contextlib
import json
import pathlib
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

from harness import client, nodes, providers
from harness.waiting import wait_for

ADMIN = nodes.ADMIN_KEY
# The folder of the programs.
Programs = pathlib.Path


class Node:
    """A gateway that runs."""

    def __init__(self, process: subprocess.Popen[bytes], folder: pathlib.Path, address: str) -> None:
        self.process, self.data = process, folder / "data"
        host, port = address.rsplit(":", 1)
        self.address = (host, int(port))

    def cpu(self) -> float:
        """Seconds of processor time that the process has used, with those of threads that ended. Source: clock_getcpuclockid(3)."""
        return time.clock_gettime((~self.process.pid << 3) | 2)

    def memory_mb(self, field: str = "VmHWM") -> float:
        """The most memory that the process had, or another field of proc_pid_status(5)."""
        lines = pathlib.Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return int(next(line for line in lines if line.startswith(f"{field}:")).split()[1]) / 1024

    def ask(self, method: str, path: str, body: bytes | None = None, key: str = ADMIN, status: int = 200,
            headers: dict[str, str] | None = None) -> bytes:
        """One request, which has to end with this status."""
        answer = client.send("{}:{}".format(*self.address), method, path, key, body, headers)
        if answer.status != status:
            raise RuntimeError(f"{method} {path}: {answer.status} {answer.body[:300]!r}")
        return answer.body

    def make_key(self, name: str = "growth") -> str:
        """A new key."""
        made = self.ask("POST", "/api/v1/admin/keys", json.dumps({"name": name}).encode(), status=201)
        return str(json.loads(made)["key"])

    def wait_until_idle(self) -> None:
        """Waits until what a start leaves to do is done: five looks in a row find less than a fifth of a processor in use."""
        quiet = 0

        def is_idle() -> bool:
            nonlocal quiet
            before, began = self.cpu(), time.monotonic()
            time.sleep(0.1)
            quiet = quiet + 1 if self.cpu() - before < 0.2 * (time.monotonic() - began) else 0
            return quiet >= 5
        wait_for("an idle gateway", is_idle)

    def cost(self, work: Callable[[], Any], times: int = 3) -> float:
        """The processor time of some work: the least of some tries."""
        tries = []
        for _ in range(times):
            before = self.cpu()
            work()
            tries.append(self.cpu() - before)
        return min(tries)


def upstream(programs: Programs, reply: dict[str, Any] | None = None) -> contextlib.AbstractContextManager[str]:
    """A scripted upstream: its address."""
    return providers.scripted_upstream(programs, "--lean", script={"otherwise": reply or {}})


@contextlib.contextmanager
def node(programs: Programs, folder: pathlib.Path, text: str) -> Iterator[Node]:
    """A gateway with this behind the head of its file. Its data stay for the next one in the folder."""
    with nodes.serve(programs, folder, text) as started:
        running = Node(started.process, folder, started.address)
        running.wait_until_idle()
        yield running
        started.stop()


def pool(name: str, address: str, more: str = "") -> str:
    """A model of the upstream."""
    return f'[provider.local."{name}"]\nbase_url = "http://{address}/v1"\n{more}\n'
