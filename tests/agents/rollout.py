"""Rolls a gateway out from an empty node, in Chromium and with the real Claude Code, Codex and Gemini CLI: an invited
lead, an invited developer, the setups copied from Connect, an exhausted budget, a request, an approval and a continued
run. It runs once without SSO and once with it. A third company adds SSO and SCIM after its lead has invited everyone.
Usage: rollout.py BINARIES NODE_MODULES_PARENT"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pexpect
import pyte
from agents import MODELS, PATIENCE_S, PROMPT
from harness import client, nodes, ports
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright
from standins import LAST_WORDS, StandIn

SERVED = ("claude-sonnet-5-5", "gpt", "gemini-3.5-pro")
DOLLAR = 1_000_000_000
DEVELOPER = "ann@example.com"
SCIM_TOKEN = "scim-token-0123456789abcdef0123456789"
ENTER, UP = "\r", "\x1b[A"
# The arguments that make each agent run one task without asking questions.
ONE_TASK = {
    "Claude Code": f" -p '{PROMPT}' --dangerously-skip-permissions",
    "Codex": f" exec --skip-git-repo-check --dangerously-bypass-approvals-and-sandbox '{PROMPT}'",
    "Gemini CLI": f" -y -p '{PROMPT}'",
}


class Laptop:
    """A developer's machine with an empty home folder."""

    def __init__(self, home: Path, programs: Path) -> None:
        self.home = home
        self.opened = home / "opened"
        opener = home / "bin" / "xdg-open"
        opener.parent.mkdir(parents=True)
        opener.write_text(f'#!/bin/sh\necho "$1" > {self.opened}\n')
        opener.chmod(0o755)
        self.env = {
            "HOME": str(home),
            "PATH": f"{opener.parent}:{programs}:{os.environ['PATH']}",
            "BROWSER": str(opener),
            "TERM": "xterm",
            "IS_SANDBOX": "1",
            "DISABLE_AUTOUPDATER": "1",
            "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
            "GEMINI_CLI_TRUST_WORKSPACE": "true",
        }

    def save(self, place: Locator, subject: str) -> None:
        """Pastes a step's text into the file that the step names."""
        path = self.home / str(place.locator(f'[data-step="{subject}"]:visible').get_attribute("data-file"))
        path.parent.mkdir(exist_ok=True)
        path.write_text(copied(place, subject))

    def run(self, script: str, shell: str = "sh") -> str:
        ended = subprocess.run(
            [shell, "-c", script],
            cwd=self.home,
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        return ended.stdout + ended.stderr

    def finishes_task(self, script: str) -> None:
        output = self.run(script)
        assert LAST_WORDS in output, output


class Terminal:
    """An interactive Claude Code."""

    def __init__(self, laptop: Laptop) -> None:
        self.screen = pyte.Screen(160, 50)
        self.stream = pyte.ByteStream(self.screen)
        self.child = pexpect.spawn("sh", ["-c", "claude"], cwd=laptop.home, env=laptop.env, dimensions=(50, 160))

    def read(self, seconds: float) -> str:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            with contextlib.suppress(pexpect.TIMEOUT):
                self.stream.feed(self.child.read_nonblocking(65_536, 0.1))
        return "\n".join(line.rstrip() for line in self.screen.display if line.strip())

    def wait_for(self, pattern: str, *keys: str) -> str:
        """Waits until the screen matches `pattern`, and then presses `keys`."""
        deadline = time.monotonic() + PATIENCE_S
        while not re.search(pattern, shown := self.read(0.3)):
            assert time.monotonic() < deadline, f"{pattern} is not on the screen:\n{shown}"
        for key in keys:
            self.read(1)
            self.child.send(key)
        return shown


def copied(place: Locator, subject: str) -> str:
    return str(place.locator(f'[aria-label="Copy {subject}"]:visible').get_attribute("data-copy"))


def press(place: Page | Locator, name: str) -> None:
    place.locator(":is(a, button):visible").filter(has_text=re.compile(rf"^\s*{name}\s*$")).first.click()


def invite(page: Page, address: str, fields: dict[str, str], role: str | None = None, start: str = "users") -> str:
    page.goto(f"/console/{start}")
    press(page, "Invite users")
    dialog = page.get_by_role("dialog")
    for label, value in {"Email addresses": address, **fields}.items():
        dialog.get_by_label(re.compile(f"^{label}")).fill(value)
    if role:
        dialog.get_by_label("Role").select_option(label=role)
    press(dialog, "Create links")
    link = copied(page.locator("body"), "link")
    page.goto("/console/users")
    return link


def sign_in_with_sso(page: Page, name: str) -> None:
    press(page, "Sign in with company")
    page.locator("[name=login]").fill(name)
    page.locator("[name=password]").fill("any")
    press(page, "Sign-in")
    press(page, "Continue")


def join(browser: Browser, node: nodes.Node, link: str, sso_name: str | None) -> Page:
    page = browser.new_context(base_url=node.url).new_page()
    page.goto(link)
    if sso_name:
        sign_in_with_sso(page, sso_name)
    else:
        press(page, "Accept invitation")
    expect(page.locator(".account")).to_be_visible()
    reused = page.request.get(link)
    assert reused.status == 404, reused.text()
    return page


def sign_in_claude(laptop: Laptop, page: Page) -> Terminal:
    laptop.save(page.locator("main"), "sign-in settings")
    terminal = Terminal(laptop)
    terminal.wait_for("Choose the text style", ENTER)
    terminal.wait_for("enter to connect", ENTER)
    terminal.wait_for("Trust gateway", UP, ENTER)
    terminal.wait_for(r"[A-Z]{4}-[A-Z]{4}-[A-Z]{4}")
    terminal.read(1)
    page.goto(laptop.opened.read_text().strip())
    press(page, "Authorize")
    terminal.wait_for(f"Signed in to .* as {DEVELOPER}", UP, ENTER)
    while "for shortcuts" not in (shown := terminal.wait_for("(?i)enter to |for shortcuts|shift.tab")):
        if "shift+tab" in shown:
            break
        terminal.wait_for(
            "", *([UP] if re.search(r"Yes.*\n.*. No", shown) else ["\x1b[B"] if "❯ No" in shown else []), ENTER
        )
        terminal.read(1)
    return terminal


def create_key(page: Page, name: str) -> Locator:
    page.goto("/console/me")
    press(page, "Create key")
    page.get_by_role("dialog").get_by_label("Name").fill(name)
    press(page.get_by_role("dialog"), "Create key")
    return page.locator(".new-key")


def connect_with_key(laptop: Laptop, page: Page) -> dict[str, str]:
    """Creates a key and pastes each setup. Returns the commands, by client or purpose."""
    setup = create_key(page, "laptop")
    laptop.save(setup, "key settings")
    assert "Added" in (added := laptop.run(copied(setup, "MCP command"))), added
    commands = {"Claude Code": copied(setup, "start command") + ONE_TASK["Claude Code"]}
    for agent in ("Codex", "Gemini CLI"):
        press(setup, agent)
        laptop.save(setup, f"{agent} settings")
        commands[agent] = copied(setup, "start command") + ONE_TASK[agent]
    commands["status"] = copied(setup, "status line")
    press(setup, "curl")
    assert LAST_WORDS in (answer := laptop.run(copied(setup, "curl sample"))), answer
    if shutil.which("pwsh"):
        (laptop.home / "bin" / "curl.exe").symlink_to(str(shutil.which("curl")))
        press(setup, "Windows")
        assert LAST_WORDS in (answer := laptop.run(copied(setup, "Windows curl sample"), "pwsh")), answer
        press(setup, "Codex")
        answer = laptop.run(copied(setup, "Windows start command") + ONE_TASK["Codex"], "pwsh")
        assert LAST_WORDS in answer, answer
        assert "budget used" in laptop.run(copied(setup, "Windows status line"), "pwsh")
    press(setup, "Done")
    return commands


def spend(node: nodes.Node, dollars: int) -> None:
    node.admin("POST", f"/quotas/user:{DEVELOPER}/adjust", {"quota": "budget_nano_usd", "delta": dollars * DOLLAR})


def request_and_approve(developer: Page, lead: Page, rejection: str) -> None:
    link = re.search(r"http\S+dialog=budget:user:\w+", rejection)
    assert link, rejection
    developer.goto(link[0])
    developer.get_by_label("Additional amount").fill("25")
    developer.get_by_label("Reason").fill("Finishing the <b>migration</b>")
    press(developer, "Send request")
    expect(developer.get_by_text("Waiting for a team lead")).to_be_visible()
    press(lead, "Budget requests")
    expect(lead.locator("tbody")).to_contain_text(re.compile(r"<b>migration</b>.*of \$100\.00.*Last 7 days.*Forecast"))
    press(lead, "Approve")
    expect(lead.locator("tbody")).to_contain_text("Approved")


def refresh_and_sign_out(laptop: Laptop, node: nodes.Node, page: Page) -> None:
    path = laptop.home / ".claude" / ".credentials.json"
    before = path.read_text()
    path.write_text(re.sub(r'("expiresAt": ?)\d+', r"\g<1>1", before))
    laptop.finishes_task("claude" + ONE_TASK["Claude Code"])
    old, new = (re.findall(r"tok_[\w-]+", text)[0] for text in (before, path.read_text()))
    assert old != new, "Claude Code did not refresh its token"
    statuses = [page.request.get(f"{node.url}/me", headers={"authorization": f"Bearer {new}"}).status]
    laptop.run("claude auth logout")
    statuses.append(page.request.get(f"{node.url}/me", headers={"authorization": f"Bearer {new}"}).status)
    assert statuses == [200, 401], statuses


def roll_out(browser: Browser, node: nodes.Node, folder: Path, programs: Path, uses_sso: bool) -> None:
    admin = browser.new_context(base_url=node.url).new_page()
    admin.goto("/console/teams?dialog=create")
    admin.get_by_label("Key").fill(nodes.ADMIN_KEY)
    press(admin, "Sign in")
    admin.get_by_role("dialog").get_by_label("Name").fill("search")
    press(admin.get_by_role("dialog"), "Create team")
    expect(admin.get_by_role("link", name="search", exact=True)).to_be_visible()
    link = invite(admin, "lena@example.com", {"Team": "search"}, "Team lead")
    lead = join(browser, node, link, "lena" if uses_sso else None)
    expect(lead.locator(".account")).to_contain_text("Team lead")
    link = invite(lead, f"Ann <{DEVELOPER}>", {"Monthly budget": "100"})
    developer = join(browser, node, link, "ann" if uses_sso else None)
    expect(developer.locator("main h2").first).to_have_text("Connect")
    expect(developer.locator("#connection")).to_contain_text("Waiting")

    signed_in, with_key = Laptop(folder / "signed-in", programs), Laptop(folder / "with-key", programs)
    terminal = sign_in_claude(signed_in, developer)
    developer.goto("/console/me")
    spend(node, 80)
    terminal.wait_for("", "Say hello.", ENTER)
    terminal.wait_for(r"used 8\d% of your")
    expect(developer.locator("#connection")).to_contain_text("Connected")
    terminal.wait_for("", "\x1b", "/usage", ENTER)
    terminal.wait_for(r"\$8\d\S* / \$100\b")
    terminal.child.terminate(force=True)

    commands = connect_with_key(with_key, developer)
    for agent in ONE_TASK:
        with_key.finishes_task(commands[agent])
    assert "Request more: http" in (line := with_key.run(commands["status"])), line
    spend(node, 20)
    assert "dialog=budget:user:" in (rejection := with_key.run(commands["Codex"])), rejection
    request_and_approve(developer, lead, signed_in.run("claude" + ONE_TASK["Claude Code"]))
    signed_in.finishes_task("claude" + ONE_TASK["Claude Code"])
    with_key.finishes_task(commands["Codex"])
    refresh_and_sign_out(signed_in, node, developer)


def chat(node: nodes.Node, key: str) -> int:
    body = {"model": "gpt", "messages": [{"role": "user", "content": "Say hello."}], "max_tokens": 16}
    return client.send(node.address, "POST", "/v1/chat/completions", key, body).status


def start_move(page: Page, address: str, team: str) -> None:
    page.goto(f"/console/users/{address}?tab=settings&dialog=edit")
    page.get_by_role("dialog").get_by_role("combobox", name="Team").fill(team)
    press(page.get_by_role("dialog"), "Save")


def invite_everyone(browser: Browser, node: nodes.Node) -> dict[str, str]:
    """A department's lead invites into a subteam, moves Bo, and cancels a mistake. Returns the keys of Ann and Bo."""
    for name, parent in (("engineering", None), ("search", "engineering"), ("ads", "engineering"), ("sales", None)):
        node.admin("POST", "/teams", {"name": name, "parent": parent, "member_keys": 3})
    admin = browser.new_context(base_url=node.url).new_page()
    admin.goto("/console/users")
    admin.get_by_label("Key").fill(nodes.ADMIN_KEY)
    press(admin, "Sign in")
    expect(admin.locator(".account")).to_be_visible()
    lead = join(browser, node, invite(admin, "lena@example.com", {"Team": "engineering"}, "Team lead"), None)
    links = {
        name: invite(lead, f"{name}@example.com", {"Monthly budget": "100"}, start="teams/search?tab=members")
        for name in ("ann", "bo", "cy", "typo")
    }
    keys = {name: copied(create_key(join(browser, node, links[name], None), name), "API key") for name in ("ann", "bo")}

    lead.goto("/console/users")
    pending = lead.get_by_label("Pending invitations").get_by_role("row")
    press(pending.filter(has_text="typo@"), "Cancel invitation")
    press(lead.locator(".confirmation"), "Cancel invitation")
    expect(pending.filter(has_text="@example.com")).to_have_text([re.compile("cy@example.com.*search")])
    start_move(lead, "bo@example.com", "ads")
    expect(lead.locator(".access-facts")).to_contain_text("ads")
    assert [chat(node, key) for key in keys.values()] == [200, 200]
    start_move(admin, "bo@example.com", "sales")
    expect(admin.locator(".confirmation li")).to_contain_text(["signed in", "bo"])
    return keys


def add_directory(browser: Browser, node: nodes.Node, keys: dict[str, str]) -> None:
    """The directory provisions the invited users and one more. Everyone signs in with SSO, and then Ann leaves."""

    def scim(method: str, path: str, body: dict[str, object]) -> str:
        return str(json.loads(client.call(node.address, method, f"/scim/v2{path}", SCIM_TOKEN, body) or "{}").get("id"))

    teams = {"lena": "engineering", "ann": "search", "bo": "ads", "cy": "search", "di": None}
    invited = {user["email"]: user["id"] for user in node.admin("GET", "/users")["users"]}
    ids = {}
    for name in teams:
        emails = [{"value": f"{name}@example.com", "primary": True}]
        user = {"userName": f"{name}@example.com", "externalId": name, "emails": emails, "active": True}
        ids[name] = scim("POST", "/Users", {"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], **user})
    for group, members in (("engineering", "lena ann bo cy"), ("search", "ann cy"), ("ads", "bo")):
        body = {"displayName": group, "members": [{"value": ids[name]} for name in members.split()]}
        scim("POST", "/Groups", {"schemas": ["urn:ietf:params:scim:schemas:core:2.0:Group"], **body})

    pages = {name: browser.new_context(base_url=node.url).new_page() for name in teams}
    for name, page in pages.items():
        page.goto("/console/me")
        sign_in_with_sso(page, name)
        expect(page.locator(".account")).to_be_visible()
        page.goto("/console/me")
        expect(page.locator("main")).to_contain_text(f"team {teams[name]}" if teams[name] else "Ask a gateway admin")
    expect(pages["lena"].locator(".account")).to_contain_text("Team lead")
    expect(pages["cy"].locator("main")).to_contain_text("$100.00")
    users = {user["email"]: user["id"] for user in node.admin("GET", "/users")["users"]}
    assert users.pop("di@example.com") and users == invited, (users, invited)
    assert node.admin("GET", "/invitations")["invitations"] == []
    assert [chat(node, key) for key in keys.values()] == [200, 200]

    leave = {"Operations": [{"op": "replace", "path": "active", "value": False}]}
    scim("PATCH", f"/Users/{ids['ann']}", {"schemas": ["urn:ietf:params:scim:api:messages:2.0:PatchOp"], **leave})
    node.wait_for(lambda: chat(node, keys["ann"]) == 401, 5)
    assert chat(node, keys["bo"]) == 200


def add_sso_later(browser: Browser, binaries: Path, tables: str, issuer: str) -> None:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        with nodes.serve(binaries, Path(folder), tables) as node:
            set_prices(node)
            keys = invite_everyone(browser, node)
        with nodes.serve(binaries, Path(folder), f'{tables}{issuer}scim_token = "{SCIM_TOKEN}"\n') as node:
            add_directory(browser, node, keys)


def set_prices(node: nodes.Node) -> None:
    for model in SERVED:
        node.admin("PUT", f"/prices/{model}", {"input_nano_usd_per_1k": 10_000, "output_nano_usd_per_1k": 50_000})


@contextlib.contextmanager
def identity_provider(packages: Path) -> Iterator[str]:
    """Starts `oidc-provider`, and returns the gateway's settings for it."""
    port = ports.free_port()
    script = Path(__file__).parent.parent / "oidc" / "provider.mjs"
    with subprocess.Popen(["node", script, str(port), packages], stdout=subprocess.PIPE, text=True) as provider:
        try:
            assert provider.stdout and provider.stdout.readline().strip() == "ready"
            secret = json.dumps("a secret: with / signs+")
            settings = f'client_id = "tokligence"\nclient_secret = {secret}\ndomains = ["example.com"]\n'
            yield f'[issuers.company]\nissuer = "http://127.0.0.1:{port}"\n{settings}'
        finally:
            provider.kill()


def main() -> None:
    binaries, packages = (Path(argument).resolve() for argument in sys.argv[1:3])
    tables = ""
    for model in SERVED:
        dialect, api, answer = MODELS[model]
        tables += (
            f'[provider.local."{model}"]\ndialect = "{dialect}"\napi = "{api}"\nbase_url = "{StandIn(answer).url}"\n'
        )
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright, identity_provider(packages) as issuer:
        browser = playwright.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))
        for name, sso in (("without SSO", ""), ("with SSO", issuer)):
            with (
                tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
                nodes.serve(binaries, Path(folder), tables + sso) as node,
            ):
                set_prices(node)
                roll_out(browser, node, Path(folder), packages / "node_modules" / ".bin", uses_sso=bool(sso))
            print(f"ok   rollout {name}", flush=True)
        add_sso_later(browser, binaries, tables, issuer)
        print("ok   rollout with SSO and SCIM added later", flush=True)


if __name__ == "__main__":
    main()
