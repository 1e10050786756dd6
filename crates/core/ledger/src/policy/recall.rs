//! Lends parts of callers' limits to nodes in advance (slices), and recalls the unused capacity before a limit rejects
//! a request.
//!
//! Only the leader rejects requests, and only once no node holds more of the limit than its running requests can use. A
//! request that would be rejected is set aside until the nodes with slices have returned their unused capacity. The
//! request is then decided again.

use super::queue::Waiter;
use super::{Plan, Policy};
use crate::entry::{CallerSliceRequest, Op, SliceRecall};
use crate::model::{CallerAmounts, NodeId, Scope, ScopeKind};
use crate::state::State;
use crate::time::{LEASE_US, Stamp};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum number of requests that a slice (capacity reserved in advance for a caller) must cover. The leader does
/// not grant smaller slices, because they would not save enough messages.
const REQUESTS_MIN: u64 = 4;

/// Tracks the leader's recalls in progress. A recall asks the nodes to give back the unused capacity that they reserved
/// from a tenant's limits. Requests that those limits would reject are kept here until the recall completes.
#[derive(Debug, Default)]
pub(super) struct Recalls {
    by_scope: BTreeMap<Scope, OpenRecall>,
    last_number: u64,
    parked: BTreeMap<(NodeId, u64), (Scope, Waiter)>,
}

#[derive(Debug)]
struct OpenRecall {
    number: u64,
    since: Stamp,
    /// The nodes that have not confirmed this recall, and so may still hold unused capacity of the tenant's limits.
    /// Once the set is empty, rejections by those limits are final, until a node is granted capacity in advance again.
    holders: BTreeSet<NodeId>,
}

impl Recalls {
    /// Creates an empty `Recalls` for a leader in the Raft term `term`. Its recall numbers start at a value derived
    /// from the term, so they are larger than those of every earlier leader.
    pub(super) fn for_term(term: u64) -> Self {
        Self { last_number: term << 32, ..Self::default() }
    }

    /// Returns a new recall number that is larger than all earlier ones. When a node sends this number back, it
    /// confirms that it has processed every earlier recall too.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns whether the leader can reject a request for exceeding the limits of `scope`. This requires that no node
    /// holds unused capacity of those limits. If a node might, the leader starts recalling that capacity, and the
    /// result is `false`.
    pub(super) fn is_rejection_final(&mut self, state: &State, scope: Scope) -> bool {
        if scope.kind == ScopeKind::Session {
            return true;
        }
        let recall = self.by_scope.entry(scope).or_insert_with(|| {
            self.last_number += 1;
            OpenRecall {
                number: self.last_number,
                since: state.stamp(),
                holders: state.quota_slice_holders(scope).collect(),
            }
        });
        recall.holders.is_empty()
    }

    /// Returns the state of the unfinished recalls of unused capacity. The first value is the `SliceRecall` to include
    /// in replies, which lists all affected scopes. The second is the set of nodes that have not confirmed yet.
    pub(super) fn pending(&self) -> (SliceRecall, BTreeSet<NodeId>) {
        let open = self.by_scope.iter().filter(|(_, recall)| !recall.holders.is_empty());
        let number = open.clone().map(|(_, recall)| recall.number).max().unwrap_or(0);
        let holders = open.clone().flat_map(|(_, recall)| recall.holders.iter().copied()).collect();
        (SliceRecall { number, scopes: open.map(|(&scope, _)| scope).collect() }, holders)
    }

    /// Sets aside a request that the limits of `scope` would reject, to be decided again once the nodes have returned
    /// their unused capacity of those limits.
    pub(super) fn park(&mut self, scope: Scope, waiter: Waiter) {
        self.parked.insert((waiter.node, waiter.seq), (scope, waiter));
    }

    pub(super) fn parked(&self) -> impl Iterator<Item = &(Scope, Waiter)> {
        self.parked.values()
    }

    pub(super) fn is_parked(&self, node: NodeId, seq: u64) -> bool {
        self.parked.contains_key(&(node, seq))
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(super) fn remove(&mut self, node: NodeId, seq: u64) -> Option<Waiter> {
        self.parked.remove(&(node, seq)).map(|(_, waiter)| waiter)
    }

    pub(super) fn drop_node(&mut self, node: NodeId) -> Vec<Waiter> {
        self.parked.extract_if(.., |&(owner, _), _| owner == node).map(|(_, (_, waiter))| waiter).collect()
    }

    /// Forgets the completed recalls of unused capacity, so that the next rejection by the same limits starts a new
    /// recall. Recalls in progress are kept.
    pub(super) fn clear_completed(&mut self) {
        self.by_scope.retain(|_, recall| !recall.holders.is_empty());
    }

    fn is_open(&self, scope: Scope) -> bool {
        self.by_scope.get(&scope).is_some_and(|recall| !recall.holders.is_empty())
    }
}

impl Policy {
    /// Completes the recalls for which every node has returned its unused capacity or timed out, and puts the requests
    /// that were waiting for them back into their queues.
    pub(super) fn finish_recalls(&mut self, stamp: Stamp, plan: &mut Plan) {
        for recall in self.recalls.by_scope.values_mut() {
            // Stop waiting for an unresponsive node once its lease has expired. The node keeps what it holds.
            let is_late = stamp.0 >= recall.since.0 + LEASE_US;
            let followed = |node: &NodeId| self.peers.get(node).is_some_and(|peer| peer.last_recall >= recall.number);
            recall.holders.retain(|node| !is_late && !followed(node));
        }
        let recalls = &mut self.recalls;
        let is_done = |scope: &Scope| recalls.by_scope.get(scope).is_none_or(|recall| recall.holders.is_empty());
        let done: Vec<_> = recalls.parked.extract_if(.., |_, (scope, _)| is_done(scope)).collect();
        for ((node, seq), (_, waiter)) in done {
            plan.new_requests.push((waiter.request.pool, node, seq));
            self.requeue(waiter);
        }
    }

    /// Adds an `Op::Lend` to `plan` for each node's request to reserve a caller's capacity in advance, reduced to what
    /// the caller's limits can spare. A request is skipped if too little would be granted, or if the leader is
    /// currently asking nodes to return capacity of those limits.
    pub(super) fn propose_caller_slices(&mut self, plan: &mut Plan, stamp: Stamp, state: &State) {
        let mut taken: BTreeMap<Scope, CallerAmounts> = BTreeMap::new();
        for (lease_id, CallerSliceRequest { seq, amounts, tenants }) in std::mem::take(&mut plan.slice_requests) {
            if tenants.iter().any(|limits| self.recalls.is_open(limits.scope)) {
                continue;
            }
            let amounts = tenants.iter().fold(amounts, |amounts, limits| {
                let queued = self.queued_demand.get(&limits.scope).copied().unwrap_or_default();
                let others = taken.get(&limits.scope).copied().unwrap_or_default().saturating_add(queued);
                state.lendable_amounts(limits, amounts, others, stamp)
            });
            let is_enough = if amounts.is_tokens_only() {
                amounts.spend.tokens > 0
            } else {
                amounts.requests >= REQUESTS_MIN || amounts.is_permits_only()
            };
            if is_enough {
                for limits in tenants.iter() {
                    self.recalls.by_scope.remove(&limits.scope);
                    let taken = taken.entry(limits.scope).or_default();
                    *taken = taken.saturating_add(amounts);
                }
                plan.lends.push((plan.ops.len(), lease_id, seq));
                plan.ops.push(Op::Lend { who: lease_id, seq, amounts, tenants });
            }
        }
    }
}
