//! Admission without the leader. A node can serve requests from its fixed shares of the pools at any time. While the
//! node cannot reach a majority of the cluster, it follows each pool's [`DegradedMode`].

use super::surplus_donation::Overflow;
use super::{LeaseHolder, RemainingQuota, Request, Ticket, TicketSource, WaitId, WaitOutcome};
use crate::entry::Amounts;
use crate::model::{ByRate, DegradedMode, Epoch, PoolId, PoolLimits, PoolTerms, ScopeKind, Spend};
use crate::policy::Config;
use crate::rules::Rules;
use crate::state::Bucket;
use crate::time::{BootTime, SEND_TIMEOUT_US, Stamp, discount_drift};
use std::collections::{BTreeMap, BTreeSet};

/// The number of time slots for which each token bucket of a node's fixed pool share remembers its smallest free space.
/// This history caps later refunds.
const SHARE_SLOTS: usize = 1_024;

/// This node's fixed shares of the pools, which it can use without the leader, and the settings for serving requests
/// while it is cut off from the cluster.
#[derive(Debug, Default)]
pub(super) struct OwnShares {
    /// The time in microseconds without a lease or a reply from the leader after which each pool's `DegradedMode`
    /// applies. `None` means never.
    degraded_after_us: Option<u64>,
    policy_config: Option<Config>,
    pub(super) pools: BTreeMap<PoolId, OwnShare>,
    /// The shares that this node has saved to disk and still has to report to the ledger, as pairs of pool ID and share
    /// version.
    pub(super) persisted: Vec<(PoolId, u64)>,
    served_from_shares: u64,
    served_without_limits: u64,
}

/// This node's fixed share of one pool's capacity, and the mode in which it serves the pool while it cannot reach a
/// majority of the cluster.
#[derive(Debug, Default)]
pub(super) struct OwnShare {
    mode: DegradedMode,
    /// The limits of the share, or `None` if the node has no share.
    limits: Option<PoolLimits>,
    pub(super) buckets: ByRate<Option<Bucket>>,
    pub(super) overflow: Overflow,
    /// The new concurrency limit from a change to the share that has not been saved to disk yet. It is enforced
    /// immediately, so that the number of running requests drops to the new limit before the change is saved.
    pending_permit_limit: Option<u64>,
    /// The time from which the share's concurrency permits can be used. Until then, requests from the node's previous
    /// process might still be running.
    permits_from: BootTime,
    in_use: u64,
    /// The number of changes to `limits`. A change can replace a bucket, so it counts all leased units as spent.
    version: u64,
}

impl OwnShares {
    /// Counts the units of a provisional ticket from a share as spent. Other tickets do not change.
    pub(super) fn confirm(&mut self, ticket: &mut Ticket) {
        let TicketSource::ProvisionalShare { version } = ticket.source else { return };
        ticket.source = TicketSource::Share;
        if let Some(share) = self.pools.get_mut(&ticket.pool).filter(|share| share.version == version) {
            share.update_buckets(ticket.amounts, Bucket::spend);
        }
    }

    /// Returns whether this node's fixed share of the pool could admit `request` if none of the share were in use.
    /// Always `false` for a request that has caller limits or needs a replica.
    pub(super) fn can_ever_admit(&self, request: &Request) -> bool {
        let limits = self.pools.get(&request.pool).and_then(|share| share.limits);
        request.tenants.is_empty()
            && request.replica.is_none()
            && limits.is_some_and(|limits| PoolTerms::from(limits).exceeded_limit(request.spend).is_none())
    }
}

impl OwnShare {
    fn set_limits(&mut self, now: Stamp, limits: Option<PoolLimits>, rules: Rules) {
        self.version += 1;
        self.buckets.iter_mut().flatten().for_each(|bucket| bucket.spend(bucket.outstanding));
        self.limits = limits;
        self.pending_permit_limit = None;
        let rates = limits.map_or([None; 4], |limits| limits.rates());
        for (bucket, limit) in self.buckets.iter_mut().zip(rates) {
            match (bucket.as_mut(), limit) {
                (Some(bucket), Some(limit)) => {
                    bucket.advance(now, rules);
                    bucket.set_limit(limit);
                }
                (None, Some(limit)) if rules.shares_start_empty => {
                    *bucket = Some(Bucket::empty(limit, now, SHARE_SLOTS))
                }
                (_, limit) => *bucket = limit.map(|limit| Bucket::new(limit, now, SHARE_SLOTS)),
            }
        }
    }

