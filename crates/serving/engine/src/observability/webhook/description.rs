//! Describes an alert in plain text.

use crate::error::{capitalize, describe_quota, format_amount};
use base::format::plural;
use ledger::model::QuotaKind;
use serde_json::Value;
use store::identity::quota_name;

/// Returns the alert with a description in its `what` field.
pub(super) fn with_description(alert: &Value) -> Value {
    let mut body = alert.clone();
    if body.get("what").is_none() {
        body["what"] = describe_alert(alert).into();
    }
    body
}

/// Describes an alert in plain text, with human-readable amounts.
pub(super) fn describe_alert(alert: &Value) -> String {
    let text = |name: &str| match &alert[name] {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    };
    let number = |name: &str| alert[name].as_u64().unwrap_or_default();
    let clause = |name: &str| text(name).trim_end_matches('.').to_owned();
    let subject = match (text("scope"), text("name")) {
        (scope, _) if scope.is_empty() => "API keys without a team".to_owned(),
        (scope, _) if store::tool_limits::is_mcp_name(&scope) => format!("MCP server or tool \"{scope}\""),
        (scope, name) if name.is_empty() => scope,
        (scope, name) if scope.starts_with("key:") => format!("API key \"{name}\""),
        (scope, name) => format!("{} \"{name}\"", scope.split(':').next().unwrap_or_default()),
    };
    match alert["type"].as_str() {
        Some("quota_reached") => {
            let Some(kind) = QuotaKind::ALL.into_iter().find(|&kind| alert["quota"] == quota_name(kind)) else {
                return alert.to_string();
            };
            let (used, limit) = (number("used"), number("limit"));
            if number("percent") == 100 && used < limit {
                return format!(
                    "{} has used {} of its {}, and a request was rejected because it needed more than the rest.",
                    capitalize(&subject),
                    format_amount(kind, used),
                    describe_quota(kind, Some(limit))
                );
            }
            format!(
                "{} has used {}, reaching {}% of its {}.",
                capitalize(&subject),
                format_amount(kind, number("used")),
                number("percent"),
                describe_quota(kind, Some(number("limit")))
            )
        }
        Some("budget_request") => format!(
            "{} requests {} more for the {} of {subject}. Reason: \"{}\". {}",
            text("requester"),
            base::format::money(number("amount")),
            text("budget"),
            text("reason"),
            text("next")
        ),
        Some("firewall_refused") => {
            format!("Guardrail \"{}\" blocked {} from {subject}.", text("rule"), plural(number("refused"), "request"))
        }
        Some("usage_implausible") => format!(
            "Target \"{}\" reported implausibly high usage for request {} from {subject}, which was charged {}. Check \
             the request against the provider's usage records.",
            text("provider"),
            text("request_id"),
            plural(number("charged_tokens"), "token")
        ),
        Some("finding") if alert["state"] == "over" => format!("Resolved: {}.", clause("what")),
        Some("finding") => format!(
            "{}: {}. Impact: {}. Next step: {}",
            capitalize(&text("severity")),
            clause("what"),
            clause("hits"),
            text("next")
        ),
        Some("error_rate" | "latency" | "ttft") if alert["state"] == "over" => format!("Resolved: {}", text("what")),
        Some("error_rate" | "latency" | "ttft") => format!("{} Next step: {}", text("what"), text("next")),
        Some("test" | "monthly_report") => text("what"),
        _ => alert.to_string(),
    }
}

/// Shortens `text` to at most `chars_max` characters. A shortened text ends with an ellipsis.
pub(super) fn truncate(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max - 1).chain(['…']).collect()
}
