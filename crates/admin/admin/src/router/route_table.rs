//! The admin API's part of the route table, which gives each endpoint its handler and audit rule.
//! [`super::all_routes`] adds the other routes.

mod access;
mod capture;
mod cluster;
mod diagnostics;
mod guardrails;
mod limits;
mod mcp;
mod models;
mod spend;

use super::route::Route;

/// Returns the admin API's routes.
pub(crate) fn routes() -> Vec<Route> {
    let areas = [
        access::routes,
        models::routes,
        mcp::routes,
        limits::routes,
        spend::routes,
        guardrails::routes,
        diagnostics::routes,
        capture::routes,
        cluster::routes,
    ];
    areas.into_iter().flat_map(|routes| routes()).collect()
}
