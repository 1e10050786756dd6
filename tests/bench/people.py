"""Many people with a budget each behind one key: time, memory and log, for their first request and for their second. Started by company.sh."""

import concurrent.futures
import http.client
import json
import os
import time

from started import ADDRESS, DATA, memory_mb, run, told

PEOPLE, AT_ONCE = int(os.environ.get("BENCH_PEOPLE", "100000")), 32


def ask(key: str, people: range) -> None:
    connection = http.client.HTTPConnection(ADDRESS)
    for person in people:
        body = {"model": "bench", "max_tokens": 16, "user": f"person-{person}@example.com", "messages": [{"role": "user", "content": "Hello"}]}
        connection.request("POST", "/v1/chat/completions", json.dumps(body).encode(), {"authorization": f"Bearer {key}"})
        answer = connection.getresponse()
        said = answer.read()
        assert answer.status == 200, said


def disk_mb(pattern: str) -> int:
    return sum(file.stat().st_size for file in DATA.glob(pattern) if file.is_file()) >> 20


def main() -> None:
    run("model price set bench --input-price 3 --output-price 15")
    run("profile set chat --budget-usd-per-day 2 --budget-usd 20")
    key = told("key create chat --end-user-from user --end-user-profile chat")["key"]
    print(f"at the start: {memory_mb()} MB of memory")
    for which in ("first", "second"):
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(lambda first: ask(key, range(first, PEOPLE, AT_ONCE)), range(AT_ONCE)))
        print(
            f"{which} requests of {PEOPLE} people: {PEOPLE / (time.monotonic() - began):.0f} a second, {memory_mb()} MB of memory,",
            f"log {disk_mb('raft/**/*')} MB, its snapshots {disk_mb('snapshots/*')} MB, database {disk_mb('identity.db')} MB",
            flush=True,
        )
    time.sleep(5)
    lines = len(told("usage export --by user --key chat")["sums"])
    assert lines == PEOPLE, f"the report has {lines} people"


main()
