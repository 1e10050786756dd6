//! What a node does without the leader: it serves from its own shares of pools, at any time, and it follows the pools' degraded modes
//! while it has no contact with a majority.

use super::overflow::Overflow;
use super::{LeaseHolder, RemainingQuota, Request, Ticket, TicketSource, WaitId, WaitOutcome};
use crate::entry::Amounts;
use crate::model::{ByRate, DegradedMode, Epoch, PoolId, PoolLimits, PoolTerms, ScopeKind, Spend};
use crate::policy::Config;
use crate::rules::Rules;
use crate::state::Bucket;
use crate::time::{Boot, SEND_WITHIN_US, Stamp, slowed};
use std::collections::{BTreeMap, BTreeSet};

/// Minima of headroom that a share's bucket remembers.
const SHARE_SLOTS: usize = 1_024;

/// The node's shares of all pools, and when their degraded modes begin.
#[derive(Debug, Default)]
pub(super) struct OwnShares {
    /// How long requests queue without a lease before the modes begin; none: for ever.
    after_us: Option<u64>,
    order: Option<Config>,
    pub(super) pools: BTreeMap<PoolId, OwnShare>,
    /// Shares on this node's disk that are to be reported to the ledger.
    pub(super) kept: Vec<(PoolId, u64)>,
    from_shares: u64,
    without_limits: u64,
}

/// One pool's mode, and the node's share of it.
#[derive(Debug, Default)]
pub(super) struct OwnShare {
    mode: DegradedMode,
    /// None: the node owns nothing.
    limits: Option<PoolLimits>,
    pub(super) buckets: ByRate<Option<Bucket>>,
    pub(super) overflow: Overflow,
    /// Permits that may be used from now on, where they are to become fewer.
    permits_to_be: Option<u64>,
    /// Requests of an earlier life may be in flight until then.
    permits_from: Boot,
    in_use: u64,
}

impl OwnShares {
    /// Whether the node's share can ever hold what a request costs.
    pub(super) fn could_take(&self, request: &Request) -> bool {
        let limits = self.pools.get(&request.pool).and_then(|share| share.limits);
        request.tenants.is_empty()
            && request.replica.is_none()
            && limits.is_some_and(|limits| PoolTerms::from(limits).never_fits(request.spend).is_none())
    }
}

impl OwnShare {
    fn set_limits(&mut self, now: Stamp, limits: Option<PoolLimits>, rules: Rules) {
        self.limits = limits;
        self.permits_to_be = None;
        let rates = limits.map_or([None; 4], |limits| limits.rates());
        for (bucket, limit) in self.buckets.iter_mut().zip(rates) {
            match (bucket.as_mut(), limit) {
                (Some(bucket), Some(limit)) => {
                    bucket.advance(now, rules);
                    bucket.set_limit(limit);
                }
                (None, Some(limit)) if rules.shares_begin_empty => {
                    *bucket = Some(Bucket::empty(limit, now, SHARE_SLOTS))
                }
                (_, limit) => *bucket = limit.map(|limit| Bucket::new(limit, now, SHARE_SLOTS)),
            }
        }
    }

    fn permits_free(&self, now: Boot) -> u64 {
        let most = self.limits.and_then(|limits| limits.concurrent);
        let most = most.map(|most| most.min(self.permits_to_be.unwrap_or(u64::MAX)));
        match most {
            Some(_) if now < self.permits_from => 0,
            Some(most) => most.saturating_sub(self.in_use),
            None => u64::MAX,
        }
    }

    /// Takes what a request costs, if it is there; gives the slot that its refund counts from.
    fn take(&mut self, now: Boot, cost: Amounts, rules: Rules) -> Option<u64> {
        self.limits?;
        let stamp = Stamp(slowed(now));
        let mut covered = cost.permits == 0 || self.permits_free(now) >= cost.permits;
        for (bucket, units) in self.buckets.iter_mut().zip(cost.rates()) {
            let Some(bucket) = bucket else { continue };
            bucket.mark = stamp.slot();
            bucket.advance(stamp, rules);
            covered &= bucket.covers(units);
        }
        if !covered {
            return None;
        }
        for (bucket, units) in self.buckets.iter_mut().zip(cost.rates()) {
            let Some(bucket) = bucket else { continue };
            bucket.lease(units);
            bucket.spend(units);
        }
        self.in_use += cost.permits;
        Some(stamp.slot())
    }

