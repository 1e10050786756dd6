//! The replicas of models, and the placement of requests on them.
//!
//! Invariant L11: a request is placed only on a replica that is ready. If the replica already has a placed request, it
//! must also have a free slot and enough free KV cache memory.

mod autoscaling;
mod guarantees;
mod prefixes;
mod row;

pub use guarantees::GUARANTEES_MAX;
use row::Placement;
pub(crate) use row::ReplicaCapacity;
pub use row::{ReplicaRow, ReplicaStatus};

use super::State;
use super::table::Table;
use crate::entry::{
    Guarantee, Hold, LeaseId, Outcome, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed, ReplicaSettings,
    ReservationEnd,
};
use crate::model::{Incarnation, NodeId, PoolId, Spend, Tenants};
use crate::time::{LEASE_US, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of replicas per model.
pub const REPLICAS_MAX: usize = 256;

/// The smoothing factor of the moving averages in `RequestAverages`. Each new request has a weight of `1 /
/// SMOOTHING_FACTOR`.
const SMOOTHING_FACTOR: u64 = 32;

/// The cluster-wide ID of a request, as `(node, process incarnation, sequence number)`.
pub(crate) type RequestKey = (NodeId, Incarnation, u64);

/// The replicas of all models, and the requests placed on them. Snapshots store this data after the rest of the ledger,
/// and omit it if there are no replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicas {
    pub(crate) sets: Table<PoolId, ReplicaSet, 13>,
    pub(crate) placed: Table<RequestKey, (PoolId, ReplicaId), 14>,
}

/// The replicas of one model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// The settings for all of the model's replicas.
    pub terms: ReplicaSettings,
    /// The replicas by ID.
    pub rows: BTreeMap<ReplicaId, ReplicaRow>,
    /// The error from the last attempt to discover the replicas' addresses, or `None` if the attempt succeeded.
    pub problem: Option<Arc<str>>,
    /// The number of replicas that the gateway wants the autoscaler to run.
    pub wanted: u32,
    /// The number of queued requests when the desired number of replicas (`wanted`) was last calculated.
    pub waiting: u64,
    /// The parts of the model's capacity that are guaranteed to teams, either permanently or for a booked period.
    pub guarantees: Vec<Guarantee>,
    last_id: u32,
    last_placed: Option<Stamp>,
    /// The concurrency limit of the replica that most recently passed a health check. While no requests are running,
    /// autoscaling uses this value to estimate the capacity of one replica.
    last_slots: u64,
    usual: RequestAverages,
}

/// Moving averages of the duration and output tokens of completed requests, stored as exponentially decaying sums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RequestAverages {
    requests: u64,
    took_us: u64,
    output_tokens: u64,
}

impl RequestAverages {
    /// Adds a completed request's duration and output tokens to the moving averages. Each request adds 1,000 to the
    /// request count, so that the integer count keeps its precision as it decays.
    fn record(&mut self, took_us: u64, output_tokens: u64) {
        for (sum, more) in
            [(&mut self.requests, 1_000), (&mut self.took_us, took_us), (&mut self.output_tokens, output_tokens)]
        {
            *sum = (*sum - *sum / SMOOTHING_FACTOR).saturating_add(more);
        }
    }

    /// Returns the average request duration in microseconds, or `None` if no request has completed.
    pub(crate) fn request_us(&self) -> Option<u64> {
        self.took_us.saturating_mul(1_000).checked_div(self.requests)
    }

    /// Returns the estimated number of output tokens that a request has generated after running for `age_us`
    /// microseconds, based on the average generation speed.
    fn output_tokens_after(&self, age_us: u64) -> u64 {
        age_us.saturating_mul(self.output_tokens).checked_div(self.took_us).unwrap_or(0)
    }
}

impl Replicas {
    /// Returns whether no model has replicas.
    pub fn is_empty(&self) -> bool {
        self.sets.len() == 0
    }

    fn release(&mut self, key: RequestKey) -> Option<(&mut ReplicaSet, Placement)> {
        let (pool, id) = self.placed.remove(&key)?;
        let set = self.sets.get_mut(&pool)?;
        let placement = set.rows.get_mut(&id)?.release(key)?;
        set.remove_drained();
        Some((set, placement))
    }
}

