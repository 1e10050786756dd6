"""Runs scim2-tester and scim-sanity against a node. Only the checks in unsupported.txt are allowed not to pass."""

import argparse
import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness import nodes
from httpx2 import Client
from scim2_client.engines.httpx2 import SyncSCIMClient
from scim2_tester import Status, check_server

TOKEN = "scim-token-0123456789abcdef0123456789"
TABLES = f"""
[issuers.company]
issuer = "http://127.0.0.1:1"
audiences = ["llm-gateway"]
scim_token = "{TOKEN}"
"""


@dataclass
class Check:
    has_passed: bool
    description: str


def run_scim2_tester(url: str) -> list[Check]:
    with Client(base_url=url, headers={"Authorization": f"Bearer {TOKEN}"}, trust_env=False, timeout=30) as http:
        results = check_server(SyncSCIMClient(http))
    passing = (Status.SUCCESS, Status.COMPLIANT)
    return [Check(one.status in passing, f"{one.status.name} {one.title}: {one.reason}") for one in results]


def run_scim_sanity(url: str) -> list[Check]:
    options = ["--token", TOKEN, "--json-output", "--i-accept-side-effects"]
    command = [sys.executable, "-m", "scim_sanity", "probe", url, *options]
    results = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)["results"]
    return [
        Check(one["status"] == "pass", f"{one['status']} {one['name']}: {one.get('message', '')}") for one in results
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help="the folder that contains gatewayd")
    binaries = parser.parse_args().bin.resolve()
    with tempfile.TemporaryDirectory() as folder, nodes.serve(binaries, Path(folder), TABLES) as node:
        url = f"{node.url}/scim/v2"
        suites = {"scim2-tester": run_scim2_tester(url), "scim-sanity": run_scim_sanity(url)}
    for name, checks in suites.items():
        print(f"{name}: {sum(check.has_passed for check in checks)} of {len(checks)} checks passed")
    lines = Path(__file__).with_name("unsupported.txt").read_text().splitlines()
    unsupported = [line for line in lines if line and not line.startswith("#")]
    others = [check.description for checks in suites.values() for check in checks if not check.has_passed]
    problems = [text for text in others if not any(line in text for line in unsupported)]
    problems += [f"No check matches {line!r}" for line in unsupported if not any(line in text for text in others)]
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
