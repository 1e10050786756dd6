//! Formats statistics as tables.

use crate::output::{pairs, sanitize, table, time_text};
use crate::time_range::format_range;
use admin_api::diagnostics::stats::{
    LimitStats, LimitUsage, Percentiles, RejectionStats, Stats, StatsFigures, StatsPoint,
};
use base::format::{count, duration, money, plural, signed_money};

const COLUMNS: [&str; 12] = [
    "REQUESTS",
    "REJECTED",
    "ERRORS",
    "ATTEMPT ERRORS",
    "P50",
    "P95",
    "P99",
    "TTFT P95",
    "QUEUE P95",
    "TOKENS/S",
    "TOKENS",
    "SPEND",
];

/// Formats the totals, the groups, the time series and the rejections. `heading` is the name of the group column.
pub(super) fn stats(stats: &Stats, heading: &str) -> String {
    let mut sections = vec![format_range(&stats.from, &stats.to)];
    if stats.total.requests == 0 && stats.total.attempts == 0 && stats.total.usage_records == 0 {
        if stats.total.cost_nano_usd == 0 {
            return format!("{}: no matching requests.", sections[0]);
        }
        sections.push("There are no matching requests. The spend is from price corrections.".to_owned());
    }
    sections.push(summary(&stats.total));
    let name = |name: &Option<String>| name.as_deref().map_or_else(|| "(none)".to_owned(), sanitize);
    if !stats.groups.is_empty() {
        sections.push(figures_table(heading, stats.groups.iter().map(|group| (name(&group.name), &group.total))));
    }
    if stats.omitted_groups > 0 {
        sections.push(format!("{} not shown. Use --top to show more.", plural(stats.omitted_groups, "smaller group")));
    }
    if stats.step_s.is_some() && stats.groups.is_empty() {
        sections.push(series(&stats.points));
    }
    for group in stats.groups.iter().filter(|group| !group.points.is_empty()) {
        sections.push(format!("{}\n{}", name(&group.name), series(&group.points)));
    }
    if !stats.rejections.is_empty() {
        sections.push(table(&["REJECTIONS", "CODE", "OWNER", "LIMIT"], stats.rejections.iter().map(rejection)));
    }
    sections.join("\n\n")
}

fn summary(total: &StatsFigures) -> String {
    let outcomes = [
        (total.succeeded, "succeeded"),
        (total.upstream_errors, "failed upstream"),
        (total.interrupted, "interrupted"),
        (total.rejected, "rejected"),
        (total.blocked, "blocked"),
        (total.canceled, "canceled"),
        (total.lost, "lost"),
    ];
    let outcomes = outcomes.into_iter().filter(|(requests, _)| *requests > 0);
    let outcomes: Vec<String> = outcomes.map(|(requests, name)| format!("{} {name}", count(requests))).collect();
    let outcomes = if outcomes.is_empty() { String::new() } else { format!(" ({})", outcomes.join(", ")) };
    let attempts = total.attempt_error_rate.map(|rate| {
        let retries = format!("retries: {}, fallbacks: {}", count(total.retries), count(total.fallbacks));
        format!("{} ({} failed; {retries})", count(total.attempts), percent(Some(rate)))
    });
    let speed = total.output_tokens_per_s.map(|speed| {
        format!("{} tokens/s per response, {} tokens/s overall", decimal(speed), decimal(total.throughput_tokens_per_s))
    });
    let tokens = [total.input_tokens, total.cached_tokens, total.output_tokens].map(count);
    pairs([
        ("Requests", format!("{}{outcomes}", count(total.requests))),
        ("Error rate", percent(total.error_rate)),
        ("Attempts", attempts.unwrap_or_default()),
        ("Latency", percentiles(&total.latency)),
        ("TTFT", percentiles(&total.ttft)),
        ("Queue time", percentiles(&total.queue_time)),
        ("Output speed", speed.unwrap_or_default()),
        ("Cache hit rate", percent(total.cache_hit_rate)),
        ("Tokens", format!("{} input ({} cached), {} output", tokens[0], tokens[1], tokens[2])),
        ("Spend", spend(total.cost_nano_usd)),
    ])
}

fn series(points: &[StatsPoint]) -> String {
    figures_table("TIME", points.iter().map(|point| (time_text(&point.start), &point.figures)))
}

fn figures_table<'a>(heading: &str, rows: impl Iterator<Item = (String, &'a StatsFigures)>) -> String {
    let row = |(name, figures): (String, &StatsFigures)| {
        [
            name,
            count(figures.requests),
            count(figures.rejected),
            percent(figures.error_rate),
            percent(figures.attempt_error_rate),
            time(figures.latency.p50_us),
            time(figures.latency.p95_us),
            time(figures.latency.p99_us),
            time(figures.ttft.p95_us),
            time(figures.queue_time.p95_us),
            figures.output_tokens_per_s.map_or_else(|| "-".to_owned(), decimal),
            count(figures.input_tokens.saturating_add(figures.output_tokens)),
            spend(figures.cost_nano_usd),
        ]
    };
    table(&[&[heading][..], &COLUMNS[..]].concat(), rows.map(row))
}

