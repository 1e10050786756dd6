"""Runs the conformance suite's authorization scenarios, with the gateway as the client and as the authorization server.
Usage: scenarios.py BINARIES TOOLS"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from harness import client, nodes, ports, processes

HERE = Path(__file__).resolve().parent


def check_as_server(suite: Path, node: nodes.Node, session: str, folder: Path) -> None:
    metadata = {"redirect_uris": ["http://127.0.0.1/callback"]}
    client_id = json.loads(client.call(node.address, "POST", "/oauth/register", body=metadata))["client_id"]
    options = ["--url", node.url, "--client-id", client_id, "--resource", f"{node.url}/mcp", "-p", ports.free_port()]
    with processes.run([suite, "authorization", *options], folder / "suite.log") as program:
        query = program.wait_for(lambda: re.search(r"/oauth/authorize\?(\S+)\n", program.log.read_text()))[1]
        consent = client.call(node.address, "POST", "/api/v1/me/mcp-clients", session, {"query": query, "allow": True})
        redirect = urlsplit(json.loads(consent)["redirect_url"])
        client.call(redirect.netloc, "GET", f"{redirect.path}?{redirect.query}")
        assert program.process.wait(60) == 0, program.log_end()
        print("ok   as the authorization server:", program.log_end().strip().splitlines()[-1])


def check_as_client(suite: Path, node: nodes.Node, session: str, folder: Path) -> bool:
    out_of_scope = (HERE / "out-of-scope.txt").read_text().splitlines()
    scenarios = re.findall(r"- (auth/\S+)", subprocess.check_output([suite, "list"], text=True))
    command = f"{sys.executable} -B {HERE / 'scenario_client.py'} {node.address} {session}"
    is_valid = bool(scenarios)
    for scenario in scenarios:
        arguments = [str(suite), "client", "--command", command, "--scenario", scenario]
        ended = subprocess.run(arguments, cwd=folder, capture_output=True, text=True, check=False)
        has_passed = ended.returncode == 0
        if has_passed == (scenario in out_of_scope):
            is_valid = False
            print(f"FAIL {scenario}\n{(ended.stdout + ended.stderr)[-3000:]}")
        else:
            print("ok  " if has_passed else "skip", scenario)
        for server in node.admin("GET", "/mcp-servers")["servers"]:
            node.admin("DELETE", f"/mcp-servers/{server['name']}")
    return is_valid


def main() -> None:
    binaries, tools = (Path(argument).resolve() for argument in sys.argv[1:3])
    suite = tools / "node_modules/.bin/conformance"
    with tempfile.TemporaryDirectory() as name, nodes.serve(binaries, Path(name), "") as node:
        node.admin("POST", "/teams", {"name": "red"})
        link = node.admin("POST", "/invitations", {"users": ["ann@example.com"], "team": "red"})["invitations"][0]["url"]
        session = json.loads(client.call(node.address, "POST", f"/api/v1/invitations/{link.split('/')[-1]}"))["key"]
        check_as_server(suite, node, session, Path(name))
        sys.exit(not check_as_client(suite, node, session, Path(name)))


if __name__ == "__main__":
    main()
