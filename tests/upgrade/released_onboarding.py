"""Sets up a parent team, an invitation, a budget request and SCIM users, and checks that a node serves them."""

import json

from cluster import Cluster
from deployment import NODES
from http_client import send
from issuer import SCIM_TOKEN


class Onboarding:
    """The objects that the previous release created, which every node has to return from then on."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.cli("team create division --requests-total 1")
        cluster.cli("team create squad --parent division")
        cluster.create_key("squad", "--team squad --budget-usd-total 5")
        cluster.chat(1, "squad", "chat").expect(200)
        invited = json.loads(cluster.cli("user invite invited@example.com --team squad --output json"))
        link = invited["invitations"][0]["url"]
        self.invitation = f"/api/v1/invitations/{link.rpartition('/')[2]}"
        wanted = {"scope": "key:squad", "amount_nano_usd": 2_000_000_000, "reason": "A deadline"}
        self.budget_request = cluster.request(1, "squad", "/api/v1/me/budget-requests", wanted).json()["id"]
        cluster.keys["directory"] = SCIM_TOKEN
        self.scim_user = self.provision(1, "dee")

    def provision(self, node: int, name: str) -> str:
        """Returns the path of a new SCIM user."""
        schemas = ["urn:ietf:params:scim:schemas:core:2.0:User"]
        user = {"schemas": schemas, "userName": f"{name}@example.com", "externalId": name, "active": True}
        return f"/scim/v2/Users/{self.cluster.request(node, 'directory', '/scim/v2/Users', user).json()['id']}"

    def check_node(self, node: int) -> None:
        cluster = self.cluster
        rejection = cluster.chat(node, "squad", "chat").expect(429).text
        assert "division" in rejection, f"the parent's quota did not cause the rejection: {rejection}"
        send(cluster.url(node) + self.invitation, "").expect(200)
        requests = {request["id"]: request["status"] for request in cluster.read(node, "/budget-requests")["requests"]}
        assert requests == {self.budget_request: "pending"}, f"the budget requests are {requests}"
        user = cluster.request(node, "directory", self.scim_user).json()
        assert user["externalId"] == "dee", f"the SCIM user is {user}"
        # Nodes of both builds have to read what this node writes.
        path = self.provision(node, f"joiner{len(cluster.read(node, '/users')['users'])}")
        for other in NODES:
            cluster.request(other, "directory", path).expect(200)
