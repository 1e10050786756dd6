"""Rows in the database: usage, and keys."""
import base64
import contextlib
import hashlib
import json
import pathlib
import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator

from bodies import said
from node import Node, Programs, node, pool, upstream
from point import Axis, Point


def others(database: sqlite3.Connection, table: str, without: set[str]) -> str:
    """The columns of a table but for some."""
    return ", ".join(row[1] for row in database.execute(f"PRAGMA table_info({table})") if row[1] not in without)


def fill_usage(data: pathlib.Path, rows: int) -> None:
    """Copies the one row that is there, a second apart each."""
    with contextlib.closing(sqlite3.connect(data / "identity.db")) as database:
        columns = others(database, "usage_entries", {"request_id", "started_at"})
        database.execute(f"""WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
            INSERT INTO usage_entries (request_id, started_at, {columns})
            SELECT 'req_' || printf('%032x', i), started_at - i * 1000000, {columns}
            FROM n, (SELECT * FROM usage_entries LIMIT 1)""")
        database.commit()


def secret(at: int) -> str:
    """A key of the form that the gateway makes."""
    return "tok_" + base64.urlsafe_b64encode(hashlib.sha256(str(at).encode()).digest()).decode().rstrip("=")


def fill_keys(data: pathlib.Path, rows: int) -> None:
    """Copies the one key that is there, each with a secret and a name of its own."""
    with contextlib.closing(sqlite3.connect(data / "identity.db")) as database:
        keys = others(database, "api_keys", {"id", "key_hash", "name"})
        limits = others(database, "token_metadata", {"token_hash"})
        made = [(at.to_bytes(16, "big"), hashlib.sha256(secret(at).encode()).digest(), f"many-{at:06}") for at in range(rows)]
        row, own = database.execute("SELECT rowid, key_hash FROM api_keys WHERE name = 'growth'").fetchone()
        database.executemany(f"INSERT INTO api_keys (id, key_hash, name, {keys}) "
                             f"SELECT ?1, ?2, ?3, {keys} FROM api_keys WHERE rowid = {row}", made)
        database.executemany(f"INSERT INTO token_metadata (token_hash, {limits}) SELECT ?1, {limits} FROM token_metadata "
                             "WHERE token_hash = ?2", [(digest, own) for _, digest, _ in made])
        database.commit()


def with_rows(fill: Callable[[pathlib.Path, int], None],
              cost: Callable[[Node, int], float]) -> Callable[[Programs, pathlib.Path, Iterable[int]], Iterator[Point]]:
    """What something costs where there are so many rows."""
    def measure(programs: Programs, folder: pathlib.Path, sizes: Iterable[int]) -> Iterator[Point]:
        for size in sizes:
            (place := folder / str(size)).mkdir()
            with upstream(programs) as address:
                with node(programs, place, pool("m", address)) as gateway:
                    ask(gateway, gateway.make_key())
                fill(place / "data", size)
                with node(programs, place, pool("m", address)) as gateway:
                    yield Point(size, cost(gateway, size), gateway.memory_mb())
    return measure


def ask(gateway: Node, key: str) -> None:
    """One request."""
    gateway.ask("POST", "/v1/chat/completions", json.dumps({"model": "m", **said("hello")}).encode(), key)


def admin(path: str) -> Callable[[Node, int], float]:
    """A page of the admin routes; `{last}` is the row before the last hundred."""
    def cost(gateway: Node, size: int) -> float:
        place = path.format(last=f"{size - 200:032x}")
        return gateway.cost(lambda: [gateway.ask("GET", f"/api/v1/admin{place}") for _ in range(10)], 5) / 10
    return cost


def whole(path: str) -> Callable[[Node, int], float]:
    """All rows in one answer."""
    return lambda gateway, _: gateway.cost(lambda: gateway.ask("GET", f"/api/v1/admin{path}"), 1)


def burst(gateway: Node, size: int) -> float:
    """Keys that the node has not seen, all at once; each is served."""
    failed: list[str] = []

    def some(first: int) -> None:
        for at in range(first, size, 200):
            try:
                ask(gateway, secret(at))
            except (OSError, RuntimeError) as error:
                failed.append(str(error))

    def all_at_once() -> None:
        threads = [threading.Thread(target=some, args=(first,)) for first in range(200)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    cost = gateway.cost(all_at_once, 1)
    if failed:
        raise RuntimeError(f"{len(failed)} of {size} new keys: {failed[0]}")
    return cost


def first_request(gateway: Node, _: int) -> float:
    """The first requests of keys that the node has not seen."""
    keys = iter(range(1, 200))
    return gateway.cost(lambda: [ask(gateway, secret(next(keys))) for _ in range(20)]) / 20


ROWS, KEYS = [10_000, 100_000, 1_000_000], [1_000, 10_000, 100_000]

AXES = [
    Axis("usage rows: the last page", ROWS, with_rows(fill_usage, admin("/usage?limit=100&after=req_{last}")), grows=False),
    Axis("usage rows: a summary", ROWS, with_rows(fill_usage, whole("/usage/summary?by=model"))),
    Axis("keys: one by its name", KEYS, with_rows(fill_keys, admin("/keys/many-000500")), grows=False),
    Axis("keys: the first request of one", KEYS, with_rows(fill_keys, first_request), grows=False),
    Axis("keys that come at once", [100, 1_000, 10_000], with_rows(fill_keys, burst)),
]
