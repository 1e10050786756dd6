//! Raises an alert when a provider reports more usage than a request could have consumed.
//!
//! The node that sent the request sends the alert, once per day for each target of a model. Nodes that detect the same
//! problem use the same alert `id`, so that the receiver can deduplicate them.

use crate::alerting::{Alert, Dispatcher, alert_id};
use base::clock::DAY_US;
use jobs::Reporter;
use serde_json::json;
use std::collections::HashSet;
use store::usage::{Intent, SettledAttempt};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

/// Receives upstream requests with implausible usage and publishes their alerts. Runs until the process exits.
pub(super) async fn run(
    attempts: &mut Receiver<(Intent, SettledAttempt)>,
    dispatcher: &Dispatcher,
    reporter: &Reporter,
) {
    let mut today = 0;
    let mut sent = HashSet::new();
    loop {
        let (intent, settled) = match attempts.recv().await {
            Ok(attempt) => attempt,
            // Missed attempts do not matter, because similar attempts will follow.
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        let day = intent.started_wall_us / DAY_US;
        if std::mem::replace(&mut today, day) != day {
            sent.clear();
        }
        if sent.insert((intent.pool.clone(), intent.target.clone())) {
            let alert = build_alert(&intent, &settled);
            tracing::warn!(id = alert.id(), alert = %alert.body, "a provider reported implausibly high token usage");
            dispatcher.publish(alert).await;
            reporter.success();
        }
    }
}

fn build_alert(intent: &Intent, settled: &SettledAttempt) -> Alert {
    let day = intent.started_wall_us / DAY_US;
    let id = alert_id(&format!("usage_implausible {} {} {day}", intent.pool, intent.target));
    let body = json!({
        "id": id, "type": "usage_implausible", "scope": format!("key:{}", hex::encode(intent.key_id)), "name": null,
        "provider": *intent.target, "pool": *intent.pool, "model": *intent.model, "request_id": intent.call.to_string(),
        "charged_tokens": settled.charged_tokens, "cost_nano_usd": settled.cost_nano_usd,
    });
    Alert { scope: Some(intent.key_id.scope()), team: intent.team, body }
}
