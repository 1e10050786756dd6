//! Alerts in the form that Slack's incoming webhooks take, and Mattermost's: one text.
//!
//! Source: <https://docs.slack.dev/messaging/sending-messages-using-incoming-webhooks/> and
//! <https://docs.slack.dev/messaging/formatting-message-text/>, by which `&`, `<` and `>` are to be escaped.

use serde_json::{Value, json};
use store::identity::{Dollars, LIMITS, LimitRow};

/// Whether an address is one of Slack's.
pub(super) fn is_address(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str() == Some("hooks.slack.com"))
}

/// An alert as a message for people.
pub(super) fn message(alert: &Value) -> Value {
    json!({ "text": format!("Tokligence Gateway: {}", escaped(&sentence(alert))) })
}

/// What an alert says, with amounts as people write them.
pub(super) fn sentence(alert: &Value) -> String {
    let text = |name: &str| match &alert[name] {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    };
    let who = match (text("scope"), text("name")) {
        (scope, _) if scope.is_empty() => "keys without a team".to_owned(),
        (scope, name) if name.is_empty() => scope,
        (scope, name) => format!("{} {name}", scope.split(':').next().unwrap_or_default()),
    };
    match alert["type"].as_str() {
        Some("quota_reached") => {
            let row = LIMITS.iter().find(|row| alert["quota"] == row.name);
            let amount = |name: &str| match alert[name].as_u64() {
                Some(nano) if row.is_some_and(LimitRow::is_money) => format!("${}", Dollars(nano)),
                _ => text(name),
            };
            let (used, limit) = (amount("used"), amount("limit"));
            let unit = row.map_or_else(|| text("quota"), |row| row.unit.to_owned());
            format!("{who} has used {} % of {limit} {unit}: {used}", text("percent"))
        }
        Some("firewall_refused") => {
            format!("the firewall refused {} requests of {who} by the rule {}", text("refused"), text("rule"))
        }
        Some("usage_implausible") => {
            format!(
                "{} reported {} tokens for one call of {who}: {}",
                text("provider"),
                text("charged_tokens"),
                text("request_id")
            )
        }
        Some("finding") if alert["state"] == "over" => format!("over: {}", text("what")),
        Some("finding") => {
            format!("{}: {}. Hits: {}. Next: {}", text("severity"), text("what"), text("hits"), text("next"))
        }
        Some("test" | "monthly_report") => text("what"),
        _ => alert.to_string(),
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_is_one_sentence_and_names_cannot_call_people() {
        let alert = json!({ "type": "quota_reached", "scope": "team:0a", "name": "R&D <!channel>", "quota": "tokens_per_day",
            "percent": 90, "used": 900, "limit": 1_000 });
        let text = "Tokligence Gateway: team R&amp;D &lt;!channel&gt; has used 90 % of 1000 tokens/day: 900";
        assert_eq!(message(&alert), json!({ "text": text }));
        let alert = json!({ "type": "quota_reached", "scope": "key:0a", "name": "app", "quota": "budget_nano_usd", "percent": 80,
            "used": 16_440_000, "limit": 20_000_000 });
        let said = message(&alert)["text"].as_str().unwrap().to_owned();
        assert!(said.ends_with("key app has used 80 % of $0.02 a month: $0.01644"), "{said}");
        assert!(
            is_address("https://hooks.slack.com/services/T/B/x") && !is_address("https://example.com/hooks.slack.com")
        );
    }
}
