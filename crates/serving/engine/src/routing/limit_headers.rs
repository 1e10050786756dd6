//! Parses the rate limit headers of provider responses.
//!
//! Each provider has its own header names and reset time format. All providers use their own clock, which the
//! response's `Date` header reports.
//!
//! Sources:
//!
//! - OpenAI, "Rate limits": durations such as `6m0s`.
//! - Azure OpenAI and GitHub Models: whole milliseconds, as recorded in the tests of github.com/traceloop/openllmetry.
//! - Anthropic, "Rate limits": timestamps in whole seconds, and one-minute token buckets.
//! - Groq, "Rate limits": requests per day, and durations.
//! - Cerebras, "Rate limits": `-requests-day`, and fractional seconds.
//! - Fireworks, "Rate limits": `-tokens-prompt` and `-tokens-generated`, per minute, without a reset time.
//! - Mistral: `-req-minute` and `-req-10-second`, without a reset time.
//! - Together, "Rate limits": bare names, per second.
//! - `OpenRouter`, "Limits": bare names, with a timestamp in milliseconds.

use crate::routing::server_time::{duration_from_seconds, server_now, unix_micros};
use gateway_config::presets::LimitWindows;
use http::header::HeaderMap;
use std::time::Duration;

/// The number of limit types: requests, total tokens, input tokens and output tokens.
pub(super) const LIMIT_KINDS: usize = 4;

/// The candidate window lengths, in seconds, for a provider rate limit whose headers do not state the window.
const WINDOWS_S: [u64; 4] = [60, 300, 3_600, 86_400];

/// The header name suffixes that specify a window, each with the window's length in seconds.
const NAMED_WINDOWS: [(&str, u64); 6] =
    [("-minute", 60), ("-hour", 3_600), ("-day", 86_400), ("-month", 2_592_000), ("-10-second", 10), ("-second", 1)];

/// One rate limit as reported by a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProviderLimit {
    /// The number of requests or tokens that the provider reports as still available.
    pub(super) remaining: u64,
    pub(super) limit: Option<u64>,
    /// The time until the limit is fully replenished.
    pub(super) full_in: Duration,
    /// The time that the limit takes to refill from empty, in seconds.
    pub(super) window_s: u64,
}

/// The raw header values of one limit.
#[derive(Clone, Copy, Debug, Default)]
struct RawLimit<'a> {
    limit: Option<u64>,
    remaining: Option<u64>,
    reset: Option<&'a str>,
    /// The length of the rate limit window in seconds, from Azure's `renewalperiod` header.
    renewal_s: Option<u64>,
}

/// A parsed header name, which identifies a limit and the attribute that the header reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LimitHeaderName<'a> {
    kind: usize,
    /// The window in seconds, if the name specifies one.
    window_s: Option<u64>,
    /// Whether the header name has no `requests` or `tokens` suffix, as in `x-ratelimit-remaining`.
    is_bare: bool,
    attribute: &'a str,
}

/// Returns whether `name` is a rate limit header.
pub(super) fn is_limit_header(name: &str) -> bool {
    ["x-ratelimit-", "x-tokenlimit-", "anthropic-ratelimit-"].iter().any(|start| name.starts_with(start))
}

fn parse_name(name: &str) -> Option<LimitHeaderName<'_>> {
    if let Some(rest) = name.strip_prefix("anthropic-ratelimit-") {
        let (kind, attribute) = rest.rsplit_once('-')?;
        let kind = ["requests", "tokens", "input-tokens", "output-tokens"].iter().position(|known| *known == kind)?;
        return Some(LimitHeaderName { kind, window_s: Some(60), is_bare: false, attribute });
    }
    if let Some(attribute) = name.strip_prefix("x-tokenlimit-") {
        return Some(LimitHeaderName { kind: 1, window_s: None, is_bare: true, attribute });
    }
    let rest = name.strip_prefix("x-ratelimit-")?;
    let Some((attribute, kind)) = rest.split_once('-') else {
        return Some(LimitHeaderName { kind: 0, window_s: None, is_bare: true, attribute: rest });
    };
    let window = NAMED_WINDOWS.iter().find_map(|(end, window_s)| Some((kind.strip_suffix(end)?, *window_s)));
    let (kind, window_s) = window.map_or((kind, None), |(kind, window_s)| (kind, Some(window_s)));
    let kind = match kind {
        "requests" | "req" => 0,
        "tokens" => 1,
        "tokens-prompt" => 2,
        "tokens-generated" => 3,
        _ => return None,
    };
    Some(LimitHeaderName { kind, window_s, is_bare: false, attribute })
}

