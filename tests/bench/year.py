"""A year of calls of 10,000 keys: how long reports, pages of the console and a correction take, whether sums equal rows, and what requests
notice. Started by company.sh."""

import contextlib
import functools
import os
import pathlib
import sqlite3
import statistics
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable

from started import ADDRESS, ADMIN_KEY, DATA, KEY, run, told

ROWS, KEYS, TEAMS = int(os.environ.get("BENCH_ROWS", "1000000")), 10_000, 50
YEAR_US = 365 * 86_400_000_000
BY = ("month", "day", "team", "key", "model", "tag", "month,team,model")
NARROWED = ("by=key&team=team-7", "by=month&model=model-3", "by=day&model=model-3")
PAGES = (
    *("", "keys", "keys?find=99", "teams/team-7", "search?q=99", "models", "models/model-3", "logs", "logs?model=model-3"),
    *("audit", "usage", *(f"usage?by={by}" for by in BY[1:-1]), *(f"usage?{query}" for query in NARROWED)),
)
# A hundred keys make two thirds of all calls; each key asks two models.
CALLS = f"""
WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
INSERT INTO usage_entries (request_id, status, incarnation, key_id, team_id, pool, model, provider, priority, reserved_tokens, prompt_tokens,
    completion_tokens, charged_tokens, http_status, streamed, latency_us, queue_wait_us, started_at, cost_nano_usd, billed, tag)
SELECT printf('req_%032d', i), 'ok', 1, key, team, 'model-' || ((k + i / 7 % 2) % 8), 'model-' || ((k + i / 7 % 2) % 8), 'provider', 5, 2000, 900,
    i % 500, 900 + i % 500, 200, 0, 1000000, 0, ? + i * {YEAR_US // ROWS}, 2700000 + i % 500 * 15000, '', 'centre ' || (k % 40)
FROM n CROSS JOIN callers ON k = i * 104729 % iif(i % 3 > 0, 100, {KEYS})
"""


def fill(database: sqlite3.Connection) -> None:
    for team in range(TEAMS):
        run(f"team create team-{team}")
    subprocess.run([sys.executable, pathlib.Path(__file__).with_name("keys.py"), DATA / "identity.db", str(KEYS), DATA / "keys", "0"], check=True)
    teams, keys = ([id for (id,) in database.execute(f"SELECT id FROM {table}")] for table in ("teams", "api_keys"))
    database.executescript("PRAGMA cache_size = -500000; CREATE TEMP TABLE callers (k INTEGER PRIMARY KEY, key, team)")
    database.executemany("INSERT INTO callers VALUES (?, ?, ?)", ((k, key, teams[k % TEAMS]) for k, key in enumerate(keys)))
    database.execute(CALLS, (time.time_ns() // 1_000 - YEAR_US,))
    database.commit()
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def timed(what: str, work: Callable[[], object], times: int = 3) -> None:
    took = []
    for _ in range(times):
        began = time.monotonic()
        work()
        took.append(time.monotonic() - began)
    print(f"{statistics.median(took) * 1_000:8.0f} ms  {what}", flush=True)


def pages() -> None:
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))
    browser.open(urllib.request.Request(f"http://{ADDRESS}/console/sign-in", f"key={ADMIN_KEY}".encode(), {"origin": f"http://{ADDRESS}"}))

    def read(page: str) -> None:
        assert b"Sign out" in browser.open(f"http://{ADDRESS}/console/{page}").read()

    for page in PAGES:
        timed(f"/console/{page}", functools.partial(read, page))


def requests_beside_reports() -> None:
    done = threading.Event()

    def report() -> None:
        while not done.is_set():
            run("usage export --by month,team,model")

    bench = f"bench --quiet --api-key {KEY} --model bench -c 1 -n 10000"
    print("requests alone:         ", told(bench)["latency"])
    reports = threading.Thread(target=report)
    reports.start()
    try:
        print("requests beside reports:", told(bench)["latency"])
    finally:
        done.set()
        reports.join()


def main() -> None:
    with contextlib.closing(sqlite3.connect(DATA / "identity.db", timeout=60)) as database:
        timed(f"{ROWS} rows made", lambda: fill(database), 1)
        month, closed = (time.strftime("%Y-%m", time.gmtime(time.time() - days * 86_400)) for days in (32, 64))
        files = (f"--by month,team,model --format xlsx --out {DATA}/year.xlsx", f"--format focus --month {month}")
        for report in (*(f"--by {by}" for by in BY), "--by day --team team-7", *files):
            timed(f"usage export {report.split(' --out')[0]}", functools.partial(run, f"usage export {report}"))
        pages()
        run(f"usage close {closed} --yes")
        price = "model price set model-3 --input-price 2.5 --output-price 11 --from 2020-01-01"
        timed("a preview of a price for an eighth of the rows", lambda: run(f"{price} --dry-run"), 1)
        timed("its correction", lambda: run(price), 1)
        (cost,) = database.execute("SELECT sum(cost_nano_usd) FROM usage_entries").fetchone()
    for by in BY:
        assert sum(line["cost_nano_usd"] for line in told(f"usage export --by {by}")["sums"]) == cost, by
    print(f"every report has the sum of the rows: {cost} nano-dollars")
    requests_beside_reports()


main()
