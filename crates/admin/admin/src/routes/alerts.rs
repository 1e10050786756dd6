//! `/api/v1/admin/alerts/test`, `/alert-destinations` and `/alert-rules`: manages alerts and tests their delivery.

pub(super) mod destinations;
pub(super) mod findings;
pub(super) mod rules;

use super::Admin;
use super::handler::{Input, Outcome, Reply};
use crate::error::AdminError;
use admin_api::diagnostics::alerts::{AlertDelivery, AlertTest};
use axum::extract::State;
use engine::webhook::DeliveryError;
use store::alerts::StoredAlertSettings;
use store::identity::StoreError;

/// Sends one test alert and one heartbeat from this node.
pub(super) async fn test(State(admin): State<Admin>, _: Input) -> Outcome<AlertTest> {
    let webhook = admin.app.webhook.as_ref();
    let alerts = match webhook.filter(|webhook| webhook.has_alert_url()) {
        Some(webhook) => Some(webhook.send_test(&test_id()).await),
        None => None,
    };
    let heartbeat = match webhook.filter(|webhook| webhook.has_heartbeat_url()) {
        Some(webhook) => Some(webhook.send_heartbeat().await),
        None => None,
    };
    Ok(Reply::ok(&AlertTest { alerts: delivery_view(alerts), heartbeat: delivery_view(heartbeat) }))
}

fn test_id() -> String {
    format!("{:016x}", getrandom::u64().unwrap_or_default())
}

/// Runs a database operation, and fails early if the database is unavailable.
async fn query<T: Send>(
    admin: &Admin,
    operation: impl Future<Output = sqlx::Result<T>> + Send,
) -> Result<T, AdminError> {
    Ok(admin.identity.run_while_up(operation).await.map_err(StoreError::from)?)
}

/// Returns the destinations and rules in the database.
pub(super) async fn stored_settings(admin: &Admin) -> Result<StoredAlertSettings, AdminError> {
    query(admin, admin.identity.database().alert_settings()).await
}

/// Brings this node's copy of the destinations and rules up to date. After a failure, a background job does so.
pub(super) async fn refresh(admin: &Admin) {
    if let Err(error) = admin.alerts.settings().refresh().await {
        tracing::warn!(%error, "failed to reload the alert settings");
    }
}

/// Fails until the cluster upgrade is finalized, because a leader of an earlier release would ignore these settings.
fn require_upgrade(admin: &Admin) -> Result<(), AdminError> {
    admin.require_release("alert destinations and rules", 4)
}

/// Validates the name of a destination or rule.
pub(super) fn check_name(name: &str) -> Result<(), AdminError> {
    let problem = "must have 1 to 64 characters, and can contain only letters, digits, `-` and `_`";
    store::time_rules::check_name(name).map_err(|_| AdminError::invalid("name", problem))
}

/// Converts the result of sending a test alert or heartbeat to its API representation. `result` is `None` if no URL is
/// configured for that message.
fn delivery_view(result: Option<Result<(), DeliveryError>>) -> AlertDelivery {
    let state = match result {
        None => "not_set",
        Some(Ok(())) => "taken",
        Some(Err(_)) => "failed",
    };
    AlertDelivery { state: state.to_owned(), cause: result.and_then(Result::err).map(|error| error.to_string()) }
}
