//! The operator's view of a pool, and the changes that operators can make to its limits.

use crate::error::AdminError;
use base::format::count;
use ledger::model::{BucketLimit, DegradedMode, PoolLimits, Rate};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A change to a pool's limits. An absent field keeps its value. Zero means unlimited, or the default for a burst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PoolChange {
    /// The limit on tokens per second. It cannot be combined with `tokens_per_min`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_per_sec: Option<u64>,
    /// The limit on tokens per minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_per_min: Option<u64>,
    /// The limit on requests per second. It cannot be combined with `rpm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rps: Option<u64>,
    /// The limit on requests per minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rpm: Option<u64>,
    /// The limit on concurrent requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrent: Option<u64>,
    /// The maximum context length, in tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<u64>,
    /// The burst capacity of the token rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_tokens: Option<u64>,
    /// The burst capacity of the request rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_requests: Option<u64>,
    /// The behavior of nodes that cannot reach a majority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub degraded_mode: Option<DegradedMode>,
    /// The limit on input tokens per minute, if they are limited separately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input_tokens_per_min: Option<u64>,
    /// The limit on output tokens per minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_tokens_per_min: Option<u64>,
    /// Whether schedules must leave these values unchanged until they are set again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<bool>,
}

impl PoolChange {
    /// Applies this change to the limits `now` and returns the result in the ledger's form.
    ///
    /// Omitted limits keep their values. A new rate gets its default burst, unless a burst is also given.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] if two fields conflict or a burst has no rate.
    pub fn apply_to(&self, now: PoolLimits) -> Result<PoolLimits, AdminError> {
        self.check()?;
        let tokens = rate(self.tokens_per_sec, self.tokens_per_min);
        let requests = rate(self.rps, self.rpm);
        Ok(PoolLimits {
            tokens: bucket(now.tokens, tokens, ("burst_tokens", self.burst_tokens), |rate| rate.burst(4))?,
            requests: bucket(now.requests, requests, ("burst_requests", self.burst_requests), Rate::request_burst)?,
            concurrent: match self.concurrent {
                None => now.concurrent,
                Some(0) => None,
                concurrent => concurrent,
            },
            input_tokens: per_minute_bucket(now.input_tokens, self.input_tokens_per_min),
            output_tokens: per_minute_bucket(now.output_tokens, self.output_tokens_per_min),
        })
    }

    /// Checks that no two fields conflict.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] with the name of one field if two fields conflict.
    pub fn check(&self) -> Result<(), AdminError> {
        for (first, second, field, other) in [
            (self.tokens_per_sec, self.tokens_per_min, "tokens_per_min", "tokens_per_sec"),
            (self.rps, self.rpm, "rpm", "rps"),
        ] {
            if first.is_some() && second.is_some() {
                return Err(AdminError::invalid(field, format!("cannot be combined with `{other}`")));
            }
        }
        Ok(())
    }
}

/// Returns a per-minute limit that can be used in a single burst, which is how providers count. Keeps `now` if no value
/// is given.
fn per_minute_bucket(now: Option<BucketLimit>, asked: Option<u64>) -> Option<BucketLimit> {
    match asked {
        None => now,
        Some(0) => None,
        Some(units) => Some(BucketLimit { rate: Rate::per_min(units), burst: units }),
    }
}

/// Returns the requested rate, or `None` if no rate is given. `Some(None)` means unlimited.
#[expect(clippy::option_option, reason = "unsaid, unlimited and limited are three things")]
fn rate(per_sec: Option<u64>, per_min: Option<u64>) -> Option<Option<Rate>> {
    match (per_sec, per_min) {
        (None, None) => None,
        (Some(0), _) | (None, Some(0)) => Some(None),
        (Some(units), _) => Some(Some(Rate::per_sec(units))),
        (None, Some(units)) => Some(Some(Rate::per_min(units))),
    }
}

