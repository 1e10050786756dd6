"""Reads each team's data as the team itself, which shows that the probe works, and then as another team."""

import random
import string
import time
from urllib.parse import urlencode

from client import Response, any_node, send
from evidence import Probe
from sso import FORM
from tenants import PRODUCT_TEAMS, SHARED_USER, Tenants

ADMIN = "/api/v1/admin"
# A request appears in the log about a second after it completes.
LOG_DELAY_SECONDS = 2
CONTENT_FORM = "/console/content"
# The paths that show a team's data to each of its viewers. A field is the ID of one of the team's objects.
PATHS = {
    "app": (
        "/v1/files",
        "/v1/files/{file}",
        "/v1/files/{file}/content",
        "/v1/files/{batch_output}/content",
        "/v1/batches",
        "/v1/batches/{batch}",
        "/v1/responses/{response}",
        "/v1/responses/{response}/input_items",
        "/v1/conversations/{conversation}",
        "/v1/conversations/{conversation}/items",
        "/api/v1/me/logs/{request}",
        "/api/v1/me/why?id={request}",
    ),
    "member": ("/api/v1/me", "/api/v1/me/keys", "/api/v1/me/logs", "/api/v1/me/stats?by=tag"),
    "lead": (
        ADMIN + "/logs",
        ADMIN + "/logs/tail",
        ADMIN + "/logs?team={team}",
        ADMIN + "/logs?key={key}",
        ADMIN + "/logs?user={user}",
        ADMIN + "/logs/{request}",
        ADMIN + "/logs/{consultant_request}",
        ADMIN + "/why?id={request}",
        ADMIN + "/why?id={consultant_request}",
        ADMIN + "/capture/requests",
        ADMIN + "/capture/requests/{request}",
        ADMIN + "/capture/requests/{consultant_request}",
        ADMIN + "/capture/export?limit=10",
        ADMIN + "/capture/export?limit=10&team={team}",
        ADMIN + "/stats?by=key",
        ADMIN + "/stats?by=tag&team={team}",
        ADMIN + "/stats?by=tag&user=" + SHARED_USER,
        ADMIN + "/stats/limits?of=team:{team}",
        ADMIN + "/usage/summary?by=team,user,key,tag",
        ADMIN + "/usage/summary?by=tag&key={key}",
        ADMIN + "/usage/summary?by=tag&user=" + SHARED_USER,
        ADMIN + "/quotas/team:{team}",
        ADMIN + "/keys",
        ADMIN + "/keys/{key}",
        ADMIN + "/users",
        ADMIN + "/users/{user}",
        ADMIN + "/teams",
    ),
    "member console": ("/console/me",),
    "lead console": (
        "/console/logs",
        "/console/logs/{request}",
        "/console/files/requests.csv?range=15m&user={user}",
        CONTENT_FORM + "?{request}",
        "/console/usage?by=key",
        "/console/keys",
        "/console/keys/{key}",
        "/console/teams/{team}",
        "/console/users",
        "/console/users/{user}",
        "/console/search?q=canary",
    ),
}
SURFACES = [(role, path) for role, paths in PATHS.items() for path in paths]


def record_probe(
    tenants: Tenants,
    surface: str,
    viewer: str,
    role: str,
    owner: str,
    path: str,
    body: object = None,
    response: Response | None = None,
) -> None:
    """Sends a request unless there is a response already, and records which teams' data the response contains."""
    if response is None:
        headers = tenants.viewers[viewer][role]
        port = any_node(tenants.cluster)
        if path.startswith(CONTENT_FORM):
            body = urlencode({"id": path.split("?")[1]}).encode()
            headers = headers | FORM | {"Origin": f"http://127.0.0.1:{port}"}
        response = send(port, "POST" if body else "GET", path, headers, body)
    seen = {}
    for team in tenants.evidence.teams.values():
        # An error message can repeat an ID from the request.
        marks = [mark for mark in (team.canary, *team.ids) if mark not in path and mark in response.text]
        if marks:
            at = response.text.index(marks[0])
            seen[team.name] = "" if team.name == viewer else response.text[max(0, at - 200) : at + 100]
    # The explanation of a request need not name its team, but only that team may get it.
    if "request}" in surface and surface.startswith("/api/") and response.status == 200:
        seen.setdefault(owner, response.text[:300])
    tenants.evidence.probes.append(Probe(surface, viewer, owner, response.status, seen, f"{role}: {path}"))


def probe(tenants: Tenants, role: str, template: str, chance: random.Random) -> None:
    fields = {name for _, name, _, _ in string.Formatter().parse(template) if name}
    owners = [team for team in PRODUCT_TEAMS if fields <= tenants.objects[team].keys()]
    if not owners:
        return
    owner = chance.choice(owners)
    path = template.format_map(tenants.objects[owner])
    if any(name.endswith("request") for name in fields):
        time.sleep(LOG_DELAY_SECONDS)
    record_probe(tenants, template, owner, role, owner, path)
    # The same role in each other team, and one more role that uses the same type of credential.
    others = [team for team in PRODUCT_TEAMS if team != owner]
    similar = [other for other in PATHS if other != role and other.endswith("console") == role.endswith("console")]
    for viewer, viewer_role in (*((team, role) for team in others), (chance.choice(others), chance.choice(similar))):
        record_probe(tenants, template, viewer, viewer_role, owner, path)
