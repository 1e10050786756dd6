"""Requests that wait for a busy model."""
import contextlib
import json
import pathlib
import socket
from collections.abc import Callable, Iterable, Iterator

from bodies import picture, said
from harness.waiting import wait_for
from node import Node, Programs, node, pool, upstream
from point import Axis, Point


def waits(gateway: Node, count: int) -> bool:
    """Whether so many wait."""
    lines = gateway.ask("GET", "/metrics").decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith("tokligence_scheduling_queue_depth")) >= count


def waiting(body: dict[str, object]) -> Callable[[Programs, pathlib.Path, Iterable[int]], Iterator[Point]]:
    """What it costs that so many requests come to wait. One is never answered, and all others wait behind it."""
    def measure(programs: Programs, folder: pathlib.Path, sizes: Iterable[int]) -> Iterator[Point]:
        data = json.dumps({"model": "m", **body}).encode()
        for size in sizes:
            (place := folder / str(size)).mkdir()
            more = "[scheduling]\nqueue_depth = 20000\nqueue_timeout_ms = 300000\n"
            with upstream(programs, {"act": "hang"}) as address, \
                    node(programs, place, more + pool("m", address, "max_concurrent = 1")) as gateway, \
                    contextlib.ExitStack() as open_:
                head = (f"POST /v1/chat/completions HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {gateway.make_key()}\r\n"
                        f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n\r\n").encode()
                before = gateway.cpu()
                for _ in range(size + 1):
                    connection = open_.enter_context(socket.create_connection(gateway.address))
                    connection.sendall(head + data)
                wait_for("all requests wait", lambda gateway=gateway, size=size: waits(gateway, size))
                yield Point(size, gateway.cpu() - before, gateway.memory_mb())
    return measure


AXES = [
    Axis("waiting requests of 1 KB", [100, 1_000, 10_000], waiting(said("a" * 900)), floor=0.05),
    Axis("waiting requests of 1 MB", [20, 200], waiting(picture(1_000_000)), floor=0.05),
]
