//! `/api/v1/admin/alerts/test`: tests whether alerts reach the configured recipients.

use super::Admin;
use crate::error::json;
use axum::extract::State;
use axum::response::Response;
use engine::webhook::Webhook;
use http::StatusCode;
use serde_json::{Value, json as value};

/// Sends one test alert and one heartbeat from this node.
pub(super) async fn test(State(admin): State<Admin>) -> Response {
    let webhook = admin.app.webhook.as_ref();
    let id = format!("{:016x}", getrandom::u64().unwrap_or_default());
    let alert = value!({ "id": id, "type": "test", "what": "Test alert: your webhook is working." });
    let alerts = match webhook.filter(|webhook| webhook.has_alert_url()) {
        Some(webhook) => outcome(webhook.send(&alert).await),
        None => value!({ "state": "not_set" }),
    };
    let heartbeat = match webhook.filter(|webhook| webhook.has_heartbeat_url()) {
        Some(webhook) => outcome(Webhook::send_heartbeat(webhook).await),
        None => value!({ "state": "not_set" }),
    };
    json(StatusCode::OK, &value!({ "alerts": alerts, "heartbeat": heartbeat }))
}

fn outcome(outcome: Result<(), String>) -> Value {
    match outcome {
        Ok(()) => value!({ "state": "taken" }),
        Err(cause) => value!({ "state": "failed", "cause": cause }),
    }
}
