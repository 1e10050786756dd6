//! The state machine: what every node computes from the log, the same everywhere.
//!
//! [`State::apply`] is total and pure. It validates, then mutates, and only clamps to the invariants (L1 to L9, on the [crate's
//! page](crate)): who gets what is the policy's choice, and a buggy or stale leader cannot break a limit. A refusal is a value.

mod bucket;
mod circuit;
mod claim;
mod contact;
mod digest;
pub mod form;
mod headroom;
mod leave;
mod node;
mod pool;
mod pools;
mod provider;
mod quota;
mod quota_room;
mod replicas;
mod reserve;
mod revoked;
mod session;
mod share;
mod slice;
mod table;
mod tenant;
mod time_rules;
mod view;

#[cfg(test)]
mod tests;

pub use bucket::Bucket;
pub use circuit::{Circuit, Phase, Probe};
pub use claim::{CLAIMS_MAX, IdempotencyClaim};
pub use digest::Digest;
pub use leave::NodeStatus;
pub use node::NodeRow;
pub(crate) use pool::Balance;
pub use pool::Pool;
pub use quota_room::QuotaRoom;
pub use replicas::{GUARANTEES_MAX, REPLICAS_MAX, ReplicaRow, ReplicaSet, ReplicaStatus, Replicas};
pub(crate) use replicas::{RequestKey, Room};
pub use session::SessionView;
pub use tenant::Tenant;
pub use time_rules::{TIME_RULES_MAX, TimeRules};
pub use view::{BucketView, Loss, PoolView, ProviderView, QuotaTotal, QuotaView, TenantView};

use crate::entry::{Amounts, Applied, Effect, Entry, LeaseId, LogPos, Op, Outcome};
use crate::model::{
    FirewallRules, Incarnation, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, Scope, Spend, TenantLimits, Windows,
};
use crate::rules::Rules;
use crate::time::{LEASE_US, Stamp};
use circuit::{CallResults, Circuits};
use claim::IdempotencyClaims;
use node::{BurnedUnits, ChargedQuota, Reservation};
use pools::Pools;
use revoked::Revoked;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use table::Table;

/// The capacity ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub(crate) at: LogPos,
    pub(crate) stamp: Stamp,
    pub(crate) windows: Windows,
    pub(crate) pools: Pools,
    pub(crate) names: Table<Arc<str>, PoolId, 2>,
    pub(crate) next_pool: u32,
    pub(crate) nodes: Table<NodeId, NodeRow, 3>,
    pub(crate) tenants: Table<Scope, Tenant, 4>,
    /// Tenants with permits of lost incarnations, so that looking for those that come back does not look at all tenants.
    pub(crate) with_lost: BTreeSet<Scope>,
    pub(crate) charged: Table<(NodeId, Incarnation, u64), Vec<ChargedQuota>, 5>,
    /// Raised whenever a pool's limits change, so that nodes see it without comparing them all.
    pub(crate) pools_version: u64,
    /// How many reservations took from tenants; refunds to tenants go by it.
    pub(crate) reserved: u64,
    pub(crate) revoked: Revoked,
    /// Raised whenever a tenant's limits are set, so that nodes know to look at them.
    pub(crate) limits_version: u64,
    /// What was finalized; 0 until something was.
    pub(crate) level: u32,
    pub(crate) circuits: Circuits,
    pub(crate) claims: IdempotencyClaims,
    /// Names of sessions that had ended when their rows were dropped, each with the last day for which it must be remembered.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) ended_sessions: Table<Scope, u64, 9>,
    /// The rules of the firewall that hold.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) firewall: FirewallRules,
    /// The models that were added to those of the nodes' files.
    #[serde(serialize_with = "form::write::<3, _, _>", deserialize_with = "form::read::<3, _, _>")]
    pub(crate) models: ModelList,
    /// What changes by the hour.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) time_rules: TimeRules,
    /// The replicas of models. They are stored behind the rest, so that a ledger without any has the bytes that it always had.
    #[serde(skip)]
    pub(crate) replicas: Replicas,
    /// Of the entry that is being applied; empty between entries.
    #[serde(skip)]
    pub(crate) effects: Vec<Effect>,
    #[serde(skip)]
    pub(crate) rules: Rules,
}

