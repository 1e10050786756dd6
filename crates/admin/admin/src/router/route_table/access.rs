//! The routes for API keys, users, teams, limit profiles and the audit log.

use crate::router::route::{Route, serve};
use crate::routes::access::owners::{self, teams, users};
use crate::routes::access::{audit_log, keys, profiles};
use admin_api::access as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::keys::LIST, keys::list).for_lead(),
        serve(api::keys::CREATE, keys::create).for_lead().self_audited(),
        serve(api::keys::GET, keys::show).for_lead(),
        serve(api::keys::UPDATE, keys::update).for_lead().self_audited(),
        serve(api::keys::REVOKE, keys::revoke).for_lead().self_audited(),
        serve(api::keys::ROTATE, keys::rotate).for_lead().self_audited(),
        serve(api::users::LIST, users::list).for_lead(),
        serve(api::users::CREATE, users::create).for_lead().self_audited(),
        serve(api::users::IMPORT, owners::import_users).self_audited(),
        serve(api::users::GET, users::show).for_lead(),
        serve(api::users::UPDATE, users::update).for_lead().self_audited(),
        serve(api::users::DELETE, users::remove).for_lead().self_audited(),
        serve(api::users::LIST_KEYS, owners::list_keys).for_lead(),
        serve(api::users::LIST_ACCOUNTS, owners::list_accounts).root_only(),
        serve(api::users::FORGET, owners::erase).root_only().self_audited(),
        serve(api::users::UNLINK, owners::unlink).root_only().self_audited(),
        serve(api::teams::LIST, teams::list).for_lead_and_finance(),
        serve(api::teams::CREATE, teams::create).self_audited(),
        serve(api::teams::GET, teams::show).for_lead_and_finance(),
        serve(api::teams::UPDATE, teams::update).self_audited(),
        serve(api::teams::DELETE, teams::remove).root_only().self_audited(),
        serve(api::sync::SYNC, owners::sync).self_audited(),
        serve(api::profiles::LIST, profiles::list).for_lead(),
        serve(api::profiles::SET, profiles::set).self_audited(),
        serve(api::profiles::DELETE, profiles::remove).self_audited(),
        serve(api::audit::LIST, audit_log::list),
    ]
}
