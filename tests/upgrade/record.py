"""Records what a release stores, in the release's folder of tests/golden/stored.

The folder gets a data directory, a backup, a PostgreSQL dump, Redis entries and the data directory of a killed node.
Files that exist are never recorded again. No node has a `seal.key`.
"""

import argparse
import json
import signal
import subprocess
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import record_killed
from harness import ports, postgres, processes
from harness.waiting import wait_for
from http_client import chat_body, send, upload
from recorded_node import FIXTURES, RecordedNode

STATE_PATHS = [
    *("/keys?revoked=true", "/users", "/teams", "/prices", "/pools", "/quotas", "/circuits", "/usage?format=json"),
    *("/sessions", "/firewall", "/time-rules", "/profiles", "/caches", "/config/history", "/batches"),
]
# What these paths return depends on the date, so tests read them with the clock set to the time of the recording.
DATED_PATHS = ["/budget-requests", "/catalog", "/alert-destinations", "/alert-rules"]
SCIM_TOKEN = "scim-stored-0123456789abcdef0123456789abcdef"
TABLES = """
[batches]
retention_days = 3650
[usage_feed]
folder = "{folder}"
interval_ms = 100
[issuers.company]
issuer = "{url}"
audiences = ["tokligence"]
scim_token = "{scim_token}"
"""
# The team `lab` sends no requests, so its alert destination is never called.
OBJECTS = """
team create core --tokens-per-month 900000000 --budget-usd 500 --rpm 100000
user create ann --email ann@example.com --team core --budget-usd-per-day 20 --role gateway_admin
model price set quick --input-price 3 --output-price 15
model limits update quick --tokens-per-sec 777777 --concurrency 77 --burst-tokens 900000
model limits update shared --input-tpm 9000000
key create bare
budget set key:bare --tokens-per-day 1000000 --soft tokens-per-day
budget adjust key:bare --quota tokens-per-day --by 1234
guardrail set email monitor
schedule set night --from 22:00 --to 06:00 --set quick.max_rpm=600
profile set basic --rpm 6000 --budget-usd-total 40
team create lab --tag cc-7 --member-profile basic
guardrail set projects monitor --team lab --words words.txt
cache on team:lab --ttl 12h --price-percent 10
team create science --requests-total 2
team update science --name research
team create vision --parent research --member-keys 3
model create keyed --api-format loopback --key-file model.key --skip-test
model target key set slow --key-file target.key --skip-test
alert destination set ops --type webhook --url-file alerts.url
alert rule set lab --to ops --events quota_reached --team lab
catalog update catalog.json
"""
NEW_MODEL = {"litellm_provider": "groq", "mode": "chat", "input_cost_per_token": 2e-6, "output_cost_per_token": 4e-6}
FILES = {
    "words.txt": "stored-guardrail-word\n",
    "model.key": "stored-model-key",
    "target.key": "stored-target-key",
    "alerts.url": "http://127.0.0.1:9/stored-alert-secret",
    "catalog.json": json.dumps({"groq/stored-model": NEW_MODEL}),
}
KEYS = {
    "app": "--user ann --tier partner --priority-ceiling 1 --rpm 60000 --tpm 60000000 --concurrency 50 "
    "--tokens-per-day 5000000 --budget-usd 25 --models quick,sh*,slow",
    "lent": "--tokens-per-day 7000000",
    "old": "",
    "agent": "--session-budget-usd 5 --session-tokens 900000",
    "hourly": "--tag research --requests-per-week 90000 --tokens-per-hour 9000000 --input-tpm 9000000 "
    "--time-zone Asia/Tokyo",
    "capped": "--tokens-total 9000000",
    "grouped": "",
    "office": "--allowed-ips 127.0.0.0/8",
    "subteam": "--team vision --budget-usd 5",
}
# The requests of `serve_more` and `create_results`.
MORE_REQUESTS = 14


def tables(node: RecordedNode) -> str:
    return TABLES.format(folder=node.folder, url=node.provider.url, scim_token=SCIM_TOKEN)


