//! Grants nodes pool capacity in advance (slices), and forecasts how much capacity the next log entry can allocate.

use super::{Plan, Policy, batch_requests};
use crate::entry::{Amounts, LeaseId, LeaseRequest, NodeMessage, Op, Request};
use crate::model::{ByRate, NodeId, PoolId, PoolTerms, Spend};
use crate::rules::Rules;
use crate::state::{Balance, Bucket, Pool, State};
use crate::time::Stamp;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The leader's prediction of each pool's available capacity, taking into account the node reports in the log entry
/// that is being planned. It is used only to plan grants, because the ledger checks every grant again.
pub(super) struct Forecast<'a> {
    state: &'a State,
    stamp: Stamp,
    pools: BTreeMap<PoolId, PoolForecast>,
    /// The unused grants that have been added back to the pools, as `(node, sequence number)`.
    withdrawn_grants: BTreeSet<(NodeId, u64)>,
}

struct PoolForecast {
    level: Amounts,
    outstanding: Amounts,
    burst: Amounts,
    /// The units of each rate limit that nodes held in advance (in their slices) when the leader started planning this
    /// log entry.
    in_slices: ByRate<u64>,
    terms: PoolTerms,
    usable: bool,
    /// The provider's backoff state.
    backoff: BackoffState,
    /// Each node's granted, spent and returned counters after the messages processed so far, as `(rate limits,
    /// concurrency permits)`.
    node_balances: BTreeMap<NodeId, (ByRate<Balance>, Balance)>,
}

/// The backoff state of a pool's provider.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BackoffState {
    /// There is no backoff, so any request can be sent.
    Inactive,
    /// The provider's backoff period has ended. One request may be sent as a probe, and all others wait for its result.
    ProbeOnly,
    /// No request can be sent. Either the provider's backoff period is still running, or the single probe request that
    /// follows the backoff has already been granted.
    Active,
}

impl PoolForecast {
    fn new(pool: &Pool, stamp: Stamp, rules: Rules) -> Self {
        let level = |bucket: &Bucket| {
            if bucket.outstanding > bucket.limit.burst { 0 } else { bucket.level_at(stamp) }
        };
        let buckets = pool.buckets();
        let outstanding = buckets.map(|bucket| bucket.map_or(0, |bucket| bucket.outstanding));
        let bursts = buckets.map(|bucket| bucket.map_or(0, |bucket| bucket.limit.burst));
        Self {
            level: Amounts::new(buckets.map(|bucket| bucket.map_or(u64::MAX, level)), pool.permits_free()),
            outstanding: Amounts::new(outstanding, pool.permits_outstanding()),
            burst: Amounts::new(bursts, pool.common.concurrent.unwrap_or(0)),
            in_slices: batch_requests::leased_units(pool),
            terms: pool.terms(rules),
            usable: pool.frozen.is_none(),
            backoff: match (pool.backoff_until(stamp, rules), pool.is_backing_off()) {
                (Some(_), _) => BackoffState::Active,
                (None, true) if pool.is_awaiting_probe() => BackoffState::ProbeOnly,
                _ => BackoffState::Inactive,
            },
            node_balances: BTreeMap::new(),
        }
    }

    /// Returns whether the pool can admit a single request with this cost. See [`Bucket::can_admit`].
    fn can_admit(&self, cost: Amounts, rules: Rules) -> bool {
        let level = self.level.rates();
        let out = self.outstanding.rates();
        let burst = self.burst.rates();
        let is_available = |(kind, units): (usize, u64)| {
            let is_large = self.terms.limits.rates()[kind].is_some_and(|limit| limit.admits_above_burst(units, rules));
            units <= level[kind] || is_large && out[kind] == 0 && level[kind] >= burst[kind]
        };
        cost.permits <= self.level.permits && cost.rates().into_iter().enumerate().all(is_available)
    }

    fn take(&mut self, amounts: Amounts) {
        self.level = self.level.zip_with(amounts, u64::saturating_sub);
        self.outstanding = self.outstanding.zip_with(amounts, u64::saturating_add);
    }
}

impl<'a> Forecast<'a> {
    pub(super) fn new(state: &'a State, stamp: Stamp) -> Self {
        Self { state, stamp, pools: BTreeMap::new(), withdrawn_grants: BTreeSet::new() }
    }

    fn pool(&mut self, id: PoolId) -> Option<&mut PoolForecast> {
        match self.pools.entry(id) {
            Entry::Occupied(known) => Some(known.into_mut()),
            Entry::Vacant(entry) => {
                Some(entry.insert(PoolForecast::new(self.state.pools.get(&id)?, self.stamp, self.state.active_rules())))
            }
        }
    }

