//! The routes for models, aliases, targets and the configuration.

use crate::routes::route::{Kind, Route, route};
use crate::routes::{config, models, routing, target_keys};
use axum::routing::{delete, get, post, put};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Table, Text, Whole};
    let version = ("version", Whole);
    vec![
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
        route("get", "/routes/{*model}", "Explain how a request for a model would be routed", get(routing::explain)),
    ]
}
