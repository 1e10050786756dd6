//! The routes for model limits, quotas, sessions, schedules, replicas, batches and response caches.

use crate::routes::route::{Kind, Route, route, serve};
use crate::routes::{batches, caches, pools, quota_increases, quotas, replicas, sessions, time_rules};
use admin_api::limits as api;
use axum::routing::{delete, get, put};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Objects, Text, Texts, Whole};
    vec![
        serve(api::pools::LIST, pools::list),
        serve(api::pools::GET, pools::show),
        serve(api::pools::UPDATE, pools::set).audit_as("pool.set"),
        serve(api::pools::DELETE, pools::remove).audit_as("pool.remove"),
        serve(api::quotas::LIST, quotas::list).for_finance(),
        serve(api::quotas::GET, quotas::show).for_lead_and_finance(),
        serve(api::quotas::LIST_INCREASES, quota_increases::list).for_finance(),
        serve(api::quotas::INCREASE, quota_increases::grant).for_lead().self_audited(),
        serve(api::quotas::SET, quotas::set).for_lead().self_audited(),
        serve(api::quotas::ADJUST, quotas::adjust).self_audited(),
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
