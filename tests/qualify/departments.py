"""Creates the parent teams, their monthly budgets, and the users who join through SCIM or an invitation."""

from typing import Any

import plan
import sso
from client import admin, any_node, call, send
from evidence import Caller, Json, Limit, Setting
from tenants import AMPLE, MEAN_TOKENS, Tenants

SCIM_SCHEMAS = "urn:ietf:params:scim"
# At one request per second, a monthly budget lasts for this share of the run.
BUDGET_SHARE = 0.05


class Departments:
    """The head of `products` and the employee come from the directory. The head invites a user to the subteam `labs`."""

    def __init__(self, tenants: Tenants, seconds: float) -> None:
        self.tenants = tenants
        self.cluster = tenants.cluster
        self.evidence = tenants.evidence
        self.budget = int(BUDGET_SHARE * seconds) * plan.cost("chat-mini", *MEAN_TOKENS)
        self.create_tree()
        self.provision("head", ("products", "leads"))
        self.head = sso.sign_in(self.cluster, "head", "directory")
        self.invite()
        self.employee = self.provision(tenants.name("labs", "employee"), (tenants.name("labs"),))
        session = sso.sign_in(self.cluster, tenants.name("labs", "employee"), "directory")
        user = self.create_own_key("employee", session)
        self.mcp_tokens = sso.sign_in_mcp_client(self.cluster, session)
        self.evidence.callers["MCP client"] = Caller("MCP client", "labs", self.mcp_tokens["access_token"], user_id=user)

    def create_tree(self) -> None:
        for team, parent in plan.PARENTS.items():
            if team in self.evidence.teams:
                admin(self.cluster, "PATCH", f"/teams/{self.evidence.teams[team].id}", {"parent": parent})
            else:
                admin(self.cluster, "POST", "/teams", {"name": team, "parent": parent} | AMPLE)
        # The team `labs` has no grant of its own.
        for server in plan.MCP_SERVERS:
            admin(self.cluster, "POST", f"/mcp-servers/{server}/grant", {"subject": "team:products"})
        admin(self.cluster, "PATCH", "/teams/sales", {"budget_nano_usd": self.budget})
        subteams = ("retail", "wholesale")
        for team in subteams:
            self.tenants.create_key(team, team, {}, True)
        self.add_monthly_budget("parent budget", subteams)

    def add_monthly_budget(self, name: str, callers: tuple[str, ...]) -> None:
        for month in ("old", "new"):
            settings = [Setting(self.budget)]
            self.tenants.add_limit(Limit(f"{name}, {month} month", "total", "nano-USD", settings, callers, month=month))

    def scim(self, method: str, path: str, schema: str, body: Json) -> Any:
        body = {"schemas": [f"{SCIM_SCHEMAS}:{schema}"]} | body
        return call(self.cluster, self.cluster.scim_token, method, f"/scim/v2{path}", body)

    def provision(self, name: str, groups: tuple[str, ...]) -> str:
        """Creates a user and the user's groups, and returns the user's SCIM ID."""
        body = {"userName": name, "externalId": name, "emails": [{"value": f"{name}@example.com"}], "active": True}
        user = self.scim("POST", "/Users", "schemas:core:2.0:User", body)["id"]
        for group in groups:
            self.scim("POST", "/Groups", "schemas:core:2.0:Group", {"displayName": group, "members": [{"value": user}]})
        return str(user)

    def set_employee_active(self, is_active: bool) -> None:
        operations = [{"op": "replace", "path": "active", "value": is_active}]
        self.scim("PATCH", f"/Users/{self.employee}", "api:messages:2.0:PatchOp", {"Operations": operations})

    def invite(self) -> None:
        """Only the invitation sets the user's budget, so the budget holds only if the sign-in finds that account."""
        name = self.tenants.name("labs", "member")
        body = {"users": [f"{name}@example.com"], "team": self.tenants.name("labs"), "budget_nano_usd": self.budget}
        link = call(self.cluster, self.head, "POST", "/api/v1/admin/invitations", body)["invitations"][0]["url"]
        path = f"/api/v1/invitations/{link.split('/')[-1]}"
        self.evidence.observed["unused invitation"] = send(any_node(self.cluster), "GET", path, {}).status
        self.create_own_key("invited", sso.sign_in(self.cluster, name), True)
        self.evidence.observed["used invitation"] = send(any_node(self.cluster), "GET", path, {}).status
        self.add_monthly_budget("invited user's budget", ("invited",))

    def create_own_key(self, caller: str, session: str, is_limited: bool = False) -> str:
        """Returns the user's ID."""
        key = call(self.cluster, session, "POST", "/api/v1/me/keys", {"name": self.tenants.name("labs", caller)})
        self.tenants.add(caller, "labs", key, is_limited)
        return str(key["user_id"])
