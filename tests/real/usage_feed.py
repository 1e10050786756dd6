"""Loads the usage feed of three nodes from SeaweedFS into ClickHouse, with the SQL statements of the manual.

The totals must equal `gateway usage export` after node kills, outages and a price correction.
"""

import http.client
import json
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from harness import client, nodes, ports, postgres
from harness.waiting import wait_for
from harness.warehouse import Totals, Warehouse, add_up
from object_store import CHAT, KEY_ID, SECRET, objects, seaweedfs

NODES = (1, 2, 3)


class Cluster:
    """Three nodes and PostgreSQL, which run until `stack` is closed."""

    def __init__(self, stack: ExitStack, programs: Path, folder: Path, s3_url: str) -> None:
        self.stack, self.programs, self.folder, self.s3_url = stack, programs, folder, s3_url
        # The first port is the database's, and the others are the nodes' peer ports.
        self.ports = ports.free_ports(4)
        self.database = postgres.start(folder / "postgres", self.ports[0])
        stack.callback(lambda: self.database.stop(signal.SIGQUIT))
        self.nodes = {node: self.launch(node) for node in NODES}
        for running in self.nodes.values():
            running.wait_until_ready()

    def launch(self, node: int) -> nodes.Node:
        config, data = self.folder / f"node{node}.toml", self.folder / f"node{node}"
        config.write_text(f"""
            node = {{ id = {node}, data_dir = "{data}" }}
            http.listen = "127.0.0.1:0"
            peer.listen = "127.0.0.1:{self.ports[node]}"
            provider.local.m.dialect = "loopback"
            [cluster]
            initial_members = {json.dumps([f"{other}=127.0.0.1:{self.ports[other]}" for other in NODES])}
            heartbeat_ms = 150
            election_ms_min = 750
            election_ms_max = 940
            [identity]
            database_url = "postgres://gateway@127.0.0.1:{self.ports[0]}/postgres"
            admin_key = "{nodes.ADMIN_KEY}"
            [usage_feed]
            s3_url = "{self.s3_url}/feed/usage"
            s3_access_key_id = "{KEY_ID}"
            s3_secret_access_key = "{SECRET}"
            interval_ms = 200
        """)
        return self.stack.enter_context(nodes.launch([self.programs / "gatewayd", "serve", "--config", config], data))

    def kill(self, node: int) -> None:
        self.nodes.pop(node).stop(signal.SIGKILL)

    def restart(self, node: int) -> None:
        started = self.launch(node)
        started.wait_until_ready()
        self.nodes[node] = started

    def any_node(self) -> nodes.Node:
        return next(iter(self.nodes.values()))

    def leader(self) -> int:
        return int(wait_for("a leader", lambda: self.any_node().admin("GET", "/cluster")["leader_id"]))

    def cli(self, line: str) -> str:
        command = [str(self.programs / "gateway"), "--endpoint", self.any_node().url, "--admin-key", nodes.ADMIN_KEY]
        return subprocess.run([*command, "--yes", *line.split()], check=True, stdout=subprocess.PIPE, text=True).stdout

    def set_price(self, usd: int) -> None:
        self.cli(f"model price set m --input-price {usd} --output-price {usd} --from 2020-01-01")

    def export(self) -> list[Any]:
        return list(json.loads(self.cli("usage export --format json")))


class Traffic:
    """Sends requests to every running node, and counts the successful ones."""

    def __init__(self, cluster: Cluster, keys: list[str]) -> None:
        self.cluster, self.keys = cluster, keys
        self.served = dict.fromkeys(NODES, 0)

    @contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()
        thread = threading.Thread(target=self.send, args=[stop])
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def send(self, stop: threading.Event) -> None:
        while not stop.wait(0.05):
            for number, node in list(self.cluster.nodes.items()):
                for key in self.keys:
                    with suppress(OSError, http.client.HTTPException):
                        response = client.send(node.address, "POST", "/v1/chat/completions", key, CHAT)
                        self.served[number] += response.status == 200

    def wait(self) -> None:
        """Waits until each running node has served 40 more requests."""
        before = dict(self.served)
        wait_for("traffic", lambda: all(self.served[node] >= before[node] + 40 for node in self.cluster.nodes))


def compare(cluster: Cluster, warehouse: Warehouse, event: str) -> int:
    """Waits until the warehouse has the totals of the export, and returns the total cost."""

    def equal_totals() -> Totals | None:
        totals = warehouse.totals()
        return totals if totals == add_up(cluster.export()) else None

    totals = wait_for(f"equal totals after {event}", equal_totals)
    attempts, _, cost = map(sum, zip(*totals.values(), strict=True))
    print(f"ok: after {event}, ClickHouse and the export have {attempts} attempts and {cost} nano-USD")
    return int(cost)


def check_faults(cluster: Cluster, warehouse: Warehouse, s3: Any) -> None:
    cluster.set_price(3)
    cluster.cli("team create search")
    traffic = Traffic(cluster, [cluster.any_node().create_key("a", team="search"), cluster.any_node().create_key("b")])
    with traffic.running():
        wait_for("the first file", lambda: objects(s3, "feed"))
        for _ in range(3):
            traffic.wait()
            cluster.kill(leader := cluster.leader())
            traffic.wait()
            cluster.restart(leader)
    compare(cluster, warehouse, "three leader kills")

    with traffic.running():
        traffic.wait()
        late = cluster.leader()
        cluster.database.stop(signal.SIGQUIT)
        traffic.wait()
        # This node's records of the outage will reach the database after newer records have been delivered.
        cluster.kill(late)
        cluster.database = postgres.restart(cluster.folder / "postgres", cluster.ports[0])
        traffic.wait()
    usage = (cluster.any_node().address, "GET", "/api/v1/admin/usage", nodes.ADMIN_KEY)
    wait_for("the database", lambda: client.send(*usage).status == 200)
    compare(cluster, warehouse, "a database outage")
    served = sum(traffic.served.values())
    assert len(cluster.export()) < served
    cluster.restart(late)
    wait_for("the late records", lambda: len(cluster.export()) >= served)
    cost = compare(cluster, warehouse, "late records")

    cluster.set_price(2)
    cluster.kill(cluster.leader())
    assert 0 < compare(cluster, warehouse, "a correction and another leader kill") < cost


def main(programs: Path, tools: Path) -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # PostgreSQL can run as another user.
        folder.chmod(0o755)
        url = stack.enter_context(seaweedfs(tools, folder))
        keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET}
        s3 = boto3.client("s3", "us-east-1", endpoint_url=url, config=Config(proxies={}), **keys)
        s3.create_bucket(Bucket="feed")
        warehouse = Warehouse(folder, f"s3('{url}/feed/usage/{{files}}', '{KEY_ID}', '{SECRET}', 'JSONEachRow')")
        stack.callback(warehouse.session.close)
        check_faults(Cluster(stack, programs, folder, url), warehouse, s3)
        warehouse.check_file_names()


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
