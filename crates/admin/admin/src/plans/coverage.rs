//! Classifies everything that the admin API can change as an exported setting, a secret or runtime state.
//!
//! A test fails if a route that changes something is in none of these lists. The header of an export is generated from
//! them, so it always states what is missing.

/// The secrets and runtime state that an export omits, each with the routes that change it.
const NOT_EXPORTED: [(&str, &[&str]); 14] = [
    ("the secrets of API keys", &["post /keys/{key}/rotate"]),
    (
        "guardrail word lists, and the provider API keys, URL credentials and alert secrets that are not references",
        &["put /target-keys/{*target}", "delete /target-keys/{*target}", "post /providers/discover"],
    ),
    (
        "the marketplace account, with its agreement and offers",
        &[
            "post /marketplace/account",
            "post /marketplace/account/key",
            "put /marketplace/agreement",
            "put /marketplace/pools/{*pool}",
            "delete /marketplace/pools/{*pool}",
        ],
    ),
    (
        "end users, and the sessions, account links and additional teams that come from SSO",
        &["post /users/{user}/unlink"],
    ),
    ("temporary quota increases, and limits that override a schedule with `keep`", &["put /quotas/{scope}/extra"]),
    (
        "recorded usage, past prices, closed months and the state of imports",
        &[
            "post /quotas/{scope}/adjust",
            "put /spent-elsewhere",
            "put /used-elsewhere",
            "put /import-baselines/{source}",
            "put /usage/closed",
            "post /damage",
        ],
    ),
    ("a separate `degraded_mode` for one target of an exported model. The model's mode applies instead", &[]),
    (
        "the personal tokens and accepted tool definitions of MCP servers, and their secrets that are not references",
        &["post /mcp-servers/{server}/accept"],
    ),
    ("updates of the provider catalog", &["post /catalog/update", "post /catalog/approve", "post /catalog/rollback"]),
    (
        "invitations and budget requests",
        &[
            "post /invitations",
            "delete /invitations/{user}",
            "post /budget-requests/{request}/approve",
            "post /budget-requests/{request}/decline",
        ],
    ),
    ("agent sessions", &["put /sessions/{*session}", "delete /sessions/{*session}"]),
    ("batches and cached responses", &["delete /batches/{batch}", "delete /caches/{scope}/answers"]),
    (
        "the state of circuit breakers",
        &["put /circuits/{*target}", "post /models/{*model}", "post /model-checks/{*model}"],
    ),
    (
        "the nodes of the cluster and their configuration files",
        &[
            "post /cluster/members",
            "delete /cluster/members/{id}",
            "post /cluster/members/{id}/promote",
            "put /cluster/members/{id}/drain",
            "delete /cluster/members/{id}/drain",
            "post /cluster/members/{id}/fence",
            "post /cluster/upgrade",
            "post /cluster/leader",
        ],
    ),
];

/// Returns descriptions of what an export omits.
pub(super) fn not_included() -> Vec<String> {
    NOT_EXPORTED.iter().map(|(description, _)| (*description).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::route::AuditRule;
    use crate::router::route_table;
    use std::collections::BTreeSet;

    /// The routes whose changes appear in an export.
    const EXPORTED: &[&str] = &[
        "post /keys",
        "patch /keys/{key}",
        "delete /keys/{key}",
        "put /profiles/{profile}",
        "delete /profiles/{profile}",
        "put /people",
        "post /teams",
        "patch /teams/{team}",
        "delete /teams/{team}",
        "post /users",
        "put /users",
        "patch /users/{user}",
        "delete /users/{user}",
        "post /users/{user}/forget",
        "put /marketplace/access/{scope}",
        "put /firewall/rules/{rule}",
        "delete /firewall/rules/{rule}",
        "put /firewall/settings",
        "post /firewall/undo",
        "put /caches/{scope}",
        "delete /caches/{scope}",
        "put /capture/policies/{scope}",
        "delete /capture/policies/{scope}",
        "put /capture/readers/{scope}",
        "delete /capture/readers/{scope}",
        "put /pools/{*model}",
        "delete /pools/{*model}",
        "put /quotas/{scope}",
        "put /guarantees/{*model}",
        "put /time-rules/{rule}",
        "delete /time-rules/{rule}",
        "put /alert-destinations/{destination}",
        "delete /alert-destinations/{destination}",
        "put /alert-rules/{rule}",
        "delete /alert-rules/{rule}",
        "post /mcp-servers",
        "patch /mcp-servers/{server}",
        "delete /mcp-servers/{server}",
        "post /mcp-servers/{server}/grant",
        "post /mcp-servers/{server}/revoke",
        "put /routing-rules/{*model}",
        "delete /routing-rules/{*model}",
        "put /aliases/{*alias}",
        "delete /aliases/{*alias}",
        "put /config",
        "post /config/rollback",
        "put /config/settings",
        "post /config/settings/rollback",
        "put /models/{*model}",
        "delete /models/{*model}",
        "post /providers/models",
        "put /builtin-prices",
        "put /prices",
        "post /price-updates",
        "put /prices/{*model}",
        "delete /prices/{*model}",
    ];

    #[test]
    fn every_route_that_changes_something_is_exported_or_explicitly_omitted() {
        let routes = route_table::routes();
        let changing = routes.iter().filter(|route| route.method != "get" && route.audit != AuditRule::Never);
        let changing: BTreeSet<String> = changing.map(|route| format!("{} {}", route.method, route.path)).collect();
        let omitted = NOT_EXPORTED.iter().flat_map(|(_, routes)| *routes);
        let classified: BTreeSet<String> = EXPORTED.iter().chain(omitted).map(|route| (*route).to_owned()).collect();
        assert_eq!(changing.symmetric_difference(&classified).collect::<Vec<_>>(), [""; 0]);
    }
}
