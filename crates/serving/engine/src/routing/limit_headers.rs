//! Reads what the head of a provider's answer says of its limits. Each provider names them, and when they are full again, in its own way; all of
//! them go by their own clock, which is the answer's `Date`.
//!
//! Sources: OpenAI, "Rate limits" (time spans: `6m0s`); Azure OpenAI and GitHub Models (whole milliseconds, as recorded in the tests of
//! github.com/traceloop/openllmetry); Anthropic, "Rate limits" (moments, in whole seconds; token buckets of a minute); Groq, "Rate limits" (requests
//! of a day, time spans); Cerebras, "Rate limits" (`-requests-day`, seconds with fractions); Mistral (`-req-minute`, `-req-10-second`, without a
//! reset); Together, "Rate limits" (bare names, by the second); OpenRouter, "Limits" (bare names, with a moment in milliseconds).

use crate::server_time::{seconds, server_now, us_of};
use http::header::HeaderMap;
use std::time::Duration;

/// How many kinds of limits there are: requests, tokens, tokens of prompts, tokens of answers.
pub(super) const KINDS: usize = 4;

/// The times in which limits fill. Units: seconds.
const WINDOWS_S: [u64; 4] = [60, 300, 3_600, 86_400];

/// What stands behind a name where the window does. Units: seconds.
const NAMED_WINDOWS: [(&str, u64); 6] =
    [("-minute", 60), ("-hour", 3_600), ("-day", 86_400), ("-month", 2_592_000), ("-10-second", 10), ("-second", 1)];

/// What is said of one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SaidLimit {
    /// What is left of it, and all of it.
    pub(super) units: u64,
    pub(super) most: Option<u64>,
    /// In how long all of it is there again.
    pub(super) full_in: Duration,
    /// In how long all of it comes back.
    pub(super) window_s: u64,
}

/// What is known of a limit by its headers.
#[derive(Clone, Copy, Debug, Default)]
struct Said<'a> {
    most: Option<u64>,
    units: Option<u64>,
    reset: Option<&'a str>,
    /// Azure's word for the window. Units: seconds.
    renewal_s: Option<u64>,
}

/// Which limit a header speaks of, and what it says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Name<'a> {
    kind: usize,
    /// The window, where the name has one.
    window_s: Option<u64>,
    /// Its name has no word for what is limited.
    is_bare: bool,
    what: &'a str,
}

/// Whether a header speaks of limits.
pub(super) fn is_of_limits(name: &str) -> bool {
    ["x-ratelimit-", "x-tokenlimit-", "anthropic-ratelimit-"].iter().any(|start| name.starts_with(start))
}

fn named(name: &str) -> Option<Name<'_>> {
    if let Some(rest) = name.strip_prefix("anthropic-ratelimit-") {
        let (kind, what) = rest.rsplit_once('-')?;
        let kind = ["requests", "tokens", "input-tokens", "output-tokens"].iter().position(|known| *known == kind)?;
        return Some(Name { kind, window_s: Some(60), is_bare: false, what });
    }
    if let Some(what) = name.strip_prefix("x-tokenlimit-") {
        return Some(Name { kind: 1, window_s: None, is_bare: true, what });
    }
    let rest = name.strip_prefix("x-ratelimit-")?;
    let Some((what, kind)) = rest.split_once('-') else {
        return Some(Name { kind: 0, window_s: None, is_bare: true, what: rest });
    };
    let window = NAMED_WINDOWS.iter().find_map(|(end, window_s)| Some((kind.strip_suffix(end)?, *window_s)));
    let (kind, window_s) = window.map_or((kind, None), |(kind, window_s)| (kind, Some(window_s)));
    let kind = match kind {
        "requests" | "req" => 0,
        "tokens" => 1,
        _ => return None,
    };
    Some(Name { kind, window_s, is_bare: false, what })
}

/// What the headers say of each kind of limit. Of several windows the one counts that has least left: it refuses first. `wall_us` is now by our
/// own clock, for an answer that does not say it.
pub(super) fn limits(headers: &HeaderMap, wall_us: u64) -> [Option<SaidLimit>; KINDS] {
    let mut found: Vec<(Name<'_>, Said<'_>)> = Vec::new();
    for (name, value) in headers.iter().filter(|(name, _)| is_of_limits(name.as_str())) {
        let (Some(name), Ok(text)) = (named(name.as_str()), value.to_str()) else { continue };
        let is_same = |(other, _): &(Name<'_>, Said<'_>)| (other.kind, other.window_s) == (name.kind, name.window_s);
        let at = found.iter().position(is_same).unwrap_or_else(|| {
            found.push((name, Said::default()));
            found.len() - 1
        });
        let (text, said) = (text.trim(), &mut found[at].1);
        match name.what {
            "limit" => said.most = text.parse().ok(),
            "remaining" => said.units = text.parse().ok(),
            "reset" => said.reset = Some(text),
            "renewalperiod" => said.renewal_s = text.parse().ok().filter(|&window_s| window_s > 0),
            _ => {}
        }
    }
    let now_us = server_now(headers, wall_us);
    let mut limits = [None::<SaidLimit>; KINDS];
    for (name, said) in found {
        let Some(limit) = limit(name, said, now_us) else { continue };
        let known = &mut limits[name.kind];
        if known.is_none_or(|known| (limit.units, limit.window_s) < (known.units, known.window_s)) {
            *known = Some(limit);
        }
    }
    limits
}

