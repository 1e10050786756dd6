//! The routes for guardrails.

use crate::router::route::{Route, serve};
use crate::routes::guardrails::{firewall, firewall_stats};
use admin_api::guardrails as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::stats::GET, firewall_stats::stats),
        serve(api::rules::LIST, firewall::list),
        // The limit is enough for the longest allowed word list.
        serve(api::changes::SET, firewall::set).limit_body(16 << 20).self_audited(),
        serve(api::changes::DELETE, firewall::remove).self_audited(),
        serve(api::changes::UPDATE_SETTINGS, firewall::update_settings).self_audited(),
        serve(api::changes::UNDO, firewall::undo).self_audited(),
        serve(api::dry_run::TEST, firewall::test_text).limit_body(1 << 20).read_only(),
    ]
}
