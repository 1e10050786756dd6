"""Creates the models, teams, users, API keys, limits and policies of the scenario."""

import random
import statistics
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import plan
import sso
from client import admin, bearer, call
from cluster import Cluster
from evidence import Caller, Evidence, Json, Limit, Setting, Team

# These teams use every feature, and try to read each other's data.
PRODUCT_TEAMS = ("search", "support", "legal")
OTHER_TEAMS = ("research", "metered", "platform", "labs", "retail", "wholesale")
# This user belongs to the teams `search` and `legal`.
SHARED_USER = "consultant"
# These budgets are never reached. They make the cluster keep counters that the checks can compare.
AMPLE = {"budget_total_nano_usd": 10**15, "budget_nano_usd": 10**15}
THRESHOLD_PERCENT = 50
TOKENS_PER_SECOND = 50
BURST_TOKENS = 500
MEAN_TOKENS = (int(statistics.mean(plan.INPUT_TOKENS)), int(statistics.mean(plan.OUTPUT_TOKENS)))
CHAT_COST = plan.cost("chat", *MEAN_TOKENS)


@dataclass
class Tenants:
    """The state that the workload, the probes and the faults share."""

    cluster: Cluster
    evidence: Evidence
    # The request headers of each team's viewers, such as `lead` and `lead console`.
    viewers: dict[str, dict[str, dict[str, str]]] = field(default_factory=dict)
    # The ID of each team's newest object of each type, such as `file`.
    objects: dict[str, dict[str, str]] = field(default_factory=dict)
    # The admin API path and the field that change each limit.
    limit_fields: dict[str, tuple[str, str]] = field(default_factory=dict)

    def name(self, team: str, role: str = "team") -> str:
        return f"{team}-{role}-{self.evidence.teams[team].canary}"

    def add(self, name: str, team: str, key: Json, is_limited: bool = False) -> str:
        self.evidence.callers[name] = Caller(name, team, key["key"], key["id"], key["user_id"], is_limited=is_limited)
        self.evidence.teams[team].ids.add(key["id"])
        return str(key["id"])

    def create_key(self, name: str, team: str, settings: Json, is_limited: bool = False) -> str:
        body = {"name": self.name(team, name), "team": self.evidence.teams[team].id} | AMPLE | settings
        return self.add(name, team, admin(self.cluster, "POST", "/keys", body), is_limited)

    def add_limit(self, limit: Limit, path: str = "", field_name: str = "") -> None:
        self.evidence.limits[limit.name] = limit
        if path:
            self.limit_fields[limit.name] = (path, field_name)


def plan_teams(tenants: Tenants, chance: random.Random) -> dict[str, list[str]]:
    """Chooses the canaries, and returns the groups of each user at the identity provider."""
    groups = {}
    for team in PRODUCT_TEAMS + OTHER_TEAMS:
        tenants.evidence.teams[team] = Team(team, "", "canary" + "".join(chance.choices("abcdef", k=10)))
        groups[tenants.name(team, "lead")] = [tenants.name(team), "leads"]
        for role in ("member", "visitor"):
            groups[tenants.name(team, role)] = [tenants.name(team)]
    return groups | {SHARED_USER: [tenants.name("search"), tenants.name("legal")]}


def create_all(tenants: Tenants, seconds: float, round_seconds: float) -> None:
    """Creates independent objects concurrently, because each change takes many round trips."""
    with ThreadPoolExecutor(4) as pool:
        steps = [pool.submit(create_models, tenants), pool.submit(create_guardrails, tenants)]
        steps += [pool.submit(create_team, tenants, team) for team in tenants.evidence.teams.values()]
        for step in steps:
            step.result()
        steps = [pool.submit(create_product_team, tenants, team) for team in PRODUCT_TEAMS]
        steps += [pool.submit(create_mcp_server, tenants, server) for server in plan.MCP_SERVERS]
        steps += [
            pool.submit(create, tenants) for create in (create_sso_callers, create_rate_limits, create_agent_keys)
        ]
        steps.append(pool.submit(create_budgets, tenants, seconds, round_seconds))
        for step in steps:
            step.result()