/// Parses a provider's rate limit headers. Returns the limits on requests, total tokens, input tokens and output
/// tokens, in that order, with `None` for any that is not reported.
///
/// If a type has several windows, the window with the fewest remaining units is used, because it rejects requests
/// first. `wall_us` is the local time, which is used if the response does not report the provider's time.
/// `windows` applies to the limits whose headers do not state a window.
pub(super) fn parse_limits(
    headers: &HeaderMap,
    windows: LimitWindows,
    wall_us: u64,
) -> [Option<ProviderLimit>; LIMIT_KINDS] {
    let mut found: Vec<(LimitHeaderName<'_>, RawLimit<'_>)> = Vec::new();
    for (name, value) in headers.iter().filter(|(name, _)| is_limit_header(name.as_str())) {
        let (Some(name), Ok(text)) = (parse_name(name.as_str()), value.to_str()) else { continue };
        let is_same = |(other, _): &(LimitHeaderName<'_>, RawLimit<'_>)| {
            (other.kind, other.window_s) == (name.kind, name.window_s)
        };
        let at = found.iter().position(is_same).unwrap_or_else(|| {
            found.push((name, RawLimit::default()));
            found.len() - 1
        });
        let text = text.trim();
        let raw = &mut found[at].1;
        match name.attribute {
            "limit" => raw.limit = text.parse().ok(),
            "remaining" => raw.remaining = text.parse().ok(),
            "reset" => raw.reset = Some(text),
            "renewalperiod" => raw.renewal_s = text.parse().ok().filter(|&window_s| window_s > 0),
            _ => {}
        }
    }
    let now_us = server_now(headers, wall_us);
    let mut limits = [None::<ProviderLimit>; LIMIT_KINDS];
    for (name, raw) in found {
        let usual_window_s = if name.kind == 0 { windows.requests_s } else { windows.tokens_s };
        let Some(limit) = parse_limit(name, raw, usual_window_s, now_us) else { continue };
        let known = &mut limits[name.kind];
        if known.is_none_or(|known| (limit.remaining, limit.window_s) < (known.remaining, known.window_s)) {
            *known = Some(limit);
        }
    }
    limits
}

fn parse_limit(
    name: LimitHeaderName<'_>,
    raw: RawLimit<'_>,
    usual_window_s: Option<u64>,
    now_us: u64,
) -> Option<ProviderLimit> {
    let units = raw.remaining?;
    let maximum = raw.limit;
    // Mistral reports limits of zero for an account that is not set up yet. Its error responses are more informative.
    if maximum == Some(0) {
        return None;
    }
    let used = maximum.map_or(1.0, |maximum| maximum.saturating_sub(units) as f64 / maximum as f64);
    let window_s = name.window_s.or(raw.renewal_s).or(usual_window_s);
    let (full_in, is_timestamp) = match raw.reset {
        Some(text) => parse_reset(text, now_us, name.window_s.is_some() || name.is_bare)?,
        // Without a reset time, assume that the limit refills evenly, as it does at all other providers.
        None => (Duration::from_secs(window_s.or(name.is_bare.then_some(1))?).mul_f64(used), false),
    };
    let by_second = (name.is_bare && !is_timestamp).then_some(1);
    let window_s = window_s.or(by_second).unwrap_or_else(|| infer_window(full_in, used));
    Some(ProviderLimit { remaining: units, limit: maximum, full_in, window_s })
}

/// Guesses the window length of a provider's rate limit, in seconds, from its refill speed. `used` is the fraction of
/// the limit that has been consumed, and `full_in` is the time until it is fully replenished.
///
/// Most windows are one minute. A longer window is inferred only if the refill is slower by more than the one second to
/// which some providers round.
fn infer_window(full_in: Duration, used: f64) -> u64 {
    if used <= 0.0 {
        return WINDOWS_S[0];
    }
    let whole_s = 1.5 * (full_in.as_secs_f64() - 1.0) / used;
    WINDOWS_S.into_iter().rfind(|&window_s| window_s as f64 <= whole_s).unwrap_or(WINDOWS_S[0])
}

/// Parses the value of a rate limit reset header. Returns `(time until the limit is fully replenished, whether the
/// value was a timestamp rather than a duration)`, or `None` if the value is invalid.
///
/// An integer that is too small to be a timestamp is a duration in milliseconds, or in seconds if `in_seconds` is set.
fn parse_reset(text: &str, now_us: u64, in_seconds: bool) -> Option<(Duration, bool)> {
    let until = |at_us: u64| (Duration::from_micros(at_us.saturating_sub(now_us)), true);
    match text.parse::<u64>() {
        Ok(millis) if millis >= 1_000_000_000_000 => Some(until(millis.saturating_mul(1_000))),
        Ok(seconds) if seconds >= 1_000_000_000 => Some(until(seconds * 1_000_000)),
        Ok(seconds) if in_seconds => Some((Duration::from_secs(seconds), false)),
        Ok(millis) => Some((Duration::from_millis(millis), false)),
        Err(_) if text.contains('T') => Some(until(unix_micros(text.parse().ok()?)?)),
        Err(_) => Some((parse_duration(text)?, false)),
    }
}