impl State {
    /// An empty ledger.
    pub fn new(rules: Rules) -> Self {
        Self { rules, ..Self::default() }
    }

    /// Whether the group uses what came with a release; the first one is 1.
    pub fn has_release(&self, release: u8) -> bool {
        form::of_level(self.level) >= release
    }

    /// The rules that hold at the group's level: every build in it has to decide alike.
    pub(crate) fn rules_in_force(&self) -> Rules {
        Rules {
            large_requests_go: self.rules.large_requests_go && self.has_release(3),
            request_size_is_capped: self.rules.request_size_is_capped && self.has_release(4),
            ..self.rules
        }
    }

    /// The same ledger under other rules.
    #[cfg(feature = "sabotage")]
    #[must_use]
    pub fn under(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    /// Applies the entry at `at`. An entry whose proposer no longer led when it was appended is void.
    ///
    /// Invariant L7: the ledger's time never decreases.
    pub fn apply(&mut self, at: LogPos, entry: &Entry) -> Applied {
        self.at = at;
        if entry.proposer_term != at.term {
            return Applied { at, void: true, outcomes: Vec::new(), effects: Vec::new() };
        }
        self.stamp = self.stamp.max(entry.stamp);
        // Once a pool was short within an entry, nothing behind in its queue may pass.
        let mut short = BTreeSet::new();
        let outcomes = entry.ops.iter().map(|op| {
            let outcome = self.apply_op(op, &mut short);
            self.pools.note();
            outcome
        });
        let outcomes = outcomes.collect();
        #[cfg(test)]
        assert!(!self.pools.are_few() || self.pools.is_noted(), "the index of pools is not theirs");
        Applied { at, void: false, outcomes, effects: std::mem::take(&mut self.effects) }
    }

    fn apply_op(&mut self, op: &Op, short: &mut BTreeSet<PoolId>) -> Outcome {
        match op {
            Op::SetPool { name, limits, request_us_max } => self.set_pool(name, *limits, *request_us_max),
            Op::ChangePool { name, version, limits, request_us_max } => {
                self.change_pool(name, *version, *limits, *request_us_max)
            }
            Op::RemovePool { name } => self.remove_pool(name),
            Op::NodeUp { node, boot_id, life } => self.node_up(*node, boot_id, *life),
            Op::Contact { who, report } => self.contact(*who, report),
            Op::Expire { who } => self.expire_if_due(*who),
            Op::FreeLost => self.free_lost(),
            Op::Grant { who, pool, amounts } => self.grant(*who, *pool, *amounts),
            Op::Reserve { who, seq, pool, spend, tenants } => self.reserve(*who, *seq, *pool, *spend, tenants, short),
            Op::Place { who, seq, pool, spend, tenants, replica, need } => {
                self.place((*who, *seq), (*pool, *spend, tenants), (*replica, need), short)
            }
            Op::Replicas { pool, change } => self.change_replicas(pool, change),
            Op::Lend { who, seq, amounts, tenants } => self.lend(*who, *seq, *amounts, tenants),
            Op::Correct { node, incarnation, seq, used } => self.correct(*node, *incarnation, *seq, *used),
            Op::RollDay { day } => self.roll_day(*day),
            Op::RollMonth { month } => self.roll_month(*month),
            Op::RollQuarter { quarter } => self.roll_quarter(*quarter),
            Op::AdjustQuota { limits, kind, delta, by: _ } => self.adjust_quota(limits, *kind, *delta),
            Op::RepriceQuota { limits, kind, window, delta } => self.reprice_quota(limits, *kind, *window, *delta),
            Op::Checkpoint => self.checkpoint(),
            Op::Revoke { credential, until_day } => self.revoked.revoke(*credential, *until_day),
            Op::SetTenant { limits } => self.set_tenant(limits),
            Op::Finalize { level } => self.finalize(*level),
            Op::SetMode { pool, mode, share_percent, owners } => self.set_mode(pool, *mode, *share_percent, owners),
            Op::ReportCalls { target, answered, failures, probe, limits } => {
                let results = CallResults { answered: *answered, failures: *failures };
                self.report_calls(target, results, *probe, *limits)
            }
            Op::ProbeGrant { id, target, probe_us_max } => self.grant_probe(*id, target, *probe_us_max),
            Op::SetCircuit { target, open, by: _ } => self.set_circuit(target, *open),
            Op::Claim { key, node, request, asked, ttl_us } => {
                let until = Stamp(self.stamp.0.saturating_add(*ttl_us));
                self.claim(*key, IdempotencyClaim { node: *node, request: *request, asked: *asked, until })
            }
            Op::Release { key, request } => self.release(*key, *request),
            Op::Drain { node, on, by: _ } => self.drain(*node, *on),
            Op::Fence { node, incarnation, by: _ } => self.fence(*node, *incarnation),
            Op::BeginSession { limits, start } => self.begin_session(limits, start),
            Op::ChangeSession { scope, stop, tokens, cost_nano_usd, by: _ } => {
                self.change_session(*scope, *stop, [*tokens, *cost_nano_usd])
            }
            Op::Exhausted { scope, kind } => self.exhausted(*scope, *kind),
            Op::SetFirewall { rules, by: _ } => self.set_firewall(*rules),
            Op::SetModels { models, by: _ } => self.set_models(*models),
            Op::HearProvider { pool, request_us_max, report } => self.hear_provider(pool, *request_us_max, report),
            Op::TimeRules { change, by: _ } => self.change_time_rules(change),
        }
    }

    fn set_pool(&mut self, name: &Arc<str>, limits: PoolLimits, request_us_max: u64) -> Outcome {
        self.pools_version += 1;
        if let Some(id) = self.names.get(name).copied() {
            let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
            pool.advance(self.stamp, self.rules);
            pool.set_limits(limits, request_us_max, self.stamp);
            pool.version = self.pools_version;
            self.reshare();
            return Outcome::Pool(id);
        }
        Outcome::Pool(self.make_pool(name, limits, request_us_max))
    }

    fn make_pool(&mut self, name: &Arc<str>, limits: PoolLimits, request_us_max: u64) -> PoolId {
        let id = PoolId(self.next_pool);
        self.next_pool += 1;
        self.names.insert(name.clone(), id);
        let pool = Pool::new(name.clone(), limits, request_us_max, self.stamp);
        self.pools.insert(id, Pool { version: self.pools_version, ..pool });
        self.rule_new_pool(name);
        id
    }

    /// A version is never used again, not even by a pool that was removed and made anew.
    fn change_pool(&mut self, name: &Arc<str>, version: u64, limits: PoolLimits, request_us_max: u64) -> Outcome {
        let pool = self.names.get(name).and_then(|id| self.pools.get(id));
        if pool.map_or(0, |pool| pool.version) != version {
            return Outcome::Nothing;
        }
        self.set_pool(name, limits, request_us_max)
    }

    fn remove_pool(&mut self, name: &str) -> Outcome {
        let Some(id) = self.names.remove(name) else { return Outcome::Nothing };
        self.pools_version += 1;
        self.pools.remove(&id);
        self.remove_replicas(id);
        Outcome::Done
    }

    fn node_up(&mut self, node: NodeId, boot_id: &Arc<str>, life: u64) -> Outcome {
        match self.nodes.get(&node) {
            Some(row) if row.life == life => return Outcome::Up(row.incarnation),
            Some(row) if row.life > life => return Outcome::Nothing,
            _ => {}
        }
        let incarnation = Incarnation(self.at.index);
        let mut row = NodeRow::new(incarnation, boot_id.clone(), life, self.stamp);
        if let Some(old) = self.nodes.remove(&node) {
            row.draining = old.draining;
            let same_boot = !old.boot_id.is_empty() && old.boot_id == *boot_id;
            row.losses = self.lose(node, old, same_boot);
        }
        self.nodes.insert(node, row);
        self.reshare();
        Outcome::Up(incarnation)
    }

    /// Settles what a process left behind that is gone: rate units are burned, quotas charged in full, permits come back. Gives what
    /// was charged of which the ledger does not know the calls.
    ///
    /// `is_closed`: its upstream connections are known to be closed, since the machine's kernel did that, or an operator says so.
    fn lose(&mut self, node: NodeId, mut old: NodeRow, is_closed: bool) -> Vec<(Incarnation, BurnedUnits)> {
        if is_closed {
            self.lose_probes(node, old.incarnation);
            self.lose_placements(node, old.incarnation);
        }
        // What it had leased it may have spent without a report, so nothing of that comes back.
        self.expire(node, &mut old);

        // Its requests may run on at the upstream, each for as long as one may last: until then their permits count as used.
        let lease_end = old.renewed.0 + LEASE_US;
        let mut last_end = Stamp(lease_end);
        for pool in self.pools.values_mut() {
            let end = Stamp(lease_end + pool.request_us_max);
            last_end = last_end.max(end);
            let Some(lease) = pool.leases.remove(&node) else { continue };
            if lease.permits.out() > 0 && !is_closed {
                pool.lost.push((end, lease.permits.out()));
            }
        }

        // When the node starts again, its journal may correct what a reservation was charged, once.
        for (seq, reservation) in std::mem::take(&mut old.open) {
            let charges = self.charge_in_full(&reservation, (!is_closed).then_some(last_end));
            if !charges.is_empty() {
                self.charged.insert((node, old.incarnation, seq), charges);
            }
        }
        old.into_losses()
    }

    /// Ends a lost reservation's holds on its caller's limits as if all of it had been used. Permits stay taken until `runs_until`, if
    /// its request may still run. Gives what quotas were charged.
    fn charge_in_full(&mut self, reservation: &Reservation, runs_until: Option<Stamp>) -> Vec<ChargedQuota> {
        let mut charges = Vec::new();
        let permits = reservation.slice.map_or(1, |slice| slice.permits);
        for hold in &reservation.tenants {
            let Some(tenant) = self.tenants.get_mut(&hold.scope) else { continue };
            tenant.touch(None, self.windows, self.stamp, self.reserved, self.rules);
            // Nobody knows what it used, so it is charged its worst case (rule n).
            let used = if self.rules.lost_calls_are_charged { hold.spend } else { Spend::default() };
            // What a slice held of rates was charged when its lease ended.
            match reservation.slice {
                Some(_) => tenant.settle_quotas(hold, Some(used), &mut self.effects),
                None => tenant.end(hold, Some(used), self.rules, &mut self.effects),
            }
            tenant.free(hold, permits);
            if let Some(end) = runs_until.filter(|_| hold.permit_held && permits > 0) {
                tenant.lost.push((end, permits));
                self.with_lost.insert(hold.scope);
            }
            if hold.quotas.any() {
                charges.push(ChargedQuota { scope: hold.scope, quotas: hold.quotas, spend: hold.spend });
            }
        }
        charges
    }

    fn expire_if_due(&mut self, who: LeaseId) -> Outcome {
        let Some(row) = self.nodes.get(&who.node) else { return Outcome::Nothing };
        if row.who(who.node) != who || self.stamp.0 < row.renewed.0 + LEASE_US {
            return Outcome::Nothing;
        }
        let Some(mut row) = self.nodes.remove(&who.node) else { return Outcome::Nothing };
        self.expire(who.node, &mut row);
        self.nodes.insert(who.node, row);
        self.reshare();
        Outcome::Done
    }

    /// Ends a node's lease: burns its leased units and raises its epoch. Permits are not burned, since requests in flight go on: the
    /// node reports in its next epoch how many it still uses.
    pub(crate) fn expire(&mut self, node: NodeId, row: &mut NodeRow) {
        let ended = row.epoch;
        // From now on the node's reports of the old lease are about units that no longer exist (rule d).
        row.epoch.0 += 1;
        let reserved = self.burn_unstarted(node, row);
        self.charge_slices(row);
        for (&id, pool) in self.pools.iter_mut() {
            pool.advance(self.stamp, self.rules);
            let lease = pool.leases.get(&node).filter(|lease| lease.incarnation == row.incarnation);
            let tokens = lease.map(|lease| lease.tokens).unwrap_or_default();
            // The node's journal may show which calls these tokens went to, so the row keeps what was charged.
            let out = tokens.out() + reserved.get(&id).copied().unwrap_or_default();
            if out > 0 {
                row.burned.push(BurnedUnits { pool: id, epoch: ended, spent: tokens.spent, out });
            }
            pool.expire(node, row.epoch, self.rules);
        }
    }

    /// Burns the units of reservations that the node has not reported as started: it may have started them all the same. Gives their
    /// tokens by pool.
    fn burn_unstarted(&mut self, node: NodeId, row: &mut NodeRow) -> BTreeMap<PoolId, u64> {
        let mut tokens: BTreeMap<PoolId, u64> = BTreeMap::new();
        let mut over = Vec::new();
        for (&seq, reservation) in row.open.iter_mut().filter(|(_, reservation)| reservation.attached) {
            reservation.attached = false;
            self.start(reservation);
            *tokens.entry(reservation.pool).or_default() += reservation.amounts.tokens;
            if let Some(pool) = self.pools.get_mut(&reservation.pool) {
                pool.advance(self.stamp, self.rules);
                let who = LeaseId { node, incarnation: row.incarnation, epoch: reservation.epoch };
                pool.lease_of(who).permits.granted += reservation.amounts.permits;
                pool.attached_permits -= reservation.amounts.permits;
                pool.burn(Amounts { permits: 0, ..reservation.amounts }, self.rules);
            }
            // What its caller's limits hold stands until the node reports the request's end.
            if reservation.tenants.is_empty() {
                over.push(seq);
            }
        }
        for seq in over {
            row.open.remove(&seq);
            row.close(seq);
        }
        tokens
    }

    fn free_lost(&mut self) -> Outcome {
        self.free_silent();
        let now = self.stamp;
        let tenants = &mut self.tenants;
        self.with_lost.retain(|scope| {
            let Some(tenant) = tenants.get_mut(scope) else { return false };
            tenant.lost.retain(|&(back, _)| back > now);
            !tenant.lost.is_empty()
        });
        let returning: Vec<PoolId> = self.pools.returning().map(|(id, _)| id).collect();
        for id in returning {
            let Some(pool) = self.pools.get_mut(&id) else { continue };
            pool.lost.retain(|&(back, _)| back > now);
            for (node, lease) in &mut pool.leases {
                let Some(row) = self.nodes.get(node) else { continue };
                if lease.permits_unsettled && row.renewed.0 + LEASE_US + pool.request_us_max <= now.0 {
                    lease.permits = pool::Balance::default();
                }
            }
        }
        Outcome::Done
    }

    fn correct(&mut self, node: NodeId, incarnation: Incarnation, seq: u64, used: Spend) -> Outcome {
        let Some(charges) = self.charged.remove(&(node, incarnation, seq)) else { return Outcome::Nothing };
        for charge in charges {
            if let Some(tenant) = self.tenants.get_mut(&charge.scope) {
                tenant.correct(&charge, used);
            }
        }
        Outcome::Done
    }

    fn roll_day(&mut self, day: u64) -> Outcome {
        if self.windows.day != 0 && day != self.windows.day + 1 {
            return Outcome::Nothing;
        }
        self.windows.day = day;
        self.close_windows()
    }

    fn roll_month(&mut self, month: u64) -> Outcome {
        if self.windows.month != 0 && month != self.windows.month + 1 {
            return Outcome::Nothing;
        }
        self.windows.month = month;
        self.close_windows()
    }

    fn roll_quarter(&mut self, quarter: u64) -> Outcome {
        if quarter <= self.windows.quarter {
            return Outcome::Nothing;
        }
        self.windows.quarter = quarter;
        self.close_windows()
    }

    /// Forgets charges that no open window can be corrected by.
    fn close_windows(&mut self) -> Outcome {
        let windows = self.windows;
        self.charged.retain(|_, charges| charges.iter().any(|charge| charge.quotas.is_open(windows)));
        Outcome::Done
    }

    fn adjust_quota(&mut self, limits: &TenantLimits, kind: QuotaKind, delta: i64) -> Outcome {
        let mut effects = std::mem::take(&mut self.effects);
        let outcome = self.tenant(limits).adjust(kind, delta, &mut effects);
        self.effects = effects;
        outcome
    }

    fn reprice_quota(&mut self, limits: &TenantLimits, kind: QuotaKind, window: u64, delta: i64) -> Outcome {
        if !self.has_release(3) {
            return Outcome::Nothing;
        }
        let mut effects = std::mem::take(&mut self.effects);
        let outcome = self.tenant(limits).reprice(kind, window, delta, &mut effects);
        self.effects = effects;
        outcome
    }

    /// A request was refused since a quota has too little left: whoever watches it is told, once in its window.
    fn exhausted(&mut self, scope: Scope, kind: QuotaKind) -> Outcome {
        let Some(tenant) = self.tenants.get_mut(&scope) else { return Outcome::Nothing };
        tenant.touch(None, self.windows, self.stamp, self.reserved, self.rules);
        tenant.exhausted(kind, &mut self.effects)
    }

    /// Sets a tenant's limits unless newer ones are known. The row is kept for a while even if it holds nothing, since
    /// nodes may yet bring an older copy.
    fn set_tenant(&mut self, limits: &TenantLimits) -> Outcome {
        if self.limits_of(limits.scope).is_some_and(|known| !limits.is_newer_than(known.version)) {
            return Outcome::Nothing;
        }
        let day = self.windows.day;
        self.tenant(limits).set_on = Some(day);
        self.limits_version += 1;
        Outcome::Done
    }

    /// Of two changes at once the second is made of rules that hold no more, and changes nothing.
    fn set_firewall(&mut self, rules: FirewallRules) -> Outcome {
        if self.firewall.number.checked_add(1) != Some(rules.number) {
            return Outcome::Nothing;
        }
        self.firewall = rules;
        Outcome::Done
    }

    /// As [`Self::set_firewall`].
    fn set_models(&mut self, models: ModelList) -> Outcome {
        if self.models.number.checked_add(1) != Some(models.number) {
            return Outcome::Nothing;
        }
        self.models = models;
        Outcome::Done
    }

    fn finalize(&mut self, level: u32) -> Outcome {
        if level <= self.level() {
            return Outcome::Nothing;
        }
        self.level = level;
        // Nodes look at all pools: what one request may take of them has changed.
        self.pools_version += u64::from(self.has_release(3));
        Outcome::Done
    }

    fn checkpoint(&mut self) -> Outcome {
        let (windows, now) = (self.windows, self.stamp);
        self.tenants.retain(|_, tenant| tenant.session.is_some() || !tenant.is_idle(windows, now));
        self.drop_sessions();
        // Of many tenants few have moved since: the others need not be looked at again for the digest.
        for (_, tenant) in self.tenants.iter_mut_where(|tenant| !tenant.is_present(windows)) {
            tenant.touch(None, windows, now, self.reserved, self.rules);
        }
        self.revoked.forget_before(self.windows.day);
        self.drop_claims();
        Outcome::Done
    }
}
