"""Starts the nodes and everything around them. All processes listen on loopback, and proxies add the distances."""

import json
import os
import secrets
import subprocess
import sys
from pathlib import Path

import plan
from databases import Databases
from deployment import HERE as SOAK
from deployment import NODES, Deployment
from harness.ports import is_listening
from harness.waiting import wait_for
from month_clock import MonthClock

HERE = Path(__file__).resolve().parent
ROUND_TRIPS_MS = {
    "peer": {f"peer{node}": 30 for node in NODES + plan.NEW_NODES},
    "database": {"postgres": 10, "standby": 10},
    "provider": {"provider": 100},
}
# The first issuer assigns teams and roles with claims, and the second with SCIM.
ISSUERS = ("company", "directory")
FEED_SECONDS = 2
SLOW_TIMEOUTS = "heartbeat_ms = 250\nelection_ms_min = 750\nelection_ms_max = 949"


class Cluster:
    """`host` runs the processes. `serving` lists the nodes that a load balancer would send requests to."""

    def __init__(self, folder: Path, tools: Path, is_slow: bool, month_seconds: float) -> None:
        self.is_slow = is_slow
        self.folder = folder
        self.tools = tools
        self.host = Deployment(folder, folder / "gatewayd")
        self.databases = Databases(self.host)
        self.clock = MonthClock(self.host, month_seconds)
        self.host.nodes = NODES + plan.NEW_NODES
        self.host.node_environment = self.clock.environment | {"NO_PROXY": "127.0.0.1"}
        self.scim_token = secrets.token_hex(32)
        self.members = list(NODES)
        self.serving = list(NODES)

    def url(self, listener: str) -> str:
        return f"http://127.0.0.1:{self.host.port(listener)}"

    def start(self, seed: int, groups: dict[str, list[str]]) -> None:
        """`groups` lists the groups of each user at the identity provider."""
        host = self.host
        host.create_certificates(f"IP:127.0.0.1,DNS:{plan.LISTED_HOST}")
        (self.folder / "feed").mkdir()
        for group, round_trips in ROUND_TRIPS_MS.items():
            links = [f"{host.port(f'far-{name}')}:{host.port(name)}:{ms}" for name, ms in round_trips.items()]
            host.spawn(f"{group}-links", sys.executable, "-B", SOAK / "links.py", *links)
        host.spawn("provider", sys.executable, "-B", HERE / "billing_provider.py", host.port("provider"), seed)
        host.spawn("tunnel", sys.executable, "-B", HERE / "tunnel.py", host.port("tunnel"), host.port("far-provider"))
        issuer = ("node", "--require", HERE / "month_clock.cjs", HERE.parent / "oidc/provider.mjs")
        for name in ISSUERS:
            host.spawn(name, *issuer, host.port(name), self.tools, json.dumps(groups))
        for name, generation in plan.MCP_SERVERS.items():
            listen = f"127.0.0.1:{host.port(name)}"
            host.spawn(name, self.folder / "scripted-upstream", "--mcp", generation, "--listen", listen)
        # An unoptimized build needs so much CPU time for SCRAM that a busy machine cannot reconnect after a failover.
        self.databases.start("password" if self.is_slow else "scram-sha-256")
        wait_for("the identity providers", lambda: all(is_listening(host.port(name)) for name in ISSUERS))
        for node in host.nodes:
            (self.folder / f"node{node}.toml").write_text(self.node_config(node))
        host.run(host.gatewayd, "migrate", "--config", "node1.toml")
        for node in NODES:
            host.start_node(node)
        for node in NODES:
            host.wait_until_ready(node)
        # The coding agents need one address. The other clients choose a node themselves.
        host.start_haproxy()

    def add_node(self, node: int) -> None:
        peer = self.host.port(f"peer{node}")
        self.host.start_node(node)
        wait_for(f"node {node}", lambda: is_listening(peer))
        self.cli("cluster", "add", node, f"127.0.0.1:{peer}")
        self.cli("cluster", "promote", node)
        self.host.wait_until_ready(node)

    def stop(self) -> None:
        self.databases.stop_standby()
        self.host.stop()

    def cli(self, *words: object) -> str:
        """Runs `gateway` with the admin key, and returns its output."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)} | self.clock.environment
        environment["TOKLIGENCE_ADMIN_KEY"] = self.host.admin_key
        environment["TOKLIGENCE_ENDPOINT"] = ",".join(self.url(f"node{node}") for node in self.serving)
        command = [str(word) for word in (self.folder / "gateway", "--timeout", "60s", *words)]
        ended = subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        if ended.returncode != 0:
            raise RuntimeError(f"{' '.join(command)} exited with {ended.returncode}: {ended.stdout} {ended.stderr}")
        return ended.stdout

    def node_config(self, node: int) -> str:
        port = self.host.port
        members = [f"{other}=127.0.0.1:{port(f'peer{other}')}" for other in NODES]
        via = [f"{other}=127.0.0.1:{port(f'far-peer{other}')}" for other in self.host.nodes if other != node]
        database = self.databases.url(*(f"{'' if self.is_slow else 'far-'}{name}" for name in ("postgres", "standby")))
        return f"""
            node = {{ id = {node}, data_dir = "{self.folder}/node{node}" }}
            http.listen = "127.0.0.1:{port(f"node{node}")}"
            upstream.proxy = "{self.url("tunnel")}"
            usage_feed = {{ folder = "{self.folder}/feed", interval_ms = {1000 * FEED_SECONDS} }}
            seal.key = "seal-{self.host.admin_key[::-1]}"
            usage.journal_keep_mb = {plan.JOURNAL_KEEP_MB}
            capture.max_total_mb = {plan.CAPTURES_MB}
            idempotency.max_total_mb = {plan.RESPONSE_CACHE_MB}
            # With tracing on, each provider request contains the gateway's request ID.
            traces = {{ endpoint = "https://127.0.0.1:{port("provider")}", sample_percent = 100 }}
            [cluster]
            {f"initial_members = {json.dumps(members)}" if node in NODES else "join = true"}
            snapshot_entries = {plan.SNAPSHOT_ENTRIES}
            {SLOW_TIMEOUTS if self.is_slow else ""}
            [peer]
            listen = "127.0.0.1:{port(f"peer{node}")}"
            via = {json.dumps(via)}
            tls = "mutual"
            cert = "{self.folder}/peers/node-{node}.pem"
            key = "{self.folder}/peers/node-{node}.key"
            ca = "{self.folder}/peers/ca.pem"
            [identity]
            database_url = "{database}"
            redis_url = "redis://127.0.0.1:{port("redis")}"
            admin_key = "{self.host.admin_key}"
            [issuers.company]
            issuer = "{self.url("company")}"
            client_id = "tokligence"
            client_secret = "a secret: with / signs+"
            audiences = ["gateway"]
            domains = ["example.com"]
            team = "groups"
            role = "groups"
            roles = {{ leads = "team_lead" }}
            [issuers.directory]
            issuer = "{self.url("directory")}"
            client_id = "tokligence"
            client_secret = "a secret: with / signs+"
            scim_token = "{self.scim_token}"
            roles = {{ leads = "team_lead" }}
        """