def create_models(tenants: Tenants) -> None:
    cluster = tenants.cluster
    models = cluster.folder / "models.toml"
    models.write_text(plan.models_file(f"https://127.0.0.1:{cluster.host.port('far-provider')}"))
    cluster.cli("config", "apply", models)
    for rule in (
        {"name": "save-budget", "budget_percent": THRESHOLD_PERCENT, "use_model": "chat-mini"},
        {"name": "cheap-tag", "tags": ["cheap"], "use_model": "chat-mini"},
        {"name": "provisioned-first", "prefer_targets": ["provisioned"]},
    ):
        admin(cluster, "PUT", "/routing-rules/chat", rule)


def create_guardrails(tenants: Tenants) -> None:
    cli = tenants.cluster.cli
    cli("guardrail", "set", "email", "redact")
    cli("guardrail", "set", "card", "redact")
    cli("guardrail", "set", "codename", "enforce", "--pattern", "ORCHID-[0-9]{6}", "--unreadable", "pass")


def create_team(tenants: Tenants, team: Team) -> None:
    team.id = admin(tenants.cluster, "POST", "/teams", {"name": tenants.name(team.name), "member_keys": 3} | AMPLE)[
        "id"
    ]
    team.ids.add(team.id)


def create_mcp_server(tenants: Tenants, server: str) -> None:
    cluster = tenants.cluster
    limits = {"price_usd": str(plan.TOOL_PRICE / 10**9)}
    admin(cluster, "POST", "/mcp-servers", {"name": server, "url": f"{cluster.url(server)}/mcp", "limits": limits})
    for team in (*PRODUCT_TEAMS, "platform"):
        admin(cluster, "POST", f"/mcp-servers/{server}/grant", {"subject": f"team:{tenants.name(team)}"})


def create_member_key(tenants: Tenants, name: str, team: str, is_limited: bool = False) -> tuple[str, str]:
    """Signs the team's member in and creates a personal key. Returns the session's secret and the user's ID."""
    session = sso.sign_in(tenants.cluster, tenants.name(team, "member"))
    key = call(tenants.cluster, session, "POST", "/api/v1/me/keys", {"name": tenants.name(team, "laptop")})
    tenants.add(name, team, key, is_limited)
    tenants.evidence.teams[team].ids.add(key["user_id"])
    return session, key["user_id"]


def create_product_team(tenants: Tenants, team: str) -> None:
    cluster = tenants.cluster
    lead = tenants.name(team, "lead")
    key_id = tenants.create_key(team, team, {})
    session, user_id = create_member_key(tenants, f"{team} member", team)
    admin(cluster, "PATCH", f"/users/{user_id}", AMPLE)
    tenants.objects[team] = {"team": tenants.evidence.teams[team].id, "key": key_id, "user": user_id}
    tenants.viewers[team] = {
        "app": bearer(tenants.evidence.callers[team].secret),
        "member": bearer(session),
        "lead": bearer(sso.sign_in(cluster, lead)),
        "member console": sso.sign_in_to_console(cluster, tenants.name(team, "member")),
        "lead console": sso.sign_in_to_console(cluster, lead),
    }
    admin(cluster, "PUT", f"/capture/policies/team:{tenants.name(team)}", {})
    admin(cluster, "PUT", f"/capture/readers/user:{lead}", {})
    admin(cluster, "PUT", f"/caches/team:{tenants.name(team)}", {"ttl_s": plan.RESPONSE_CACHE_SECONDS})


def create_sso_callers(tenants: Tenants) -> None:
    callers = tenants.evidence.callers
    token = sso.access_token(tenants.cluster, tenants.name("search", "token"), [tenants.name("search")])
    callers["search token"] = Caller("search token", "search", token)
    session = sso.sign_in(tenants.cluster, SHARED_USER)
    for team in ("search", "legal"):
        name = f"{team} {SHARED_USER}"
        callers[name] = Caller(name, team, session, headers={"X-Tokligence-Team": tenants.name(team)})


