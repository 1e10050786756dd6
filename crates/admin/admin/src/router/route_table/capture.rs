//! The routes for content capture.

use crate::router::route::{Route, serve};
use crate::routes::capture::{content, settings};
use admin_api::capture as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::STATUS, settings::status),
        serve(api::SET_POLICY, settings::set_policy).audit_as("capture.on"),
        serve(api::DELETE_POLICY, settings::delete_policy).audit_as("capture.off"),
        serve(api::GRANT, settings::grant).audit_as("capture.grant"),
        serve(api::REVOKE, settings::revoke).audit_as("capture.revoke"),
        serve(api::LIST, content::list),
        serve(api::GET, content::show).self_audited(),
        serve(api::EXPORT, content::export).self_audited(),
    ]
}
