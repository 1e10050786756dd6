//! The rate limits and backoffs that a pool's provider reports. They apply to all nodes, because the provider counts
//! the requests of all nodes together.
//!
//! After a provider rejects a request, the cluster backs off for the time that the provider specified. A single request
//! is then sent first, so that the waiting requests are not all rejected together. The other requests follow shortly
//! afterward, unless the provider rejects that request too.

use super::{Pool, State};
use crate::entry::{Outcome, ProviderReport};
use crate::model::{BucketLimit, ByRate, PoolLimits, PoolTerms};
use crate::rules::Rules;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The time in microseconds that other requests wait after the first request (the probe) is admitted at the end of a
/// provider's backoff.
///
/// The cluster waits for a fixed time instead of for the probe's response, because a rejection arrives immediately
/// whereas a successful response can take long. The period is long enough for a rejection to be reported at a latency
/// of 150 ms between nodes. At higher latencies, more requests reach the provider and are retried.
const PROBE_PERIOD_US: u64 = 1_000_000;

/// The cap in microseconds on a backoff that a provider requests. After this time, a single request tests whether the
/// provider still rejects requests.
const BACKOFF_US_MAX: u64 = 60_000_000;

/// The rate limits that a pool's provider has reported, and any backoff (pause in requests) that it has asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Provider {
    /// The limits that the provider has reported so far.
    pub(crate) limits: PoolLimits,
    /// The backoff that the provider requested after rejecting a request, or `None` once normal traffic has resumed.
    pub(crate) rest: Option<Backoff>,
}

/// A backoff that a provider requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backoff {
    /// The time before which no requests are sent to the provider.
    until: Stamp,
    /// The time at which the first request after the backoff (the probe) was admitted, or `None` if no request has been
    /// admitted yet.
    first: Option<Stamp>,
}

impl Backoff {
    /// Returns the earliest time for the next request to the provider. This is the end of the backoff, or
    /// `PROBE_PERIOD_US` after the first request that followed the backoff.
    pub(crate) fn next_request_time(self) -> Stamp {
        self.first.map_or(self.until, |first| Stamp(first.0 + PROBE_PERIOD_US))
    }
}

impl Provider {
    /// Returns the effective limits, using the lower of the `configured` limit and the provider's limit for each
    /// rate.
    pub(crate) fn effective_limits(&self, configured: PoolLimits) -> PoolLimits {
        let reported = self.limits.rates();
        let configured_rates = configured.rates();
        configured.with_rates(std::array::from_fn(|kind| match (configured_rates[kind], reported[kind]) {
            (Some(configured), Some(reported)) if has_lower_rate(reported, configured) => {
                Some(BucketLimit { burst: reported.burst.min(configured.burst), ..reported })
            }
            (None, reported) => reported,
            (configured, _) => configured,
        }))
    }
}

fn has_lower_rate(limit: BucketLimit, other: BucketLimit) -> bool {
    let scaled = |a: BucketLimit, b: BucketLimit| u128::from(a.rate.units) * u128::from(b.rate.per_us);
    scaled(limit, other) < scaled(other, limit)
}

impl Pool {
    /// Returns the effective limits, which are the configured limits or the provider's limits, whichever are lower.
    pub(crate) fn effective_limits(&self) -> PoolLimits {
        self.provider.effective_limits(self.limits)
    }

    /// Returns what a node needs to check a request against this pool: the limits, which of the rate limits come from
    /// the provider instead of the configuration, and whether a request can exceed the burst size.
    pub(crate) fn terms(&self, rules: Rules) -> PoolTerms {
        let configured = self.limits.rates();
        let reported = self.provider.limits.rates();
        let is_stricter = |reported: BucketLimit, configured: Option<BucketLimit>| {
            configured.is_none_or(|configured| reported.burst < configured.burst)
        };
        let by_provider: ByRate<bool> =
            std::array::from_fn(|kind| reported[kind].is_some_and(|reported| is_stricter(reported, configured[kind])));
        PoolTerms {
            limits: self.common,
            limited_by_provider: by_provider,
            admits_above_burst: rules.admits_above_burst,
        }
    }

