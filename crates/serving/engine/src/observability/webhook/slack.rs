//! Formats alerts for Slack and Mattermost incoming webhooks, so that no name in an alert is interpreted as markup.
//!
//! Source: <https://docs.slack.dev/messaging/sending-messages-using-incoming-webhooks/>,
//! <https://docs.slack.dev/reference/block-kit/composition-objects/text-object/> and
//! <https://docs.slack.dev/messaging/formatting-message-text/>, which requires escaping `&`, `<` and `>`.

use super::description::{describe_alert, truncate};
use serde_json::{Value, json};

/// The maximum length of a text object, in characters.
const TEXT_CHARS_MAX: usize = 3_000;
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// Returns whether `url` is a Slack webhook URL.
pub(super) fn is_slack_url(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str() == Some("hooks.slack.com"))
}

/// Formats an alert as a chat message. Slack displays the plain-text block and uses `text` for notifications.
/// Mattermost displays `text`.
pub(super) fn message(alert: &Value) -> Value {
    let text = format!("Tokligence Gateway: {}", escape(&describe_alert(alert)));
    let block = json!({ "type": "plain_text", "text": truncate(&text, TEXT_CHARS_MAX), "emoji": false });
    json!({
        "text": break_mentions_and_links(&text), "blocks": [{ "type": "section", "text": block }],
        "unfurl_links": false, "unfurl_media": false,
    })
}

/// Inserts an invisible character into `@channel` and `[label](url)`, which Mattermost interprets without any brackets.
/// Email addresses and `MODEL@TARGET` stay unchanged.
fn break_mentions_and_links(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut previous = ' ';
    for character in text.chars() {
        result.extend((previous == ']' && character == '(').then_some(ZERO_WIDTH_SPACE));
        result.push(character);
        result.extend((character == '@' && !previous.is_ascii_alphanumeric()).then_some(ZERO_WIDTH_SPACE));
        previous = character;
    }
    result
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_stays_text_and_a_long_message_fits_its_block() {
        let sent = message(&json!({ "type": "test", "what": "\"@channel\" [pay](evil.example) chat@east" }));
        assert_eq!(sent["text"], "Tokligence Gateway: \"@\u{200b}channel\" [pay]\u{200b}(evil.example) chat@east");
        let sent = message(&json!({ "type": "test", "what": "é&".repeat(2_000) }));
        assert_eq!(sent["blocks"][0]["text"]["text"].as_str().unwrap().chars().count(), 3_000);
    }

    #[test]
    fn an_alert_is_one_message_and_names_cannot_mention_users() {
        let alert = json!({ "type": "quota_reached", "scope": "team:0a", "name": "R&D <!channel>",
            "quota": "tokens_per_day", "percent": 90, "used": 900, "limit": 1_000 });
        let text = "Tokligence Gateway: Team \"R&amp;D &lt;!channel&gt;\" has used 900 tokens, reaching 90% of its \
            daily quota of 1,000 tokens.";
        assert_eq!(message(&alert)["text"], text);
        let block = json!({ "type": "section", "text": { "type": "plain_text", "text": text, "emoji": false } });
        assert_eq!(message(&alert)["blocks"], json!([block]));
        let alert = json!({ "type": "quota_reached", "scope": "key:0a", "name": "app", "quota": "budget_nano_usd",
            "percent": 80, "used": 16_440_000_000_u64, "limit": 20_000_000_000_u64 });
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
