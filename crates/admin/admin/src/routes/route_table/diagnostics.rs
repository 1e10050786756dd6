//! The routes for active issues, explanations and previews.

use crate::routes::route::{Route, serve};
use crate::routes::{advice, alerts, doctor, explain_request, limit_impact, preview};
use admin_api::diagnostics as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::doctor::LIST_ISSUES, doctor::findings),
        serve(api::alerts::TEST, alerts::test).read_only(),
        serve(api::rejections::LIST, doctor::list_rejections),
        serve(api::activity::GET, doctor::activity),
        serve(api::explanations::EXPLAIN, explain_request::explain_any).for_lead(),
        serve(api::preview::RUN, preview::preview).for_lead().read_only(),
        serve(api::stats::GET, crate::routes::stats::show).for_lead_and_finance(),
        serve(api::stats::GET_LIMITS, crate::routes::stats::limits::show).for_lead(),
        serve(api::advice::GET, advice::advice),
        serve(api::impact::GET, limit_impact::show),
        serve(api::impact::REFUND, limit_impact::refund).self_audited(),
    ]
}