def fill(node: RecordedNode) -> None:
    """Creates an object of every type."""
    for name, text in FILES.items():
        (node.folder / name).write_text(text)
    for line in OBJECTS.strip().splitlines():
        node.cli(line)
    for name, options in KEYS.items():
        node.create_key(name, options)
    node.cli("key revoke old --yes")
    node.keys["revoked"] = node.keys.pop("old")
    node.cli("budget set key:grouped --models quick --budget-usd 9")


def serve(node: RecordedNode, key: str, count: int) -> None:
    for number in range(count):
        node.chat(key, "quick" if number % 3 else "shared", f"number {number}").expect(200)


def serve_more(node: RecordedNode) -> None:
    """Sends requests whose usage records have a session, a tag, hourly usage, a guardrail match or a parent team."""
    for key in ("agent", "hourly", "capped", "grouped", "office", "subteam"):
        for text in ("an agent's", "write to ann@example.com"):
            node.chat(key, "quick", text, {"x-tokligence-session": "run-1"} if key == "agent" else {}).expect(200)


def create_results(node: RecordedNode) -> dict[str, Any]:
    """Creates what a client can request again: a response under an idempotency key, and a stored response."""
    # A retry has to send the same bytes, and this is how the Rust tests encode JSON.
    body = json.dumps(chat_body("quick", "once"), sort_keys=True, separators=(",", ":")).encode()
    once = node.request("app", "/v1/chat/completions", body, {"idempotency-key": "k-1"}).json()
    response = node.request("app", "/v1/responses", {"model": "quick", "input": "remember me"}).json()
    return {"once": once, "response": response}


def run_batch(node: RecordedNode) -> dict[str, str]:
    """Adds a model with an alias, and runs a batch of two requests on the alias."""
    node.cli("model create added --api-format loopback")
    node.cli("model alias set short added")
    requests = [{"custom_id": name, "params": chat_body("short", name)} for name in ("first", "second")]
    batch_id = node.request("lent", "/v1/messages/batches", {"requests": requests}).json()["id"]
    path = f"/v1/messages/batches/{batch_id}/results"
    wait_for("the batch", lambda: node.request("lent", path).text.count("succeeded") == 2)
    return {"id": batch_id, "results": node.request("lent", path).text}


def invite(node: RecordedNode, email: str) -> str:
    """Returns the path that shows and accepts the invitation."""
    link = node.cli(f"user invite {email} --team vision")["invitations"][0]["url"]
    return f"/api/v1/invitations/{link.rpartition('/')[2]}"


def sign_in_program(node: RecordedNode) -> Any:
    """Accepts an invitation, approves a program's device login, and returns the program's tokens."""
    session = send(node.url + invite(node, "bo@example.com"), "", {}).json()["key"]
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    started = send(f"{node.url}/oauth/device_authorization", "", b"", form).json()
    send(f"{node.url}/api/v1/me/devices", session, {"code": started["user_code"]}).json()
    grant = f"grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={started['device_code']}"
    return send(f"{node.url}/oauth/token", "", grant.encode(), form).json()


def provision(node: RecordedNode) -> dict[str, Any]:
    """Creates a user and a group through SCIM, and returns both by their paths."""

    def create(kind: str, **fields: object) -> str:
        body = {"schemas": [f"urn:ietf:params:scim:schemas:core:2.0:{kind}"], **fields}
        return str(send(f"{node.url}/scim/v2/{kind}s", SCIM_TOKEN, body).json()["id"])

    user = create("User", userName="dee@example.com", externalId="sub-dee", active=True)
    group = create("Group", displayName="lab", members=[{"value": user}])
    paths = [f"/scim/v2/Users/{user}", f"/scim/v2/Groups/{group}"]
    return {path: send(node.url + path, SCIM_TOKEN).json() for path in paths}


