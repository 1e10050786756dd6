//! The routes for the cluster, telemetry and the marketplace.

use crate::router::route::{Route, serve, serve_change};
use crate::routes::cluster::{database, events, marketplace, members};
use admin_api::cluster as api;

pub(super) fn routes() -> Vec<Route> {
    let mut routes = vec![
        serve(api::database::STATUS, database::status),
        serve(api::events::LIST, events::list),
        serve(api::events::STATE_AT, events::state_at),
        serve(api::telemetry::STATUS, members::telemetry),
    ];
    routes.extend(marketplace_routes());
    routes.extend(member_routes());
    routes
}

fn marketplace_routes() -> Vec<Route> {
    vec![
        serve(api::marketplace::STATUS, marketplace::status),
        serve(api::marketplace::CREATE_ACCOUNT, marketplace::sign_up).audit_as("marketplace.account"),
        serve(api::marketplace::ROTATE_KEY, marketplace::rotate_key).audit_as("marketplace.key"),
        serve(api::marketplace::SET_AGREEMENT, marketplace::set_agreement).audit_as("marketplace.agree"),
        serve_change!(api::marketplace::SET_ACCESS, marketplace::set_access, body),
        serve(api::marketplace::PUBLISH, marketplace::publish).audit_as("marketplace.publish"),
        serve(api::marketplace::UNPUBLISH, marketplace::unpublish).audit_as("marketplace.unpublish"),
        serve(api::marketplace_trades::LIST_SUPPLIERS, marketplace::suppliers),
        serve(api::marketplace_trades::SPEND, marketplace::spend),
    ]
}

fn member_routes() -> Vec<Route> {
    vec![
        serve(api::members::STATUS, members::status),
        serve(api::members::BACKUP, members::backup),
        serve(api::backups::GET_KEY, members::backup_key),
        serve(api::backups::STATUS, members::backup_status),
        serve(api::members::ADD, members::add).audit_as("cluster.add"),
        serve(api::members::REMOVE, members::remove).audit_as("cluster.remove"),
        serve(api::members::PROMOTE, members::promote).audit_as("cluster.promote"),
        serve(api::members::DRAIN, members::drain).audit_as("cluster.drain"),
        serve(api::members::UNDRAIN, members::undrain).audit_as("cluster.undrain"),
        serve(api::members::FENCE, members::fence).audit_as("cluster.fence"),
        serve(api::members::FINALIZE_UPGRADE, members::finalize),
        serve(api::members::TRANSFER_LEADER, members::transfer).audit_as("cluster.transfer"),
    ]
}
