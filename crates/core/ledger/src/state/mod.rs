//! The ledger's state machine, which every node computes identically from the log.
//!
//! [`State::apply`] never fails and performs no I/O. It validates each operation before changing the state, and
//! enforces only the invariants (L1 to L9 in the [crate documentation](crate)). The policy decides how capacity is
//! allocated, and a buggy or stale leader cannot exceed a limit. Rejections are returned as ordinary values.

mod bucket;
mod circuit;
mod database;
mod digest;
mod drain_and_fence;
mod headroom;
mod idempotency_claim;
mod node;
mod node_report;
mod pool;
mod pools;
mod provider;
mod quota;
mod quota_alerts;
mod quota_headroom;
mod replicas;
mod reserve;
mod revocations;
mod session;
mod share;
mod slice;
mod spare_capacity;
pub mod storage_format;
mod table;
mod tenant;
mod threshold;
mod time_rules;
mod view;

#[cfg(test)]
mod tests;

pub use bucket::Bucket;
pub use circuit::{Circuit, Phase, Probe};
pub use digest::Digest;
pub use drain_and_fence::NodeStatus;
pub use idempotency_claim::{CLAIMS_MAX, IdempotencyClaim};
pub use node::NodeRow;
pub(crate) use pool::Balance;
pub use pool::Pool;
pub use quota_headroom::QuotaHeadroom;
pub use replicas::{GUARANTEES_MAX, REPLICAS_MAX, ReplicaRow, ReplicaSet, ReplicaStatus, Replicas};
pub(crate) use replicas::{ReplicaCapacity, RequestKey};
pub use session::SessionView;
pub use spare_capacity::SpareCapacity;
pub use tenant::Tenant;
pub use threshold::BudgetShare;
pub use time_rules::{TIME_RULES_MAX, TimeRules};
pub use view::{BucketView, Loss, PoolView, ProviderView, QuotaTotal, QuotaView, TenantView};

use crate::entry::{Amounts, ApplyResult, Effect, Entry, LeaseId, LogPos, Op, Outcome};
use crate::model::{
    FirewallRules, Incarnation, ModelList, NodeId, PoolId, PoolLimits, QuotaKind, Scope, Spend, TenantLimits, Windows,
};
use crate::rules::Rules;
use crate::time::{LEASE_US, Stamp};
use circuit::{CallResults, Circuits};
use database::DatabaseRecord;
use idempotency_claim::IdempotencyClaims;
use node::{BurnedUnits, ChargedQuota, Reservation};
use pools::Pools;
use revocations::Revocations;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use table::Table;

/// The replicated state machine that tracks the limits and usage of all models and callers. Every node computes the
/// same state by applying the Raft log.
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
    /// The tenants that have concurrency permits still held by a dead node process. The permits are released after a
    /// timeout, and this index finds them without scanning all tenants.
    pub(crate) with_lost: BTreeSet<Scope>,
    pub(crate) charged: Table<(NodeId, Incarnation, u64), Vec<ChargedQuota>, 5>,
    /// A counter that increases whenever a pool's limits change, so that nodes detect changes without comparing pools.
    pub(crate) pools_version: u64,
    /// The number of reservations made against tenants' limits so far, used as a logical clock. A refund is capped at
    /// the smallest free space that the tenant's token bucket has had since the clock value of the reservation.
    pub(crate) reserved: u64,
    pub(crate) revoked: Revocations,
    /// A counter that increases whenever a tenant's limits are set, which signals nodes to check the limits again.
    pub(crate) limits_version: u64,
    /// The feature level that the cluster has finalized, which determines the ledger features that nodes can use. It is
    /// 0 if no level has been finalized.
    pub(crate) level: u32,
    pub(crate) circuits: Circuits,
    pub(crate) claims: IdempotencyClaims,
    /// The removed sessions that had been stopped or had run out of quota. Each maps to the last day on which its name
    /// cannot be reused, in days since 1970-01-01.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub(crate) ended_sessions: Table<Scope, u64, 9>,
    /// The active guardrail rules.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub(crate) firewall: FirewallRules,
    /// The models that were added in addition to the models in the nodes' configuration files.
    #[serde(serialize_with = "storage_format::write::<3, _, _>", deserialize_with = "storage_format::read::<3, _, _>")]
    pub(crate) models: ModelList,
    /// The schedules (time rules), which override settings at certain times of day.
    #[serde(serialize_with = "storage_format::write::<2, _, _>", deserialize_with = "storage_format::read::<2, _, _>")]
    pub(crate) time_rules: TimeRules,
    /// The state of the database that must survive its restore.
    #[serde(serialize_with = "storage_format::write::<6, _, _>", deserialize_with = "storage_format::read::<6, _, _>")]
    pub(crate) database: DatabaseRecord,
    /// The replicas of all models. They are serialized after the rest of the state, so that a ledger without replicas
    /// keeps its original encoding.
    #[serde(skip)]
    pub(crate) replicas: Replicas,
    /// The events that the log entry being applied has produced so far, such as quota notifications. Empty between
    /// entries.
    #[serde(skip)]
    pub(crate) effects: Vec<Effect>,
    #[serde(skip)]
    pub(crate) rules: Rules,
}

