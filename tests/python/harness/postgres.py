"""Runs PostgreSQL on loopback."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import processes
from .ports import free_port

# The system user who runs the server, which refuses to run as root.
USER = "postgres" if os.geteuid() == 0 else None


def program(name: str) -> str:
    """Finds a PostgreSQL program. Debian keeps the server's programs off the PATH."""
    found = shutil.which(name) or max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), default=None)
    if not found:
        raise FileNotFoundError("PostgreSQL is not installed. Run `make services`.")
    return str(found)


def start(data: Path, port: int) -> processes.Program:
    """Starts a server in the new folder `data`. The role `gateway` needs no password. Stop it with SIGQUIT."""
    data.mkdir()
    if USER:
        shutil.chown(data, USER)
    initdb = [program("initdb"), "-D", str(data), "-U", "gateway", "-A", "trust", "--no-sync"]
    subprocess.run(initdb, cwd=data, user=USER, check=True, stdout=subprocess.DEVNULL)
    return restart(data, port)


def restart(data: Path, port: int) -> processes.Program:
    """Starts a server in a folder that `start` has initialized."""
    # An earlier log would already report that the server is ready.
    data.with_suffix(".log").unlink(missing_ok=True)
    command = [program("postgres"), "-D", data, "-h", "127.0.0.1", "-p", port, "-k", ""]
    server = processes.spawn(command, data.with_suffix(".log"), user=USER)
    server.wait_for(lambda: "ready to accept connections" in server.log.read_text())
    return server


@contextmanager
def running() -> Iterator[str]:
    """Runs a server with an empty database, and yields its URL."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        port = free_port()
        server = start(Path(folder, "postgres"), port)
        try:
            yield f"postgres://gateway@127.0.0.1:{port}/postgres"
        finally:
            # Unlike SIGKILL, this signal makes the server stop its child processes and release its shared memory.
            server.stop(signal.SIGQUIT)
