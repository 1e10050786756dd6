"""Reads everything that an admin can see, and finds what is missing or different in a later reading."""

import re
from collections.abc import Iterator
from typing import Any

from cluster import Cluster

State = dict[str, Any]

# What a cluster backup contains.
SETTINGS = [
    *("/keys?revoked=true", "/users", "/teams", "/profiles", "/prices", "/models", "/pools", "/circuits/closed"),
    *("/target-keys", "/time-rules", "/firewall", "/caches", "/replicas", "/config/history"),
    # The counters of the key, user and team that send no requests after the setup.
    *("/quotas/key:idle", "/quotas/user:ann", "/quotas/team:lab", "/quotas/key:exhausted", "/sessions?key=idle"),
    "/extras",
]
# What only the database contains.
HISTORY = ["/usage?format=json", "/usage/summary?by=team,model,tag&team=lab", "/usage/corrections"]
# Fields that report the current load, the current time or the node that responds.
VOLATILE = {"usage", "last_used_on", "resets_at", "in_force", "next", "next_at", "own_share", "nodes", "wanted"}
# The paths of values that are expected to change.
EXPECTED_CHANGES = re.compile(
    r"""
    caches\[\w+\]\.(answers|bytes)$             # The response cache starts empty after a restore.
    | keys\[budgeted\]\.(version|updated_at|budget_total_nano_usd)$   # The test raises this budget.
    | /(models|firewall)\.version$              # The test adds models and guardrail overrides.
    | replicas\[1\]\.ended$                     # This is a count of requests.
    | firewall\.rules\[[^]]+\]\.title$          # This field was never stored, and `description` replaces it.
    """,
    re.VERBOSE,
)
# The first of these fields that a list entry has identifies the entry.
IDENTIFIERS = ("id", "request_id", "scope", "name", "target", "quota", "model")


def read(cluster: Cluster, node: int, paths: list[str]) -> State:
    return {path: cluster.read(node, path) for path in paths}


def with_reservations_charged(quota: dict[str, Any]) -> dict[str, Any]:
    return quota | {"used": quota["used"] + quota["pending"], "pending": 0}


def is_raised_version(difference: str) -> bool:
    versions = re.search(r"\.version is (\d+) instead of (\d+)$", difference)
    return versions is not None and int(versions[1]) > int(versions[2])


def differences(before: Any, after: Any, path: str = "") -> Iterator[str]:
    """Yields every value of `before` that `after` lacks. `after` can have more fields and more list entries."""
    if EXPECTED_CHANGES.search(path):
        return
    if isinstance(before, dict) and isinstance(after, dict):
        # A quota's counters reset when its window ends.
        has_reset = before.get("window") != after.get("window")
        ignored = VOLATILE | ({"window", "used", "used_before", "left", "pending"} if has_reset else set())
        if before.get("pending") and not has_reset:
            # A restore can charge the reservations of requests that were running on a lost node.
            before = with_reservations_charged(before)
            after = with_reservations_charged(after)
        for name in before.keys() - ignored:
            yield from differences(before[name], after.get(name, "(missing)"), f"{path}.{name}")
    elif isinstance(before, list) and isinstance(after, list) and all(isinstance(entry, dict) for entry in before):
        for entry in before:
            field = next((name for name in IDENTIFIERS if name in entry), "")
            label = f"{path}[{entry.get('name') or entry.get(field, '')}]"
            matches = [other for other in after if isinstance(other, dict) and other.get(field) == entry.get(field)]
            candidates = [list(differences(entry, other, label)) for other in matches]
            yield from min(candidates, key=len, default=[f"{label} is missing"])
    elif before != after:
        yield f"{path} is {after!r:.200} instead of {before!r:.200}"
