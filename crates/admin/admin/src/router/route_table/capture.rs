//! The routes for content capture.

use crate::router::route::{Route, serve, serve_change};
use crate::routes::capture::{content, settings};
use admin_api::capture as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::STATUS, settings::status),
        serve_change!(api::SET_POLICY, settings::set_policy, body),
        serve_change!(api::DELETE_POLICY, settings::delete_policy),
        serve_change!(api::GRANT, settings::grant),
        serve_change!(api::REVOKE, settings::revoke),
        serve(api::LIST, content::list),
        serve(api::GET, content::show).self_audited(),
        serve(api::EXPORT, content::export).self_audited(),
    ]
}