def create_rate_limits(tenants: Tenants) -> None:
    key = tenants.create_key("rate", "platform", {"rps": 2}, True)
    tenants.add_limit(
        Limit("key requests per second", "rate", "requests", [Setting(2)], ("rate",)), f"/keys/{key}", "rps"
    )
    key = tenants.create_key("concurrency", "platform", {"concurrency": 1}, True)
    limit = Limit("key concurrency", "concurrency", "requests", [Setting(1)], ("concurrency",))
    tenants.add_limit(limit, f"/keys/{key}", "concurrency")

    settings = {"tpm": 60 * TOKENS_PER_SECOND, "burst_tokens": BURST_TOKENS}
    admin(tenants.cluster, "PATCH", f"/teams/{tenants.evidence.teams['metered'].id}", settings)
    callers = ("tokens-a", "tokens-b")
    for name in callers:
        tenants.create_key(name, "metered", {}, True)
    tenants.add_limit(Limit("team tokens", "rate", "tokens", [Setting(TOKENS_PER_SECOND)], callers, burst=BURST_TOKENS))

    tenants.create_key("flood", "platform", {"priority": 9, "rps": 40}, True)
    slots = [Setting(plan.SCARCE_SLOTS)]
    tenants.add_limit(Limit("model concurrency", "concurrency", "requests", slots, targets=("scarce",)))
    rate = [Setting(plan.APPLIED[0][0])]
    tenants.add_limit(Limit("target requests", "rate", "requests", rate, targets=("provisioned",), diverts=True))


def create_budgets(tenants: Tenants, seconds: float, round_seconds: float) -> None:
    """Each of these callers sends one request per second. Limits that are raised cover a fifth of each round."""
    requests = int(round_seconds / 5)
    key = tenants.create_key("quota", "platform", {"requests_total": requests}, True)
    limit = Limit("key request quota", "total", "requests", [Setting(requests)], ("quota",))
    tenants.add_limit(limit, f"/keys/{key}", "requests_total")

    _, user = create_member_key(tenants, "user budget", "platform", True)
    admin(tenants.cluster, "PATCH", f"/users/{user}", {"budget_total_nano_usd": requests * CHAT_COST})
    limit = Limit("user budget", "total", "nano-USD", [Setting(requests * CHAT_COST)], ("user budget",))
    tenants.add_limit(limit, f"/users/{user}", "budget_total_nano_usd")

    # The team reaches its threshold after a fifth of the run, and its budget after three fifths.
    budget = int(0.4 * seconds) * CHAT_COST
    admin(
        tenants.cluster, "PATCH", f"/teams/{tenants.evidence.teams['research'].id}", {"budget_total_nano_usd": budget}
    )
    callers = ("team-budget",)
    tenants.create_key(callers[0], "research", {}, True)
    tenants.add_limit(Limit("team budget", "total", "nano-USD", [Setting(budget)], callers))
    threshold = [Setting(budget * THRESHOLD_PERCENT // 100)]
    targets = ("provisioned", "on-demand")
    tenants.add_limit(Limit("budget threshold", "total", "nano-USD", threshold, callers, targets, diverts=True))


def create_agent_keys(tenants: Tenants) -> None:
    for task, settings in (("file", {}), ("tools", {"session_budget_nano_usd": plan.SESSION_BUDGET})):
        tenants.create_key(f"agent-{task}", "platform", settings | ({"sessions_per_day": 10_000} if settings else {}))
        tenants.cluster.cli("guardrail", "coding-agent", "--key", tenants.name("platform", f"agent-{task}"))
    admin(tenants.cluster, "PUT", f"/capture/policies/key:{tenants.name('platform', 'agent-file')}", {})
