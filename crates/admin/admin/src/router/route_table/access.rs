//! The routes for API keys, users, teams, limit profiles and the audit log.

use crate::router::route::{Route, serve, serve_change};
use crate::routes::access::owners::{self, teams, users};
use crate::routes::access::{audit_log, keys, profiles};
use admin_api::access as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::keys::LIST, keys::list),
        serve(api::keys::CREATE, keys::create).self_audited(),
        serve(api::keys::GET, keys::show),
        serve(api::keys::UPDATE, keys::update).self_audited(),
        serve(api::keys::REVOKE, keys::revoke).self_audited(),
        serve(api::keys::ROTATE, keys::rotate).self_audited(),
        serve(api::users::LIST, users::list),
        serve(api::users::CREATE, users::create).self_audited(),
        // The limit is enough for tens of thousands of users.
        serve(api::users::IMPORT, owners::import_users).limit_body(8 << 20).self_audited(),
        serve(api::users::GET, users::show),
        serve(api::users::UPDATE, users::update).self_audited(),
        serve(api::users::DELETE, users::remove).self_audited(),
        serve(api::users::LIST_KEYS, owners::list_keys),
        serve(api::users::LIST_ACCOUNTS, owners::list_accounts),
        serve(api::users::FORGET, owners::erase).self_audited(),
        serve(api::users::UNLINK, owners::unlink).self_audited(),
        serve(api::invitations::CREATE, owners::invitations::create).limit_body(1 << 20).self_audited(),
        serve(api::invitations::LIST, owners::invitations::list),
        serve(api::invitations::CANCEL, owners::invitations::cancel).self_audited(),
        serve(api::teams::LIST, teams::list),
        serve(api::teams::CREATE, teams::create).self_audited(),
        serve(api::teams::GET, teams::show),
        serve(api::teams::UPDATE, teams::update).self_audited(),
        serve(api::teams::DELETE, teams::remove).self_audited(),
        serve(api::sync::SYNC, crate::plans::imports::sync).limit_body(64 << 20).self_audited(),
        serve(api::profiles::LIST, profiles::list),
        serve_change!(api::profiles::SET, profiles::set, body),
        serve_change!(api::profiles::DELETE, profiles::remove),
        serve(api::scim::GET_STATUS, crate::scim::status::show),
        serve(api::audit::LIST, audit_log::list),
    ]
}