fn limit(name: Name<'_>, said: Said<'_>, now_us: u64) -> Option<SaidLimit> {
    let (units, most) = (said.units?, said.most);
    // An account that is not set up yet has limits of nothing, at Mistral: its refusals say more.
    if most == Some(0) {
        return None;
    }
    let used = most.map_or(1.0, |most| most.saturating_sub(units) as f64 / most as f64);
    let window_s = name.window_s.or(said.renewal_s);
    let (full_in, is_moment) = match said.reset {
        Some(text) => reset(text, now_us, name.window_s.is_some() || name.is_bare)?,
        // Evenly, as all others do.
        None => (Duration::from_secs(window_s.or(name.is_bare.then_some(1))?).mul_f64(used), false),
    };
    let by_second = (name.is_bare && !is_moment).then_some(1);
    let window_s = window_s.or(by_second).unwrap_or_else(|| window_of(full_in, used));
    Some(SaidLimit { units, most, full_in, window_s })
}

/// In how long a limit fills of which so much is used and comes back in this time. Most are of a minute; of longer ones what is used takes longer
/// to come back, by more than the second to which some vendors round.
fn window_of(full_in: Duration, used: f64) -> u64 {
    if used <= 0.0 {
        return WINDOWS_S[0];
    }
    let whole_s = 1.5 * (full_in.as_secs_f64() - 1.0) / used;
    WINDOWS_S.into_iter().rfind(|&window_s| window_s as f64 <= whole_s).unwrap_or(WINDOWS_S[0])
}

/// In how long a limit is full again, and whether that was said as a moment. A bare whole number is of milliseconds, but for providers that say
/// `in_seconds`.
fn reset(text: &str, now_us: u64, in_seconds: bool) -> Option<(Duration, bool)> {
    let until = |at_us: u64| (Duration::from_micros(at_us.saturating_sub(now_us)), true);
    match text.parse::<u64>() {
        Ok(millis) if millis >= 1_000_000_000_000 => Some(until(millis.saturating_mul(1_000))),
        Ok(seconds) if seconds >= 1_000_000_000 => Some(until(seconds * 1_000_000)),
        Ok(seconds) if in_seconds => Some((Duration::from_secs(seconds), false)),
        Ok(millis) => Some((Duration::from_millis(millis), false)),
        Err(_) if text.contains('T') => Some(until(us_of(text.parse().ok()?)?)),
        Err(_) => Some((span(text)?, false)),
    }
}

/// A time span as OpenAI writes it: `12ms`, `1s`, `6m0s`, `1h0m5.5s`, or a bare number of seconds.
fn span(text: &str) -> Option<Duration> {
    let (mut total, mut rest) = (0.0, text);
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let number: f64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let letters = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        total += number
            * match &rest[..letters] {
                "" | "s" => 1.0,
                "ms" => 0.001,
                "us" => 0.000_001,
                "m" => 60.0,
                "h" => 3_600.0,
                "d" => 86_400.0,
                _ => return None,
            };
        rest = &rest[letters..];
    }
    seconds(total).filter(|_| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderName, HeaderValue};

    #[test]
    fn spans_are_read_as_upstreams_write_them() {
        for (text, millis) in [("12ms", Some(12)), ("1s", Some(1_000)), ("6m0s", Some(360_000)), ("0.5", Some(500))] {
            assert_eq!(span(text), millis.map(Duration::from_millis), "{text}");
        }
        for text in ["", "s", "1x", "-1s", "1e999s", "..", "1.2.3s"] {
            assert_eq!(span(text), None, "{text}");
        }
    }

    /// Wednesday, 24 June 2026, 12:00:00.
    const DATE_SAID: &str = "Wed, 24 Jun 2026 12:00:00 GMT";
    const DATE_US: u64 = 1_782_302_400_000_000;

    /// Headers as they were recorded (sources: above, and docs of the providers), and what each limit is: its kind, what is left, its window, and in
    /// how many milliseconds it is full.
    #[test]
    fn each_providers_headers_mean_the_window_that_it_has() {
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
            // A node's clock that is wrong changes nothing.
            for skew_s in [0, 3, 4_000] {
                let limits = limits(&headers, DATE_US - skew_s * 1_000_000);
                let found: Vec<_> = (0..KINDS)
                    .filter_map(|kind| {
                        let limit = limits[kind]?;
                        Some((kind, limit.units, limit.window_s, limit.full_in.as_millis() as u64))
                    })
                    .collect();
                assert_eq!(found, expected, "{provider}, a clock that is {skew_s} s behind");
            }
        }
    }
}
