//! The routes for models, aliases, targets and the configuration.

use crate::plans;
use crate::router::route::{Route, serve};
use crate::routes::models::{catalog, definitions, providers, routing, routing_rules, target_keys};
use admin_api::models as api;
use gateway_config::catalog::SOURCE_BYTES_MAX;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::definitions::LIST, definitions::list),
        serve(api::definitions::GET, definitions::show),
        serve(api::definitions::SET, definitions::set).limit_body(1 << 20).redact_body().self_audited(),
        serve(api::definitions::TEST, definitions::test).self_audited(),
        serve(api::checks::RUN, crate::routes::models::model_checks::run).self_audited(),
        serve(api::definitions::DELETE, definitions::remove).self_audited(),
        serve(api::providers::LIST, providers::list),
        serve(api::providers::DISCOVER, providers::discover).redact_body().self_audited(),
        serve(api::providers::ADD_MODELS, providers::add_models).limit_body(1 << 20).redact_body().self_audited(),
        serve(api::aliases::SET, definitions::set_alias).self_audited(),
        serve(api::aliases::DELETE, definitions::remove_alias).self_audited(),
        serve(api::config::EXPORT, plans::export_models),
        serve(api::config::HISTORY, plans::history),
        // The limit is enough for ten thousand models.
        serve(api::config::APPLY, plans::apply).limit_body(8 << 20).redact_body().self_audited(),
        serve(api::config::ROLL_BACK, plans::rollback).self_audited(),
        serve(api::config_plans::EXPORT, plans::export::export_settings),
        serve(api::config_plans::DIFF, plans::settings::diff).limit_body(64 << 20).read_only(),
        serve(api::config_plans::APPLY, plans::settings::apply).limit_body(64 << 20).redact_body().self_audited(),
        serve(api::config_plans::ROLL_BACK, plans::settings::roll_back).self_audited(),
        serve(api::config_plans::LIST, plans::settings::list_plans),
        serve(api::circuits::LIST, routing::list),
        serve(api::circuits::GET, routing::show),
        serve(api::circuits::SET, routing::set).audit_as("circuit.set"),
        serve(api::target_keys::LIST, target_keys::list),
        serve(api::target_keys::SET, target_keys::set).redact_body().audit_as("target_key.set"),
        serve(api::target_keys::UNSET, target_keys::unset).audit_as("target_key.unset"),
        serve(api::routes::EXPLAIN, routing::explain),
        serve(api::routing_rules::LIST, routing_rules::list),
        serve(api::routing_rules::SET, routing_rules::set).self_audited(),
        serve(api::routing_rules::DELETE, routing_rules::remove).self_audited(),
        serve(api::catalog::GET, catalog::show),
        // Escapes make the files longer.
        serve(api::catalog::UPDATE, catalog::update).limit_body(2 * SOURCE_BYTES_MAX).self_audited(),
        serve(api::catalog::APPROVE, catalog::approve).self_audited(),
        serve(api::catalog::ROLL_BACK, catalog::roll_back).self_audited(),
    ]
}
