//! The routes for active issues, explanations and previews.

use crate::alerts;
use crate::router::route::{Route, serve, serve_change};
use crate::routes::diagnostics::{advice, doctor, explain_request, limit_impact, preview, request_logs};
use admin_api::diagnostics as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::doctor::LIST_ISSUES, doctor::findings),
        serve(api::production::CHECK, doctor::production::check),
        serve(api::alerts::TEST, alerts::test).read_only(),
        serve(api::alert_destinations::LIST, alerts::destinations::list),
        serve_change!(api::alert_destinations::SET, alerts::destinations::set, body).redact_body(),
        serve_change!(api::alert_destinations::DELETE, alerts::destinations::remove),
        serve(api::alert_destinations::TEST, alerts::destinations::test).read_only(),
        serve(api::alert_rules::LIST, alerts::rules::list),
        serve_change!(api::alert_rules::SET, alerts::rules::set, body),
        serve_change!(api::alert_rules::DELETE, alerts::rules::remove),
        serve(api::rejections::LIST, doctor::list_rejections),
        serve(api::request_logs::LIST, request_logs::list),
        serve(api::request_logs::TAIL, request_logs::tail),
        serve(api::request_logs::GET, request_logs::show),
        serve(api::activity::GET, doctor::activity),
        serve(api::explanations::EXPLAIN, explain_request::explain_any),
        serve(api::preview::RUN, preview::preview).read_only(),
        serve(api::stats::GET, crate::routes::diagnostics::stats::show),
        serve(api::stats::GET_LIMITS, crate::routes::diagnostics::stats::limits::show),
        serve(api::advice::GET, advice::advice),
        serve(api::cache_misses::GET, crate::routes::diagnostics::cache_misses::show),
        serve(api::impact::GET, limit_impact::show),
        serve(api::impact::REFUND, limit_impact::refund).self_audited(),
    ]
}