#[expect(clippy::option_option, reason = "unsaid, unlimited and limited are three things")]
fn bucket(
    now: Option<BucketLimit>,
    rate: Option<Option<Rate>>,
    (field, burst): (&str, Option<u64>),
    default: fn(Rate) -> u64,
) -> Result<Option<BucketLimit>, AdminError> {
    let given = burst.filter(|burst| *burst > 0);
    match (rate, now) {
        (Some(Some(rate)), _) => Ok(Some(BucketLimit { rate, burst: given.unwrap_or_else(|| default(rate)) })),
        (None, Some(BucketLimit { rate, .. })) if burst.is_some() => {
            Ok(Some(BucketLimit { rate, burst: given.unwrap_or_else(|| default(rate)) }))
        }
        (None, Some(now)) => Ok(Some(now)),
        (Some(None), _) | (None, None) if given.is_some() => {
            Err(AdminError::invalid(field, "can only be set together with a rate limit"))
        }
        (Some(None), _) | (None, None) => Ok(None),
    }
}

/// A pool with its limits and usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PoolView {
    /// The pool's label.
    pub model: String,
    /// The version, which changes whenever the limits are set.
    pub version: u64,
    /// The pool's limits, with rates in the unit in which they were set.
    pub limits: PoolChange,
    /// The pool's current usage.
    pub usage: PoolUsage,
    /// The share of the pool that the responding node owns, with or without a majority. Rates are in units per minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_share: Option<PoolChange>,
    /// The values in the configuration file, if they differ from the pool's limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_file: Option<PoolChange>,
    /// The limits that the provider has reported. They apply where they are lower than the pool's limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<PoolChange>,
    /// The remaining backoff time after the provider rejected a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider_rests_ms: Option<u64>,
    /// The origin of each limit that a schedule affects: `tokens`, `requests` or `concurrent`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub set_by: BTreeMap<String, String>,
    /// The source of each limit: `tokens`, `requests`, `concurrent`, `input_tokens`, `output_tokens` and `degraded_mode`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, LimitSource>,
}

/// The source of a limit that is in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitSource {
    /// The configuration file of the responding node.
    File,
    /// The settings of an added model.
    Model,
    /// A later change by `pool set`, the console or another node's file.
    Override,
    /// An active time rule.
    TimeRule,
}

impl LimitSource {
    /// Returns the label that the CLI shows.
    pub fn label(self) -> &'static str {
        match self {
            Self::File => "config file",
            Self::Model => "model settings",
            Self::Override => "override",
            Self::TimeRule => "schedule",
        }
    }
}

/// The current usage of a pool. A bucket level is absent if the rate is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolUsage {
    /// The number of tokens left in the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_level: Option<u64>,
    /// The number of requests left in the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_level: Option<u64>,
    /// The number of requests in flight.
    pub in_flight: u64,
    /// The number of queued requests.
    pub waiting: u64,
}

impl PoolView {
    /// Returns the name, the value and the source of each limit that is set or was removed.
    pub fn describe_limits(&self) -> Vec<[String; 3]> {
        let limits = &self.limits;
        let rate = |per_sec: Option<u64>, per_min: Option<u64>, burst: Option<u64>| {
            let per_min = || per_min.map(|units| format!("{}/min", count(units)));
            let rate = per_sec.map(|units| format!("{}/s", count(units))).or_else(per_min)?;
            Some(burst.map_or_else(|| rate.clone(), |burst| format!("{rate}, burst {}", count(burst))))
        };
        let mode = serde_json::json!(limits.degraded_mode).as_str().map(str::to_owned);
        let all = [
            ("requests", "Requests", rate(limits.rps, limits.rpm, limits.burst_requests)),
            ("tokens", "Tokens", rate(limits.tokens_per_sec, limits.tokens_per_min, limits.burst_tokens)),
            ("input_tokens", "Input tokens", rate(None, limits.input_tokens_per_min, None)),
            ("output_tokens", "Output tokens", rate(None, limits.output_tokens_per_min, None)),
            ("concurrent", "Concurrent requests", limits.concurrent.map(count)),
            ("degraded_mode", "Degraded mode", mode),
        ];
        let rows = all.into_iter().filter_map(|(limit, name, value)| {
            let source = match (*self.sources.get(limit)?, self.set_by.get(limit)) {
                (LimitSource::TimeRule, Some(rule)) => rule.replacen("time rule", "schedule", 1),
                (LimitSource::Override, _) => {
                    "override (`model limits update`, the console or another node's file)".to_owned()
                }
                (source, _) => source.label().to_owned(),
            };
            Some([name.to_owned(), value.unwrap_or_else(|| "unlimited".to_owned()), source])
        });
        rows.collect()
    }

