//! Parses the time-related headers of a response: `Date` and `Retry-After`.

use http::header::{DATE, HeaderMap, RETRY_AFTER};
use std::time::Duration;

/// Returns the server's current time from the `Date` header, in microseconds since the Unix epoch. Returns the local
/// time `wall_us` if the header is missing or invalid.
pub(crate) fn server_now(headers: &HeaderMap, wall_us: u64) -> u64 {
    let date = headers.get(DATE).and_then(|value| value.to_str().ok()).and_then(parse_http_date);
    date.unwrap_or(wall_us)
}

/// Returns the retry delay in an upstream response's headers, or `None` if they contain no valid delay.
/// `retry-after-ms` takes precedence over `retry-after`, which can be in seconds or a date (RFC 9110, 10.2.3).
/// `wall_us` is the local time, which is used for a date if the response has no `Date` header.
pub(crate) fn retry_after(headers: &HeaderMap, wall_us: u64) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok().map(str::trim);
    if let Some(millis) = text("retry-after-ms").and_then(|text| text.parse::<f64>().ok()) {
        return duration_from_seconds(millis / 1_000.0);
    }
    let value = text(RETRY_AFTER.as_str())?;
    if let Ok(value) = value.parse::<f64>() {
        return duration_from_seconds(value);
    }
    Some(Duration::from_micros(parse_http_date(value)?.saturating_sub(server_now(headers, wall_us))))
}

fn parse_http_date(text: &str) -> Option<u64> {
    unix_micros(jiff::fmt::rfc2822::parse(text).ok()?.timestamp())
}

pub(crate) fn unix_micros(at: jiff::Timestamp) -> Option<u64> {
    u64::try_from(at.as_microsecond()).ok()
}

pub(crate) fn duration_from_seconds(value: f64) -> Option<Duration> {
    Duration::try_from_secs_f64(value).ok()
}
