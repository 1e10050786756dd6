"""Claude Code, Codex and both official SDKs sign in with Chromium through three nodes, and call a FastMCP server that
`oidc-provider` protects. All tokens expire and the leader is killed on the way. Usage: real_clients.py BINARIES TOOLS"""

import re
import shlex
import shutil
import sqlite3
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pexpect
from agents import command
from budget import admin
from harness import ports, processes
from harness.nodes import ADMIN_KEY
from harness.waiting import wait_for
from mcp_cluster import MODELS, Balancer, Cluster, Model
from playwright.sync_api import Page, expect, sync_playwright
from rollout import Laptop, press
from standins import StandIn

HERE = Path(__file__).resolve().parent
ISSUER = """[issuers.company]
issuer = "{}"
client_id = "console"
client_secret = "client-secret"
domains = ["example.com"]
team = "groups"
"""


class Developer:
    """Ann, with her laptop and her browser."""

    def __init__(self, laptop: Laptop, page: Page, url: str, screenshots: Path) -> None:
        self.laptop = laptop
        self.page = page
        self.url = url
        self.screenshots = screenshots

    def sign_in(self, script: str) -> Any:
        """Starts a client, and consents in the page that it opens. Returns the client's terminal."""
        opened = self.laptop.opened
        opened.write_text("")
        child = pexpect.spawn("sh", ["-c", script], cwd=self.laptop.home, env=self.laptop.env, timeout=90)
        wait_for(script, lambda: opened.read_text() or not child.isalive(), 90)
        assert opened.read_text(), child.read()
        self.page.goto(opened.read_text().strip())
        if self.page.get_by_text("Sign in with company").count():
            press(self.page, "Sign in with company")
            self.page.locator("[name=login]").fill("ann")
            self.page.locator("[name=password]").fill("any")
            press(self.page, "Sign-in")
            press(self.page, "Continue")
        expect(self.page.get_by_text("a program on this computer")).to_be_visible()
        self.page.screenshot(path=self.screenshots / "consent.png")
        press(self.page, "Allow access")
        self.page.wait_for_url(lambda url: not url.startswith(self.url))
        return child

    def connect(self, server: str) -> None:
        self.page.goto(f"{self.url}/console/mcp/{server}?tab=token")
        press(self.page, "Connect account")
        self.page.get_by_role("button", name="Continue").click()
        expect(self.page.get_by_text("Connected", exact=True)).to_be_visible()
        self.page.screenshot(path=self.screenshots / "server.png")

    def add_sdk(self, script: str) -> Callable[[], str]:
        child = self.sign_in(script)

        def call() -> str:
            child.sendline("hello")
            child.expect(r"result: .*\n")
            return str(child.after)

        return call

    def add_agent(self, name: str, script: str, model: Model) -> Callable[[], str]:
        # The mock model calls tools until this budget is exhausted.
        key = admin(self.url, "POST", "/keys", {"name": name, "session_budget_usd": 0.04})["key"]
        arguments, environment, files = command(name, MODELS[name], self.url, key)
        self.laptop.env |= environment
        for path, text in files.items():
            (self.laptop.home / path).parent.mkdir()
            (self.laptop.home / path).write_text(f'web_search = "disabled"\n{text}')
        self.sign_in(script).expect(pexpect.EOF)

        def call() -> str:
            model.last_request = ""
            output = self.laptop.run(shlex.join([name, *arguments]))
            return " ".join(re.findall(r"call \d+ as \w+", model.last_request)) or output

        return call


