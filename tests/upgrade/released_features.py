"""Sets up the features of the previous release with that release's CLI, and checks that a node serves each feature."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from subprocess import PIPE, STDOUT

import released_additions
import released_onboarding
from cluster import Cluster
from harness.waiting import wait_for
from http_client import chat_body, upload
from mock_services import PROVIDER_KEY
from node_config import DISTANT_WEEKDAY

# Every cloud model has an API key and a loopback URL, so no node requests a machine identity.
MODELS = """
model create bulk --base-url {url}/v1 --rpm 60 --skip-test
model create claude --base-url {url}/v1 --api-format anthropic --secret shared --skip-test
model create gemini --base-url {url}/v1beta --api-format gemini --key-file provider.key --skip-test
model create azure --auth azure --base-url {url}/openai/v1 --key-file provider.key --skip-test
model create flaky --base-url {url}/broken/v1 --fallback chat --skip-test
model create media --base-url {url}/v1 --concurrency 9 --tpm 900000 --skip-test
model target create media second --base-url {url}/second/v1 --rpm 900 --skip-test
model create listed --base-url {url}/v1 --skip-test
model create closed --base-url {url}/v1 --skip-test
import litellm litellm.yaml
model alias set best claude
model circuit open closed
model target key set keyed --key-file provider.key
model limits update loop-* --tokens-per-sec 777777 --concurrency 77
model price set bulk --input-price 1 --output-price 1
model price set claude --input-price 3 --output-price 15 --cached-input-price 0.3
model price set media --input-price 1 --output-price 1 --image-usd 0.04 --minute-usd 0.006 \
    --characters-usd-per-million 15 --request-usd 0.001
