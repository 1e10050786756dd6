//! What a pool's provider says of its own limits, and when it wants to be left alone. All nodes go by it: their calls count together there.
//!
//! A provider that refused a request rests for as long as it said. Then one request goes first, so that not all who wait find out together
//! whether it meant so; the others follow a little later, unless it refuses again.

use super::{Pool, State};
use crate::entry::{Outcome, ProviderReport};
use crate::model::{BucketLimit, ByRate, PoolLimits, PoolTerms};
use crate::rules::Rules;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// For how long the first request after a rest is alone: a provider refuses at once, and may take long to answer. This covers the
/// grant, the provider's rejection and its report at 150 ms between nodes. Beyond that, more requests reach the provider and are retried.
const FIRST_ALONE_US: u64 = 1_000_000;

/// The longest that a provider is left alone: one request then finds out whether it meant so.
const REST_US_MAX: u64 = 60_000_000;

/// What is known of the provider behind a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Provider {
    /// Its limits, as far as it named any.
    pub(crate) limits: PoolLimits,
    /// The rest that it asked for, until it is over.
    pub(crate) rest: Option<Rest>,
}

/// A provider is left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rest {
    /// Until then nothing goes there.
    until: Stamp,
    /// When the one request went that goes first.
    first: Option<Stamp>,
}

impl Rest {
    /// When the next request may go.
    pub(crate) fn opens(self) -> Stamp {
        self.first.map_or(self.until, |first| Stamp(first.0 + FIRST_ALONE_US))
    }
}

impl Provider {
    /// The limits that hold where these were set: of each the lower one.
    pub(crate) fn over(&self, set: PoolLimits) -> PoolLimits {
        let (own, set_rates) = (self.limits.rates(), set.rates());
        set.with_rates(std::array::from_fn(|kind| match (set_rates[kind], own[kind]) {
            (Some(set), Some(own)) if is_slower(own, set) => {
                Some(BucketLimit { burst: own.burst.min(set.burst), ..own })
            }
            (None, own) => own,
            (set, _) => set,
        }))
    }
}

fn is_slower(one: BucketLimit, other: BucketLimit) -> bool {
    let scaled = |a: BucketLimit, b: BucketLimit| u128::from(a.rate.units) * u128::from(b.rate.per_us);
    scaled(one, other) < scaled(other, one)
}

impl Pool {
    /// The limits that hold: those that were set, and its provider's where these are lower.
    pub(crate) fn in_force(&self) -> PoolLimits {
        self.provider.over(self.limits)
    }

    /// How its limits bind a request.
    pub(crate) fn terms(&self, rules: Rules) -> PoolTerms {
        let (set, own) = (self.limits.rates(), self.provider.limits.rates());
        let is_less = |own: BucketLimit, set: Option<BucketLimit>| set.is_none_or(|set| own.burst < set.burst);
        let by_provider: ByRate<bool> =
            std::array::from_fn(|kind| own[kind].is_some_and(|own| is_less(own, set[kind])));
        PoolTerms { limits: self.common, by_provider, large_requests_go: rules.large_requests_go }
    }

    /// When its provider is no longer left alone, if it is.
    pub(crate) fn rests_until(&self, now: Stamp, rules: Rules) -> Option<Stamp> {
        let opens = self.provider.rest.filter(|_| rules.providers_rest)?.opens();
        (now < opens).then_some(opens)
    }

    /// Whether it is left alone, or only the first request after that is out: then nodes admit nothing by themselves.
    pub(crate) fn is_resting(&self) -> bool {
        self.provider.rest.is_some()
    }

    /// Whether one request is to go before all others.
    pub(crate) fn has_first_to_go(&self) -> bool {
        self.provider.rest.is_some_and(|rest| rest.first.is_none())
    }

    /// A request goes to the provider. The first one after a rest ends that for those who come a little later.
    pub(crate) fn end_rest(&mut self, now: Stamp) {
        if let Some(rest) = &mut self.provider.rest {
            if rest.first.is_none() {
                rest.first = Some(now);
            } else {
                self.provider.rest = None;
            }
        }
    }

    fn hear(&mut self, report: &ProviderReport, now: Stamp, rules: Rules) {
        let known = self.provider.limits.rates();
        let named = if rules.provider_limits_hold { report.limits.rates() } else { [None; 4] };
        self.provider.limits = PoolLimits { concurrent: None, ..self.provider.limits }
            .with_rates(std::array::from_fn(|kind| named[kind].or(known[kind])));
        self.follow_limits(now);
        // Others use up its limits, too: what they left is all there is.
        for (bucket, left) in self.buckets_mut().into_iter().zip(report.left) {
            if let (Some(bucket), Some(left)) = (bucket, left) {
                bucket.lower_to(left);
            }
        }
        if let Some(rest_us) = report.rest_us.filter(|_| rules.providers_rest) {
            let until = Stamp(now.0.saturating_add(rest_us.min(REST_US_MAX)));
            let until = self.provider.rest.map_or(until, |rest| rest.until.max(until));
            self.provider.rest = Some(Rest { until, first: None });
        }
    }
}

impl State {
    /// What is known of the limits of a pool's provider, and what the ledger has at hand of each rate at `now`.
    pub fn provider_of(&self, name: &str, now: Stamp) -> ByRate<(Option<BucketLimit>, Option<u64>)> {
        let Some(pool) = self.names.get(name).and_then(|id| self.pools.get(id)) else { return [(None, None); 4] };
        let (limits, buckets) = (pool.provider.limits.rates(), pool.buckets());
        std::array::from_fn(|kind| (limits[kind], buckets[kind].map(|bucket| bucket.level_at(now))))
    }

    /// Takes in what a provider says, for all nodes. A target has no pool of its own until its provider first speaks of limits.
    pub(super) fn hear_provider(&mut self, name: &Arc<str>, request_us_max: u64, report: &ProviderReport) -> Outcome {
        let known = self.names.get(name).copied();
        if known.is_none() {
            self.pools_version += 1;
        }
        let id = known.unwrap_or_else(|| self.make_pool(name, PoolLimits::default(), request_us_max));
        let (now, rules) = (self.stamp, self.rules);
        let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
        pool.advance(now, rules);
        let before = pool.provider;
        pool.hear(report, now, rules);
        // Nodes look at all pools when any of them has other limits, or rests.
        if before != pool.provider {
            self.pools_version += 1;
            self.reshare();
        }
        Outcome::Pool(id)
    }
}