    /// Adds the unused capacity that a node returns in its message `contact` to the forecast of available capacity.
    pub(super) fn add_returned(&mut self, contact: &NodeMessage) {
        let state = self.state;
        // An expired lease cannot return anything (rule d).
        if state.lease_id(contact.lease_id.node) != Some(contact.lease_id) {
            return;
        }
        self.add_withdrawn_grants(contact);
        for report in &contact.report.pools {
            let (Some(pool), Some(row)) = (self.pool(report.pool), state.pools.get(&report.pool)) else {
                continue;
            };
            let Some(lease) = row.leases.get(&contact.lease_id.node) else { continue };
            if lease.incarnation != contact.lease_id.incarnation || lease.permits_unsettled {
                continue;
            }
            // Messages can be duplicated or reordered, so make sure that each unit is returned only once.
            let known = pool.node_balances.entry(contact.lease_id.node);
            let (rates, permits) = known.or_insert_with(|| (lease.rates(), lease.permits));
            let mut spent = [0; 4];
            let mut returned = [0; 4];
            for (kind, (balance, rate)) in rates.iter_mut().zip(report.rates).enumerate() {
                (spent[kind], returned[kind], _) = balance.raise_to_reported(rate.spent, rate.returned);
            }
            let (_, permits, _) = permits.raise_to_reported(0, report.permits_returned.saturating_sub(permits.spent));
            let returned = Amounts::new(returned, permits);
            pool.level = pool.level.zip_with(returned, u64::saturating_add);
            pool.outstanding = pool.outstanding.zip_with(returned, u64::saturating_sub);
            pool.outstanding = pool.outstanding.zip_with(Amounts::new(spent, 0), u64::saturating_sub);
        }
    }

    /// Adds the grants that a node ends in its message `contact` without having started their requests.
    fn add_withdrawn_grants(&mut self, contact: &NodeMessage) {
        let node = contact.lease_id.node;
        let Some(row) = self.state.node(node) else { return };
        for end in contact.report.ends.iter().filter(|end| end.used.is_none()) {
            if let Some(grant) = row.open.get(&end.seq).filter(|reservation| reservation.attached)
                && !contact.report.absorbed.contains(&end.seq)
                && self.withdrawn_grants.insert((node, end.seq))
                && let Some(pool) = self.pool(grant.pool)
            {
                pool.level = pool.level.zip_with(grant.amounts, u64::saturating_add);
                pool.outstanding = pool.outstanding.zip_with(grant.amounts, u64::saturating_sub);
            }
        }
    }

    /// Returns whether a request is a batch request that would leave too little capacity for other requests.
    pub(super) fn should_defer(&mut self, request: &Request) -> bool {
        request.is_batch() && !self.leaves_headroom(request.pool, request.spend)
    }

    /// Returns whether pool `id` would keep enough rate limit capacity for other requests after admitting a batch
    /// request of size `spend`.
    fn leaves_headroom(&mut self, id: PoolId, spend: Spend) -> bool {
        self.pool(id).is_some_and(|pool| {
            let wanted = batch_requests::required_bucket_levels(&pool.terms, spend, pool.in_slices);
            pool.level.rates().into_iter().zip(wanted).all(|(level, wanted)| level >= wanted)
        })
    }

    /// Deducts a request of size `spend` from the forecast capacity of pool `id`, if the pool can admit it. Returns
    /// whether it was deducted.
    pub(super) fn try_take(&mut self, id: PoolId, spend: Spend) -> bool {
        let rules = self.state.active_rules();
        let Some(pool) = self.pool(id) else { return false };
        let cost = pool.terms.cost(spend);
        let fits = pool.usable && pool.backoff != BackoffState::Active && pool.can_admit(cost, rules);
        if fits {
            pool.take(cost);
            if pool.backoff == BackoffState::ProbeOnly {
                pool.backoff = BackoffState::Active;
            }
        }
        fits
    }

    /// Determines how much of the `requested` capacity a node can be granted in advance (as a slice), deducts that
    /// amount from the forecast, and returns it.
    ///
    /// The slices of all nodes together are limited to half of each burst size and three quarters of the concurrency
    /// limit. The rest remains available for requests that the leader admits individually.
    fn take_slice(&mut self, id: PoolId, requested: Amounts) -> Amounts {
        let is_backing_off = self.state.pools.get(&id).is_some_and(Pool::is_backing_off);
        let Some(pool) = self.pool(id).filter(|pool| pool.usable && !is_backing_off) else { return Amounts::default() };
        let headroom = pool.burst.zip_with(pool.outstanding, |burst, out| (burst / 2).saturating_sub(out));
        let permits = requested
            .permits
            .min(pool.level.permits / 2)
            .min((pool.burst.permits - pool.burst.permits / 4).saturating_sub(pool.outstanding.permits));
        let amounts = Amounts { permits, ..requested.zip_with(pool.level, u64::min).zip_with(headroom, u64::min) };
        pool.take(amounts);
        amounts
    }
}

impl Policy {
    /// Returns whether requests are queued for pool `id` that need the capacity that nodes hold in advance. Returns
    /// `false` if the queue is empty, or if its first request is a batch request that is small enough to be served
    /// without that capacity.
    pub(super) fn has_waiters(&self, state: &State, id: PoolId) -> bool {
        let head = self.queues.get(id).and_then(|queue| queue.head(&self.config));
        head.is_some_and(|head| {
            state.pools.get(&id).is_none_or(|pool| !batch_requests::can_keep_slices(pool, &head.request))
        })
    }

    /// Adds an `Op::Grant` to `plan` for each node's request for pool capacity in advance, as far as `forecast` allows.
    /// Pools with queued requests that need the capacity are skipped.
    pub(super) fn propose_slice_grants(
        &self,
        plan: &mut Plan,
        forecast: &mut Forecast<'_>,
        lease_requests: Vec<(LeaseId, LeaseRequest)>,
    ) {
        for (lease_id, request) in lease_requests {
            if self.has_waiters(forecast.state, request.pool) {
                continue;
            }
            let amounts = forecast.take_slice(request.pool, request.amounts);
            if amounts != Amounts::default() {
                plan.ops.push(Op::Grant { who: lease_id, pool: request.pool, amounts });
            }
        }
    }
}
