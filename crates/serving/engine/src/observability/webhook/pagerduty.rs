//! Formats alerts as events for PagerDuty's Events API v2.
//!
//! Source: <https://developer.pagerduty.com/docs/send-alert-event>, and `reference/events-v2/openapiv3.json` in
//! <https://github.com/PagerDuty/api-schema>.

use super::description::{describe_alert, truncate, with_description};
use serde_json::{Value, json};

/// The endpoint of PagerDuty's US service region.
pub(super) const DEFAULT_URL: &str = "https://events.pagerduty.com/v2/enqueue";
const SUMMARY_CHARS_MAX: usize = 1_024;

/// Returns the event that triggers or resolves `alert`.
pub(super) fn event(alert: &Value, routing_key: &str) -> Value {
    let dedup_key = alert.get("dedup_key").unwrap_or(&alert["id"]);
    if alert["state"] == "over" {
        return json!({ "routing_key": routing_key, "event_action": "resolve", "dedup_key": dedup_key });
    }
    let severity = match (alert["type"].as_str(), alert["severity"].as_str()) {
        (Some("test"), _) => "info",
        (_, Some("critical")) => "critical",
        _ => "warning",
    };
    let mut payload = json!({
        "summary": truncate(&describe_alert(alert), SUMMARY_CHARS_MAX), "source": "tokligence-gateway",
        "severity": severity, "class": alert["type"], "custom_details": with_description(alert),
    });
    if let Some(model) = alert["model"].as_str() {
        payload["component"] = model.into();
    }
    json!({
        "routing_key": routing_key, "event_action": "trigger", "dedup_key": dedup_key, "client": "Tokligence Gateway",
        "payload": payload,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trigger_fits_the_documented_limits_and_its_resolution_has_the_same_key() {
        let mut alert = json!({ "id": "1", "dedup_key": "k", "type": "finding", "state": "began",
            "severity": "critical", "what": "é".repeat(2_000) });
        let trigger = event(&alert, "key");
        assert_eq!((&trigger["event_action"], &trigger["dedup_key"]), (&json!("trigger"), &json!("k")));
        assert_eq!(trigger["payload"]["severity"], "critical");
        assert_eq!(trigger["payload"]["summary"].as_str().unwrap().chars().count(), 1_024);
        alert["state"] = "over".into();
        assert_eq!(event(&alert, "key"), json!({ "routing_key": "key", "event_action": "resolve", "dedup_key": "k" }));
    }
}