impl ReplicaSet {
    /// Returns the replicas that accept requests.
    pub fn ready_replicas(&self) -> impl Iterator<Item = (ReplicaId, &ReplicaRow)> {
        self.rows.iter().filter(|(_, row)| row.status == ReplicaStatus::Ready).map(|(&id, row)| (id, row))
    }

    pub(crate) fn averages(&self) -> RequestAverages {
        self.usual
    }

    fn sync_addresses(&mut self, addresses: &[Arc<str>]) {
        let mut new: BTreeSet<&Arc<str>> = addresses.iter().take(REPLICAS_MAX).collect();
        for row in self.rows.values_mut() {
            match (new.remove(&row.address), row.status) {
                (false, _) => row.status = ReplicaStatus::Leaving,
                // The replica keeps its placements, but must pass a health check like a new replica.
                (true, ReplicaStatus::Leaving) => row.status = ReplicaStatus::Starting,
                (true, _) => {}
            }
        }
        for address in new {
            self.last_id = self.last_id.wrapping_add(1);
            self.rows.insert(ReplicaId(self.last_id), ReplicaRow::new(address.clone()));
        }
        self.remove_drained();
    }

    fn remove_drained(&mut self) {
        self.rows.retain(|_, row| row.status != ReplicaStatus::Leaving || !row.placements.is_empty());
    }

    fn place(&mut self, id: ReplicaId, key: RequestKey, need: &ReplicaNeed, now: Stamp) {
        self.last_placed = Some(now);
        self.rows.get_mut(&id).into_iter().for_each(|row| row.place(key, need, now));
        let min_lead = self.ready_replicas().map(|(_, row)| row.lead).min().unwrap_or(0);
        self.rows.values_mut().for_each(|row| row.lead = row.lead.saturating_sub(min_lead));
    }
}

impl State {
    /// Returns the replicas of the model whose pool is named `pool`, or `None` if the ledger has no replica record for
    /// it.
    pub fn replica_set(&self, pool: &str) -> Option<&ReplicaSet> {
        self.replicas.sets.get(self.names.get(pool)?)
    }

    /// Returns the replicas of all models, each set with the name of its model.
    pub fn replica_sets(&self) -> impl Iterator<Item = (&Arc<str>, &ReplicaSet)> {
        self.replicas.sets.iter().filter_map(|(id, set)| Some((&self.pools.get(id)?.name, set)))
    }

    /// Returns the replica state, which a snapshot stores after the rest of the ledger.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Returns this ledger with its replica state set to `replicas`. Used when loading a snapshot, which stores the
    /// replicas separately.
    #[must_use]
    pub fn with_replicas(self, replicas: Replicas) -> Self {
        Self { replicas, ..self }
    }

    /// Returns the pool and the replica that a request was assigned to, if any. The request is identified by the node
    /// process in `lease_id` and its sequence number `seq`.
    pub(crate) fn assigned_replica(&self, lease_id: LeaseId, seq: u64) -> Option<(PoolId, ReplicaId)> {
        self.replicas.placed.get(&(lease_id.node, lease_id.incarnation, seq)).copied()
    }

    /// Atomically reserves a request's capacity from its pool, from its caller's limits and on `replica`. The replica
    /// must be ready and have enough free capacity (invariant L11).
    pub(super) fn place(
        &mut self,
        (lease_id, seq): (LeaseId, u64),
        (pool, spend, tenants): (PoolId, Spend, &Tenants),
        (replica, need): (ReplicaId, &ReplicaNeed),
        exhausted_pools: &mut BTreeSet<PoolId>,
    ) -> Outcome {
        // A duplicate operation returns the original placement, even if it specifies another replica.
        let known = self.assigned_replica(lease_id, seq).map(|(_, replica)| replica);
        let has_capacity = |set: &ReplicaSet| {
            let row = set.rows.get(&replica).filter(|row| row.status == ReplicaStatus::Ready);
            row.is_some_and(|row| row.capacity(&set.terms).can_admit(need.tokens()))
        };
        if known.is_none() && !self.replicas.sets.get(&pool).is_some_and(has_capacity) {
            exhausted_pools.insert(pool);
        }
        let hold = match self.reserve(lease_id, seq, pool, spend, tenants, exhausted_pools) {
            Outcome::Reserved(hold) => hold,
            other => return other,
        };
        if let Some(set) = self.replicas.sets.get_mut(&pool).filter(|_| known.is_none()) {
            let key = (lease_id.node, lease_id.incarnation, seq);
            set.place(replica, key, need, self.stamp);
            self.replicas.placed.insert(key, (pool, replica));
        }
        Outcome::Reserved(Hold { replica: known.or(Some(replica)), ..hold })
    }

