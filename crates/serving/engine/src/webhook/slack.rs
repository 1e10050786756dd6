//! Formats alerts as a single text for Slack and Mattermost incoming webhooks.
//!
//! Source: <https://docs.slack.dev/messaging/sending-messages-using-incoming-webhooks/> and
//! <https://docs.slack.dev/messaging/formatting-message-text/>, which requires escaping `&`, `<` and `>`.

use crate::error::{capitalize, describe_quota, format_amount};
use base::format::plural;
use ledger::model::QuotaKind;
use serde_json::{Value, json};
use store::identity::quota_name;

/// Returns whether `url` is a Slack webhook URL.
pub(super) fn is_slack_url(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str() == Some("hooks.slack.com"))
}

/// Formats an alert as a chat message.
pub(super) fn message(alert: &Value) -> Value {
    json!({ "text": format!("Tokligence Gateway: {}", escape(&describe_alert(alert))) })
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
        (scope, name) if name.is_empty() => scope,
        (scope, name) if scope.starts_with("key:") => format!("API key \"{name}\""),
        (scope, name) => format!("{} \"{name}\"", scope.split(':').next().unwrap_or_default()),
    };
    match alert["type"].as_str() {
        Some("quota_reached") => {
            let Some(kind) = QuotaKind::ALL.into_iter().find(|&kind| alert["quota"] == quota_name(kind)) else {
                return alert.to_string();
            };
            format!(
                "{} has used {}, reaching {}% of its {}.",
                capitalize(&subject),
                format_amount(kind, number("used")),
                number("percent"),
                describe_quota(kind, Some(number("limit")))
            )
        }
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
        Some("test" | "monthly_report") => text("what"),
        _ => alert.to_string(),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_is_one_message_and_names_cannot_mention_users() {
        let alert = json!({ "type": "quota_reached", "scope": "team:0a", "name": "R&D <!channel>", "quota": "tokens_per_day",
            "percent": 90, "used": 900, "limit": 1_000 });
        let text = "Tokligence Gateway: Team \"R&amp;D &lt;!channel&gt;\" has used 900 tokens, reaching 90% of its \
            daily quota of 1,000 tokens.";
        assert_eq!(message(&alert), json!({ "text": text }));
        let alert = json!({ "type": "quota_reached", "scope": "key:0a", "name": "app", "quota": "budget_nano_usd", "percent": 80,
            "used": 16_440_000_000_u64, "limit": 20_000_000_000_u64 });
        let said = message(&alert)["text"].as_str().unwrap().to_owned();
        assert!(
            said.ends_with("API key \"app\" has used $16.44, reaching 80% of its monthly budget of $20.00."),
            "{said}"
        );
        assert!(
            is_slack_url("https://hooks.slack.com/services/T/B/x")
                && !is_slack_url("https://example.com/hooks.slack.com")
        );
    }
}
