"""Asks every query of the dashboard and of the alerts, in a Prometheus that reads three busy nodes, all on loopback.

    make monitoring            needs python3, openssl, and prometheus with promtool (Debian: the package prometheus)

It fails where a query is refused, or finds nothing. An alert's condition is seldom met, so the series that it reads must be there;
that each alert is told, and when, is in alerts.test.yml.
"""
import argparse
import concurrent.futures
import json
import pathlib
import re
import subprocess
import tempfile
import threading
import time
import urllib.parse

from harness import client, processes, providers
from harness.ports import free_ports

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
ADMIN = "adm_a-key-that-only-this-check-knows"
TOKEN = "a-token-for-the-team-metrics"
SECRET = "AKIA" + "Z7Q2M4XK9P3LTB5N"
SERIES = re.compile(r"\b(?:up|tokligence_[a-z_]+)\b(?:\{[^}]*\})?")
PATIENCE = 60


class Failing(providers.Handler):
    """A provider that is down."""

    def do_POST(self) -> None:
        self.read_body()
        self.send_error(500)


def ask(port: int, method: str, path: str, body: object = None, key: str = ADMIN) -> tuple[int, bytes]:
    """One request to a server of this check."""
    status, _, reply = client.send(f"127.0.0.1:{port}", method, path, key, body)
    return status, reply


def node_file(node: int, folder: pathlib.Path, http_ports: list[int], peer_ports: list[int], failing: int) -> str:
    """The configuration of a node: one model with little room, and one whose first target is down."""
    members = ", ".join(f'"{id}=127.0.0.1:{port}"' for id, port in enumerate(peer_ports, 1))
    certificates = folder / "certificates"
    return f"""
[node]
id = {node}
data_dir = "{folder}/n{node}"
[http]
listen = "127.0.0.1:{http_ports[node - 1]}"
[peer]
listen = "127.0.0.1:{peer_ports[node - 1]}"
tls = "mutual"
cert = "{certificates}/node-{node}.pem"
key = "{certificates}/node-{node}.key"
ca = "{certificates}/ca.pem"
[cluster]
initial_members = [{members}]
[identity]
database_url = "sqlite:{folder}/identity.db"
admin_key = "{ADMIN}"
[metrics]
token = "{TOKEN}"
[backups]
folder = "{folder}"
passphrase = "a passphrase for this check"
[prices.small]
input_nano_usd_per_1k = 1000000
output_nano_usd_per_1k = 4000000
[provider.local.small]
dialect = "loopback"
max_rps = 10
[provider.local.shaky]
[[provider.local.shaky.targets]]
name = "down"
base_url = "http://127.0.0.1:{failing}/v1"
weight = 1000
[[provider.local.shaky.targets]]
name = "well"
dialect = "loopback"
"""


def load(ports: list[int], key: str, stop: threading.Event) -> None:
    """Requests that wait, that fail elsewhere first, and that the firewall refuses, until it is told to stop."""
    def client(number: int) -> None:
        texts = ["hello", "write to ann@example.com", f"my key is {SECRET}"]
        count = number
        while not stop.is_set():
            count += 1
            message = {"role": "user", "content": texts[count % len(texts)]}
            body = {"model": ["small", "shaky"][count % 2], "max_tokens": 20, "messages": [message]}
            body["stream"] = count % 5 < 2
            ask(ports[count % len(ports)], "POST", "/v1/chat/completions", body, key)
            stop.wait(0.1)

    with concurrent.futures.ThreadPoolExecutor(24) as pool:
        for done in [pool.submit(client, number) for number in range(24)]:
            done.result()


def queries() -> list[tuple[str, str]]:
    """Each query with the name of its panel or alert; of alerts, the series that they read. Also the manual's examples."""
    dashboard = json.loads((HERE / "dashboard.json").read_text())
    values = {"$job": "tokligence", "$node": ".*", "$__rate_interval": "10s", "$__range": "1m"}
    found = []
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            expression = target["expr"]
            for name, value in values.items():
                expression = expression.replace(name, value)
            found.append((f"panel {panel['title']!r}", expression))
    manual = (ROOT / "docs/observability/metrics.md").read_text()
    for block in re.findall(r"```promql\n(.*?)```", manual, re.DOTALL):
        found += [("an example in the manual", example) for example in block.split("\n\n")]
    alert = ""
    for line in (HERE / "alerts.yml").read_text().splitlines():
        if "- alert:" in line:
            alert, reads = line.split()[-1], True
        elif line.strip().startswith(("for:", "labels:")):
            reads = False
        elif alert and reads:
            found += [(f"alert {alert}", series) for series in SERIES.findall(line)]
    return found