    /// Returns the time at which the provider can receive the next request, or `None` if no backoff applies at `now`.
    pub(crate) fn backoff_until(&self, now: Stamp, rules: Rules) -> Option<Stamp> {
        let opens = self.provider.rest.filter(|_| rules.provider_backoff_applies)?.next_request_time();
        (now < opens).then_some(opens)
    }

    /// Returns whether the provider has requested a backoff and normal traffic has not resumed yet. This includes the
    /// time after the backoff when only one probe request has been sent. Nodes admit no requests locally during this
    /// time.
    pub(crate) fn is_backing_off(&self) -> bool {
        self.provider.rest.is_some()
    }

    /// Returns whether the provider has requested a backoff and the first request after it (the probe) has not been
    /// admitted yet.
    pub(crate) fn is_awaiting_probe(&self) -> bool {
        self.provider.rest.is_some_and(|backoff| backoff.first.is_none())
    }

    /// Records an admitted request in the provider's backoff state. The first request after a backoff is a probe, which
    /// makes other requests wait briefly. The second request ends the backoff.
    pub(crate) fn advance_backoff(&mut self, now: Stamp) {
        if let Some(backoff) = &mut self.provider.rest {
            if backoff.first.is_none() {
                backoff.first = Some(now);
            } else {
                self.provider.rest = None;
            }
        }
    }

    /// Lets another request be the probe, if the unsent request that was admitted in the time slot `slot` was the probe.
    pub(crate) fn withdraw_probe(&mut self, slot: u64) {
        if let Some(backoff) = &mut self.provider.rest {
            backoff.first.take_if(|first| first.slot() == slot);
        }
    }

    fn apply_provider_report(&mut self, report: &ProviderReport, now: Stamp, rules: Rules) {
        let known = self.provider.limits.rates();
        let reported = if rules.provider_limits_apply { report.limits.rates() } else { [None; 4] };
        self.provider.limits = PoolLimits { concurrent: None, ..self.provider.limits }
            .with_rates(std::array::from_fn(|kind| reported[kind].or(known[kind])));
        self.sync_limits(now);
        // Other clients also consume the provider's limits, so only the reported remainder is available.
        for (bucket, left) in self.buckets_mut().into_iter().zip(report.left) {
            if let (Some(bucket), Some(left)) = (bucket, left) {
                bucket.lower_to(left);
            }
        }
        if let Some(backoff_us) = report.rest_us.filter(|_| rules.provider_backoff_applies) {
            let until = Stamp(now.0.saturating_add(backoff_us.min(BACKOFF_US_MAX)));
            let until = self.provider.rest.map_or(until, |backoff| backoff.until.max(until));
            self.provider.rest = Some(Backoff { until, first: None });
        }
    }
}

impl State {
    /// Returns, for each rate limit of the pool `name`, a pair of the limit that the provider reported and the units
    /// that are available in the ledger's token bucket at `now`. The values are `None` if there is no such report or
    /// bucket.
    pub fn provider_limits(&self, name: &str, now: Stamp) -> ByRate<(Option<BucketLimit>, Option<u64>)> {
        let Some(pool) = self.names.get(name).and_then(|id| self.pools.get(id)) else { return [(None, None); 4] };
        let limits = pool.provider.limits.rates();
        let buckets = pool.buckets();
        std::array::from_fn(|kind| (limits[kind], buckets[kind].map(|bucket| bucket.level_at(now))))
    }

    /// Records the rate limits and backoff that a provider reported, so that they apply to all nodes. Creates the pool
    /// `name` if necessary, because a target has no dedicated pool until its provider first reports limits.
    pub(super) fn apply_provider_report(
        &mut self,
        name: &Arc<str>,
        request_us_max: u64,
        report: &ProviderReport,
    ) -> Outcome {
        let known = self.names.get(name).copied();
        if known.is_none() {
            self.pools_version += 1;
        }
        let id = known.unwrap_or_else(|| self.create_pool(name, PoolLimits::default(), request_us_max));
        let now = self.stamp;
        let rules = self.rules;
        let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
        pool.advance(now, rules);
        let before = pool.provider;
        pool.apply_provider_report(report, now, rules);
        // Nodes read all pools again when any pool's limits or backoff change.
        if before != pool.provider {
            self.pools_version += 1;
            self.rebalance_shares();
        }
        Outcome::Pool(id)
    }
}
