//! Shared code for commands that read recorded requests: the time range options, and waiting for the response.

use super::Context;
use super::failure::Failure;
use super::output::time_text;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;

/// The options that select the time range of the recorded requests to analyze.
#[derive(Clone, Debug, Args)]
pub(super) struct TimeRangeArgs {
    /// Start of the time range, as a duration before now or as a time, e.g. 7d, 14:10, 'yesterday at 14:10' or
    /// 2026-12-24T14:10:00Z. If you omit the time zone, the `quotas.time_zone` setting is used.
    #[arg(long, value_name = "TIME")]
    since: Option<PastTime>,
    /// End of the time range, in the same formats as --since.
    #[arg(long, value_name = "TIME")]
    until: Option<PastTime>,
}

impl TimeRangeArgs {
    pub(super) fn to_time_range(&self) -> admin_api::TimeRange {
        range_between(self.since.clone(), self.until.clone())
    }
}

/// The value of `--since` or `--until`.
#[derive(Clone, Debug)]
pub(super) enum PastTime {
    /// A duration before now, e.g. `1h`.
    Ago(Duration),
    /// Any other text, e.g. `yesterday at 14:10`. The server parses it in its own time zone.
    Text(String),
}

impl From<String> for PastTime {
    fn from(text: String) -> Self {
        crate::duration::parse(&text).map_or(Self::Text(text), Self::Ago)
    }
}

impl PastTime {
    /// Replaces a duration with the time that it currently refers to, so that it is the same for several calls.
    pub(super) fn pin(self) -> Self {
        let Self::Ago(duration) = self else { return self };
        Self::Text(timestamp_before(duration))
    }
}

/// Parses `--since` or `--until` for an endpoint that accepts only dates and timestamps.
pub(super) fn parse_absolute(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(crate::duration::parse(text).map_or_else(|_| text.to_owned(), timestamp_before))
}

fn timestamp_before(duration: Duration) -> String {
    let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    store::format::rfc3339(base::clock::wall_us().saturating_sub(us))
}

/// Converts `--since` and `--until` to the admin API's time range.
pub(super) fn range_between(since: Option<PastTime>, until: Option<PastTime>) -> admin_api::TimeRange {
    let text = |time| match time {
        // The server resolves a duration, because the clock of this machine can differ.
        PastTime::Ago(duration) => format!("{}ms ago", duration.as_millis()),
        PastTime::Text(text) => text,
    };
    admin_api::TimeRange { last_s: None, from: since.map(text), to: until.map(text) }
}

/// Sends a slow request and shows a spinner while waiting.
pub(super) async fn call_with_spinner<R: serde::de::DeserializeOwned>(
    context: &Context,
    request: admin_api::Request<R>,
    message: &'static str,
) -> Result<admin_api::Response<R>, Failure> {
    let bar = if context.output.is_table() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    // An invalid template only affects the appearance.
    bar.set_style(
        ProgressStyle::with_template("{spinner} {msg}  {elapsed}").unwrap_or_else(|_| ProgressStyle::default_spinner()),
    );
    bar.set_message(message);
    bar.enable_steady_tick(Duration::from_millis(200));
    let response = context.client.call_slow(request).await;
    bar.finish_and_clear();
    response
}

/// Formats two RFC 3339 timestamps as the heading `From <time> to <time>`.
pub(super) fn format_range(from: &str, to: &str) -> String {
    format!("From {} to {}", time_text(from), time_text(to))
}

/// Formats a duration in microseconds as human-readable text for a table cell.
pub(super) fn format_duration(us: u64) -> String {
    base::format::duration(us)
}