    /// Builds a view of the ledger's `limits`, without usage or values from the configuration file.
    pub fn from_limits(model: &str, limits: &PoolLimits, context: Option<u64>) -> Self {
        let (tokens_per_sec, tokens_per_min) = split_rate(limits.tokens);
        let (rps, rpm) = split_rate(limits.requests);
        let limits = PoolChange {
            tokens_per_sec,
            tokens_per_min,
            rps,
            rpm,
            concurrent: limits.concurrent,
            context,
            burst_tokens: limits.tokens.map(|bucket| bucket.burst),
            burst_requests: limits.requests.map(|bucket| bucket.burst),
            degraded_mode: None,
            input_tokens_per_min: limits.input_tokens.map(per_min),
            output_tokens_per_min: limits.output_tokens.map(per_min),
            keep: None,
        };
        Self { model: model.to_owned(), limits, ..Self::default() }
    }
}

/// Returns a rate as either per second or per minute. The ledger stores the fraction, so the original unit is
/// preserved.
fn split_rate(bucket: Option<BucketLimit>) -> (Option<u64>, Option<u64>) {
    match bucket.map(|bucket| bucket.rate) {
        None => (None, None),
        Some(Rate { units, per_us: 1_000_000 }) => (Some(units), None),
        Some(_) => (None, bucket.map(per_min)),
    }
}

fn per_min(bucket: BucketLimit) -> u64 {
    let Rate { units, per_us } = bucket.rate;
    u64::try_from(u128::from(units) * 60_000_000 / u128::from(per_us.max(1))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn over(now: PoolLimits, change: PoolChange) -> Result<PoolLimits, String> {
        change.apply_to(now).map_err(|error| error.to_string())
    }

    #[test]
    fn omitted_limits_are_unchanged_and_zero_is_unlimited() {
        let first =
            PoolChange { tokens_per_sec: Some(1_000), rpm: Some(30), concurrent: Some(5), ..Default::default() };
        let set = over(PoolLimits::default(), first).unwrap();
        assert_eq!(set.tokens, Some(BucketLimit { rate: Rate::per_sec(1_000), burst: 4_000 }));
        assert_eq!(set.requests, Some(BucketLimit { rate: Rate::per_min(30), burst: 5 }));
        assert_eq!(over(set, PoolChange::default()), Ok(set));
        let none = PoolChange { tokens_per_min: Some(0), rps: Some(0), concurrent: Some(0), ..Default::default() };
        assert_eq!(over(set, none), Ok(PoolLimits::default()));
    }

    #[test]
    fn a_burst_changes_alone_and_returns_to_its_default() {
        let rated = over(PoolLimits::default(), PoolChange { tokens_per_sec: Some(10), ..Default::default() }).unwrap();
        let own = over(rated, PoolChange { burst_tokens: Some(7), ..Default::default() }).unwrap();
        assert_eq!(own.tokens, Some(BucketLimit { rate: Rate::per_sec(10), burst: 7 }));
        assert_eq!(over(own, PoolChange { burst_tokens: Some(0), ..Default::default() }), Ok(rated));
    }

    #[test]
    fn contradictions_name_a_field() {
        let both = PoolChange { rps: Some(1), rpm: Some(1), ..Default::default() };
        assert_eq!(over(PoolLimits::default(), both), Err("`rpm` cannot be combined with `rps`.".into()));
        let alone = PoolChange { burst_requests: Some(1), ..Default::default() };
        assert_eq!(
            over(PoolLimits::default(), alone),
            Err("`burst_requests` can only be set together with a rate limit.".into())
        );
    }

    #[test]
    fn a_view_shows_what_was_set() {
        let change = PoolChange {
            tokens_per_min: Some(600),
            rps: Some(2),
            burst_tokens: Some(5),
            burst_requests: Some(3),
            concurrent: Some(4),
            context: Some(9),
            ..Default::default()
        };
        let view = PoolView::from_limits("m", &change.apply_to(PoolLimits::default()).unwrap(), Some(9));
        assert_eq!((view.model.as_str(), view.limits), ("m", change));
    }
}