    fn update_buckets(&mut self, amounts: Amounts, update: fn(&mut Bucket, u64)) {
        for (bucket, units) in self.buckets.iter_mut().zip(amounts.rates()) {
            if let Some(bucket) = bucket {
                update(bucket, units);
            }
        }
    }

    fn permits_free(&self, now: BootTime) -> u64 {
        let permit_limit = self.limits.and_then(|limits| limits.concurrent);
        let permit_limit =
            permit_limit.map(|permit_limit| permit_limit.min(self.pending_permit_limit.unwrap_or(u64::MAX)));
        match permit_limit {
            Some(_) if now < self.permits_from => 0,
            Some(permit_limit) => permit_limit.saturating_sub(self.in_use),
            None => u64::MAX,
        }
    }

    /// Leases a request's `cost` from the share. Returns the time slot under which any unused part will be refunded,
    /// or `None` if the share has too little capacity.
    fn try_lease(&mut self, now: BootTime, cost: Amounts, rules: Rules) -> Option<u64> {
        self.limits?;
        let stamp = Stamp(discount_drift(now));
        let mut covered = cost.permits == 0 || self.permits_free(now) >= cost.permits;
        for (bucket, units) in self.buckets.iter_mut().zip(cost.rates()) {
            let Some(bucket) = bucket else { continue };
            bucket.mark = stamp.slot();
            bucket.advance(stamp, rules);
            covered &= bucket.has_available(units);
        }
        if !covered {
            return None;
        }
        self.update_buckets(cost, Bucket::lease);
        self.in_use += cost.permits;
        Some(stamp.slot())
    }

    /// Returns the number of requests in flight from this share, and for each rate limit, the units by which its token
    /// bucket is below the burst size at `now`.
    pub(super) fn usage(&self, now: Stamp) -> (u64, ByRate<u64>) {
        let used = |bucket: &Option<Bucket>| {
            bucket.as_ref().map_or(0, |bucket| bucket.limit.burst.saturating_sub(bucket.level_at(now)))
        };
        (self.in_use, std::array::from_fn(|kind| used(&self.buckets[kind])))
    }

    fn finish(&mut self, slot: u64, taken: Amounts, used: Option<Spend>, rules: Rules) {
        // A request that was sent still counts toward the request rate limit.
        let spent = used.map_or([0; 4], |used| used.rates(taken.requests));
        for ((bucket, spent), taken) in self.buckets.iter_mut().zip(spent).zip(taken.rates()) {
            let Some(bucket) = bucket else { continue };
            if spent > taken {
                bucket.charge_overrun(spent - taken);
            } else {
                bucket.refund(slot, taken - spent, rules);
            }
        }
        self.in_use = self.in_use.saturating_sub(taken.permits);
    }
}

impl LeaseHolder {
    /// Initializes the lease holder when the process starts at `now`, with the settings for serving requests while the
    /// leader is unreachable.
    ///
    /// Degraded modes take effect when the node has had neither a lease nor a reply for `degraded_after_us`.
    /// `policy_config` is the leader's configuration for ordering waiting requests.
    pub fn start(&mut self, now: BootTime, degraded_after_us: u64, policy_config: Config) {
        self.unanswered_since.get_or_insert(now);
        self.own_shares.degraded_after_us = Some(degraded_after_us);
        self.own_shares.policy_config = Some(policy_config);
    }

    /// Sets the mode that applies to a pool while the node cannot reach a majority.
    pub fn set_mode(&mut self, pool: PoolId, mode: DegradedMode) {
        self.own_shares.pools.entry(pool).or_default().mode = mode;
    }

    /// Sets the limits of this node's fixed share of `pool`, from which it can serve requests without the leader. Call
    /// this after the share has been written to disk.
    ///
    /// A new share starts empty. Its permits can be used from `permits_from`, because requests from an earlier process
    /// might be in flight until then.
    pub fn set_share(&mut self, now: BootTime, pool: PoolId, limits: Option<PoolLimits>, permits_from: BootTime) {
        let rules = self.rules;
        let share = self.own_shares.pools.entry(pool).or_default();
        share.permits_from = permits_from;
        if share.limits != limits || share.pending_permit_limit.is_some() {
            share.set_limits(Stamp(discount_drift(now)), limits, rules);
        }
    }

