"""Runs programs in the background."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .waiting import Result, wait_for

STARTUP_SECONDS = 180


@dataclass
class Program:
    """A running program, and the file that receives its output."""

    process: subprocess.Popen[bytes]
    log: Path

    def wait_for(self, probe: Callable[[], Result | None], seconds: float = STARTUP_SECONDS) -> Result:
        """Waits until `probe` shows that the program has started. Fails at once if the program exits."""

        def probe_while_running() -> Result | None:
            if self.process.poll() is not None:
                raise RuntimeError(f"It exited with code {self.process.returncode}.")
            return probe()

        try:
            return wait_for("it", probe_while_running, seconds)
        except RuntimeError as error:
            raise RuntimeError(f"{self.log.stem} did not start. {error} Its log ends with:\n{self.log_end()}") from error

    def log_end(self) -> str:
        return self.log.read_text(errors="replace")[-4000:]

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Sends a signal, and waits until the program has exited."""
        self.process.send_signal(how)
        self.process.wait(60)


def spawn(command: Sequence[object], log: Path, env: Mapping[str, str] | None = None, user: str | None = None) -> Program:
    """Starts a program in the folder of its log. It inherits no settings, such as proxies, from this environment."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(log.parent), **(env or {})}
    words = [str(word.absolute() if isinstance(word, Path) else word) for word in command]
    with log.open("ab") as output:
        process = subprocess.Popen(words, stdout=output, stderr=output, env=environment, cwd=log.parent, user=user)
    return Program(process, log)


@contextmanager
def run(command: Sequence[object], log: Path, env: Mapping[str, str] | None = None) -> Iterator[Program]:
    """Runs a program until the block ends."""
    program = spawn(command, log, env)
    try:
        yield program
    finally:
        program.stop(signal.SIGKILL)