impl State {
    /// Creates an empty ledger.
    pub fn new(rules: Rules) -> Self {
        Self { rules, ..Self::default() }
    }

    /// Returns whether the upgrade to this release is finalized, so that no node can be rolled back.
    pub fn is_finalized(&self) -> bool {
        self.level >= crate::LEVEL
    }

    /// Returns whether the cluster's finalized feature level enables the ledger features that were introduced in
    /// release number `release`. Releases are numbered from 1.
    fn has_release(&self, release: u8) -> bool {
        storage_format::for_level(self.level) >= release
    }

    /// Returns the switches for the ledger's accounting rules, with any rule turned off that the cluster's feature
    /// level does not support yet. This keeps nodes that run different builds from making different decisions.
    pub(crate) fn active_rules(&self) -> Rules {
        Rules {
            admits_above_burst: self.rules.admits_above_burst && self.has_release(3),
            request_size_is_capped: self.rules.request_size_is_capped && self.has_release(4),
            ..self.rules
        }
    }

    /// Returns this ledger with its safety rule switches replaced by `rules`, so that a test can turn a rule off.
    #[cfg(feature = "sabotage")]
    #[must_use]
    pub fn with_rules(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    /// Applies the entry at log position `at`. Its operations are ignored if the node that proposed it was no longer
    /// the leader when it was appended.
    ///
    /// Invariant L7: ledger time never decreases.
    pub fn apply(&mut self, at: LogPos, entry: &Entry) -> ApplyResult {
        self.at = at;
        if entry.proposer_term != at.term {
            return ApplyResult { position: at, is_void: true, outcomes: Vec::new(), effects: Vec::new() };
        }
        self.stamp = self.stamp.max(entry.stamp);
        // Once a pool has insufficient capacity for a request, later requests in the same entry must not overtake that
        // request.
        let mut exhausted_pools = BTreeSet::new();
        let outcomes = entry.ops.iter().map(|op| {
            let outcome = self.apply_op(op, &mut exhausted_pools);
            self.pools.update_index();
            outcome
        });
        let outcomes = outcomes.collect();
        #[cfg(test)]
        assert!(!self.pools.is_small() || self.pools.is_index_current(), "the index of pools is not theirs");
        ApplyResult { position: at, is_void: false, outcomes, effects: std::mem::take(&mut self.effects) }
    }

    fn apply_op(&mut self, op: &Op, exhausted_pools: &mut BTreeSet<PoolId>) -> Outcome {
        match op {
            Op::SetPool { name, limits, request_us_max } => self.set_pool(name, *limits, *request_us_max),
            Op::ChangePool { name, version, limits, request_us_max } => {
                self.change_pool(name, *version, *limits, *request_us_max)
            }
            Op::RemovePool { name } => self.remove_pool(name),
            Op::NodeUp { node, boot_id, life } => self.register_process(*node, boot_id, *life),
            Op::Contact { who, report } => self.apply_report(*who, report),
            Op::Expire { who } => self.expire_if_due(*who),
            Op::FreeLost => self.release_lost_permits(),
            Op::Grant { who, pool, amounts } => self.grant(*who, *pool, *amounts),
            Op::Reserve { who, seq, pool, spend, tenants } => {
                self.reserve(*who, *seq, *pool, *spend, tenants, exhausted_pools)
            }
            Op::Place { who, seq, pool, spend, tenants, replica, need } => {
                self.place((*who, *seq), (*pool, *spend, tenants), (*replica, need), exhausted_pools)
            }
            Op::Replicas { pool, change } => self.change_replicas(pool, change),
            Op::Lend { who, seq, amounts, tenants } => self.lend_caller_slice(*who, *seq, *amounts, tenants),
            Op::Correct { node, incarnation, seq, used } => self.correct_charge(*node, *incarnation, *seq, *used),
            Op::RollDay { day } => self.roll_day(*day),
            Op::RollMonth { month } => self.roll_month(*month),
            Op::RollQuarter { quarter } => self.roll_quarter(*quarter),
            Op::AdjustQuota { limits, kind, delta, by: _ } => self.adjust_quota(limits, *kind, *delta),
            Op::RepriceQuota { limits, kind, window, delta } => self.reprice_quota(limits, *kind, *window, *delta),
            Op::Checkpoint => self.prune_idle_records(),
            Op::Revoke { credential, until_day } => self.revoked.revoke(*credential, *until_day),
            Op::SetTenant { limits } => self.set_tenant(limits),
            Op::Finalize { level } => self.raise_feature_level(*level),
            Op::SetMode { pool, mode, share_percent, owners } => self.set_mode(pool, *mode, *share_percent, owners),
            Op::ReportCalls { target, answered, failures, probe, limits } => {
                let results = CallResults { responded: *answered, failures: *failures };
                self.record_attempt_results(target, results, *probe, *limits)
            }
            Op::ProbeGrant { id, target, probe_us_max } => self.grant_probe(*id, target, *probe_us_max),
            Op::SetCircuit { target, open, by: _ } => self.set_circuit(target, *open),
            Op::Claim { key, node, request, asked, ttl_us } => {
                let until = Stamp(self.stamp.0.saturating_add(*ttl_us));
                self.claim(*key, IdempotencyClaim { node: *node, request: *request, asked: *asked, until })
            }
            Op::Release { key, request } => self.release_claim(*key, *request),
            Op::Drain { node, on, by: _ } => self.drain(*node, *on),
            Op::Fence { node, incarnation, by: _ } => self.fence(*node, *incarnation),
            Op::BeginSession { limits, start } => self.start_session(limits, start),
            Op::ChangeSession { scope, stop, tokens, cost_nano_usd, by: _ } => {
                self.change_session(*scope, *stop, [*tokens, *cost_nano_usd])
            }
            Op::Exhausted { scope, kind } => self.record_rejection(*scope, *kind),
            Op::SetFirewall { rules, by: _ } => self.set_firewall(*rules),
            Op::SetModels { models, by: _ } => self.set_models(*models),
            Op::HearProvider { pool, request_us_max, report } => {
                self.apply_provider_report(pool, *request_us_max, report)
            }
            Op::TimeRules { change, by: _ } => self.change_time_rules(change),
            Op::MarkDatabase { mark } => self.mark_database(*mark),
            Op::SetSuspension { scope, version, sources } => self.set_suspension(*scope, *version, *sources),
        }
    }

    fn set_pool(&mut self, name: &Arc<str>, limits: PoolLimits, request_us_max: u64) -> Outcome {
        self.pools_version += 1;
        if let Some(id) = self.names.get(name).copied() {
            let Some(pool) = self.pools.get_mut(&id) else { return Outcome::Nothing };
            pool.advance(self.stamp, self.rules);
            pool.set_limits(limits, request_us_max, self.stamp);
            pool.version = self.pools_version;
            self.rebalance_shares();
            return Outcome::Pool(id);
        }
        Outcome::Pool(self.create_pool(name, limits, request_us_max))
    }

    fn create_pool(&mut self, name: &Arc<str>, limits: PoolLimits, request_us_max: u64) -> PoolId {
        let id = PoolId(self.next_pool);
        self.next_pool += 1;
        self.names.insert(name.clone(), id);
        let pool = Pool::new(name.clone(), limits, request_us_max, self.stamp);
        self.pools.insert(id, Pool { version: self.pools_version, ..pool });
        self.apply_rules_to_pool(name);
        id
    }

    /// Sets a pool's limits if the pool still has `version`. Versions are never reused, even if a pool is removed and
    /// created again.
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

    fn register_process(&mut self, node: NodeId, boot_id: &Arc<str>, start_count: u64) -> Outcome {
        match self.nodes.get(&node) {
            Some(row) if row.life == start_count => return Outcome::Up(row.incarnation),
            Some(row) if row.life > start_count => return Outcome::Nothing,
            _ => {}
        }
        let incarnation = Incarnation(self.at.index);
        let mut row = NodeRow::new(incarnation, boot_id.clone(), start_count, self.stamp);
        if let Some(old) = self.nodes.remove(&node) {
            row.draining = old.draining;
            let same_boot = !old.boot_id.is_empty() && old.boot_id == *boot_id;
            row.losses = self.settle_dead_process(node, old, same_boot);
        }
        self.nodes.insert(node, row);
        self.rebalance_shares();
        Outcome::Up(incarnation)
    }

    /// Settles the capacity that a dead node process held, assuming that it used all of it. Its rate limit units are
    /// forfeited, its quota reservations are charged in full, and its concurrency permits are released. Returns the
    /// forfeited ("burned") tokens, each entry paired with the incarnation of the process that held them.
    ///
    /// `is_closed` indicates that the process's upstream connections are known to be closed, because the kernel closed
    /// them or an operator confirmed it. Otherwise, the permits are released only after the maximum request duration.
    fn settle_dead_process(
        &mut self,
        node: NodeId,
        mut old: NodeRow,
        is_closed: bool,
    ) -> Vec<(Incarnation, BurnedUnits)> {
        if is_closed {
            self.abandon_probes(node, old.incarnation);
            self.release_placements(node, old.incarnation);
        }
        // The process might have spent its leased units without reporting them, so none of them are returned.
        self.expire_lease(node, &mut old);

        // The process's requests might continue upstream for the maximum request duration. Their permits count as used
        // until then.
        let lease_end = old.renewed.0 + LEASE_US;
        let mut last_end = Stamp(lease_end);
        for pool in self.pools.values_mut() {
            let end = Stamp(lease_end + pool.request_us_max);
            last_end = last_end.max(end);
            let Some(lease) = pool.leases.remove(&node) else { continue };
            if lease.permits.outstanding() > 0 && !is_closed {
                pool.lost.push((end, lease.permits.outstanding()));
            }
        }

        // After the node restarts, its journal can correct the charge for each reservation once.
        for (seq, reservation) in std::mem::take(&mut old.open) {
            let charges = self.charge_in_full(&reservation, (!is_closed).then_some(last_end));
            if !charges.is_empty() {
                self.charged.insert((node, old.incarnation, seq), charges);
            }
        }
        old.into_losses()
    }

    /// Charges a dead process's reservation to the caller's limits as if it had been fully used, and returns the quota
    /// charges so that they can be corrected later. `runs_until` is set if the request might still be running, and
    /// keeps its concurrency permits in use until that time.
    fn charge_in_full(&mut self, reservation: &Reservation, runs_until: Option<Stamp>) -> Vec<ChargedQuota> {
        let mut charges = Vec::new();
        let permits = reservation.slice.map_or(1, |slice| slice.permits);
        let tracks_unconfirmed = self.has_release(5) && self.rules.lost_reservations_are_charged;
        for hold in &reservation.tenants {
            let Some(tenant) = self.tenants.get_mut(&hold.scope) else { continue };
            tenant.refresh(None, self.windows, self.stamp, self.reserved, self.rules);
            if tracks_unconfirmed {
                tenant.mark_unconfirmed(hold);
            }
            // The actual usage is unknown, so the reservation is charged its maximum (rule n).
            let used = if self.rules.lost_reservations_are_charged { hold.spend } else { Spend::default() };
            // A slice's rate units were already charged when the lease ended.
            match reservation.slice {
                Some(_) => tenant.settle_quotas(hold, Some(used), &mut self.effects),
                None => tenant.settle(hold, Some(used), self.rules, &mut self.effects),
            }
            tenant.release_permits(hold, permits);
            if let Some(end) = runs_until.filter(|_| hold.permit_held && permits > 0) {
                tenant.lost.push((end, permits));
                self.with_lost.insert(hold.scope);
            }
            if hold.quotas.has_any() {
                charges.push(ChargedQuota { scope: hold.scope, quotas: hold.quotas, spend: hold.spend });
            }
        }
        charges
    }

    fn expire_if_due(&mut self, lease_id: LeaseId) -> Outcome {
        let Some(row) = self.nodes.get(&lease_id.node) else { return Outcome::Nothing };
        if row.lease_id(lease_id.node) != lease_id || self.stamp.0 < row.renewed.0 + LEASE_US {
            return Outcome::Nothing;
        }
        let Some(mut row) = self.nodes.remove(&lease_id.node) else { return Outcome::Nothing };
        self.expire_lease(lease_id.node, &mut row);
        self.nodes.insert(lease_id.node, row);
        self.rebalance_shares();
        Outcome::Done
    }

    /// Ends a node's lease and increments its epoch, the sequence number of the lease. The leased rate limit units are
    /// forfeited, because the node might have spent them.
    ///
    /// Concurrency permits are not forfeited, because in-flight requests continue. Under its next lease, the node
    /// reports how many permits it still uses.
    pub(crate) fn expire_lease(&mut self, node: NodeId, row: &mut NodeRow) {
        let ended_epoch = row.epoch;
        // From here on, the node's reports for the old lease refer to units that no longer exist (rule d).
        row.epoch.0 += 1;
        let reserved = self.write_off_unstarted(node, row);
        self.charge_slices(row);
        for (&id, pool) in self.pools.iter_mut() {
            pool.advance(self.stamp, self.rules);
            let lease = pool.leases.get(&node).filter(|lease| lease.incarnation == row.incarnation);
            let tokens = lease.map(|lease| lease.tokens).unwrap_or_default();
            // The node's journal might show which requests used these tokens, so the row records the charge.
            let out = tokens.outstanding() + reserved.get(&id).copied().unwrap_or_default();
            if out > 0 {
                row.burned.push(BurnedUnits { pool: id, epoch: ended_epoch, spent: tokens.spent, out });
            }
            pool.expire_lease(node, row.epoch, self.rules);
        }
    }

    /// Forfeits the rate limit units of the reservations that `node` has not reported as started. Called when the
    /// node's lease ends, because the node might have started those requests without reporting it. Returns the number
    /// of forfeited tokens for each pool.
    fn write_off_unstarted(&mut self, node: NodeId, row: &mut NodeRow) -> BTreeMap<PoolId, u64> {
        let mut tokens: BTreeMap<PoolId, u64> = BTreeMap::new();
        let mut over = Vec::new();
        for (&seq, reservation) in row.open.iter_mut().filter(|(_, reservation)| reservation.attached) {
            reservation.attached = false;
            self.start_reservation(reservation);
            *tokens.entry(reservation.pool).or_default() += reservation.amounts.tokens;
            if let Some(pool) = self.pools.get_mut(&reservation.pool) {
                pool.advance(self.stamp, self.rules);
                let lease_id = LeaseId { node, incarnation: row.incarnation, epoch: reservation.epoch };
                pool.lease_mut(lease_id).permits.granted += reservation.amounts.permits;
                pool.attached_permits -= reservation.amounts.permits;
                pool.write_off(Amounts { permits: 0, ..reservation.amounts }, self.rules);
            }
            // Holds on the caller's limits remain until the node reports the end of the request.
            if reservation.tenants.is_empty() {
                over.push(seq);
            }
        }
        for seq in over {
            row.open.remove(&seq);
            row.mark_ended(seq);
        }
        tokens
    }

    fn release_lost_permits(&mut self) -> Outcome {
        self.release_unresponsive_permits();
        let now = self.stamp;
        let tenants = &mut self.tenants;
        self.with_lost.retain(|scope| {
            let Some(tenant) = tenants.get_mut(scope) else { return false };
            tenant.lost.retain(|&(release_at, _)| release_at > now);
            !tenant.lost.is_empty()
        });
        let returning: Vec<PoolId> = self.pools.with_expiring_permits().map(|(id, _)| id).collect();
        for id in returning {
            let Some(pool) = self.pools.get_mut(&id) else { continue };
            pool.lost.retain(|&(release_at, _)| release_at > now);
            for (node, lease) in &mut pool.leases {
                let Some(row) = self.nodes.get(node) else { continue };
                if lease.permits_unsettled && row.renewed.0 + LEASE_US + pool.request_us_max <= now.0 {
                    lease.permits = pool::Balance::default();
                }
            }
        }
        Outcome::Done
    }

    fn correct_charge(&mut self, node: NodeId, incarnation: Incarnation, seq: u64, used: Spend) -> Outcome {
        let Some(charges) = self.charged.remove(&(node, incarnation, seq)) else { return Outcome::Nothing };
        let tracks_unconfirmed = self.has_release(5);
        for charge in charges {
            if let Some(tenant) = self.tenants.get_mut(&charge.scope) {
                tenant.correct(&charge, used);
                if tracks_unconfirmed {
                    tenant.emit_thresholds(&mut self.effects);
                }
            }
        }
        Outcome::Done
    }

    fn roll_day(&mut self, day: u64) -> Outcome {
        if self.windows.day != 0 && day != self.windows.day + 1 {
            return Outcome::Nothing;
        }
        self.windows.day = day;
        self.prune_closed_charges()
    }

    fn roll_month(&mut self, month: u64) -> Outcome {
        if self.windows.month != 0 && month != self.windows.month + 1 {
            return Outcome::Nothing;
        }
        self.windows.month = month;
        self.prune_closed_charges()
    }

    fn roll_quarter(&mut self, quarter: u64) -> Outcome {
        if quarter <= self.windows.quarter {
            return Outcome::Nothing;
        }
        self.windows.quarter = quarter;
        self.prune_closed_charges()
    }

    /// Removes the records of quota charges that can no longer be corrected, because all of their quota windows have
    /// closed. These charges were made in full for the reservations of dead node processes.
    fn prune_closed_charges(&mut self) -> Outcome {
        let windows = self.windows;
        self.charged.retain(|_, charges| charges.iter().any(|charge| charge.quotas.is_correctable(windows)));
        Outcome::Done
    }

    fn adjust_quota(&mut self, limits: &TenantLimits, kind: QuotaKind, delta: i64) -> Outcome {
        let mut effects = std::mem::take(&mut self.effects);
        let outcome = self.current_tenant_mut(limits).adjust(kind, delta, &mut effects);
        self.effects = effects;
        outcome
    }

    fn reprice_quota(&mut self, limits: &TenantLimits, kind: QuotaKind, window: u64, delta: i64) -> Outcome {
        if !self.has_release(3) {
            return Outcome::Nothing;
        }
        let mut effects = std::mem::take(&mut self.effects);
        let outcome = self.current_tenant_mut(limits).reprice(kind, window, delta, &mut effects);
        self.effects = effects;
        outcome
    }

    /// Sets a tenant's limits, unless the ledger already has the same or a newer version. The tenant's record is then
    /// kept through the next day even if it is idle, so that a node's outdated copy of the limits cannot replace them.
    fn set_tenant(&mut self, limits: &TenantLimits) -> Outcome {
        self.record_database_version(limits);
        if self.tenant_limits(limits.scope).is_some_and(|known| !limits.is_newer_than(known.version)) {
            return Outcome::Nothing;
        }
        let day = self.windows.day;
        self.current_tenant_mut(limits).set_on = Some(day);
        self.limits_version += 1;
        Outcome::Done
    }

    /// Replaces the active guardrail rules with `rules` if the new version number is exactly one higher. If two changes
    /// are based on the same version, only the first takes effect.
    fn set_firewall(&mut self, rules: FirewallRules) -> Outcome {
        if self.firewall.number.checked_add(1) != Some(rules.number) {
            return Outcome::Nothing;
        }
        self.firewall = rules;
        Outcome::Done
    }

    /// Replaces the active model list with `models` if the new version number is exactly one higher. If two changes are
    /// based on the same version, only the first takes effect.
    fn set_models(&mut self, models: ModelList) -> Outcome {
        if self.models.number.checked_add(1) != Some(models.number) {
            return Outcome::Nothing;
        }
        self.models = models;
        Outcome::Done
    }

    fn raise_feature_level(&mut self, level: u32) -> Outcome {
        if level <= self.level() {
            return Outcome::Nothing;
        }
        self.level = level;
        // The maximum size of a request has changed, so nodes must read all pools again.
        self.pools_version += u64::from(self.has_release(3));
        Outcome::Done
    }

    fn prune_idle_records(&mut self) -> Outcome {
        let windows = self.windows;
        let now = self.stamp;
        self.tenants.retain(|_, tenant| tenant.session.is_some() || !tenant.is_idle(windows, now));
        self.drop_expired_sessions();
        // Most tenants have not changed. Skipping them avoids hashing their rows again for the digest.
        for (_, tenant) in self.tenants.iter_mut_where(|tenant| !tenant.is_current(windows)) {
            tenant.refresh(None, windows, now, self.reserved, self.rules);
        }
        self.drop_revoked_suspensions();
        self.revoked.prune_before(self.windows.day);
        self.drop_expired_claims();
        Outcome::Done
    }
}
