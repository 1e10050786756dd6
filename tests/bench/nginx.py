"""Runs nginx as a reverse proxy for streams: as a contestant, or as the load balancer that terminates TLS."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from harness import processes
from harness.ports import free_port, is_listening
from programs import MeasurementError


@contextlib.contextmanager
def run(folder: Path, upstream_url: str, certificates: Path | None = None) -> Iterator[tuple[processes.Program, str]]:
    """Yields the program and its address. It serves TLS if `certificates`, the folder of its key files, is set."""
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None:
        raise MeasurementError("nginx is not installed. Run `make services`.")
    port, config = free_port(), folder / "nginx.conf"
    scheme, upstream = upstream_url.split("://")
    temporary = "".join(f"{kind}_temp_path {folder};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    tls = f"ssl_certificate {certificates}/cert.pem; ssl_certificate_key {certificates}/key.pem;"
    config.write_text(f"""
daemon off;
master_process off;
pid {folder}/nginx.pid;
error_log stderr;
events {{ worker_connections 16384; }}
http {{
    access_log off;
    {temporary}
    client_body_buffer_size 256k;
    keepalive_requests 1000000000;
    keepalive_timeout 600s;
    ssl_protocols TLSv1.3;
    proxy_ssl_protocols TLSv1.3;
    upstream next {{ server {upstream}; keepalive 1024; keepalive_requests 1000000000; }}
    server {{
        listen 127.0.0.1:{port} backlog=4096 {"ssl" if certificates else ""};
        {tls if certificates else ""}
        location / {{
            proxy_pass {scheme}://next;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
            proxy_buffering off;
        }}
    }}
}}
""")
    with processes.run([program, "-e", "stderr", "-c", config], folder / "nginx.log") as running:
        running.wait_for(lambda: is_listening(port))
        yield running, f"127.0.0.1:{port}"
