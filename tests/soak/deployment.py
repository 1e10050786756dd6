"""Starts and stops the deployment under test. Every process listens on loopback, and `links.py` adds the distances."""

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

from harness import postgres, processes
from harness.ports import free_port
from harness.waiting import wait_for
from records import LLAMA_SLOTS, NANO_USD_PER_TOKEN

NODES = (1, 2, 3)
NODE_ROUND_TRIP_MS = 30
DATABASE_ROUND_TRIP_MS = 30
PROVIDER_ROUND_TRIP_MS = 150
HERE = Path(__file__).resolve().parent


class Deployment:
    """Three nodes behind HAProxy, with PostgreSQL, nginx and the providers. Files and logs are in `folder`."""

    def __init__(self, folder: Path, gatewayd: Path) -> None:
        self.folder = folder
        self.gatewayd = gatewayd
        self.admin_key = f"adm_{secrets.token_hex(24)}"
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports: dict[str, int] = {}
        # All nodes, including any that will join later.
        self.nodes: tuple[int, ...] = NODES
        self.node_environment: dict[str, str] = {}

    def start(self, llama_server: Path, llama_model: Path) -> None:
        self.create_certificates()
        distances = {f"peer{node}": NODE_ROUND_TRIP_MS for node in NODES}
        distances |= {"postgres": DATABASE_ROUND_TRIP_MS}
        distances |= {"http1": PROVIDER_ROUND_TRIP_MS, "http2": PROVIDER_ROUND_TRIP_MS}
        links = [f"{self.port(f'far-{name}')}:{self.port(name)}:{ms}" for name, ms in distances.items()]
        self.spawn("links", sys.executable, "-B", HERE / "links.py", *links)
        self.start_providers(llama_server, llama_model)
        self.start_postgres()
        for node in NODES:
            (self.folder / f"node{node}.toml").write_text(self.node_config(node))
        self.run(self.gatewayd, "migrate", "--config", "node1.toml")
        for node in NODES:
            self.start_node(node)
        for node in NODES:
            self.wait_until_ready(node)
        self.start_haproxy()

    def stop(self) -> None:
        for name in reversed(list(self.processes)):
            # SIGQUIT makes PostgreSQL stop its child processes and release its shared memory.
            self.kill(name, signal.SIGQUIT if name == "postgres" else signal.SIGKILL)

    def port(self, name: str) -> int:
        """Returns the port of a listener, which stays the same when the listener restarts."""
        if name not in self.ports:
            self.ports[name] = free_port()
        return self.ports[name]

    def spawn(self, name: str, *command: object, user: str | None = None) -> None:
        environment = {key: value for key, value in os.environ.items() if not key.startswith("TOKLIGENCE_")}
        environment["SSL_CERT_FILE"] = str(self.folder / "ca.pem")
        self.processes[name] = processes.spawn(command, self.folder / f"{name}.log", environment, user).process

    def run(self, *command: object, user: str | None = None) -> None:
        words = [str(word) for word in command]
        result = subprocess.run(words, cwd=self.folder, user=user, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise RuntimeError(f"{' '.join(words)} failed: {result.stderr}")

    def kill(self, name: str, how: signal.Signals = signal.SIGKILL) -> None:
        process = self.processes.pop(name)
        process.send_signal(how)
        process.wait()

    def exited(self) -> list[str]:
        """Lists the processes that exited without being killed."""
        return [name for name, process in list(self.processes.items()) if process.poll() is not None]

    def call(self, listener: str, path: str, body: object = None) -> Any:
        """Sends a GET request, or a POST request if there is a body, and returns the JSON response."""
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port(listener)}{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": f"Bearer {self.admin_key}", "Content-Type": "application/json"},
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as response:
            return json.load(response)

    def admin(self, path: str, body: object = None) -> Any:
        return self.call("haproxy", f"/api/v1/admin{path}", body)

    def leader(self) -> int | None:
        """Returns the leader if all running nodes agree on one that is running."""
        running = [node for node in self.nodes if f"node{node}" in self.processes]
        leaders = {self.call(f"node{node}", "/api/v1/admin/cluster")["leader_id"] for node in running}
        return next((node for node in running if leaders == {node}), None)

    def start_node(self, node: int) -> None:
        variables = [f"{name}={value}" for name, value in self.node_environment.items()]
        self.spawn(f"node{node}", "env", *variables, self.gatewayd, "serve", "--config", f"node{node}.toml")

    def wait_until_ready(self, node: int) -> None:
        wait_for(f"node {node}", lambda: self.call(f"node{node}", "/health/ready"))

    def create_certificates(self, names: str = "IP:127.0.0.1") -> None:
        self.run("sh", HERE.parents[1] / "config/cluster/certificates.sh", "peers", len(self.nodes))
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]
        # A test can set the clock more than a month ahead.
        new += ["-days", "90"]
        self.run(*new, "-subj", "/CN=soak CA", "-keyout", "ca.key", "-out", "ca.pem")
        signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", "server.key", "-out", "server.crt"]
        extensions = ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE"]
        self.run(*new, "-subj", "/CN=127.0.0.1", *signed, *extensions)

    def start_postgres(self) -> None:
        user = postgres.USER
        home = self.folder / "postgres"
        home.mkdir()
        (home / "password").write_text(self.admin_key)
        for name in ("server.crt", "server.key"):
            shutil.copy(self.folder / name, home)
        if user:
            for path in (home, *home.iterdir()):
                shutil.chown(path, user)
        data = home / "data"
        login = ["-U", "gateway", "-A", "scram-sha-256", "--pwfile", home / "password"]
        self.run(postgres.program("initdb"), "-D", data, "--no-sync", *login, user=user)
        (data / "pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 scram-sha-256\n")
        settings = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "ssl=on"]
        settings += [f"ssl_cert_file={home}/server.crt", f"ssl_key_file={home}/server.key"]
        options = [f"--{setting}" for setting in settings]
        self.spawn("postgres", postgres.program("postgres"), "-D", data, "-p", self.port("postgres"), *options, user=user)
        wait_for("PostgreSQL", lambda: "ready to accept connections" in (self.folder / "postgres.log").read_text())

    def start_providers(self, llama_server: Path, llama_model: Path) -> None:
        llama = ["--model", llama_model, "--host", "127.0.0.1", "--port", self.port("llama")]
        self.spawn("llama", llama_server, *llama, "--parallel", LLAMA_SLOTS, "--ctx-size", 2048, "--threads", 1)
        ports = [self.port("provider"), self.port("llama")]
        self.spawn("provider", sys.executable, "-B", HERE / "provider.py", *ports, "receipts.jsonl")
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        temporary = " ".join(f"{kind}_temp_path {self.folder}/nginx-{kind};" for kind in kinds)
        # Keep-alive settings keep their defaults, so nginx ends each connection after 1,000 requests.
        (self.folder / "nginx.conf").write_text(f"""
            daemon off;
            master_process off;
            pid {self.folder}/nginx.pid;
            events {{}}
            http {{
                {temporary}
                access_log off;
                server {{
                    listen 127.0.0.1:{self.port("http1")} ssl;
                    listen 127.0.0.1:{self.port("http2")} ssl http2;
                    ssl_certificate {self.folder}/server.crt;
                    ssl_certificate_key {self.folder}/server.key;
                    location / {{
                        proxy_pass http://127.0.0.1:{self.port("provider")};
                        proxy_http_version 1.1;
                        proxy_buffering off;
                        proxy_set_header X-Protocol $server_protocol;
                        proxy_set_header X-Request-Id $request_id;
                        add_header X-Request-Id $request_id always;
                    }}
                }}
            }}
        """)
        self.spawn("nginx", "nginx", "-e", "stderr", "-c", self.folder / "nginx.conf")
        wait_for("llama.cpp", lambda: self.call("llama", "/health"))

    def start_haproxy(self) -> None:
        servers = "\n".join(f"server node{node} 127.0.0.1:{self.port(f'node{node}')} check" for node in self.nodes)
        # HAProxy retries only connections that were refused, never a request that a node may have received.
        (self.folder / "haproxy.cfg").write_text(f"""
            global
                maxconn 500
                nbthread 1
            listen gateway
                mode http
                bind 127.0.0.1:{self.port("haproxy")}
                timeout connect 5s
                timeout client 120s
                timeout server 120s
                balance roundrobin
                http-reuse always
                retries 3
                option redispatch 1
                option httpchk GET /health/ready
                timeout check 5s
                default-server inter 500ms
                log stdout format raw local0
                capture request header X-Soak-Number len 12
                log-format "request %[capture.req.hdr(0)] %s %ST %ts"
                {servers}
        """.rstrip() + "\n")
        self.spawn("haproxy", "haproxy", "-db", "-f", "haproxy.cfg")
        wait_for("HAProxy", lambda: self.call("haproxy", "/health/ready"))

    def node_config(self, node: int) -> str:
        members = [f"{other}=127.0.0.1:{self.port(f'peer{other}')}" for other in NODES]
        via = [f"{other}=127.0.0.1:{self.port(f'far-peer{other}')}" for other in NODES if other != node]
        database = f"postgres://gateway:{self.admin_key}@127.0.0.1:{self.port('far-postgres')}/postgres"
        config = f"""
            node = {{ id = {node}, data_dir = "{self.folder}/node{node}" }}
            http.listen = "127.0.0.1:{self.port(f"node{node}")}"
            cluster.initial_members = {json.dumps(members)}
            upstream.proxy = "none"
            [peer]
            listen = "127.0.0.1:{self.port(f"peer{node}")}"
            via = {json.dumps(via)}
            tls = "mutual"
            cert = "{self.folder}/peers/node-{node}.pem"
            key = "{self.folder}/peers/node-{node}.key"
            ca = "{self.folder}/peers/ca.pem"
            [identity]
            database_url = "{database}?sslmode=verify-full&sslrootcert={self.folder}/ca.pem"
            admin_key = "{self.admin_key}"
            [provider.local]
            enabled = true
        """
        for model, concurrency in (("scripted", 200), ("llama", LLAMA_SLOTS)):
            config += f"""
                [prices.{model}]
                input_nano_usd_per_1k = {1000 * NANO_USD_PER_TOKEN}
                output_nano_usd_per_1k = {1000 * NANO_USD_PER_TOKEN}
                [provider.local.{model}]
                max_concurrent = {concurrency}
            """
            for protocol in ("http1", "http2"):
                config += f"""
                    [[provider.local.{model}.targets]]
                    name = "{model}-{protocol}"
                    base_url = "https://127.0.0.1:{self.port(f"far-{protocol}")}/v1"
                    api_key = "unused"
                """
        return config
