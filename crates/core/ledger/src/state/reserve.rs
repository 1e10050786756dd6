//! What the leader grants: slices to admit from in memory, and reservations of single requests over all their limits.

use super::State;
use super::node::Reservation;
use super::tenant::Tenant;
use crate::entry::{Amounts, Hold, LeaseId, Outcome};
use crate::model::{CallerAmounts, Counted, PoolId, QuotaUnit, ScopeKind, Spend, TenantLimits, Tenants};
use std::collections::BTreeSet;

impl State {
    /// Leases units to a node, clamped to what there is (L1, L3).
    pub(crate) fn grant(&mut self, who: LeaseId, id: PoolId, amounts: Amounts) -> Outcome {
        if self.nodes.get(&who.node).is_none_or(|row| row.who(who.node) != who || row.is_leaving()) {
            return Outcome::Nothing;
        }
        let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
        pool.advance(self.stamp, self.rules);
        if pool.lease_of(who).permits_unsettled || pool.is_resting() || !pool.covers(amounts) {
            return Outcome::Short;
        }
        pool.take(amounts);
        pool.lease_of(who).grant(amounts);
        Outcome::Done
    }

    /// Reserves what one request may take at the most, of its pool and of all its caller's limits: all or nothing.
    pub(crate) fn reserve(
        &mut self,
        who: LeaseId,
        seq: u64,
        id: PoolId,
        spend: Spend,
        tenants: &Tenants,
        short: &mut BTreeSet<PoolId>,
    ) -> Outcome {
        let Some(row) = self.nodes.get(&who.node).filter(|row| row.who(who.node) == who && !row.fenced) else {
            return Outcome::Stale(self.nodes.get(&who.node).map(|row| row.epoch));
        };
        // A repeat takes nothing: it gives the same answer as long as the node has not started the request, and none later.
        if let Some(open) = row.open.get(&seq).filter(|open| open.attached && open.epoch == who.epoch) {
            return Outcome::Reserved(open.hold());
        }
        if row.open.contains_key(&seq) || row.has_ended(seq) {
            return Outcome::Nothing;
        }

        // The pool first: a request that does not fit it waits, and takes nothing meanwhile. Once a pool was short, a smaller request
        // behind in its queue must not pass within the same entry.
        let (now, rules) = (self.stamp, self.rules_in_force());
        let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
        pool.advance(now, rules);
        let amounts = pool.cost(spend);
        if short.contains(&id) || pool.rests_until(now, rules).is_some() || !pool.lets_through(amounts, rules) {
            short.insert(id);
            return Outcome::Short;
        }
        if let Some(refused) = self.tenants_refuse(CallerAmounts::request(spend), tenants) {
            return refused;
        }

        // Every limit has room, so all are taken from.
        // From release 3 on a request's part of its callers' rates is leased until its node has started it.
        let rates_leased = self.has_release(3);
        let reservation = self.take_of(who, CallerAmounts::request(spend), tenants, rates_leased);
        if let Some(pool) = self.pools.get_mut(&id) {
            pool.take(amounts);
            pool.attached_permits += amounts.permits;
            pool.end_rest(now);
        }
        self.open(who, seq, Reservation { pool: id, amounts, attached: true, rates_leased, ..reservation })
    }

    /// Takes what the limits of a caller allowed; no pool's units yet. What `is_lent` is leased of rates, and not spent.
    pub(super) fn take_of(
        &mut self,
        who: LeaseId,
        amounts: CallerAmounts,
        tenants: &Tenants,
        is_lent: bool,
    ) -> Reservation {
        self.reserved += u64::from(!tenants.is_empty());
        let (mark, windows) = (self.reserved, self.windows);
        // The least that is left of money and of tokens: of its callers, and of its session.
        let mut left = [[None; 2]; 2];
        let take = |limits: &TenantLimits| {
            let tenant = self.tenant(limits);
            let hold = tenant.take(amounts, is_lent, windows, mark);
            let left = &mut left[usize::from(limits.scope.kind == ScopeKind::Session)];
            for (least, unit) in left.iter_mut().zip([QuotaUnit::Money, QuotaUnit::Tokens]) {
                *least = least.iter().copied().chain(tenant.quota_left(unit)).min();
            }
            hold
        };
        let holds = tenants.iter().map(take).collect();
        let [[budget_left, quota_left], session_left] = left;
        Reservation {
            pool: PoolId::default(),
            epoch: who.epoch,
            amounts: Amounts::default(),
            attached: false,
            tenants: holds,
            quota_left,
            budget_left,
            slot: self.stamp.slot(),
            session_left,
            slice: None,
            rates_leased: false,
        }
    }

    /// A node has started a request, or may have: what its callers' rates were leased for it is spent. Until then it occupies their
    /// buckets (rule a), since the answer may be long on its way.
    pub(super) fn start(&mut self, reservation: &mut Reservation) {
        if !std::mem::take(&mut reservation.rates_leased) {
            return;
        }
        // A bucket's headroom from before the start must not limit this request's refund. Before release 4 it did, so a request that
        // found a full bucket got no refund.
        let before = self.reserved + u64::from(!self.has_release(4));
        self.reserved += 1;
        for hold in &mut reservation.tenants {
            if let Some(tenant) = self.tenants.get_mut(&hold.scope) {
                tenant.touch(None, self.windows, self.stamp, before, self.rules);
                tenant.start(hold, self.reserved);
            }
        }
    }

    pub(super) fn open(&mut self, who: LeaseId, seq: u64, reservation: Reservation) -> Outcome {
        let hold = reservation.hold();
        if let Some(row) = self.nodes.get_mut(&who.node) {
            row.open.insert(seq, Box::new(reservation));
        }
        Outcome::Reserved(hold)
    }

    pub(super) fn tenants_refuse(&mut self, amounts: CallerAmounts, tenants: &Tenants) -> Option<Outcome> {
        let rules = self.rules_in_force();
        tenants.iter().find_map(|limits| {
            let (dimension, retry) = self.tenant(limits).refuses(amounts, CallerAmounts::default(), rules)?;
            Some(Outcome::Refused { scope: limits.scope, dimension, retry })
        })
    }

    /// The tenant's row brought to the present; made when there is none.
    pub(crate) fn tenant(&mut self, limits: &TenantLimits) -> &mut Tenant {
        // Limits are large, and few have rules by time: the others are not copied.
        let ruled;
        let limits = if self.time_rules.knows(limits.scope) {
            ruled = self.time_rules.binding(limits);
            &ruled
        } else {
            limits
        };
        let (windows, now, mark, rules) = (self.windows, self.stamp, self.reserved, self.rules_in_force());
        let tenant = self.tenants.or_insert_with(limits.scope, || Tenant::new(*limits, windows, now, mark));
        tenant.touch(Some(limits), windows, now, mark, rules);
        tenant
    }
}

impl Reservation {
    pub(crate) fn hold(&self) -> Hold {
        let tenants = !self.tenants.is_empty();
        let mut counted = Counted::default();
        for hold in &self.tenants {
            hold.quotas.count_in(hold.scope, &mut counted);
        }
        Hold {
            amounts: self.amounts,
            tenants,
            quota_left: self.quota_left,
            budget_left: self.budget_left,
            session_left: self.session_left,
            slot: self.slot,
            counted,
            slice: self.slice.map(|_| self.lent()),
            replica: None,
        }
    }
}