    /// Requests in flight, and the units of each rate that are used.
    pub(super) fn used(&self, now: Stamp) -> (u64, ByRate<u64>) {
        let used = |bucket: &Option<Bucket>| {
            bucket.as_ref().map_or(0, |bucket| bucket.limit.burst.saturating_sub(bucket.level_at(now)))
        };
        (self.in_use, std::array::from_fn(|kind| used(&self.buckets[kind])))
    }

    fn finish(&mut self, slot: u64, taken: Amounts, used: Option<Spend>, rules: Rules) {
        // A request that was sent stays counted in a rate of requests.
        let spent = used.map_or([0; 4], |used| used.rates(taken.requests));
        for ((bucket, spent), taken) in self.buckets.iter_mut().zip(spent).zip(taken.rates()) {
            let Some(bucket) = bucket else { continue };
            if spent > taken {
                bucket.overrun(spent - taken);
            } else {
                bucket.refund(slot, taken - spent, rules);
            }
        }
        self.in_use = self.in_use.saturating_sub(taken.permits);
    }
}

impl LeaseHolder {
    /// The process begins at `now`. Without an answer for so long after its lease's end the pools' modes begin; `order` is
    /// the leader's order of those who wait.
    pub fn begin(&mut self, now: Boot, degraded_after_us: u64, order: Config) {
        self.unanswered_since.get_or_insert(now);
        self.own_shares.after_us = Some(degraded_after_us);
        self.own_shares.order = Some(order);
    }

    /// Learns how to go on with a pool without a majority.
    pub fn set_mode(&mut self, pool: PoolId, mode: DegradedMode) {
        self.own_shares.pools.entry(pool).or_default().mode = mode;
    }

    /// Learns what the node owns of a pool, once that is on its disk. A share that it did not have begins empty; its
    /// permits count from `permits_from` on, since requests of an earlier life may be in flight until then.
    pub fn set_share(&mut self, now: Boot, pool: PoolId, limits: Option<PoolLimits>, permits_from: Boot) {
        let rules = self.rules;
        let share = self.own_shares.pools.entry(pool).or_default();
        share.permits_from = permits_from;
        if share.limits != limits || share.permits_to_be.is_some() {
            share.set_limits(Stamp(slowed(now)), limits, rules);
        }
    }

    /// The share is to become this: no more permits than it will have are used from now on. Says whether those in use fit,
    /// so that it may be written to disk. As long as requests of an earlier life may be in flight, nobody knows how many
    /// those are, so that no permit may go.
    pub fn prepare_share(&mut self, now: Boot, pool: PoolId, next: Option<PoolLimits>) -> bool {
        let share = self.own_shares.pools.entry(pool).or_default();
        let most = next.map_or(Some(0), |next| next.concurrent);
        share.permits_to_be = most;
        let had = share.limits.map_or(0, |limits| limits.concurrent.unwrap_or(u64::MAX));
        most.is_none_or(|most| share.in_use <= most && (most >= had || now >= share.permits_from))
    }

    /// Learns which shares are on this node's disk and not acknowledged in the ledger, by their versions.
    pub fn set_kept(&mut self, kept: Vec<(PoolId, u64)>) {
        self.own_shares.kept = kept;
    }

    /// How the node goes on with a pool without a majority.
    pub fn mode(&self, pool: PoolId) -> DegradedMode {
        self.own_shares.pools.get(&pool).map_or(DegradedMode::FailClosed, |share| share.mode)
    }

    /// Whether the node has been without a lease, and without an answer, for so long that the pools' modes are in force.
    pub fn is_cut_off(&self, now: Boot) -> bool {
        let since = self.unanswered_since.map(|since| since.max(self.lease_until));
        since.zip(self.own_shares.after_us).is_some_and(|(since, after_us)| now.0 > since.0.saturating_add(after_us))
    }

    /// Requests that were served from shares, and without any limit.
    pub fn served_without_lease(&self) -> (u64, u64) {
        (self.own_shares.from_shares, self.own_shares.without_limits)
    }

    /// Whether waiting is pointless for a request: nobody can decide on it here.
    pub fn is_hopeless(&self, now: Boot, request: &Request) -> bool {
        self.is_cut_off(now)
            && match self.mode(request.pool) {
                DegradedMode::FailClosed => true,
                DegradedMode::FairShare => !self.own_shares.could_take(request),
                DegradedMode::FailOpen => false,
            }
    }

