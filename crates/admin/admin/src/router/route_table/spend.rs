//! The routes for usage reports and prices.

use crate::background::price_updates;
use crate::router::route::{Route, serve, serve_change};
use crate::routes::spend::{
    builtin_prices, corrections, external_spend, invoices, price_import, prices, usage, usage_summary, usage_trend,
    usage_verification,
};
use admin_api::spend as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::external_usage::RECORD_SPEND, external_spend::record_spend).limit_body(16 << 20).self_audited(),
        serve(api::external_usage::IMPORT_USAGE, external_spend::import_usage)
            .limit_body(16 << 20)
            .audit_as("usage.elsewhere")
            .redact_body(),
        serve(api::external_usage::GET_BASELINE, external_spend::get_baseline),
        serve(api::external_usage::SET_BASELINE, external_spend::set_baseline)
            .limit_body(16 << 20)
            .audit_as("import.baseline")
            .redact_body(),
        serve(api::usage::LIST, usage::list),
        serve(api::usage_summary::GET, usage_summary::summarize),
        serve(api::usage_trend::GET, usage_trend::show),
        serve(api::usage_verification::VERIFY, usage_verification::verify),
        serve(api::corrections::LIST, corrections::list),
        serve(api::corrections::CLOSE_MONTH, corrections::close).audit_as("usage.close"),
        serve(api::invoices::RECONCILE, invoices::compare).limit_body(32 << 20).read_only(),
        serve(api::usage::GET_REQUEST, usage::list_attempts),
        serve(api::prices::LIST, prices::list),
        serve(api::price_imports::IMPORT, price_import::import).limit_body(64 << 20).self_audited(),
        serve_change!(api::prices::SET, prices::set, body),
        serve_change!(api::prices::DELETE, prices::remove),
        serve(api::builtin_prices::GET, builtin_prices::show),
        serve(api::builtin_prices::SET, builtin_prices::set).self_audited(),
        serve(api::price_imports::UPDATE, price_updates::update_now).self_audited(),
    ]
}
