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
    /// Length of a time range that ends now, e.g. 7d for the last seven days or 90m for the last 90 minutes.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse, conflicts_with = "from")]
    last: Option<Duration>,
    /// Start of the time range, e.g. 14:10, 'yesterday at 14:10', '2h ago' or 2026-12-24T14:10:00Z. If you omit the
    /// time zone, the `quotas.time_zone` setting is used.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// End of the time range, in the same formats as --from. Defaults to now.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
}

impl TimeRangeArgs {
    /// Converts the `--last`, `--from` and `--to` options to the admin API's time range.
    pub(super) fn to_time_range(&self) -> admin_api::TimeRange {
        let last_s = self.last.map(|last| last.as_secs());
        admin_api::TimeRange { last_s, from: self.from.clone(), to: self.to.clone() }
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
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self::Text(store::format::rfc3339(base::clock::wall_us().saturating_sub(us)))
    }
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