    /// Releases the replica capacity of a request that has ended, if the request was assigned to a replica. Also adds
    /// its duration and output tokens to the model's averages.
    pub(super) fn end_placement(&mut self, lease_id: LeaseId, end: ReservationEnd) {
        let Some((set, placement)) = self.replicas.release((lease_id.node, lease_id.incarnation, end.seq)) else {
            return;
        };
        if let Some(used) = end.used.filter(|used| used.tokens > 0) {
            set.usual.record(self.stamp.0.saturating_sub(placement.since.0), used.output_tokens);
        }
    }

    /// Releases the replica capacity held by the requests of a dead node process whose connections are closed.
    /// Inference engines abort a request when its connection closes.
    pub(super) fn release_placements(&mut self, node: NodeId, incarnation: Incarnation) {
        let placed = self.replicas.placed.range((node, incarnation, 0)..=(node, incarnation, u64::MAX));
        for key in placed.map(|(&key, _)| key).collect::<Vec<_>>() {
            self.replicas.release(key);
        }
    }

    pub(super) fn remove_replicas(&mut self, pool: PoolId) {
        self.replicas.sets.remove(&pool);
        self.replicas.placed.retain(|_, (placed_pool, _)| *placed_pool != pool);
    }

    pub(super) fn change_replicas(&mut self, name: &str, change: &ReplicaChange) -> Outcome {
        let Some(&pool) = self.names.get(name).filter(|_| self.has_release(3)) else { return Outcome::Nothing };
        let set = self.replicas.sets.or_insert_with(pool, ReplicaSet::default);
        match change {
            ReplicaChange::Found { terms, addresses, problem } => {
                (set.terms, set.problem) = (*terms, problem.clone());
                set.sync_addresses(addresses);
            }
            ReplicaChange::Checked(check) => self.apply_health_check(pool, check),
            ReplicaChange::Wanted { replicas, waiting } => (set.wanted, set.waiting) = (*replicas, *waiting),
            ReplicaChange::Guarantee(guarantee) => return set.set_guarantee(*guarantee, self.windows.quarter),
        }
        Outcome::Done
    }

    fn apply_health_check(&mut self, pool: PoolId, check: &ReplicaCheck) {
        let Some(row) = self.replicas.sets.get(&pool).and_then(|set| set.rows.get(&check.replica)) else { return };
        // An unresponsive node does not report the ends of its requests. If the engine reports a count of running
        // requests, that count includes any that are still running. Otherwise, the placements are kept for the maximum
        // request duration.
        let is_counted = check.found.as_ref().is_ok_and(|reading| reading.running.is_some());
        let lasts_us = if is_counted { 0 } else { self.pools.get(&pool).map_or(0, |pool| pool.request_us_max) };
        let is_lost = |&(node, incarnation, _): &RequestKey, placement: &Placement| {
            let alive = self.nodes.get(&node).filter(|row| row.incarnation == incarnation);
            let last_contact = alive.map_or(placement.since, |row| row.renewed.max(placement.since));
            last_contact.0.saturating_add(LEASE_US).saturating_add(lasts_us) <= self.stamp.0
        };
        let lost = row.placements.iter().filter(|(key, placement)| is_lost(key, placement));
        let lost: Vec<RequestKey> = lost.map(|(&key, _)| key).collect();
        let ended_since = row.ended.saturating_sub(check.ended);
        for key in lost {
            self.replicas.release(key);
        }
        let Some(set) = self.replicas.sets.get_mut(&pool) else { return };
        let Some(row) = set.rows.get_mut(&check.replica) else { return };
        match &check.found {
            Ok(reading) => {
                row.apply_metrics(*reading, (check.began, ended_since), &set.terms, set.usual);
                set.last_slots = row.slots;
            }
            Err(problem) => row.record_failed_check(problem.clone()),
        }
    }
}