    /// Starts changing this node's fixed share of `pool` to the limits `next`, by enforcing the new concurrency limit
    /// immediately. Returns whether the running requests already fit within that limit. The change must not be saved to
    /// disk until they do.
    ///
    /// The concurrency limit cannot be lowered while requests from the node's previous process might still be running,
    /// because their number is unknown.
    pub fn prepare_share_change(&mut self, now: BootTime, pool: PoolId, next: Option<PoolLimits>) -> bool {
        let share = self.own_shares.pools.entry(pool).or_default();
        let permit_limit = next.map_or(Some(0), |next| next.concurrent);
        share.pending_permit_limit = permit_limit;
        let had = share.limits.map_or(0, |limits| limits.concurrent.unwrap_or(u64::MAX));
        permit_limit.is_none_or(|permit_limit| {
            share.in_use <= permit_limit && (permit_limit >= had || now >= share.permits_from)
        })
    }

    /// Sets the versions of the fixed pool shares that this node has saved to disk but the ledger has not recorded as
    /// saved, as pairs of pool ID and share version. The node reports them to the leader.
    pub fn set_persisted_shares(&mut self, versions: Vec<(PoolId, u64)>) {
        self.own_shares.persisted = versions;
    }

    /// Returns the mode that applies to a pool while the node cannot reach a majority.
    pub fn mode(&self, pool: PoolId) -> DegradedMode {
        self.own_shares.pools.get(&pool).map_or(DegradedMode::FailClosed, |share| share.mode)
    }

    /// Returns whether the node is cut off from the cluster, meaning that it has had neither a valid lease nor a reply
    /// from the leader for `degraded_after_us`. Each pool's degraded mode then applies.
    pub fn is_partitioned(&self, now: BootTime) -> bool {
        let since = self.unanswered_since.map(|since| since.max(self.lease_until));
        since
            .zip(self.own_shares.degraded_after_us)
            .is_some_and(|(since, after_us)| now.0 > since.0.saturating_add(after_us))
    }

    /// Returns two counts of the requests that this node admitted without a lease. The first is for requests served
    /// from its fixed pool shares, and the second for requests served without limits in `fail_open` mode.
    pub fn leaseless_request_counts(&self) -> (u64, u64) {
        (self.own_shares.served_from_shares, self.own_shares.served_without_limits)
    }

    /// Returns whether `request` has no chance of being admitted, because the node is cut off from the cluster and the
    /// pool's degraded mode does not let the node admit the request itself.
    pub fn is_unservable(&self, now: BootTime, request: &Request) -> bool {
        self.is_partitioned(now)
            && match self.mode(request.pool) {
                DegradedMode::FailClosed => true,
                DegradedMode::FairShare => !self.own_shares.can_ever_admit(request),
                DegradedMode::FailOpen => false,
            }
    }

    /// Removes and returns the waiting requests that cannot be admitted while the node is cut off from the cluster.
    pub fn evict_unservable(&mut self, now: BootTime) -> Vec<WaitId> {
        if !self.is_partitioned(now) {
            return Vec::new();
        }
        let unservable = self.waiting.iter().filter(|(_, waiting)| self.is_unservable(now, &waiting.request));
        let unservable: Vec<WaitId> = unservable.map(|(&id, _)| id).collect();
        unservable.iter().for_each(|&id| self.cancel_wait(id));
        unservable
    }

