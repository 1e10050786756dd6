"""The ordinary administration that takes place between the faults, while the traffic continues."""

import random
import signal
import time

import plan
import sso
import workload
from client import admin, any_node, bearer, call, send
from departments import Departments
from evidence import Setting
from faults import Faults
from listed_model import ListedModel
from recorder import Recorder


class Administration(Faults):
    """Adds the methods that `faults.STEPS` names, and the SCIM and MCP steps of each round."""

    def __init__(self, recorder: Recorder, chance: random.Random, scale: float, seconds: float) -> None:
        super().__init__(recorder, chance, scale)
        self.departments = Departments(self.tenants, seconds)
        self.listed = ListedModel(recorder)
        self.undecided = ""

    def request_budget(self) -> str:
        """Returns the path that approves the request."""
        user = self.evidence.callers["invited"]
        body = {"scope": f"user:{user.user_id}", "amount_nano_usd": self.departments.budget, "reason": "Release"}
        request = call(self.cluster, user.secret, "POST", "/api/v1/me/budget-requests", body)
        return f"/api/v1/admin/budget-requests/{request['id']}/approve"

    def approve_budget(self) -> None:
        """The parent team's lead approves one request on every node, and leaves a second request undecided."""
        with self.recorded("approve_budget"):
            path = self.request_budget()
            response = send(any_node(self.cluster), "POST", path, self.tenants.viewers["search"]["lead"])
            self.evidence.observed["approval by a sibling team's lead"] = response.status
            started = time.monotonic()
            ports = [self.cluster.host.port(f"node{node}") for node in self.cluster.serving]
            statuses = [send(port, "POST", path, bearer(self.departments.head)).status for port in ports]
            self.evidence.observed["approvals by the parent team's lead"] = statuses
            raised = Setting(2 * self.departments.budget, started, time.monotonic())
            self.evidence.limits["invited user's budget, old month"].settings.append(raised)
            self.undecided = self.request_budget()

    def approve_too_late(self) -> None:
        with self.recorded("approve_too_late"):
            response = send(any_node(self.cluster), "POST", self.undecided, bearer(self.departments.head))
            self.evidence.observed["approval after the month end"] = response.status
            requests = admin(self.cluster, "GET", "/budget-requests")["requests"]
            self.evidence.observed["budget requests"] = [request["status"] for request in requests]

    def raise_budget(self) -> None:
        """Unlike an approved request, this change also applies to the next month."""
        value = 2 * self.departments.budget
        with self.recorded("raise_budget"):
            started = time.monotonic()
            admin(self.cluster, "PUT", "/quotas/team:sales", {"budget_nano_usd": value})
        self.evidence.limits["parent budget, old month"].settings.append(Setting(value, started, time.monotonic()))
        self.evidence.limits["parent budget, new month"].settings = [Setting(value)]

    def move_team(self) -> None:
        with self.recorded("move_team"):
            self.cluster.cli("team", "update", self.evidence.teams[plan.MOVED_TEAM].id, "--parent", plan.NEW_PARENT)

    def change_price(self) -> None:
        with self.recorded("change_price"):
            self.listed.change_price()

    def approve_price(self) -> None:
        with self.recorded("approve_price"):
            self.listed.approve_price()

    def move_alias(self) -> None:
        self.listed.announce_retirement()
        with self.recorded("move_alias"):
            self.cluster.cli("model", "alias", "set", "stable", "chat-mini")

    def retire_model(self) -> None:
        with self.recorded("retire_model"):
            self.cluster.cli("model", "delete", "listed", "--yes")
        time.sleep(plan.CHANGE_SECONDS)
        for model in ("listed", "stable"):
            self.listed.request_on_every_node(model)

    def work_on_every_node(self) -> None:
        for node in self.cluster.serving:
            workload.chat(self.recorder, "employee", "chat-mini", random.Random(node), node)
            workload.tool_call(self.recorder, "MCP client", random.Random(node), node)

    def deactivate(self) -> None:
        """The directory deactivates the employee, and then restores the account."""
        for kind, is_active in (("deactivate", False), ("reactivate", True)):
            with self.recorded(kind):
                self.departments.set_employee_active(is_active)
                time.sleep(plan.SCIM_SECONDS)
            self.work_on_every_node()

    def refresh_token(self) -> None:
        with self.recorded("refresh_token"):
            form = {"grant_type": "refresh_token", "refresh_token": self.departments.mcp_tokens["refresh_token"]}
            self.departments.mcp_tokens = sso.request_tokens(any_node(self.cluster), form)
            token = self.departments.mcp_tokens["access_token"]
            self.evidence.callers["MCP client"].secret = token
        response = send(any_node(self.cluster), "GET", "/v1/models", bearer(token))
        self.evidence.observed["MCP token outside MCP"] = response.status

    def replace_node(self) -> None:
        """Replaces the oldest node with an empty one, as docs/operations/add-remove-nodes.md describes."""
        cluster = self.cluster
        old = min(cluster.members)
        new = max(cluster.members) + 1
        with self.recorded("replace_node", old):
            cluster.add_node(new)
            cluster.members = [node for node in (*cluster.members, new) if node != old]
            cluster.serving = list(cluster.members)
            # The node must still charge this stream, although no client waits for it.
            workload.canceled_stream(self.recorder, "legal", self.chance, old)
            cluster.cli("cluster", "drain", old)
            cluster.cli("cluster", "remove", old, "--yes")
            cluster.host.kill(f"node{old}", signal.SIGTERM)
