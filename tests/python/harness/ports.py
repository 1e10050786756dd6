"""Chooses loopback ports for servers that need their listen address in advance.

A port stays unbound until its server starts. It is therefore taken from a block that this process has claimed by
listening on the block's first port. The blocks are those of tests/support/src/ports.rs, so Python and Rust tests can
run at the same time. They are below the ephemeral range, so an outgoing connection cannot take their ports.
"""

import os
import socket
import threading
from collections.abc import Iterator

FIRST_PORT = 12_000
BLOCK_SIZE = 32
BLOCK_COUNT = 560

_claims: list[socket.socket] = []


def _listen(port: int) -> socket.socket | None:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError:
        return None


def _unused_ports() -> Iterator[int]:
    for block in range(BLOCK_COUNT):
        # Starting at different blocks makes it unlikely that a process reuses the ports of one that has just exited.
        start = FIRST_PORT + (block + os.getpid()) % BLOCK_COUNT * BLOCK_SIZE
        if claim := _listen(start):
            _claims.append(claim)
            for port in range(start + 1, start + BLOCK_SIZE):
                if probe := _listen(port):
                    probe.close()
                    yield port
    raise OSError("There are no free ports on loopback.")


_ports = _unused_ports()
_lock = threading.Lock()


def free_port() -> int:
    """Returns a port that is free, and that no other running test is given."""
    with _lock:
        return next(_ports)


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0