    /// Admits as many waiting requests as possible without the leader, in priority order, and returns their outcomes.
    /// Requests use the node's fixed share of their pool. In `fail_open` mode, a node that is cut off from the cluster
    /// admits them without limits.
    pub fn admit_waiting_locally(&mut self, now: BootTime) -> Vec<(WaitId, WaitOutcome)> {
        let mut served = Vec::new();
        if self.own_shares.pools.is_empty() {
            return served;
        }
        let contended = self.waiting.values().map(|waiting| waiting.request.pool);
        let pools: BTreeSet<PoolId> = contended.filter(|pool| self.own_shares.pools.contains_key(pool)).collect();
        for pool in pools {
            for id in self.serving_order(now, pool) {
                let Some(request) = self.waiting.get(&id).map(|waiting| waiting.request.clone()) else { continue };
                let Some(mut ticket) = self.admit_from_share(now, &request) else { break };
                if self.waiting.get(&id).is_some_and(|waiting| !waiting.is_provisional) {
                    self.own_shares.confirm(&mut ticket);
                }
                self.leave_queue_served(now, pool, id);
                self.cancel_wait(id);
                served.push((id, WaitOutcome::Granted { ticket, position: None, aged: false }));
            }
        }
        served
    }

    /// Returns a pool's waiting requests that this node can serve itself, in the order in which to serve them.
    fn serving_order(&self, now: BootTime, pool: PoolId) -> Vec<WaitId> {
        let open = self.mode(pool) == DegradedMode::FailOpen;
        let ids = self.pools.get(pool).into_iter().flat_map(|local_pool| local_pool.queue.ids());
        let candidates = ids.filter_map(|id| Some((id, self.waiting.get(&id)?)));
        let candidates = candidates.filter(|(_, waiting)| open || self.own_shares.can_ever_admit(&waiting.request));
        let mut ordered: Vec<_> = candidates
            .map(|(id, waiting)| {
                let priority = waiting.request.priority.0;
                let waited_us = now.0.saturating_sub(waiting.queued_at.0);
                let class = self
                    .own_shares
                    .policy_config
                    .as_ref()
                    .map_or(usize::from(priority), |config| config.aged_priority_class(priority, waited_us));
                (class, waiting.queued_at, id)
            })
            .collect();
        ordered.sort_unstable();
        ordered.into_iter().map(|(.., id)| id).collect()
    }

    /// Tries to admit `request` without the leader, using this node's fixed share of the pool. In `fail_open` mode, a
    /// node that is cut off from the cluster admits the request without limits instead. Returns `None` if the request
    /// cannot be admitted in either way. A ticket from the share is provisional.
    pub(super) fn admit_from_share(&mut self, now: BootTime, request: &Request) -> Option<Ticket> {
        // A session's budget is enforced in every mode.
        let has_session = request.tenants.iter().any(|limits| limits.scope.kind == ScopeKind::Session);
        let is_open = !has_session && self.mode(request.pool) == DegradedMode::FailOpen && self.is_partitioned(now);
        let cost = self.pools.get(request.pool)?.cost(request.spend);
        let ticket = |amounts, slot, source| Ticket {
            pool: request.pool,
            epoch: Epoch::default(),
            amounts,
            slot,
            tokens_spent: 0,
            issued_at: now,
            seq: None,
            max_usage: request.spend,
            has_caller_permit: true,
            blocks_refill: false,
            // Tenant quotas are not tracked here. A request with a quota waits for the leader unless the pool has
            // failed open.
            remaining_quota: RemainingQuota::default(),
            source,
            send_by: BootTime(now.0 + SEND_TIMEOUT_US),
            replica: None,
            is_batch: request.is_batch(),
        };
        if is_open {
            self.own_shares.served_without_limits += 1;
            return Some(ticket(Amounts::default(), 0, TicketSource::Unlimited));
        }
        if !request.tenants.is_empty() || request.replica.is_some() {
            return None;
        }
        let share = self.own_shares.pools.get_mut(&request.pool)?;
        let slot = share.try_lease(now, cost, self.rules)?;
        self.own_shares.served_from_shares += 1;
        Some(ticket(cost, slot, TicketSource::ProvisionalShare { version: share.version }))
    }

    pub(super) fn finish_from_share(&mut self, ticket: &Ticket, used: Option<Spend>) {
        let Some(share) = self.own_shares.pools.get_mut(&ticket.pool) else { return };
        match ticket.source {
            TicketSource::Unlimited => {}
            TicketSource::ProvisionalShare { version } if version == share.version => {
                share.update_buckets(ticket.amounts, Bucket::release);
                share.in_use = share.in_use.saturating_sub(ticket.amounts.permits);
            }
            _ => share.finish(ticket.slot, ticket.amounts, used, self.rules),
        }
    }
}