def answers(prometheus: int, expression: str) -> bool:
    """Whether a query finds anything; one that is refused ends the check."""
    status, body = ask(prometheus, "GET", f"/api/v1/query?{urllib.parse.urlencode({'query': expression})}")
    reply = json.loads(body)
    if status != 200:
        raise SystemExit(f"{expression}\n  {reply.get('error')}")
    return any(sample["value"][1] != "NaN" for sample in reply["data"]["result"])


def check(programs: pathlib.Path, folder: pathlib.Path, running: list[processes.Program]) -> int:
    def start(name: str, words: list[str]) -> None:
        running.append(processes.spawn(words, folder / f"{name}-{len(running)}.log"))

    script = ROOT / "config/cluster/certificates.sh"
    subprocess.run(["sh", str(script), str(folder / "certificates"), "3"], check=True, capture_output=True)
    failing = providers.Server(Failing)
    *ports, prometheus = free_ports(7)
    nodes, peers = ports[:3], ports[3:]
    for node in (1, 2, 3):
        file = folder / f"n{node}.toml"
        file.write_text(node_file(node, folder, nodes, peers, failing.server_port))
        start("gatewayd", [str(programs / "gatewayd"), "serve", "--config", str(file)])
    targets = ", ".join(f'"127.0.0.1:{port}"' for port in nodes)
    (folder / "prometheus.yml").write_text(
        f"global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: ['{HERE}/alerts.yml']\n"
        f"scrape_configs: [{{job_name: tokligence, authorization: {{credentials: {TOKEN}}},\n"
        f"  static_configs: [{{targets: [{targets}]}}]}}]\n")
    start("prometheus", ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/prometheus",
                         f"--web.listen-address=127.0.0.1:{prometheus}"])
    for program, port in zip(running, nodes):
        program.wait_for(lambda port=port: client.responds(f"127.0.0.1:{port}", "/health/ready"))
    running[-1].wait_for(lambda: client.responds(f"127.0.0.1:{prometheus}", "/-/ready"))

    command = [str(programs / "gateway"), "--endpoint", f"http://127.0.0.1:{nodes[0]}", "--admin-key", ADMIN]
    for words in (["guardrail", "set", "all", "monitor"], ["guardrail", "set", "api_key", "enforce", "--unreadable", "pass"]):
        subprocess.run(command + words, check=True, capture_output=True)
    for words in (["team", "create", "search", "--budget-usd", "500"],
                  ["budget", "set", "team:search", "--models", "small", "--budget-usd", "100"]):
        subprocess.run(command + words, check=True, capture_output=True)
    create = ["key", "create", "check", "--team", "search", "--output", "json"]
    made = subprocess.run(command + create, check=True, capture_output=True)
    stop = threading.Event()
    busy = threading.Thread(target=load, args=(nodes, json.loads(made.stdout)["key"], stop))
    busy.start()
    try:
        left, end = queries(), time.monotonic() + PATIENCE
        count = len(left)
        while left and time.monotonic() < end:
            left = [(name, expression) for name, expression in left if not answers(prometheus, expression)]
            time.sleep(1)
    finally:
        stop.set()
        busy.join()
    for name, expression in left:
        print(f"{name} finds nothing: {expression}")
    print(f"{count - len(left)} passed, {len(left)} failed")
    return 1 if left else 0


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="where gatewayd and gateway are")
    programs = parser.parse_args().bin.resolve()
    subprocess.run(["promtool", "check", "rules", "alerts.yml"], check=True, cwd=HERE)
    subprocess.run(["promtool", "test", "rules", "alerts.test.yml"], check=True, cwd=HERE)
    running: list[processes.Program] = []
    with tempfile.TemporaryDirectory() as folder:
        try:
            return check(programs, pathlib.Path(folder), running)
        finally:
            for program in running:
                program.stop()


if __name__ == "__main__":
    raise SystemExit(main())