/// The length of the longest duration that Go formats. `humantime` can panic on a longer text that overflows.
const DURATION_BYTES_MAX: usize = "2562047h47m16.854775807s".len();

/// Parses a duration in OpenAI's format: `12ms`, `1s`, `6m0s`, `1h0m5.5s`, or a plain number of seconds.
fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse() {
        Ok(seconds) => duration_from_seconds(seconds),
        Err(_) if text.len() <= DURATION_BYTES_MAX => humantime::parse_duration(text).ok(),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderName, HeaderValue};

    #[test]
    fn durations_are_parsed_in_upstream_formats() {
        for (text, millis) in [("12ms", Some(12)), ("1s", Some(1_000)), ("6m0s", Some(360_000)), ("0.5", Some(500))] {
            assert_eq!(parse_duration(text), millis.map(Duration::from_millis), "{text}");
        }
        assert_eq!(parse_duration("1h2m59.56s"), Some(Duration::from_millis(3_779_560)));
        for text in ["", "s", "1x", "-1s", "-1", "inf", "1e999s", "..", "1.2.3s", "18446744073709551615s1000ms"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn every_header_of_a_preset_is_read_with_the_presets_window() {
        let mut windows = std::collections::BTreeMap::new();
        for preset in gateway_config::presets::PRESETS {
            let Some((known, _)) = preset.rate_limits else { continue };
            let mut headers = HeaderMap::new();
            for name in known.names {
                let (before, after) = name.rsplit_once("-limit").unwrap();
                let mut insert = |attribute: &str, value| {
                    let name = HeaderName::try_from(format!("{before}-{attribute}{after}")).unwrap();
                    headers.insert(name, HeaderValue::from_static(value));
                };
                insert("limit", "100");
                insert("remaining", "100");
                if preset.id != "fireworks" {
                    insert("reset", "0");
                }
            }
            let limits = parse_limits(&headers, known.windows, 0);
            assert_eq!(limits.iter().flatten().count(), known.names.len(), "{}", preset.id);
            windows.insert(preset.id, limits.map(|limit| limit.map(|limit| limit.window_s)));
        }
        assert_eq!(windows["groq"], [Some(86_400), Some(60), None, None]);
        assert_eq!(windows["fireworks"], [Some(60), None, Some(60), Some(60)]);
    }

    /// Wednesday, 24 June 2026, 12:00:00.
    const DATE_SAID: &str = "Wed, 24 Jun 2026 12:00:00 GMT";
    const DATE_US: u64 = 1_782_302_400_000_000;

    /// Checks recorded headers from the sources in the module docs and from provider documentation. Each expected limit
    /// is its type, remaining units, window, and milliseconds until full.
    #[test]
    fn each_providers_headers_map_to_its_own_window() {
        type Case = (&'static str, &'static [(&'static str, &'static str)], &'static [(usize, u64, u64, u64)]);
        let cases: [Case; 10] = [
            (
                "OpenAI",
                &[
                    ("x-ratelimit-limit-requests", "5000"),
                    ("x-ratelimit-remaining-requests", "4999"),
                    ("x-ratelimit-reset-requests", "12ms"),
                    ("x-ratelimit-limit-tokens", "160000"),
                    ("x-ratelimit-remaining-tokens", "159976"),
                    ("x-ratelimit-reset-tokens", "9ms"),
                    ("x-ratelimit-limit-tokens_usage_based", "160000"),
                ],
                &[(0, 4_999, 60, 12), (1, 159_976, 60, 9)],
            ),
            (
                "Azure OpenAI",
                &[
                    ("x-ratelimit-limit-requests", "120"),
                    ("x-ratelimit-remaining-requests", "119"),
                    ("x-ratelimit-reset-requests", "500"),
                    ("x-ratelimit-renewalperiod-requests", "60"),
                    ("x-ratelimit-limit-tokens", "120000"),
                    ("x-ratelimit-remaining-tokens", "119986"),
                    ("x-ratelimit-reset-tokens", "7"),
                    ("x-ratelimit-renewalperiod-tokens", "60"),
                ],
                &[(0, 119, 60, 500), (1, 119_986, 60, 7)],
            ),
            (
                "Azure OpenAI without a limit",
                &[("x-ratelimit-limit-requests", "-1"), ("x-ratelimit-remaining-requests", "-1")],
                &[],
            ),
            (
                "GitHub Models",
                &[
                    ("x-ratelimit-limit-requests", "20000"),
                    ("x-ratelimit-remaining-requests", "19999"),
                    ("x-ratelimit-reset-requests", "3"),
                ],
                &[(0, 19_999, 60, 3)],
            ),
            (
                "Anthropic, which writes whole seconds and rounds what is left",
                &[
                    ("anthropic-ratelimit-requests-limit", "4000"),
                    ("anthropic-ratelimit-requests-remaining", "3999"),
                    ("anthropic-ratelimit-requests-reset", "2026-06-24T12:00:00Z"),
                    ("anthropic-ratelimit-output-tokens-limit", "80000"),
                    ("anthropic-ratelimit-output-tokens-remaining", "80000"),
                    ("anthropic-ratelimit-output-tokens-reset", "2026-06-24T12:00:01Z"),
                ],
                &[(0, 3_999, 60, 0), (3, 80_000, 60, 1_000)],
            ),
            (
                "Groq",
                &[
                    ("x-ratelimit-limit-requests", "14400"),
                    ("x-ratelimit-remaining-requests", "14370"),
                    ("x-ratelimit-reset-requests", "2m59.56s"),
                    ("x-ratelimit-limit-tokens", "18000"),
                    ("x-ratelimit-remaining-tokens", "17997"),
                    ("x-ratelimit-reset-tokens", "7.66ms"),
                ],
                &[(0, 14_370, 86_400, 179_560), (1, 17_997, 60, 7)],
            ),
            (
                "Cerebras",
                &[
                    ("x-ratelimit-limit-requests-day", "10000"),
                    ("x-ratelimit-remaining-requests-day", "9500"),
                    ("x-ratelimit-reset-requests-day", "33011.382867"),
                    ("x-ratelimit-limit-requests-minute", "120"),
                    ("x-ratelimit-remaining-requests-minute", "115"),
                    ("x-ratelimit-reset-requests-minute", "45.5"),
                    ("x-ratelimit-limit-tokens-minute", "200000"),
                    ("x-ratelimit-remaining-tokens-minute", "195000"),
                    ("x-ratelimit-reset-tokens-minute", "30"),
                ],
                &[(0, 115, 60, 45_500), (1, 195_000, 60, 30_000)],
            ),
            (
                "Mistral",
                &[
                    ("x-ratelimit-limit-req-minute", "100"),
                    ("x-ratelimit-remaining-req-minute", "75"),
                    ("x-ratelimit-limit-req-10-second", "50"),
                    ("x-ratelimit-remaining-req-10-second", "25"),
                    ("x-ratelimit-limit-tokens-month", "1000000000"),
                    ("x-ratelimit-remaining-tokens-month", "999000000"),
                    ("x-ratelimit-limit-tokens-minute", "100000"),
                    ("x-ratelimit-remaining-tokens-minute", "50000"),
                    ("x-ratelimit-tokens-query-cost", "17"),
                ],
                &[(0, 25, 10, 5_000), (1, 50_000, 60, 30_000)],
            ),
            (
                "Together",
                &[
                    ("x-ratelimit-limit", "10"),
                    ("x-ratelimit-remaining", "9"),
                    ("x-ratelimit-reset", "1"),
                    ("x-tokenlimit-limit", "3000"),
                    ("x-tokenlimit-remaining", "1500"),
                ],
                &[(0, 9, 1, 1_000), (1, 1_500, 1, 500)],
            ),
            (
                "OpenRouter, which says so of what it refuses",
                &[("x-ratelimit-limit", "20"), ("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "1782302430000")],
                &[(0, 0, 60, 30_000)],
            ),
        ];
        for (provider, said, expected) in cases {
            let pairs = said.iter().chain(&[("date", DATE_SAID)]);
            let headers: HeaderMap =
                pairs.map(|&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect();
            // Clock skew on the node must not affect the result.
            for skew_s in [0, 3, 4_000] {
                let limits = parse_limits(&headers, LimitWindows::default(), DATE_US - skew_s * 1_000_000);
                let found: Vec<_> = (0..LIMIT_KINDS)
                    .filter_map(|kind| {
                        let limit = limits[kind]?;
                        Some((kind, limit.remaining, limit.window_s, limit.full_in.as_millis() as u64))
                    })
                    .collect();
                assert_eq!(found, expected, "{provider}, a clock that is {skew_s} s behind");
            }
        }
    }
}
