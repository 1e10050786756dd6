"""Times each console page and tab of a running demo gateway: console.py DATA_DIR REGEX. Started by console.sh.

A page with a time range is loaded for each of RANGES. Exits with 1 if a page's median exceeds its limit.
"""

import html
import json
import pathlib
import re
import statistics
import sys
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

LIMIT_MS = 300
# This filter has no index. Its search returns what it has found after 800 ms, with a link to continue.
UNINDEXED_SEARCH, UNINDEXED_LIMIT_MS = "logs?min_attempts=3", 1_000
RUNS = 5
RANGES = ("24h", "7d", "30d")
JOBS = {"stats-compaction", "decision-retention"}
DATA, ONLY = pathlib.Path(sys.argv[1]), sys.argv[2]
URL = f"http://{json.loads((DATA / 'ready.json').read_text())['address']}"
KEYS = json.loads((DATA / "demo.json").read_text())["keys"]
# The lead's team has a fifth of the keys and the most requests.
ROLES = {"admin": KEYS["maya-laptop"], "lead": KEYS["priya-laptop"]}
# These pages are timed in addition to those in the role's menu, if the menu has their section.
MORE_PAGES = (
    *("keys/search-prod", "keys/key-1", "teams/search", "users/user-0", "models/gpt-5", "guardrails/email"),
    *("keys?find=99", "keys?sort=-spend", "keys?dialog=create", "users?find=99"),
    *("usage?by=key", "usage?by=user", "usage?by=model", "usage?by=tag"),
    *("logs?errors=true", "logs?key=key-1", "logs?model=llama-3.3-70b", UNINDEXED_SEARCH),
)


def api(path: str, role: str = "admin") -> Any:
    request = urllib.request.Request(f"{URL}/api/v1/admin{path}", headers={"authorization": f"Bearer {ROLES[role]}"})
    return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))


def wait_for_jobs() -> None:
    """Waits until the statistics and the request log are stored as they would be after 30 real days."""
    while not JOBS <= {job["name"] for job in api("/doctor")["jobs"] if job["last_success"]}:
        time.sleep(2)


class Browser:
    def __init__(self, key: str) -> None:
        self.opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))
        self.opener.open(urllib.request.Request(f"{URL}/console/sign-in", f"key={key}".encode(), {"origin": URL}))

    def load(self, url: str) -> tuple[float, str]:
        """Returns the time until the whole page has arrived in milliseconds, and the page."""
        start = time.monotonic()
        page = self.opener.open(URL + url).read().decode()
        return (time.monotonic() - start) * 1_000, page


def links(page: str, container: str) -> list[str]:
    """Returns the links in the first part of `page` that matches the pattern `container`."""
    part = re.search(container, page, re.DOTALL)
    return [html.unescape(url) for url in re.findall(r'<a href="(/console[^"]*)"', part[0] if part else "")]


def urls(browser: Browser, role: str) -> Iterator[str]:
    menu = links(browser.load("/console/me")[1], r'<nav id="sidebar".*?</nav>')
    request = api("/logs?limit=1&errors=true", role)["requests"][0]["id"]
    more = [f"/console/{page}" for page in (*MORE_PAGES, f"logs/{request}")]
    more = [url for url in more if "/".join(re.split(r"[/?]", url)[:3]) in menu]
    for url in [*menu, *more, "/console/search?q=99"]:
        if not re.search(ONLY, f"{role} {url}"):
            continue
        tabs = [] if "?" in url else links(browser.load(url)[1], r'<div class="tabs".*?</div>')
        for tab in tabs or [url]:
            has_range = "range=7d" in browser.load(tab)[1]
            yield tab
            yield from (f"{tab}{'&' if '?' in tab else '?'}range={name}" for name in RANGES if has_range)


def main() -> int:
    wait_for_jobs()
    print(f"{api('/stats?last_s=2764800')['total']['requests']:,} requests\n  median  slowest     size")
    medians = []
    slow = 0
    for role, key in ROLES.items():
        browser = Browser(key)
        for url in urls(browser, role):
            loads = [browser.load(url) for _ in range(RUNS)]
            for _, page in loads:
                problem = re.search(r'<p class="trouble" role="status">([^<]*)', page)
                assert "Sample data" in page and not problem, f"{role} {url} is incomplete: {problem and problem[1]}"
            times = [milliseconds for milliseconds, _ in loads]
            medians.append(statistics.median(times))
            slow += medians[-1] > (UNINDEXED_LIMIT_MS if UNINDEXED_SEARCH in url else LIMIT_MS)
            size = len(loads[0][1]) // 1_000
            print(f"{medians[-1]:5.0f} ms {max(times):5.0f} ms {size:5} kB  {role} {url}", flush=True)
    print(f"{len(medians)} views: median {statistics.median(medians):.0f} ms, slowest {max(medians):.0f} ms")
    print(f"{slow} exceeded their limit")
    return int(slow > 0)


sys.exit(main())
