"""Runs mock providers on loopback: the scripted upstream of the Rust tests, or a handler written in Python."""

import http.server
import json
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from . import processes


@contextmanager
def scripted_upstream(binaries: Path, *options: object, script: object = None) -> Iterator[str]:
    """Runs `scripted-upstream`, and yields its address. tests/support/src/upstream/script.rs defines the script."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        address = folder / "address"
        command = [binaries / "scripted-upstream", "--listen", "127.0.0.1:0", "--address-file", address, *options]
        if script is not None:
            (folder / "script.json").write_text(json.dumps(script))
            command += ["--script", folder / "script.json"]
        with processes.run(command, folder / "scripted-upstream.log") as program:
            yield program.wait_for(address.read_text).strip()


class Handler(http.server.BaseHTTPRequestHandler):
    """The base of a mock provider's handler. It logs nothing."""

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def read_body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("content-length", 0)))

    def reply(
        self,
        body: object,
        status: int = 200,
        media_type: str = "application/json",
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Sends a whole response. The body is encoded as JSON, unless it is `bytes`."""
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Type": media_type, "Content-Length": str(len(content)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)


class Server(http.server.ThreadingHTTPServer):
    """Serves requests in the background until this process exits, on a port that the system chooses."""

    request_queue_size = 128

    def __init__(self, handler: type[Handler]) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Prints a handler's exception, unless the client disconnected, which a gateway may do at any time."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)
