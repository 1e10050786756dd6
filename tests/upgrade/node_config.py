"""The configuration file of a node. It is written for the previous release, and both builds run it unchanged."""

import json
from datetime import UTC, datetime, timedelta

from deployment import NODES, Deployment
from issuer import AUDIENCE, CLIENT_ID, SCIM_TOKEN
from records import NANO_USD_PER_TOKEN

# Schedules use this weekday, so that they cannot change a limit between two readings of the state.
DISTANT_WEEKDAY = (datetime.now(UTC) + timedelta(days=3)).strftime("%a").lower()


def node_config(deployment: Deployment, node: int, database_url: str, services: str) -> str:
    folder = deployment.folder
    members = [f"{other}=127.0.0.1:{deployment.port(f'peer{other}')}" for other in NODES]
    config = f"""
        [node]
        id = {node}
        data_dir = "{folder}/node{node}"
        [http]
        listen = "127.0.0.1:{deployment.port(f"node{node}")}"
        drain_notice_ms = 3000
        trusted_proxies = ["127.0.0.1/32"]
        [cluster]
        initial_members = {json.dumps(members)}
        # Longer timeouts keep a busy test machine from causing elections.
        heartbeat_ms = 150
        election_ms_min = 750
        election_ms_max = 940
        # Each build has to read snapshots that the other build wrote.
        snapshot_entries = 200
        [peer]
        listen = "127.0.0.1:{deployment.port(f"peer{node}")}"
        tls = "mutual"
        cert = "{folder}/peers/node-{node}.pem"
        key = "{folder}/peers/node-{node}.key"
        ca = "{folder}/peers/ca.pem"
        [identity]
        database_url = "{database_url}"
        redis_url = "redis://127.0.0.1:{deployment.port("redis")}"
        admin_key = "{deployment.admin_key}"
        [upstream]
        proxy = "none"
        [seal]
        key = "file:{folder}/seal-key"
        [secrets]
        shared = "file:{folder}/passphrase"
        [quotas]
        time_zone = "Europe/Berlin"
        alert_url = "{services}/hooks/alerts"
        alert_secret = "a-secret-for-signatures"
        heartbeat_url = "{services}/hooks/heartbeat"
        [monthly_report]
        folder = "{folder}/reports"
        [price_catalogue]
        url = "{services}/catalog.json"
        [traces]
        endpoint = "{services}"
        [tool_loops]
        enabled = true
        [issuers.company]
        issuer = "{services}/issuer"
        client_id = "{CLIENT_ID}"
        audiences = ["{AUDIENCE}"]
        domains = ["example.com"]
        team = "groups"
        away_days = 30
        scim_token = "{SCIM_TOKEN}"
        [time_rules.weekly]
        days = ["{DISTANT_WEEKDAY}"]
        from = "03:00"
        to = "03:15"
        set = [{{ of = "tier:external", priority = 6 }}]
        [aliases]
        from-file = "chat"
        [prices.chat]
        input_nano_usd_per_1k = {1000 * NANO_USD_PER_TOKEN}
        output_nano_usd_per_1k = {1000 * NANO_USD_PER_TOKEN}
        [provider.local]
        enabled = true
        [provider.local.chat]
        max_concurrent = 50
        [[provider.local.chat.targets]]
        name = "east"
        base_url = "{services}/east/v1"
        weight = 3
        max_rpm = 6000
        region = "us"
        [[provider.local.chat.targets]]
        name = "west"
        base_url = "{services}/west/v1"
        region = "eu"
        [provider.local.keyed]
        base_url = "{services}/keyed/v1"
        api_key = "an-outdated-key"
        [provider.local."loop-*"]
        dialect = "loopback"
        max_rps = 100
        degraded_mode = "fair_share"
        [provider.local.llama]
        base_url = "{services}/v1"
        [provider.local.llama.replicas]
        find = "list"
        addresses = ["{services.removeprefix("http://")}"]
        slots = 8
    """
    return "".join(f"{line.strip()}\n" for line in config.splitlines())
