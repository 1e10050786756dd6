//! Middleware that rejects the requests that this node's copy of the cluster state (the ledger) cannot support yet.

use super::route::ADMIN_PREFIX;
use crate::error::AdminError;
use crate::state::Admin;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// The first path segment of each admin route that reads the ledger.
const LEDGER_ROUTES: [&str; 10] = [
    "budget-requests",
    "circuits",
    "events",
    "firewall",
    "guarantees",
    "pools",
    "quotas",
    "replicas",
    "sessions",
    "time-rules",
];

/// The first path segment of each admin route that finds or removes a member that blocks an upgrade.
const UPGRADE_ROUTES: [&str; 2] = ["cluster", "doctor"];

/// Rejects requests to `LEDGER_ROUTES` until this node has received the ledger. Otherwise, the node would report its
/// empty initial state as real data.
pub(super) async fn require_ledger(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    if is_among(&request, &LEDGER_ROUTES) && !admin.capacity.has_ledger_state() {
        return AdminError::CommitIndexUnknown.into_response();
    }
    next.run(request).await
}

/// Rejects all requests except those to `UPGRADE_ROUTES` while the ledger is below [`ledger::SERVING_LEVEL`]. The check
/// precedes authentication, because the database may not have been migrated yet.
pub(super) async fn require_serving_level(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    if !admin.capacity.is_below_serving_level() || is_among(&request, &UPGRADE_ROUTES) {
        return next.run(request).await;
    }
    // Without a blocker, the node is still replaying its log or waiting for a leader.
    let error =
        admin.app.admission.upgrade_blocker().map_or(AdminError::CommitIndexUnknown, AdminError::UpgradeBlocked);
    let is_scim = request.uri().path().starts_with(crate::scim::PREFIX);
    if is_scim { error.into_scim_response() } else { error.into_response() }
}

fn is_among(request: &Request, first_segments: &[&str]) -> bool {
    let first = request.uri().path().strip_prefix(ADMIN_PREFIX).and_then(|path| path.split('/').nth(1));
    first.is_some_and(|first| first_segments.contains(&first))
}