    /// Takes those out of the queue who wait for nothing.
    pub fn give_up(&mut self, now: Boot) -> Vec<WaitId> {
        if !self.is_cut_off(now) {
            return Vec::new();
        }
        let hopeless = self.waiting.iter().filter(|(_, waiting)| self.is_hopeless(now, &waiting.request));
        let hopeless: Vec<WaitId> = hopeless.map(|(&id, _)| id).collect();
        hopeless.iter().for_each(|&id| self.leave(id));
        hopeless
    }

    /// Serves those who wait out of the node's own shares, the most urgent first; and all of a pool that is without limits.
    pub fn serve(&mut self, now: Boot) -> Vec<(WaitId, WaitOutcome)> {
        let mut served = Vec::new();
        if self.own_shares.pools.is_empty() {
            return served;
        }
        let contended = self.waiting.values().map(|waiting| waiting.request.pool);
        let pools: BTreeSet<PoolId> = contended.filter(|pool| self.own_shares.pools.contains_key(pool)).collect();
        for pool in pools {
            for id in self.in_order(now, pool) {
                let Some(request) = self.waiting.get(&id).map(|waiting| waiting.request.clone()) else { continue };
                let Some(ticket) = self.admit_from_share(now, &request) else { break };
                self.leave_queue_served(now, pool, id);
                self.leave(id);
                served.push((id, WaitOutcome::Granted { ticket, position: None, aged: false }));
            }
        }
        served
    }

    /// The waiting requests of a pool that can be served here, in order.
    fn in_order(&self, now: Boot, pool: PoolId) -> Vec<WaitId> {
        let open = self.mode(pool) == DegradedMode::FailOpen;
        let ids = self.pools.get(pool).into_iter().flat_map(|holding| holding.queue.ids());
        let here = ids.filter_map(|id| Some((id, self.waiting.get(&id)?)));
        let here = here.filter(|(_, waiting)| open || self.own_shares.could_take(&waiting.request));
        let mut ordered: Vec<_> = here
            .map(|(id, waiting)| {
                let own = waiting.request.priority.0;
                let waited_us = now.0.saturating_sub(waiting.since.0);
                let class = self.own_shares.order.as_ref().map_or(usize::from(own), |order| order.aged(own, waited_us));
                (class, waiting.since, id)
            })
            .collect();
        ordered.sort_unstable();
        ordered.into_iter().map(|(.., id)| id).collect()
    }

    /// A ticket from the node's own share, or without any limit where the pool is open.
    pub(super) fn admit_from_share(&mut self, now: Boot, request: &Request) -> Option<Ticket> {
        // A session's budget is hard in every mode.
        let has_session = request.tenants.iter().any(|limits| limits.scope.kind == ScopeKind::Session);
        let is_open = !has_session && self.mode(request.pool) == DegradedMode::FailOpen && self.is_cut_off(now);
        let cost = self.pools.get(request.pool)?.cost(request.spend);
        let ticket = |amounts, slot, source| Ticket {
            pool: request.pool,
            epoch: Epoch::default(),
            amounts,
            slot,
            spent: 0,
            since: now,
            seq: None,
            worst: request.spend,
            // Tenants' quotas do not count here: a request that touches one waits for the leader.
            left: RemainingQuota::default(),
            source,
            send_by: Boot(now.0 + SEND_WITHIN_US),
            replica: None,
            fills_gaps: request.fills_gaps(),
        };
        if is_open {
            self.own_shares.without_limits += 1;
            return Some(ticket(Amounts::default(), 0, TicketSource::Nothing));
        }
        if !request.tenants.is_empty() || request.replica.is_some() {
            return None;
        }
        let slot = self.own_shares.pools.get_mut(&request.pool)?.take(now, cost, self.rules)?;
        self.own_shares.from_shares += 1;
        Some(ticket(cost, slot, TicketSource::Share))
    }

    pub(super) fn finish_from_share(&mut self, ticket: &Ticket, used: Option<Spend>) {
        let rules = self.rules;
        if let (TicketSource::Share, Some(share)) = (ticket.source, self.own_shares.pools.get_mut(&ticket.pool)) {
            share.finish(ticket.slot, ticket.amounts, used, rules);
        }
    }
}
