//! Converts a pool's limits between the ledger's form and the form in which operators see and change them.

use crate::error::AdminError;
use admin_api::limits::pools::ModelLimitValues;
use ledger::model::{BucketLimit, DegradedMode, PoolLimits, Rate};
use serde::{Deserialize, Serialize};

/// A change to the limits of a pool (a model or target). A field that is `None` keeps its current value. A value of 0
/// removes a limit, or resets a burst size to its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PoolChange {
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
    /// The way in which a node applies these limits while it cannot reach a majority of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub degraded_mode: Option<DegradedMode>,
    /// The limit on input tokens per minute, if they are limited separately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input_tokens_per_min: Option<u64>,
    /// The limit on output tokens per minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_tokens_per_min: Option<u64>,
    /// Whether these limits take precedence over scheduled limits, so that schedules do not override them until they
    /// are set again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<bool>,
}

impl PoolChange {
    /// Builds a `PoolChange` that contains the given ledger `limits` and degraded mode.
    pub(crate) fn from_limits(limits: &PoolLimits, degraded_mode: Option<DegradedMode>) -> Self {
        let (tokens_per_sec, tokens_per_min) = split_rate(limits.tokens);
        let (rps, rpm) = split_rate(limits.requests);
        Self {
            tokens_per_sec,
            tokens_per_min,
            rps,
            rpm,
            concurrent: limits.concurrent,
            context: None,
            burst_tokens: limits.tokens.map(|bucket| bucket.burst),
            burst_requests: limits.requests.map(|bucket| bucket.burst),
            degraded_mode,
            input_tokens_per_min: limits.input_tokens.map(per_min),
            output_tokens_per_min: limits.output_tokens.map(per_min),
            keep: None,
        }
    }

    /// Converts limits from their API form.
    pub(crate) fn parse(values: ModelLimitValues) -> Result<Self, AdminError> {
        let ModelLimitValues {
            tokens_per_sec,
            tokens_per_min,
            rps,
            rpm,
            concurrent,
            context,
            burst_tokens,
            burst_requests,
            degraded_mode,
            input_tokens_per_min,
            output_tokens_per_min,
        } = values;
        Ok(Self {
            tokens_per_sec,
            tokens_per_min,
            rps,
            rpm,
            concurrent,
            context,
            burst_tokens,
            burst_requests,
            degraded_mode: degraded_mode.map(parse_mode).transpose()?,
            input_tokens_per_min,
            output_tokens_per_min,
            keep: None,
        })
    }

    /// Returns the current limits `now` with this change applied.
    ///
    /// Omitted limits keep their values. A new rate limit gets the default burst size, unless the change also specifies
    /// a burst size.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] if two fields conflict, or if a burst size is given for a rate that is
    /// unlimited.
    pub(crate) fn apply_to(&self, now: PoolLimits) -> Result<PoolLimits, AdminError> {
        self.check_conflicts()?;
        let tokens = requested_rate(self.tokens_per_sec, self.tokens_per_min);
        let requests = requested_rate(self.rps, self.rpm);
        Ok(PoolLimits {
            tokens: updated_bucket(now.tokens, tokens, ("burst_tokens", self.burst_tokens), |rate| {
                rate.default_burst(4)
            })?,
            requests: updated_bucket(
                now.requests,
                requests,
                ("burst_requests", self.burst_requests),
                Rate::default_request_burst,
            )?,
            concurrent: match self.concurrent {
                None => now.concurrent,
                Some(0) => None,
                concurrent => concurrent,
            },
            input_tokens: per_minute_bucket(now.input_tokens, self.input_tokens_per_min),
            output_tokens: per_minute_bucket(now.output_tokens, self.output_tokens_per_min),
        })
    }

    /// Checks that the change does not set mutually exclusive fields, such as both `rps` and `rpm`.
    ///
    /// # Errors
    /// Returns [`AdminError::Invalid`] with the name of one of the conflicting fields.
    pub(crate) fn check_conflicts(&self) -> Result<(), AdminError> {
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

/// Returns the token bucket that results from applying the `requested` per-minute limit to the current bucket `now`. A
/// request of `None` keeps the bucket, 0 removes it, and any other value replaces it. A new bucket's burst size is a
/// whole minute's allowance, to match how providers count.
fn per_minute_bucket(now: Option<BucketLimit>, requested: Option<u64>) -> Option<BucketLimit> {
    match requested {
        None => now,
        Some(0) => None,
        Some(units) => Some(BucketLimit { rate: Rate::per_min(units), burst: units }),
    }
}

/// Combines a requested per-second and per-minute limit into one rate. Returns `None` if neither is given, and
/// `Some(None)` for a limit of 0, which means unlimited.
#[expect(clippy::option_option, reason = "unsaid, unlimited and limited are three things")]
fn requested_rate(per_sec: Option<u64>, per_min: Option<u64>) -> Option<Option<Rate>> {
    match (per_sec, per_min) {
        (None, None) => None,
        (Some(0), _) | (None, Some(0)) => Some(None),
        (Some(units), _) => Some(Some(Rate::per_sec(units))),
        (None, Some(units)) => Some(Some(Rate::per_min(units))),
    }
}

#[expect(clippy::option_option, reason = "unsaid, unlimited and limited are three things")]
fn updated_bucket(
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

impl From<PoolChange> for ModelLimitValues {
    fn from(change: PoolChange) -> Self {
        let mode_name = |mode| match mode {
            DegradedMode::FailClosed => "fail_closed",
            DegradedMode::FairShare => "fair_share",
            DegradedMode::FailOpen => "fail_open",
        };
        Self {
            tokens_per_sec: change.tokens_per_sec,
            tokens_per_min: change.tokens_per_min,
            rps: change.rps,
            rpm: change.rpm,
            concurrent: change.concurrent,
            context: change.context,
            burst_tokens: change.burst_tokens,
            burst_requests: change.burst_requests,
            degraded_mode: change.degraded_mode.map(|mode| mode_name(mode).to_owned()),
            input_tokens_per_min: change.input_tokens_per_min,
            output_tokens_per_min: change.output_tokens_per_min,
        }
    }
}

fn parse_mode(name: String) -> Result<DegradedMode, AdminError> {
    const PROBLEM: &str = "must be `fail_closed` (reject requests), `fair_share` (serve them within the node's share \
        of the limits) or `fail_open` (serve them without limits). It applies while a node cannot reach a majority \
        of the cluster";
    serde_json::from_value(name.into()).map_err(|_| AdminError::invalid("degraded_mode", PROBLEM))
}

/// Returns a bucket's rate as `(per second, per minute)`, with at most one of the two set. The ledger stores the rate's
/// period, so the original unit is preserved.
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
            degraded_mode: Some(DegradedMode::FairShare),
            ..Default::default()
        };
        let limits = change.apply_to(PoolLimits::default()).unwrap();
        let view = ModelLimitValues::from(PoolChange::from_limits(&limits, change.degraded_mode));
        assert_eq!(PoolChange::parse(view).unwrap(), change);
    }
}
