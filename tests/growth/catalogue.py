"""Models that are configured."""
import json
import pathlib
import time
from collections.abc import Callable, Iterable, Iterator

from bodies import said
from node import Node, Programs, node, pool, upstream
from point import Axis, Point

SIZES = [10, 100, 1_000, 10_000]
TURN = 50


def name(at: int) -> str:
    """A name as aggregators have them."""
    return f"some-organisation/Some-Large-Model-72B-Instruct-{at}"


def with_models(cost: Callable[[Node, int], float]) -> Callable[[Programs, pathlib.Path, Iterable[int]], Iterator[Point]]:
    """What something costs where so many models are configured."""
    def measure(programs: Programs, folder: pathlib.Path, sizes: Iterable[int]) -> Iterator[Point]:
        for size in sizes:
            (place := folder / str(size)).mkdir()
            with upstream(programs) as address:
                pools = "".join(pool(name(at), address, "max_concurrent = 100") for at in range(size))
                with node(programs, place, pools) as gateway:
                    yield Point(size, cost(gateway, size), gateway.memory_mb())
    return measure


def start(gateway: Node, _: int) -> float:
    """All that it took until the node was ready."""
    return gateway.cpu()


def idle(gateway: Node, _: int) -> float:
    """A second in which nothing is asked."""
    time.sleep(3)
    return gateway.cost(lambda: time.sleep(3), 2) / 3


def in_turn(gateway: Node, size: int) -> float:
    """A request, where all models are used in turn."""
    key = gateway.make_key()
    bodies = iter([json.dumps({"model": name(at * 7_919 % size), **said("hello")}).encode() for at in range(4 * TURN)])

    def turn() -> None:
        for _ in range(TURN):
            gateway.ask("POST", "/v1/chat/completions", next(bodies), key)
    turn()
    return gateway.cost(turn) / TURN


def page(path: str) -> Callable[[Node, int], float]:
    """A page that tells of all models."""
    return lambda gateway, _: gateway.cost(lambda: gateway.ask("GET", path, key=gateway.make_key(str(time.time()))), 3)


AXES = [
    Axis("models configured: start", SIZES, with_models(start)),
    Axis("models configured: a request, all in turn", SIZES, with_models(in_turn), grows=False),
    Axis("models configured: an idle second", SIZES, with_models(idle), floor=0.02),
    Axis("models configured: /metrics", SIZES, with_models(page("/metrics"))),
    Axis("models configured: /v1/models", SIZES, with_models(page("/v1/models"))),
]
