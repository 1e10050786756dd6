//! `/api/v1/admin/alerts/test`, `/alert-destinations` and `/alert-rules`: manages alerts and tests their delivery.

pub(crate) mod destinations;
pub(crate) mod findings;
pub(crate) mod rules;

use crate::alert_settings::query;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::diagnostics::alerts::{AlertDelivery, AlertTest};
use axum::extract::State;
use engine::observability::webhook::DeliveryError;
use store::alerts::StoredAlertSettings;

/// Sends one test alert and one heartbeat from this node.
pub(crate) async fn test(State(admin): State<Admin>, _: Input) -> Outcome<AlertTest> {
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

/// Returns the destinations and rules in the database.
pub(crate) async fn stored_settings(admin: &Admin) -> Result<StoredAlertSettings, AdminError> {
    query(admin, admin.identity.database().alert_settings()).await
}

/// Validates the name of a destination or rule.
pub(crate) fn check_name(name: &str) -> Result<(), AdminError> {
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
