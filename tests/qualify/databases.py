"""PostgreSQL with an asynchronous streaming standby, and Redis."""

import signal
import subprocess
import sys
import time

from deployment import HERE as SOAK
from deployment import Deployment
from harness import postgres
from harness.waiting import wait_for

REPLICATION_ROUND_TRIP_MS = 30
LOST_COMMITS_SECONDS = 1


class Databases:
    def __init__(self, host: Deployment) -> None:
        self.host = host
        self.primary = "postgres"

    def url(self, *listeners: str) -> str:
        hosts = ",".join(f"127.0.0.1:{self.host.port(listener)}" for listener in listeners)
        tls = f"sslmode=verify-full&sslrootcert={self.host.folder}/ca.pem"
        return f"postgres://gateway:{self.host.admin_key}@{hosts}/postgres?{tls}"

    def query(self, statement: str) -> list[list[str]]:
        """Runs a statement on the current primary, and returns its rows."""
        command = [postgres.program("psql"), "-XAt", "-c", statement, self.url(self.primary)]
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        return [line.split("|") for line in output.splitlines()]

    def start(self, authentication: str) -> None:
        host = self.host
        self.start_redis()
        host.start_postgres()
        home = host.folder / "postgres"
        rules = [f"hostssl {database} all 127.0.0.1/32 {authentication}\n" for database in ("all", "replication")]
        (home / "data/pg_hba.conf").write_text("".join(rules))
        self.query("SELECT pg_reload_conf()")
        link = f"{host.port('replication')}:{host.port('postgres')}:{REPLICATION_ROUND_TRIP_MS}"
        host.spawn("replication", sys.executable, "-B", SOAK / "links.py", link)
        source = f"postgres://gateway:{host.admin_key}@127.0.0.1:{host.port('replication')}/postgres?sslmode=require"
        is_ready = [postgres.program("pg_isready"), "-q", "-d", source]
        wait_for("the replication link", lambda: subprocess.run(is_ready, check=False).returncode == 0)
        copy = ["-d", source, "-D", home / "standby", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        # The client library looks for certificates in the home folder, which must therefore be readable.
        in_home = ["env", f"HOME={home}"]
        host.run(*in_home, postgres.program("pg_basebackup"), *copy, user=postgres.USER)
        settings = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "ssl=on", f"port={host.port('standby')}"]
        settings += [f"ssl_cert_file={home}/server.crt", f"ssl_key_file={home}/server.key"]
        options = [f"--{setting}" for setting in settings]
        host.spawn("standby", *in_home, postgres.program("postgres"), "-D", home / "standby", *options, user=postgres.USER)
        wait_for("the standby", lambda: self.query("SELECT state FROM pg_stat_replication") == [["streaming"]])

    def start_redis(self) -> None:
        self.host.spawn("redis", "redis-server", "--bind", "127.0.0.1", "--port", self.host.port("redis"), "--save", "")

    def fail_over(self) -> None:
        """Crashes the primary while the standby lags behind, and promotes the standby. The last commits are lost."""
        # The change of the previous step must not be among the lost commits, because nothing would repeat it.
        position = self.query("SELECT pg_current_wal_flush_lsn()")[0][0]
        wait_for("the standby", lambda: self.query(f"SELECT 1 FROM pg_stat_replication WHERE flush_lsn >= '{position}'"))
        self.host.kill("replication")
        time.sleep(LOST_COMMITS_SECONDS)
        self.host.kill("postgres", signal.SIGQUIT)
        self.host.run(postgres.program("pg_ctl"), "promote", "-D", self.host.folder / "postgres/standby", user=postgres.USER)
        self.primary = "standby"

    def stop_standby(self) -> None:
        if "standby" in self.host.processes:
            self.host.kill("standby", signal.SIGQUIT)
