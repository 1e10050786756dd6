//! The pools of a node, and which of them have something to report or to request. A message to the leader costs by those, however many
//! pools there are.

use super::demand::known_after;
use super::holding::Holding;
use crate::entry::{LeaseRequest, PoolReport};
use crate::model::{PoolId, PoolTerms};
use std::collections::{BTreeMap, BTreeSet};

/// What a node holds, by pool. One that is in none of the sets below holds nothing, and has not been used for a while.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    rows: BTreeMap<PoolId, Holding>,
    /// Those that were changed, until nothing is left to report or to request of them.
    pending: BTreeSet<PoolId>,
    /// Others of which the node holds something.
    held: BTreeSet<PoolId>,
    /// Others that were used of late.
    fading: BTreeSet<PoolId>,
    /// For how many intervals the node has kept its lease without a longer break.
    known: usize,
}

impl Holdings {
    pub(super) fn get(&self, id: PoolId) -> Option<&Holding> {
        self.rows.get(&id)
    }

    /// The pool, to be changed.
    pub(super) fn get_mut(&mut self, id: PoolId) -> Option<&mut Holding> {
        let holding = self.rows.get_mut(&id)?;
        if !holding.is_pending {
            holding.is_pending = true;
            self.pending.insert(id);
            if !self.held.remove(&id) && !self.fading.remove(&id) {
                holding.resume(self.known);
            }
        }
        Some(holding)
    }

    /// Sets what a pool is limited to, and says whether something goes back by that.
    pub(super) fn set_terms(&mut self, id: PoolId, terms: PoolTerms) -> bool {
        let known = self.rows.entry(id).or_insert_with(|| Holding::new(terms)).terms;
        if known == terms {
            return false;
        }
        let Some(holding) = self.get_mut(id) else { return false };
        holding.terms = terms;
        holding.release_all()
    }

    pub(super) fn retain(&mut self, stays: impl Fn(PoolId) -> bool) {
        self.rows.retain(|&id, _| stays(id));
        for set in [&mut self.pending, &mut self.held, &mut self.fading] {
            set.retain(|&id| stays(id));
        }
    }

    /// Whether the lease is of any use now.
    pub(super) fn are_active(&self) -> bool {
        !self.held.is_empty() || self.pending().any(|(_, holding)| holding.is_active())
    }

    /// An interval is over: what nobody uses any more goes back.
    pub(super) fn tick(&mut self, elapsed_us: u64) {
        self.known = known_after(self.known, elapsed_us);
        let (rows, pending) = (&mut self.rows, &mut self.pending);
        pending.iter().for_each(|id| rows.get_mut(id).into_iter().for_each(|holding| holding.tick(elapsed_us)));
        let mut rests = |id: PoolId| {
            let Some(holding) = rows.get_mut(&id) else { return false };
            holding.tick(elapsed_us);
            holding.is_pending = !holding.is_at_rest();
            if holding.is_pending {
                pending.insert(id);
            }
            !holding.is_pending && (holding.is_active() || holding.is_in_use())
        };
        self.held.retain(|&id| rests(id));
        self.fading.retain(|&id| rests(id));
    }

    /// What message `number` is to report, if anything; `next_slot` gives the first slot of requests yet to be admitted.
    pub(super) fn report(&mut self, number: u64, next_slot: impl Fn(&Holding) -> u64) -> Vec<PoolReport> {
        let rows = &mut self.rows;
        let reports = self.pending.iter().filter_map(|&id| {
            let holding = rows.get_mut(&id)?;
            let next = next_slot(holding);
            holding.report(id, number, next)
        });
        reports.collect()
    }

    /// What the slices lack of pools at which nobody waits.
    pub(super) fn lease_requests(&self) -> Vec<LeaseRequest> {
        let uncontended = self.pending().filter(|(_, holding)| !holding.contended);
        uncontended.filter_map(|(id, holding)| holding.lease_request(id)).collect()
    }

    /// The ledger has applied a message. Pools of which nothing is left to report or to request are no longer pending.
    pub(super) fn acknowledge(&mut self, number: u64, next_slot: impl Fn(&Holding) -> u64) {
        let (rows, held, fading) = (&mut self.rows, &mut self.held, &mut self.fading);
        self.pending.retain(|&id| {
            let Some(holding) = rows.get_mut(&id) else { return false };
            let next = next_slot(holding);
            holding.acknowledge(number, next);
            holding.is_pending = !holding.is_at_rest();
            if !holding.is_pending && holding.is_active() {
                held.insert(id);
            } else if !holding.is_pending && holding.is_in_use() {
                fading.insert(id);
            }
            holding.is_pending
        });
    }

    /// A new epoch. The ledger may know something of each pool that was ever used here, and of no other.
    pub(super) fn begin_epoch(&mut self) {
        let used = self.rows.iter().filter(|(_, holding)| holding.was_used).map(|(&id, _)| id);
        for id in used.collect::<Vec<_>>() {
            self.get_mut(id).into_iter().for_each(Holding::begin_epoch);
        }
    }

    /// Those of which the node may hold something.
    pub(super) fn active(&self) -> impl Iterator<Item = (PoolId, &Holding)> {
        let ids = self.pending.iter().chain(&self.held);
        ids.filter_map(|&id| Some((id, self.rows.get(&id)?)))
    }

    fn pending(&self) -> impl Iterator<Item = (PoolId, &Holding)> {
        self.pending.iter().filter_map(|&id| Some((id, self.rows.get(&id)?)))
    }
}