model price set llama --free
model price update
"""
ACCESS = """
profile set basic --rpm 6000 --budget-usd-total 40
team create apps --tag cc-1 --member-keys 3 --member-profile basic
team create lab --budget-usd 500 --budget-usd-total 900 --tokens-total 9000000 --time-zone Asia/Tokyo
team create europe --regions eu
team create guarded
team create cached
user create ann --email ann@example.com --team lab --budget-usd-total 20 --role team_lead
user create fay --email fay@example.com --role finance
user create gone --email gone@example.com --team apps
user create paused --email paused@example.com --team apps
user sync users.csv
user delete gone
user forget gone
"""
KEYS = {
    "probe": "--team apps --tier partner --priority-ceiling high --expires 90d",
    "idle": "--user ann --tag research --tokens-total 500000 --requests-total 900 --tokens-per-day 90000 "
    "--soft tokens-per-day --input-tpm 900000 --models claude,chat --session-budget-usd 5",
    "lead": "--user ann --scope admin",
    "europe": "--team europe",
    "guarded": "--team guarded",
    "cached": "--team cached",
    "chat-server": "--team apps --end-user-from X-User-Email --end-user-profile basic",
    "agent": "--session-budget-usd 5",
    "narrow": "--models claude --scope chat",
    "exhausted": "--requests-total 1",
    "revoked": "",
    "suspended": "--user paused",
    "rotated": "",
}
POLICIES = """
key revoke revoked
user suspend paused
budget set team:lab --models claude --budget-usd 100
budget adjust key:idle --quota tokens-total --by 1234
budget extra team:lab --quota budget-usd --extra-usd 50 --until {later}
schedule set night --from 03:00 --to 03:15 --days {day} --time-zone Europe/Berlin --set media.max_rpm=1200
guardrail set email redact --team guarded --allow *@partner.example
guardrail set projects enforce --team guarded --words words.txt --unreadable pass
guardrail set ticket monitor --pattern ACME-[0-9]+
guardrail set policy enforce --team guarded --guardrail {url} --deadline 20s --unreadable pass
guardrail coding-agent --key agent
guardrail settings --trust-tool charge_card
cache on team:cached --ttl 12h --price-percent 10
model replica share llama --team apps --percent 50
model replica book llama --team lab --percent 25 --from "{later} 10:00" --until "{later} 12:00"
"""
RESPONSES = "/v1/responses"


class ReleasedFeatures:
    """The results that the previous release stored, which every node has to return from then on."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.configure()
        self.document_id = released_additions.configure(cluster)
        self.onboarding = released_onboarding.Onboarding(cluster)
        self.sign_in()
        wait_for("the end user's record", self.create_end_user)
        for model in ("claude", "chat"):
            cluster.chat(2, "idle", model, X_Tokligence_Session="nightly").expect(200)
        cluster.chat(1, "agent", "chat", X_Tokligence_Session="stopped").expect(200)
        cluster.cli("session stop stopped --key agent")
        cluster.chat(1, "exhausted", "chat").expect(200)
        self.rejection_id = cluster.chat(1, "exhausted", "chat").expect(429).headers["x-request-id"]
        self.replayed = cluster.chat(1, "probe", "chat", "once", Idempotency_Key="once").expect(200).body
        conversation = {"model": "chat", "input": "remember ann@example.com"}
        self.responses = {key: cluster.request(1, key, RESPONSES, conversation).json() for key in ("probe", "guarded")}
        self.file = json.dumps({"custom_id": "1", "method": "POST", "url": RESPONSES, "body": conversation}).encode()
        files = f"{cluster.url(1)}/v1/files"
        self.file_id = upload(files, cluster.keys["probe"], {"purpose": "batch"}, "in.jsonl", self.file).json()["id"]
        requests = [{"custom_id": name, "params": chat_body("chat", name)} for name in ("first", "second")]
        batch = cluster.request(1, "probe", "/v1/messages/batches", {"requests": requests}).json()
        self.results_path = f"/v1/messages/batches/{batch['id']}/results"
        wait_for("a batch", lambda: cluster.request(1, "probe", self.results_path).text.count('"succeeded"') == 2)
        self.results = cluster.request(1, "probe", self.results_path).body
        self.correct_usage()

    def run_lines(self, lines: str) -> None:
        later = (datetime.now(UTC) + timedelta(days=3)).date()
        for line in lines.format(url=self.cluster.services.url, later=later, day=DISTANT_WEEKDAY).strip().splitlines():
            self.cluster.cli(line)

    def configure(self) -> None:
        cluster = self.cluster
        imported = {"model": "openai/imported", "api_base": f"{cluster.services.url}/v1", "api_key": "unused"}
        files = {
            "provider.key": PROVIDER_KEY,
            "words.txt": "bluebird\n",
            "users.csv": "name,email,team,budget_usd\nbo,bo@example.com,lab,25\n",
            "litellm.yaml": json.dumps({"model_list": [{"model_name": "imported", "litellm_params": imported}]}),
        }
        for name, text in files.items():
            (cluster.folder / name).write_text(text)
        self.run_lines(MODELS)
        self.run_lines(ACCESS)
        for name, options in KEYS.items():
            cluster.create_key(name, options)
        cluster.keys["before-rotation"] = cluster.keys["rotated"]
        cluster.keys["rotated"] = json.loads(cluster.cli("key rotate rotated --overlap 24h --output json"))["key"]
        cluster.keys["access-token"] = cluster.services.issuer.token()
        self.run_lines(POLICIES)

    def sign_in(self) -> None:
        """Runs `gateway login`, and pastes the URL that the issuer redirects the browser to."""
        cluster = self.cluster
        command = [str(cluster.folder / "previous/gateway"), "login", "--no-browser"]
        environment = cluster.cli_environment(1)
        with subprocess.Popen(command, env=environment, stdin=PIPE, stdout=PIPE, stderr=STDOUT, text=True) as login:
            assert login.stdout
            for line in login.stdout:
                if query := re.search(r"/issuer/authorize\?(\S+)", line):
                    print(cluster.services.issuer.authorize(query[1]), file=login.stdin, flush=True)
        assert login.returncode == 0, "`gateway login` failed"

    def create_end_user(self) -> bool:
        """Returns whether the end user is stored. If the database is slow, a request succeeds without storing one."""
        self.cluster.chat(1, "chat-server", "chat", X_User_Email="eve@example.com").expect(200)
        return any(profile["had_by"]["users"] for profile in self.cluster.read(1, "/profiles")["profiles"])

    def correct_usage(self) -> None:
        """Reprices recorded requests, and closes a billing month."""
        cluster = self.cluster
        wait_for("usage records", lambda: cluster.read(1, "/usage?latest=true&model=claude")["usage"])
        yesterday = (datetime.now(UTC) - timedelta(days=1)).date()
        cluster.cli(f"model price set claude --input-price 4 --output-price 16 --from {yesterday}")
        cluster.cli(f"usage close {datetime.now(UTC) - timedelta(days=62):%Y-%m}")

    def check(self, node: int) -> Iterator[str]:
        groups: list[Callable[[int], None]] = [
            self.check_api_formats,
            self.check_routing,
            self.check_access,
            self.check_sign_in,
            self.check_guardrails,
            self.check_stored_results,
            self.check_additions,
            self.onboarding.check_node,
        ]
        for group in groups:
            try:
                group(node)
            except AssertionError as error:
                yield f"{group.__name__}: {error}"

    def check_additions(self, node: int) -> None:
        released_additions.check_node(self.cluster, node, self.document_id)

    def check_api_formats(self, node: int) -> None:
        cluster = self.cluster
        requests = {
            "/v1/models": None,
            "/v1/messages": chat_body("gemini"),
            "/v1/messages/count_tokens": chat_body("chat"),
            "/v1beta/models/best:generateContent": {"contents": [{"role": "user", "parts": [{"text": "hello"}]}]},
            "/v1/completions": {"model": "media", "prompt": "hello", "max_tokens": 20},
            "/v1/embeddings": {"model": "media", "input": "hello"},
            "/v1/images/generations": {"model": "media", "prompt": "a cat"},
            "/v1/audio/speech": {"model": "media", "input": "hello", "voice": "alloy"},
            "/v1/rerank": {"model": "media", "query": "cat", "documents": ["a cat"]},
            "/v1/moderations": {"model": "media", "input": "hello"},
        }
        for path, body in requests.items():
            response = cluster.request(node, "probe", path, body)
            assert response.status == 200, f"{path} returned {response.status}: {response.text}"
        transcriptions = f"{cluster.url(node)}/v1/audio/transcriptions"
        upload(transcriptions, cluster.keys["probe"], {"model": "media"}, "talk.mp3", bytes(4000)).expect(200)

    def check_routing(self, node: int) -> None:
        cluster = self.cluster
        for model in ("from-file", "azure", "flaky", "keyed", "loop-a", "llama", "imported", "listed"):
            response = cluster.chat(node, "probe", model, X_Tokligence_Priority="high", X_Tokligence_Tag="probe")
            assert response.status == 200, f"model {model} returned {response.status}: {response.text}"
        cluster.chat(node, "probe", "closed").expect(503)
        target = cluster.chat(node, "europe", "chat").expect(200).headers["X-Tokligence-Provider"]
        assert target == "west", f"target {target} is outside the team's region"
        cluster.chat(node, "cached", "chat").expect(200)
        wait_for("a cache hit", lambda: cluster.chat(node, "cached", "chat").headers["X-Tokligence-Cache"] == "hit", 10)

    def check_access(self, node: int) -> None:
        cluster = self.cluster
        statuses = {"rotated": 200, "before-rotation": 200, "access-token": 200, "narrow": 403, "exhausted": 429}
        for key, status in (statuses | {"revoked": 401, "suspended": 401}).items():
            response = cluster.chat(node, key, "chat")
            assert response.status == status, f"key {key} got {response.status}: {response.text}"
        cluster.chat(node, "chat-server", "chat", X_User_Email="eve@example.com").expect(200)
        cluster.chat(node, "agent", "chat", X_Tokligence_Session="running").expect(200)
        cluster.chat(node, "agent", "chat", X_Tokligence_Session="stopped").expect(402)
        teams = [team["name"] for team in cluster.request(node, "lead", "/api/v1/admin/teams").json()["teams"]]
        assert teams == ["lab"], f"the team lead sees the teams {teams}"

    def check_sign_in(self, node: int) -> None:
        cluster = self.cluster
        # The CLI stores a session for the endpoint that the user signed in to.
        if node == 1:
            command = [str(cluster.folder / cluster.builds[node] / "gateway"), "me"]
            me = subprocess.run(command, env=cluster.cli_environment(node), capture_output=True, text=True, check=False)
            assert me.returncode == 0 and "sam" in me.stdout, f"`gateway me` printed: {me.stdout}{me.stderr}"

    def check_guardrails(self, node: int) -> None:
        cluster = self.cluster
        response = cluster.chat(node, "guarded", "chat", "redacted kim@example.com, allowed jo@partner.example")
        assert "kim@example.com" in response.expect(200).text, "the client did not get its own value back"
        prompts = {prompt for prompt in list(cluster.services.prompts) if "jo@partner.example" in prompt}
        assert len(prompts) == 1, f"the placeholder changed: {prompts}"
        assert "kim@example.com" not in prompts.pop(), "the provider received the email address"
        for text in ("project bluebird", "a forbidden topic"):
            cluster.chat(node, "guarded", "chat", text).expect(400)

    def check_stored_results(self, node: int) -> None:
        cluster = self.cluster
        replayed = cluster.chat(node, "probe", "chat", "once", Idempotency_Key="once").expect(200).body
        assert replayed == self.replayed, "the response for an idempotency key changed"
        for key, stored in self.responses.items():
            assert cluster.request(node, key, f"{RESPONSES}/{stored['id']}").json()["output"] == stored["output"], key
            follow_up = {"model": "chat", "input": "continue", "previous_response_id": stored["id"]}
            cluster.request(node, key, RESPONSES, follow_up).expect(200)
        file = cluster.request(node, "probe", f"/v1/files/{self.file_id}/content").expect(200).body
        assert file == self.file, "the uploaded file changed"
        results = cluster.request(node, "probe", self.results_path).expect(200).body
        assert results == self.results, "the batch results changed"
        explanation = json.dumps(cluster.read(node, f"/why?id={self.rejection_id}"))
        assert "exhausted" in explanation, f"the rejection is not explained: {explanation}"