fn rejection(cause: &RejectionStats) -> [String; 4] {
    let [owner, limit] = cause.limit.as_ref().map_or(["-"; 2], |limit| [&*limit.of, &*limit.in_words]).map(sanitize);
    [count(cause.requests), sanitize(&cause.code), owner, limit]
}

/// Formats one row per limit. With `has_series`, adds the time series of each limit.
pub(super) fn limits(stats: &LimitStats, has_series: bool) -> String {
    if stats.limits.is_empty() {
        return format!("{} has no limits.", sanitize(&stats.of));
    }
    let row = |usage: &LimitUsage| {
        let latest = usage.points.last().map_or(0.0, |point| point.used);
        [limit_name(usage), used(usage, latest), used(usage, usage.peak), count(usage.rejected), trend(usage)]
    };
    let mut sections = vec![
        format!("{}, in steps of {}", format_range(&stats.from, &stats.to), duration(stats.step_s * 1_000_000)),
        table(&["LIMIT", "LATEST", "PEAK", "REJECTED", "TREND"], stats.limits.iter().map(row)),
    ];
    for usage in stats.limits.iter().filter(|_| has_series) {
        let rows =
            usage.points.iter().map(|point| [time_text(&point.start), used(usage, point.used), count(point.rejected)]);
        sections.push(format!("{}\n{}", limit_name(usage), table(&["TIME", "USED", "REJECTED"], rows)));
    }
    sections.join("\n\n")
}

fn limit_name(usage: &LimitUsage) -> String {
    let models = if usage.models.is_empty() { String::new() } else { format!(" for {}", usage.models.join(", ")) };
    sanitize(&format!("{}{models}", usage.limit.in_words))
}

/// Formats an amount in the unit of a limit, with its share of the limit.
fn used(usage: &LimitUsage, amount: f64) -> String {
    let text = if usage.limit.counts.starts_with("budget") { money(amount as u64) } else { decimal(amount) };
    format!("{text} ({})", percent(usage.limit.most.map(|most| amount / most as f64)))
}

/// Draws the usage as bars, where a full bar is the limit. A bar can show the highest of several points.
fn trend(usage: &LimitUsage) -> String {
    const BARS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    const WIDTH_MAX: usize = 32;
    let most = usage.limit.most.unwrap_or(1) as f64;
    let chunks = usage.points.chunks(usage.points.len().div_ceil(WIDTH_MAX).max(1));
    let peaks = chunks.map(|points| points.iter().map(|point| point.used).fold(0.0, f64::max));
    peaks.map(|used| BARS[((used / most * 8.0).ceil() as usize).min(8)]).collect()
}

fn percentiles(values: &Percentiles) -> String {
    match values.count {
        0 => String::new(),
        _ => format!("p50 {}, p95 {}, p99 {}", time(values.p50_us), time(values.p95_us), time(values.p99_us)),
    }
}

/// Formats a measured duration with three significant digits. The general format rounds up, which suits only waits.
fn time(us: Option<u64>) -> String {
    match us {
        None => "-".to_owned(),
        Some(us @ 0..10_000) => format!("{} ms", decimal(us as f64 / 1e3)),
        Some(us @ 10_000..999_500) => format!("{} ms", (us + 500) / 1_000),
        Some(us @ 999_500..10_000_000) => format!("{:.2} s", us as f64 / 1e6),
        Some(us) => format!("{} s", decimal(us as f64 / 1e6)),
    }
}

/// Formats a number with one decimal if it is below 100.
fn decimal(value: f64) -> String {
    if value >= 100.0 { count(value.round() as u64) } else { format!("{value:.1}").trim_end_matches(".0").to_owned() }
}

fn percent(fraction: Option<f64>) -> String {
    match fraction {
        None => "-".to_owned(),
        Some(fraction) if fraction > 0.0 && fraction < 0.001 => "<0.1%".to_owned(),
        Some(fraction) => format!("{}%", decimal(fraction * 100.0)),
    }
}

fn spend(nano_usd: i64) -> String {
    u64::try_from(nano_usd).map_or_else(|_| signed_money(nano_usd), money)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_rates_keep_their_precision() {
        let times = [0, 1_240, 84_400, 999_600, 1_214_000, 61_230_000].map(|us| time(Some(us)));
        assert_eq!(times, ["0 ms", "1.2 ms", "84 ms", "1.00 s", "1.21 s", "61.2 s"]);
        assert_eq!(
            [0.0, 0.0002, 0.2, 0.2534, 1.0].map(|rate| percent(Some(rate))),
            ["0%", "<0.1%", "20%", "25.3%", "100%"]
        );
    }
}