def check_clients(ann: Developer, cluster: Cluster, model: Model, tools: Path) -> None:
    url = f"{ann.url}/mcp"
    claude = f"claude mcp add --transport http --scope user tokligence {url} && claude mcp login tokligence"
    clients = {"Claude Code": ann.add_agent("claude", claude, model)}
    ann.connect("wiki")
    ann.connect("tickets")
    clients["Codex"] = ann.add_agent("codex", f"codex mcp add tokligence --url {url}", model)
    clients["Python SDK"] = ann.add_sdk(f"{sys.executable} -B {HERE / 'sdk_client.py'} {url}")
    clients["TypeScript SDK"] = ann.add_sdk(f"node {tools / 'sdk_client.mjs'} {url}/tickets")

    def call_all(when: str) -> None:
        for name, call in clients.items():
            result = call()
            assert " as ann" in result, f"{name}: {result}"
            print(f"ok   {name} calls a tool as its user {when}")

    call_all("after signing in")
    with closing(sqlite3.connect(cluster.folder / "identity.db", isolation_level=None)) as database:
        # This replaces an hour of waiting. Updating the key makes the nodes load it again.
        database.execute("UPDATE api_keys SET expires_at = 1, previous_until = 1 WHERE origin = 'sign-in:program'")
        database.execute("UPDATE earlier_secrets SET ends_at = 1")
        admin(ann.url, "PATCH", "/keys/ann%20(programs)", {"rpm": 60_000})
        call_all("after its token has expired")
        assert database.execute("SELECT count(previous_hash), count(*) FROM oauth_grants").fetchone() == (4, 4)
    assert len(cluster.processes) == 2, "the leader was not killed"

    ann.page.goto(f"{ann.url}/console/mcp")
    ann.page.screenshot(path=ann.screenshots / "clients.png")
    row = ann.page.get_by_role("row").filter(has_text="Codex")
    press(row, "Disconnect client")
    expect(row).to_have_count(0)
    assert " as ann" not in clients.pop("Codex")()
    call_all("after another client was disconnected")


def main() -> None:
    binaries, tools = (Path(argument).resolve() for argument in sys.argv[1:3])
    expect.set_options(timeout=30_000)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        model = Model()
        cluster = Cluster(binaries, folder, StandIn(model.respond).url)
        stack.callback(cluster.stop)
        balancer = Balancer(cluster)
        issuer_port, server_port = ports.free_ports(2)
        issuer = f"http://127.0.0.1:{issuer_port}"

        def start(name: str, ready: str, *words: object) -> processes.Program:
            program = stack.enter_context(processes.run(words, folder / f"{name}.log"))
            program.wait_for(lambda: ready in program.log.read_text())
            return program

        provider = start("provider", "ready\n", "node", tools / "provider.mjs", issuer_port, balancer.url)
        start("server", "Uvicorn running", sys.executable, "-B", HERE / "server.py", server_port, issuer)
        for config in folder.glob("node-*.toml"):
            config.write_text(config.read_text() + ISSUER.format(issuer))
        cluster.start_stopped_nodes()

        laptop = Laptop(folder / "home", tools / "node_modules/.bin")
        gateway = f"TOKLIGENCE_ADMIN_KEY={ADMIN_KEY} {binaries / 'gateway'} --endpoint {balancer.url}"
        options = f"--url http://127.0.0.1:{server_port}/mcp --user-oauth --allowed-networks 127.0.0.1"
        output = laptop.run(f"""set -e
            echo client-secret >secret.txt
            {gateway} team create red
            {gateway} mcp create wiki {options}
            {gateway} mcp create tickets {options} --client-id tickets --client-secret-file secret.txt
            {gateway} mcp grant wiki team:red
            {gateway} mcp grant tickets team:red
            echo configured""")
        assert "configured\n" in output, output
        browser = stack.enter_context(sync_playwright()).chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page()
        # The provider's pages load a web font.
        page.route("https://**/*", lambda route: route.abort())
        stack.callback(page.screenshot, path=tools / "last.png")
        check_clients(Developer(laptop, page, balancer.url, tools), cluster, model, tools)
        events = provider.log.read_text().splitlines()
        assert "refreshed" in events and "revoked" not in events and len(balancer.tool_calls) == 3, events
        print(f"ok   {events.count('refreshed')} upstream refreshes, and none reused a token")
        print(laptop.run(f"{gateway} mcp connections"))


if __name__ == "__main__":
    main()
