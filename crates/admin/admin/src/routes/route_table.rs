//! The admin API's part of the route table. The OpenAPI document is generated from it, and [`super::all_routes`] adds the other routes.

use super::owners::{Teams, Users};
use super::route::{Kind, Route, route};
use super::{
    advice, alerts, batches, builtin_prices, caches, cluster_routes, config, corrections, database, doctor, events,
    explain_request, external_spend, firewall, firewall_stats, invoices, keys, limit_impact, models, owners, pools,
    preview, price_import, price_updates, prices, profiles, quota_increases, quotas, replicas, routing, sessions,
    target_keys, time_rules, usage,
};
use axum::routing::{delete, get, patch, post, put};
use gateway_config::prices::OPTIONAL_PRICES;
use ledger::model::QuotaKind;
use store::identity::quota_name;

/// Returns the admin API's routes.
pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Signed, Table, Text, Texts, Whole};
    const KEY_FIELDS: [(&str, Kind); 16] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("people_by", Text),
        ("people_profile", Text),
        ("tier", Text),
        ("priority", Whole),
        ("priority_ceiling", Whole),
        ("user", Text),
        ("team", Text),
        ("scopes", Texts),
        ("models", Texts),
        ("tag", Text),
        ("expires_in_s", Whole),
        ("expires_on", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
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
    const PERIOD_FIELDS: [(&str, Kind); 4] = [("from", Text), ("to", Text), ("month", Text), ("through", Text)];
    let price = [
        ("dry_run", Flag),
        ("input_nano_usd_per_1k", Whole),
        ("output_nano_usd_per_1k", Whole),
        ("cached_input_nano_usd_per_1k", Whole),
        ("cache_write_nano_usd_per_1k", Whole),
        ("cache_write_1h_nano_usd_per_1k", Whole),
        ("free", Flag),
        ("rates", Objects),
        ("images", Objects),
        ("from", Text),
    ];
    let price: Vec<_> = price.into_iter().chain(OPTIONAL_PRICES.iter().map(|field| (field.name, Whole))).collect();
    const RULE_FIELDS: [(&str, Kind); 25] = [
        ("for", Text),
        ("mode", Text),
        ("pattern", Text),
        ("longest", Whole),
        ("words", Texts),
        ("guardrail", Text),
        ("presidio", Text),
        ("names", Text),
        ("prompt_shields", Text),
        ("bedrock_guardrail", Text),
        ("openai_moderation", Text),
        ("guardrail_version", Text),
        ("service_url", Text),
        ("new_characters_max", Whole),
        ("beyond", Text),
        ("service_key", Text),
        ("deadline_ms", Whole),
        ("send_identity", Flag),
        ("language", Text),
        ("entities", Texts),
        ("score_percent_min", Whole),
        ("near", Texts),
        ("allow", Texts),
        ("looks_at", Text),
        ("unreadable", Text),
    ];
    const USER_FIELDS: [(&str, Kind); 7] = [
        ("name", Text),
        ("email", Text),
        ("role", Text),
        ("team", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
    ];
    const TEAM_FIELDS: [(&str, Kind); 10] = [
        ("allowed_ips", Texts),
        ("name", Text),
        ("tag", Text),
        ("profile", Text),
        ("suspended", Flag),
        ("member_profile", Text),
        ("member_models", Texts),
        ("member_priority", Whole),
        ("member_keys", Whole),
        ("regions", Texts),
    ];
    const TIME_FIELDS: [(&str, Kind); 3] = [("last_s", Whole), ("from", Text), ("to", Text)];
    let damaged = [&TIME_FIELDS[..], &[("limit", Text), ("key", Text)]].concat();
    let version = ("version", Whole);
    let keep = ("keep", Flag);
    let mut routes = vec![
        route("get", "/keys", "List API keys", get(keys::list)).for_lead().query(&[
            ("revoked", Flag),
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/keys", "Create an API key (the secret is returned only once)", post(keys::create))
            .for_lead()
            .body(&KEY_FIELDS)
            .limits()
            .self_audited(),
        route("get", "/keys/{key}", "Get an API key", get(keys::show)).for_lead(),
        route("patch", "/keys/{key}", "Update an API key", patch(keys::update))
            .for_lead()
            .body(&[&KEY_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route("delete", "/keys/{key}", "Permanently revoke an API key", delete(keys::revoke)).for_lead().self_audited(),
        route(
            "post",
            "/keys/{key}/rotate",
            "Rotate an API key (the old secret stays valid for a grace period)",
            post(keys::rotate),
        )
        .for_lead()
        .body(&[("overlap_s", Whole)])
        .self_audited(),
        route("get", "/users", "List users", get(owners::list::<Users>)).for_lead().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/users", "Create a user", post(owners::create::<Users>))
            .for_lead()
            .body(&USER_FIELDS)
            .limits()
            .self_audited(),
        route("put", "/users", "Create multiple users in one transaction", put(owners::import_users))
            .body(&[("users", Objects), ("dry_run", Flag)])
            .self_audited(),
        route("get", "/users/{user}", "Get a user", get(owners::show::<Users>)).for_lead(),
        route("patch", "/users/{user}", "Update a user", patch(owners::update::<Users>))
            .for_lead()
            .body(&[&USER_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route(
            "delete",
            "/users/{user}",
            "Permanently delete a user and revoke their API keys",
            delete(owners::remove::<Users>),
        )
        .for_lead()
        .self_audited(),
        route(
            "get",
            "/users/{user}/keys",
            "List the API keys that deleting a user would revoke or keep",
            get(owners::list_keys),
        )
        .for_lead(),
        route(
            "post",
            "/users/{user}/forget",
            "Delete a user and erase their name from all records",
            post(owners::erase),
        )
        .root_only()
        .self_audited(),
        route(
            "post",
            "/users/{user}/unlink",
            "Unlink a user from their identity provider account",
            post(owners::unlink),
        )
        .root_only()
        .self_audited(),
        route("get", "/teams", "List teams", get(owners::list::<Teams>)).for_lead_and_finance().query(&[
            ("after", Text),
            ("find", Text),
            ("used", Flag),
        ]),
        route("post", "/teams", "Create a team", post(owners::create::<Teams>))
            .body(&TEAM_FIELDS)
            .limits()
            .self_audited(),
        route("get", "/teams/{team}", "Get a team", get(owners::show::<Teams>)).for_lead_and_finance(),
        route("patch", "/teams/{team}", "Update a team", patch(owners::update::<Teams>))
            .body(&[&TEAM_FIELDS[..], &[version, keep]].concat())
            .limits()
            .self_audited(),
        route(
            "delete",
            "/teams/{team}",
            "Permanently delete a team and revoke its API keys",
            delete(owners::remove::<Teams>),
        )
        .root_only()
        .self_audited(),
        route(
            "put",
            "/people",
            "Sync users, teams and API keys from a spreadsheet or another gateway",
            put(owners::sync),
        )
        .body(&[
            ("from", Text),
            ("teams", Objects),
            ("users", Objects),
            ("keys", Objects),
            ("suspend_missing", Flag),
            ("dry_run", Flag),
        ])
        .self_audited(),
        route(
            "put",
            "/spent-elsewhere",
            "Count spend from another gateway toward budgets",
            put(external_spend::record_spend),
        )
        .body(&[("rows", Objects)])
        .root_only()
        .self_audited(),
        route(
            "put",
            "/used-elsewhere",
            "Import usage history from another gateway into reports",
            put(external_spend::import_usage),
        )
        .body(&[("from", Text), ("rows", Objects)])
        .root_only()
        .audit_as("usage.elsewhere"),
        route(
            "get",
            "/profiles",
            "List limit profiles and how many keys, users and teams use each",
            get(profiles::list),
        )
        .for_lead(),
        route("put", "/profiles/{profile}", "Create or update a limit profile", put(profiles::set))
            .body(&[("allowed_ips", Texts)])
            .limits()
            .self_audited(),
        route("delete", "/profiles/{profile}", "Delete an unused limit profile", delete(profiles::remove))
            .self_audited(),
        route("get", "/database", "Show which database each node uses", get(database::show)),
        route("get", "/audit", "List audit log entries, newest first", get(owners::audit)).query(&[("before", Whole)]),
        route("get", "/usage", "List or export usage records", get(usage::rows)).for_finance().query(
            &[
                &PERIOD_FIELDS[..],
                &[
                    ("after", Text),
                    ("limit", Whole),
                    ("format", Text),
                    ("latest", Flag),
                    ("key", Text),
                    ("model", Text),
                ],
            ]
            .concat(),
        ),
        route(
            "get",
            "/usage/summary",
            "Summarize usage by key, user, team, model, provider, tag, session, day or month",
            get(usage::summary),
        )
        .for_lead_and_finance()
        .query(
            &[
                &PERIOD_FIELDS[..],
                &[
                    ("by", Text),
                    ("format", Text),
                    ("key", Text),
                    ("user", Text),
                    ("team", Text),
                    ("model", Text),
                    ("provider", Text),
                    ("tag", Text),
                    ("top", Whole),
                ],
            ]
            .concat(),
        ),
        route("get", "/usage/verify", "Check usage records against the cluster's quota counters", get(usage::verify))
            .for_finance(),
        route("get", "/usage/corrections", "List price corrections and closed months", get(corrections::list))
            .for_finance(),
        route("put", "/usage/closed", "Permanently close a month and all earlier months", put(corrections::close))
            .for_finance()
            .body(&[("month", Text)])
            .audit_as("usage.close"),
        route("post", "/usage/reconcile", "Compare a provider's invoice with recorded usage", post(invoices::compare))
            .for_finance()
            .body(&[("vendor", Text), ("providers", Texts), ("time_zone", Text), ("lines", Objects)])
            .read_only(),
        route("get", "/usage/{request}", "Get the usage records for a request ID", get(usage::list_attempts)),
        route("get", "/firewall/stats", "Get guardrail match counts by rule and mode", get(firewall_stats::stats))
            .query(&[("since", Text), ("until", Text), ("by", Text)]),
        route("get", "/models", "List models and where each one is defined", get(models::list)),
        route("get", "/models/{*model}", "Get a model, without its provider API keys", get(models::show)),
        route("put", "/models/{*model}", "Create or update a model", put(models::set))
            .body(&[
                ("new", Flag),
                ("over_file", Flag),
                ("untested", Flag),
                ("set", Table),
                ("target", Table),
                ("without_target", Text),
                version,
            ])
            .root_only()
            .redact_body()
            .self_audited(),
        route("post", "/models/{*model}", "Send test requests to each target of a model", post(models::test))
            .self_audited(),
        route(
            "delete",
            "/models/{*model}",
            "Delete a model that was created through the admin API",
            delete(models::remove),
        )
        .root_only()
        .self_audited(),
        route("put", "/aliases/{*alias}", "Create or update a model alias", put(models::set_alias))
            .body(&[("model", Text), ("over_file", Flag)])
            .self_audited(),
        route(
            "delete",
            "/aliases/{*alias}",
            "Delete a model alias that was created through the admin API",
            delete(models::remove_alias),
        )
        .self_audited(),
        route(
            "get",
            "/config",
            "Export the models and aliases that were created through the admin API, without secrets",
            get(config::export),
        )
        .query(&[("omitted_keys", Flag)]),
        route("get", "/config/history", "List changes to models and aliases, newest first", get(config::history)),
        route(
            "put",
            "/config",
            "Replace all models and aliases that were created through the admin API in one transaction",
            put(config::apply),
        )
        .body(&[("models", Table), ("aliases", Table), ("dry_run", Flag), version])
        .root_only()
        .redact_body()
        .self_audited(),
        route("post", "/config/rollback", "Roll back models and aliases to an earlier version", post(config::rollback))
            .body(&[("to", Whole), ("dry_run", Flag)])
            .root_only()
            .self_audited(),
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
        route("get", "/prices", "List model prices", get(prices::list)).for_finance(),
        route("put", "/prices", "Import prices from a catalog, keeping manually set prices", put(price_import::import))
            .body(&[("prices", Objects), ("replace", Flag), ("dry_run", Flag)])
            .self_audited(),
        route("put", "/prices/{*model}", "Set a model's price", put(prices::set)).body(&price).self_audited(),
        route("delete", "/prices/{*model}", "Delete a model's prices", delete(prices::remove)).self_audited(),
        route("get", "/builtin-prices", "Show whether built-in list prices are enabled", get(builtin_prices::show))
            .for_finance(),
        route("put", "/builtin-prices", "Enable or disable built-in list prices", put(builtin_prices::set))
            .body(&[("enabled", Flag)])
            .self_audited(),
        route(
            "post",
            "/price-updates",
            "Update prices from the configured catalog now",
            post(price_updates::update_now),
        )
        .body(&[("accept", Flag)])
        .self_audited(),
        route("get", "/circuits", "List the circuit breakers of all targets", get(routing::list)),
        route("get", "/circuits/{*target}", "Get a target's circuit breaker", get(routing::show)),
        route("put", "/circuits/{*target}", "Open or close a circuit breaker manually", put(routing::set))
            .body(&[("state", Text)])
            .audit_as("circuit.set"),
        route(
            "get",
            "/target-keys",
            "List provider API key overrides and their status on each node",
            get(target_keys::list),
        ),
        route(
            "put",
            "/target-keys/{*target}",
            "Replace a target's provider API key on all nodes",
            put(target_keys::set),
        )
        .body(&[("key", Text), ("only", Flag), ("untested", Flag)])
        .root_only()
        .redact_body()
        .audit_as("target_key.set"),
        route(
            "delete",
            "/target-keys/{*target}",
            "Revert to the provider API key in the configuration file",
            delete(target_keys::unset),
        )
        .query(&[("only", Flag), ("untested", Flag)])
        .root_only()
        .audit_as("target_key.unset"),
        route("get", "/firewall", "List guardrails and their status on each node", get(firewall::list)),
        route(
            "put",
            "/firewall/rules/{rule}",
            "Create or update a guardrail (omitted fields stay unchanged)",
            put(firewall::set),
        )
        .body(&[&RULE_FIELDS[..], &[version]].concat())
        .self_audited(),
        route(
            "delete",
            "/firewall/rules/{rule}",
            "Delete a custom guardrail, or reset a built-in one",
            delete(firewall::remove),
        )
        .self_audited(),
        route("put", "/firewall/settings", "Update the settings that apply to all guardrails", put(firewall::settings))
            .body(&[
                ("unreadable", Text),
                ("trusted_tools", Texts),
                ("coding_agent", Text),
                ("no_coding_agent", Text),
                version,
            ])
            .self_audited(),
        route("post", "/firewall/undo", "Undo the last guardrail change", post(firewall::undo))
            .body(&[version])
            .self_audited(),
        route("post", "/firewall/test", "Test guardrails on sample text without storing it", post(firewall::test_text))
            .body(&[("text", Text), ("as", Text), ("rules", Objects)])
            .read_only(),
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
        route("get", "/routes/{*model}", "Explain how a request for a model would be routed", get(routing::explain)),
        route("get", "/events", "List or follow the cluster's event log", get(events::list)).query(&[
            ("from", Whole),
            ("last", Whole),
            ("wait_ms", Whole),
        ]),
        route("get", "/events/{index}", "Get the cluster state at a log index or time", get(events::ledger_at)),
        route("get", "/doctor", "List active issues with their impact and suggested fixes", get(doctor::findings)),
        route("post", "/alerts/test", "Send a test alert and a test heartbeat", post(alerts::test)).read_only(),
        route(
            "get",
            "/refusals",
            "List recently rejected requests on this node or on all nodes",
            get(doctor::list_rejections),
        )
        .query(&[("id", Text), ("key", Text), ("reason", Text), ("limit", Whole), ("all_nodes", Flag)]),
        route(
            "get",
            "/activity",
            "List the keys with the most running, queued and rejected requests",
            get(doctor::activity),
        )
        .query(&[("all_nodes", Flag)]),
        route(
            "get",
            "/why",
            "Explain why a request was served, delayed or rejected",
            get(explain_request::explain_any),
        )
        .for_lead()
        .query(&[("id", Text), ("key", Text), ("at", Text)]),
        route(
            "post",
            "/preview",
            "Preview how limit changes would have affected past requests",
            post(preview::preview),
        )
        .for_lead()
        .body(&[&TIME_FIELDS[..], &[("changes", Objects), ("requests_max", Whole)]].concat())
        .read_only(),
        route(
            "get",
            "/advice",
            "Get recommendations for limits that are never reached or often reached",
            get(advice::advice),
        )
        .query(&[&TIME_FIELDS[..], &[("requests_max", Whole)]].concat()),
        route("get", "/damage", "Show which keys were rejected or charged under a limit", get(limit_impact::show))
            .query(&damaged),
        route(
            "post",
            "/damage",
            "Refund usage that was charged under a limit to the current quota periods",
            post(limit_impact::refund),
        )
        .body(&damaged)
        .self_audited(),
    ];
    routes.extend(cluster_routes::routes());
    routes
}
