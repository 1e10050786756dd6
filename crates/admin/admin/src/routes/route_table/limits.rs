//! The routes for model limits, quotas, sessions, schedules, replicas, batches and response caches.

use crate::routes::route::{Kind, Route, route};
use crate::routes::{batches, caches, pools, quota_increases, quotas, replicas, sessions, time_rules};
use axum::routing::{delete, get, post, put};
use ledger::model::QuotaKind;
use store::identity::quota_name;

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Signed, Text, Texts, Whole};
    const POOL_FIELDS: [(&str, Kind); 13] = [
        ("version", Whole),
        ("tokens_per_sec", Whole),
        ("tokens_per_min", Whole),
        ("rps", Whole),
        ("rpm", Whole),
        ("concurrent", Whole),
        ("context", Whole),
        ("burst_tokens", Whole),
        ("burst_requests", Whole),
        ("input_tokens_per_min", Whole),
        ("output_tokens_per_min", Whole),
        ("degraded_mode", Text),
        ("keep", Flag),
    ];
    let quotas = QuotaKind::ALL.map(|kind| (quota_name(kind), Whole));
    let version = ("version", Whole);
    let keep = ("keep", Flag);
    vec![
        route("get", "/pools", "List the limits of all models", get(pools::list)).query(&[("stale", Flag)]),
        route("get", "/pools/{*model}", "Get a model's limits", get(pools::show)).query(&[("stale", Flag)]),
        route("put", "/pools/{*model}", "Update a model's limits", put(pools::set))
            .body(&POOL_FIELDS)
            .audit_as("pool.set"),
        route("delete", "/pools/{*model}", "Delete a model's limits", delete(pools::remove)).audit_as("pool.remove"),
        route("get", "/quotas", "List the keys, users and teams that have quota usage", get(quotas::list))
            .for_finance()
            .query(&[("after", Text), ("near", Whole)]),
        route("get", "/quotas/{scope}", "Get the quotas and budgets of a key, user or team", get(quotas::show))
            .for_lead_and_finance(),
        route("get", "/extras", "List temporary quota increases", get(quota_increases::list)).for_finance(),
        route("put", "/quotas/{scope}/extra", "Increase a quota temporarily", put(quota_increases::grant))
            .for_lead()
            .body(&[("quota", Text), ("amount", Whole), ("until", Text), ("on_top", Flag)])
            .self_audited(),
        route("put", "/quotas/{scope}", "Set quotas and budgets (omitted fields stay unchanged)", put(quotas::set))
            .for_lead()
            .body(
                &[&quotas[..], &[("soft_quotas", Texts), ("time_zone", Text), ("models", Texts), version, keep]]
                    .concat(),
            )
            .self_audited(),
        route("post", "/quotas/{scope}/adjust", "Adjust the recorded usage of a quota", post(quotas::adjust))
            .body(&[("quota", Text), ("delta", Signed)])
            .self_audited(),
        route("get", "/sessions", "List agent sessions and their usage", get(sessions::list))
            .query(&[("key", Text), ("after", Text)]),
        route("get", "/sessions/{*session}", "Get a session by ID or name", get(sessions::show))
            .query(&[("key", Text)]),
        route("put", "/sessions/{*session}", "Extend a session with more tokens or budget", put(sessions::extend))
            .query(&[("key", Text)])
            .body(&[("tokens", Whole), ("budget_nano_usd", Whole)])
            .audit_as("session.extend"),
        route(
            "delete",
            "/sessions/{*session}",
            "Stop a session and reject its future requests",
            delete(sessions::stop),
        )
        .query(&[("key", Text)])
        .audit_as("session.stop"),
        route("get", "/replicas", "List the replicas of all models", get(replicas::list)),
        route("get", "/replicas/{*model}", "Get a model's replicas, shares and bookings", get(replicas::show)),
        route(
            "put",
            "/guarantees/{*model}",
            "Reserve a share of a model's capacity for a team",
            put(replicas::guarantee),
        )
        .body(&[("team", Text), ("percent", Whole), ("from", Text), ("until", Text)])
        .audit_as("guarantee.set"),
        route("get", "/batches", "List batches for all API keys, newest first", get(batches::list))
            .query(&[("after", Text)]),
        route("delete", "/batches/{batch}", "Cancel a batch", delete(batches::cancel)).audit_as("batch.cancel"),
        route("get", "/caches", "List the keys and teams that have response caching enabled", get(caches::list)),
        route(
            "put",
            "/caches/{scope}",
            "Enable or update response caching for a key or team (clears its cache)",
            put(caches::set),
        )
        .body(&[("ttl_s", Whole), ("price_percent", Whole), ("models", Texts)])
        .audit_as("cache.set"),
        route("delete", "/caches/{scope}", "Disable response caching for a key or team", delete(caches::remove))
            .audit_as("cache.remove"),
        route("delete", "/caches/{scope}/answers", "Clear a response cache", delete(caches::clear))
            .audit_as("cache.clear"),
        route("get", "/time-rules", "List schedules and show which ones are active", get(time_rules::list)),
        route("get", "/time-rules/{rule}", "Get a schedule", get(time_rules::show)),
        route(
            "put",
            "/time-rules/{rule}",
            "Create or update a schedule (omitted fields stay unchanged)",
            put(time_rules::set),
        )
        .body(&[("days", Texts), ("from", Text), ("to", Text), ("time_zone", Text), ("set", Objects)])
        .audit_as("time_rule.set"),
        route("delete", "/time-rules/{rule}", "Delete a schedule", delete(time_rules::remove))
            .audit_as("time_rule.remove"),
    ]
}
