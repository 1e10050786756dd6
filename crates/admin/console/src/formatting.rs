//! Numbers, money and times as people read them, and as they type them.

use maud::{Markup, html};
use serde_json::Value;
use store::written::moment;

/// With a thin space between thousands.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let first = digits.len() % 3;
    let mut text = digits[..first].to_owned();
    for group in digits.as_bytes()[first..].chunks(3) {
        text.push_str(if text.is_empty() { "" } else { "\u{202f}" });
        text.extend(group.iter().map(|digit| char::from(*digit)));
    }
    text
}

/// Dollars with cents; less than a cent as exact as it is.
pub(crate) fn money(nano_usd: u64) -> String {
    const CENT: u64 = 10_000_000;
    if nano_usd > 0 && nano_usd < CENT {
        let digits = format!("{nano_usd:09}");
        return format!("$0.{}", digits.trim_end_matches('0'));
    }
    let cents = nano_usd.saturating_add(CENT / 2) / CENT;
    format!("${}.{:02}", count(cents / 100), cents % 100)
}

/// An amount of a quota: money by its name, else a number.
pub(crate) fn amount(quota: &str, number: u64) -> String {
    if quota.contains("nano_usd") { money(number) } else { count(number) }
}

/// `requests_per_day` as `requests per day`, and budgets as money.
pub(crate) fn quota_name(quota: &str) -> String {
    let name = match quota {
        "budget_nano_usd" => "money per month".to_owned(),
        other => other.replace("budget", "money").replace("_nano_usd", ""),
    };
    let name = name.replace('_', " ");
    ["hour", "day", "week", "total"].iter().fold(name, |name, window| {
        name.replace(&format!("money {window}"), &format!("money per {window}")).replace("per total", "in all")
    })
}

/// The name of a quota of an answer, with its models if it is for some.
pub(crate) fn quota_title(quota: &Value) -> String {
    let name = quota_name(&text(&quota["quota"]));
    if quota["models"].is_array() { format!("{name} for {}", text(&quota["models"])) } else { name }
}

/// A cost of a report, which a correction may have brought below zero.
pub(crate) fn cost(nano_usd: i64) -> String {
    format!("{}{}", if nano_usd < 0 { "−" } else { "" }, money(nano_usd.unsigned_abs()))
}

/// Returns a time element, which the browser shows in `quotas.time_zone`.
pub(crate) fn time(at: &Value) -> Markup {
    let text = at.as_u64().map(moment).or_else(|| at.as_str().map(str::to_owned));
    html! {
        @if let Some(at) = text {
            // Whole seconds: an answer that is worked out anew is a moment off, and nothing has changed.
            @let second = at.get(..19).unwrap_or(&at);
            time datetime=(format!("{second}Z")) { (second.replace('T', " ")) " UTC" }
        } @else { "–" }
    }
}

/// Microseconds as what people say.
pub(crate) fn took(us: u64) -> String {
    match us {
        0..1_000 => format!("{us} µs"),
        1_000..1_000_000 => format!("{} ms", us / 1_000),
        _ => format!("{}.{} s", us / 1_000_000, us / 100_000 % 10),
    }
}

/// Text of an answer; a dash where there is none.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "–".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(all) if all.is_empty() => "–".to_owned(),
        Value::Array(all) => all.iter().map(text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// A text in which commands stand between backticks.
pub(crate) fn with_commands(text: &str) -> Markup {
    html! {
        @for (place, part) in text.split('`').enumerate() {
            @if place % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// A whole number as people type it: `200 000`, `200,000` and `200_000` are one. What could mean two things is refused.
pub(crate) fn typed_count(typed: &str) -> Option<u64> {
    let groups: Vec<&str> = typed.trim().split([' ', ',', '_', '\'', '\u{202f}', '\u{a0}']).collect();
    let are_thousands =
        groups.len() == 1 || ((1..=3).contains(&groups[0].len()) && groups[1..].iter().all(|group| group.len() == 3));
    let digits = groups.concat();
    (are_thousands && !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit()))
        .then(|| digits.parse().ok())
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_money_are_written_for_people() {
        assert_eq!(
            (count(0), count(999), count(1_234_567)),
            ("0".into(), "999".into(), "1\u{202f}234\u{202f}567".into())
        );
        let of = |nano_usd| money(nano_usd);
        assert_eq!((of(0), of(12_500_000_000), of(1_200_000)), ("$0.00".into(), "$12.50".into(), "$0.0012".into()));
        assert_eq!(money(1_999_999_999_999), format!("${}.00", count(2_000)));
        let names =
            ["tokens_per_day", "budget_nano_usd", "budget_day_nano_usd", "budget_total_nano_usd", "requests_total"];
        let shown = ["tokens per day", "money per month", "money per day", "money in all", "requests total"];
        assert_eq!(names.map(quota_name), shown);
    }

    #[test]
    fn numbers_are_read_as_people_type_them() {
        for typed in ["200000", "200 000", "200,000", "200_000", " 200'000 "] {
            assert_eq!(typed_count(typed), Some(200_000), "{typed}");
        }
        for typed in ["", "2,5", "1.5", "200.000", "-5", "5k", "1,0000", ",500"] {
            assert_eq!(typed_count(typed), None, "{typed}");
        }
    }
}