def create_dated_objects(node: RecordedNode) -> dict[str, Any]:
    """Creates the objects that tests/it/storage_compat/additions.rs checks. Most of them expire."""
    wanted = {"scope": "key:subteam", "amount_nano_usd": 2_000_000_000, "reason": "A deadline"}
    approved = node.request("subteam", "/api/v1/me/budget-requests", wanted).json()
    node.cli(f"budget approve {approved['id']}")
    node.request("subteam", "/api/v1/me/budget-requests", wanted).json()
    file = upload(f"{node.url}/v1/files", node.keys["lent"], {"purpose": "user_data"}, "a.txt", b"stored-file-content")
    return {
        "file": file.json()["id"],
        "invitation": invite(node, "cy@example.com"),
        "tokens": sign_in_program(node),
        "scim": provision(node),
        "seen": {path: node.admin(path).json() for path in DATED_PATHS},
        "at": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}",
    }


def write_state(node: RecordedNode, file: Path, **more: object) -> None:
    state = {"keys": node.keys, "seen": {path: node.admin(path).json() for path in STATE_PATHS}, **more}
    file.write_text(json.dumps(state, indent=2, sort_keys=True) + "\n")


def record_data_directory(node: RecordedNode, to: Path) -> None:
    """Records a node that is killed with requests in flight, then restarts and shuts down cleanly."""
    with node.running(signal.SIGKILL, tables(node)):
        fill(node)
        for key in ("app", "lent", "app"):
            node.open_reservation(key)
        for key in ("app", "lent"):
            serve(node, key, 40)
        serve_more(node)
        record_killed.wait_for_snapshot(node)
    with node.running(signal.SIGTERM, tables(node)):
        node.cli("model circuit open slow")
        serve(node, "app", 10)
        again = create_results(node)
        batch = run_batch(node)
        node.wait_for_usage(3 + 2 * 40 + 10 + MORE_REQUESTS + 2)
        additions = create_dated_objects(node)
        node.cli(f"cluster backup {to}/ledger.backup")
        # The console's button downloads this response.
        (to / "partial.backup").write_bytes(node.admin("/cluster/backup").body)
        write_state(node, to / "seen.json", again=again, batch=batch, additions=additions)
    node.pack(to / "data.tgz")


def record_stores(node: RecordedNode, to: Path) -> None:
    """Records the same objects in PostgreSQL, and the entries of API keys in Redis."""
    port = str(ports.free_port())

    def query_redis(*words: str) -> bytes:
        return subprocess.check_output(["redis-cli", "-p", port, "--raw", *words]).removesuffix(b"\n")

    command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""]
    with postgres.running() as database, processes.run(command, node.folder / "redis.log") as redis:
        redis.wait_for(lambda: ports.is_listening(int(port)))
        stores = f'database_url = "{database}"\nredis_url = "redis://127.0.0.1:{port}"'
        with node.running(signal.SIGTERM, stores + tables(node)):
            fill(node)
            node.cli("model circuit open slow")
            serve(node, "app", 5)
            serve_more(node)
            names = query_redis("keys", "tokligence:key:*").decode().split()
            (to / "redis.txt").write_text("".join(f"{name} {query_redis('get', name).hex()}\n" for name in names))
            again = create_results(node)
            node.wait_for_usage(5 + MORE_REQUESTS)
            write_state(node, to / "postgres.json", again=again, additions=create_dated_objects(node))
        dump = [postgres.program("pg_dump"), "--clean", "--if-exists", "--no-owner", database]
        (to / "postgres.sql").write_bytes(subprocess.check_output(dump))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, required=True, help="folder with the release's gatewayd and gateway")
    parser.add_argument("release", help="abbreviated commit of the release")
    arguments = parser.parse_args()
    to = FIXTURES / arguments.release
    to.mkdir(exist_ok=True)
    recorders = {"data.tgz": record_data_directory, "postgres.sql": record_stores, "killed.json": record_killed.record}
    for last_file, record in recorders.items():
        if not (to / last_file).exists():
            with tempfile.TemporaryDirectory(dir="/tmp") as folder:
                record(RecordedNode(arguments.bin.resolve(), Path(folder)), to)
            print(f"Recorded {to / last_file}")


if __name__ == "__main__":
    main()
