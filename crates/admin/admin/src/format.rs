//! Formats numbers, durations and limits for human-readable messages.

use admin_api::diagnostics::limit_description::LimitDescription;
pub use base::format::duration as span;
pub(crate) use base::format::{count as number, money, plural as several};
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow};
use std::time::Duration;
use store::identity::quota_name;
use store::usage::request_log::ReachedLimit;

/// Returns the adjective for a budget's period.
pub(crate) fn period(kind: QuotaKind) -> &'static str {
    match kind.window() {
        QuotaWindow::Hour => "hourly",
        QuotaWindow::Day => "daily",
        QuotaWindow::Week => "weekly",
        QuotaWindow::Month => "monthly",
        QuotaWindow::Total => "total",
    }
}

/// Formats a `Duration` for a human-readable message, using [`span`].
pub(crate) fn elapsed(duration: Duration) -> String {
    span(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

/// Returns the text with a capital first letter.
pub(crate) fn capitalize(text: &str) -> String {
    let mut text = text.to_owned();
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}

/// Returns the text with a final period, unless it ends with a period or a question mark already.
pub(crate) fn ensure_period(text: &str) -> String {
    format!("{text}{}", if text.ends_with(['.', '?']) { "" } else { "." })
}

/// Formats an amount in the unit of a limit, e.g. `2,000 tokens` or `$20.00`.
pub(crate) fn amount(dimension: Dimension, amount: u64) -> String {
    match dimension {
        Dimension::Quota(kind) if kind.is_budget() => money(amount),
        Dimension::Quota(kind) if kind.unit() == QuotaUnit::Requests => several(amount, "request"),
        Dimension::Requests | Dimension::Concurrent => several(amount, "request"),
        Dimension::Tokens | Dimension::Quota(_) => several(amount, "token"),
        Dimension::InputTokens => several(amount, "input token"),
        Dimension::OutputTokens => several(amount, "output token"),
    }
}

/// Formats a limit, e.g. `2,000,000 tokens per minute`, `8 requests at a time` or `$20.00 per day`.
pub(crate) fn limit(limit: &ReachedLimit) -> String {
    let dimension = limit.dimension();
    let period = match (dimension, limit.per_us) {
        (Dimension::Concurrent, _) => "at a time".to_owned(),
        (Dimension::Quota(kind), _) => window_phrase(kind.window()).to_owned(),
        (_, 0) => "(rate unknown)".to_owned(),
        (_, 1_000_000) => "per second".to_owned(),
        (_, 60_000_000) => "per minute".to_owned(),
        (_, other) => format!("per {}", span(other)),
    };
    match limit.max {
        0 => format!("{} {period}", amount(dimension, 0).trim_start_matches("0 ").replace("$0.00", "spend")),
        maximum => format!("{} {period}", amount(dimension, maximum)),
    }
}

fn window_phrase(window: QuotaWindow) -> &'static str {
    match window {
        QuotaWindow::Hour => "per hour",
        QuotaWindow::Day => "per day",
        QuotaWindow::Week => "per week",
        QuotaWindow::Month => "per month",
        QuotaWindow::Total => "in total",
    }
}

/// Returns the admin API name of the quantity that a limit counts, e.g. `requests`, `input_tokens` or the name of a
/// quota.
pub(crate) fn dimension_name(dimension: Dimension) -> &'static str {
    match dimension {
        Dimension::Requests => "requests",
        Dimension::Tokens => "tokens",
        Dimension::Concurrent => "concurrent",
        Dimension::InputTokens => "input_tokens",
        Dimension::OutputTokens => "output_tokens",
        Dimension::Quota(kind) => quota_name(kind),
    }
}

/// Converts a limit that was reached to its admin API description. `owner` identifies whose limit it is, in the form
/// that CLI commands accept, e.g. `team:search`.
pub(crate) fn describe_limit(reached: &ReachedLimit, owner: &str) -> LimitDescription {
    LimitDescription {
        of: owner.to_owned(),
        counts: dimension_name(reached.dimension()).to_owned(),
        most: Some(reached.max).filter(|size| *size > 0),
        per_s: Some(reached.per_us / 1_000_000).filter(|per_s| *per_s > 0),
        is_providers: reached.is_provider_limit,
        in_words: limit(reached),
    }
}

/// Formats a list as `a`, `a and b` or `a, b and c`. Items beyond `listed_max` are counted, as in `and 7 more`.
pub(crate) fn join_list(all: &[String], listed_max: usize) -> String {
    let more = (all.len() > listed_max).then(|| format!("{} more", number((all.len() - listed_max) as u64)));
    let mut names: Vec<String> = all.iter().take(listed_max).cloned().chain(more).collect();
    match names.pop() {
        Some(last) if !names.is_empty() => format!("{} and {last}", names.join(", ")),
        last => last.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::usage::request_log::ReachedLimitOwner;

    #[test]
    fn numbers_times_and_limits_are_human_readable() {
        assert_eq!([0, 999, 1_204, 2_000_000].map(number), ["0", "999", "1,204", "2,000,000"]);
        assert_eq!([1, 2_500_000, 720_000_000, 12_600_000_000].map(span), ["1 ms", "2.5 s", "12 min", "3.5 h"]);
        let describe = |dimension, maximum, per_us| {
            let mut reached = ReachedLimit::unknown(ReachedLimitOwner::Pool("m".into()), dimension);
            (reached.max, reached.per_us) = (maximum, per_us);
            limit(&reached)
        };
        assert_eq!(describe(Dimension::Tokens, 2_000_000, 60_000_000), "2,000,000 tokens per minute");
        assert_eq!(describe(Dimension::Concurrent, 1, 0), "1 request at a time");
        assert_eq!(describe(QuotaWindow::Day.budget().dimension(), 20_000_000_000, 0), "$20.00 per day");
        assert_eq!(
            [Dimension::Tokens, QuotaWindow::Total.budget().dimension()].map(|which| describe(which, 0, 0)),
            ["tokens (rate unknown)", "spend in total"]
        );
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(
            [join_list(&names[..1], 2), join_list(&names, 3), join_list(&names, 2)],
            ["a", "a, b and c", "a, b and 1 more"]
        );
    }
}
