//! Numbers, times and limits in sentences that people send each other.

use ledger::model::{Dimension, QuotaUnit, QuotaWindow};
use serde_json::{Value, json};
use store::identity::{Amount, quota_name};
use store::usage::decisions::LimitMet;

/// `1,204`.
pub(crate) fn number(count: u64) -> String {
    let digits = count.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// `1 request`, `1,204 requests`.
pub(crate) fn several(count: u64, thing: &str) -> String {
    format!("{} {thing}{}", number(count), if count == 1 { "" } else { "s" })
}

/// `$12.50`.
pub(crate) fn money(nano_usd: u64) -> String {
    Amount(i64::try_from(nano_usd).unwrap_or(i64::MAX)).to_string()
}

/// `40 ms`, `2.5 s`, `12 min`, `3.5 h`.
pub fn span(us: u64) -> String {
    let seconds = us as f64 / 1e6;
    match us / 1_000_000 {
        0 => format!("{} ms", us.div_ceil(1_000)),
        1..120 => format!("{seconds:.1} s"),
        120..7_200 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.1} h", seconds / 3_600.0),
    }
}

/// So much of what a limit counts: `2,000 tokens`, `$20.00`.
pub(crate) fn amount(dimension: Dimension, amount: u64) -> String {
    match dimension {
        Dimension::Quota(kind) if kind.is_money() => money(amount),
        Dimension::Quota(kind) if kind.unit() == QuotaUnit::Requests => several(amount, "request"),
        Dimension::Requests | Dimension::Concurrent => several(amount, "request"),
        Dimension::Tokens | Dimension::Quota(_) => several(amount, "token"),
        Dimension::InputTokens => several(amount, "prompt token"),
        Dimension::OutputTokens => several(amount, "answer token"),
    }
}

/// `2,000,000 tokens a minute`, `8 requests at once`, `$20.00 a day`.
pub(crate) fn limit(limit: &LimitMet) -> String {
    let dimension = limit.dimension();
    let over = match (dimension, limit.per_us) {
        (Dimension::Concurrent, _) => "at once".to_owned(),
        (Dimension::Quota(kind), _) => window(kind.window()).to_owned(),
        (_, 0) => "over time".to_owned(),
        (_, 1_000_000) => "a second".to_owned(),
        (_, 60_000_000) => "a minute".to_owned(),
        (_, other) => format!("in {}", span(other)),
    };
    match limit.most {
        0 => format!("{} {over}", amount(dimension, 0).trim_start_matches("0 ").replace("$0.00", "money")),
        most => format!("{} {over}", amount(dimension, most)),
    }
}

fn window(window: QuotaWindow) -> &'static str {
    match window {
        QuotaWindow::Hour => "an hour",
        QuotaWindow::Day => "a day",
        QuotaWindow::Week => "a week",
        QuotaWindow::Month => "a month",
        QuotaWindow::Total => "in all",
    }
}

/// What a limit counts, for programs.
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

/// A limit in JSON; `of` is whose it is, as commands name it.
pub(crate) fn limit_shown(met: &LimitMet, of: &str) -> Value {
    json!({
        "of": of, "counts": dimension_name(met.dimension()), "most": Some(met.most).filter(|most| *most > 0),
        "per_s": Some(met.per_us / 1_000_000).filter(|per_s| *per_s > 0), "is_providers": met.is_providers, "in_words": limit(met),
    })
}

/// `a`, `a and b`, `a, b and c`; and `and 7 more` beyond so many.
pub(crate) fn listed(all: &[String], most: usize) -> String {
    let more = (all.len() > most).then(|| format!("{} more", number((all.len() - most) as u64)));
    let mut names: Vec<String> = all.iter().take(most).cloned().chain(more).collect();
    match names.pop() {
        Some(last) if !names.is_empty() => format!("{} and {last}", names.join(", ")),
        last => last.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::usage::decisions::LimitOf;

    #[test]
    fn numbers_times_and_limits_read_as_people_write_them() {
        assert_eq!([0, 999, 1_204, 2_000_000].map(number), ["0", "999", "1,204", "2,000,000"]);
        assert_eq!([1, 2_500_000, 720_000_000, 12_600_000_000].map(span), ["1 ms", "2.5 s", "12 min", "3.5 h"]);
        let of = |dimension, most, per_us| {
            let mut met = LimitMet::unknown(LimitOf::Pool("m".into()), dimension);
            (met.most, met.per_us) = (most, per_us);
            limit(&met)
        };
        assert_eq!(of(Dimension::Tokens, 2_000_000, 60_000_000), "2,000,000 tokens a minute");
        assert_eq!(of(Dimension::Concurrent, 1, 0), "1 request at once");
        assert_eq!(of(QuotaWindow::Day.money().dimension(), 20_000_000_000, 0), "$20.00 a day");
        assert_eq!(
            [Dimension::Tokens, QuotaWindow::Total.money().dimension()].map(|which| of(which, 0, 0)),
            ["tokens over time", "money in all"]
        );
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(
            [listed(&names[..1], 2), listed(&names, 3), listed(&names, 2)],
            ["a", "a, b and c", "a, b and 1 more"]
        );
    }
}
