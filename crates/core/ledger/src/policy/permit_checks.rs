//! Prevents a concurrency limit from rejecting a request because of earlier requests that have already completed.
//!
//! A client can receive a response from one node and send its next request to another before the first node's report
//! reaches the leader. So before the limit rejects a request, the nodes that hold its permits confirm that they have
//! reported everything: the leader sends them a new recall number, and they echo it in their next message. That message
//! was written after the request arrived, so it contains the end of every request that completed earlier. The request
//! is then decided again, and that decision is final.
//!
//! All requests that are postponed for the same log entry share one check. No check is needed if only the request's own
//! node holds permits, because a node reports ends no later than new requests.

use super::queue::Waiter;
use super::{Plan, Policy};
use crate::entry::Request;
use crate::model::{CallerAmounts, Dimension, NodeId, Scope, TenantLimits};
use crate::state::State;
use crate::time::BootTime;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum time in microseconds that the leader postpones a concurrency limit rejection while it waits for other
/// nodes to report their completed requests. The reports take at most 2.5 round trips, so this allows for a round-trip
/// time of 400 ms.
const CHECK_TIMEOUT_US: u64 = 1_000_000;

/// The requests that hit a concurrency limit and whose rejection is postponed until the nodes that hold the limit's
/// permits have reported all of their completed requests.
#[derive(Debug, Default)]
pub(super) struct PermitChecks {
    parked: BTreeMap<(NodeId, u64), (Scope, Waiter)>,
    /// The number of requests whose rejection is postponed, keyed by the scope (key, user or team) whose concurrency
    /// limit they hit.
    counts: BTreeMap<Scope, u64>,
    /// The `(node, sequence number)` of each postponed request for which the leader has not yet asked the other nodes
    /// to report.
    unchecked: Vec<(NodeId, u64)>,
    checks: Vec<PermitCheck>,
}

/// A pending confirmation that a scope's concurrency limit really is exhausted. The leader waits for each node that
/// holds the scope's permits to report its completed requests. All requests that hit the limit while the same log entry
/// was processed share one check.
#[derive(Debug)]
struct PermitCheck {
    scope: Scope,
    requests: Vec<(NodeId, u64)>,
    /// The number that the leader sends to the nodes to request their confirmation, in the `SliceRecall` of its
    /// replies. A node echoes the number in its next message, which proves that the message reports all requests that
    /// completed earlier.
    recall_number: u64,
    started: BootTime,
    /// The nodes that have not yet confirmed this check by sending back `recall_number`.
    pending: BTreeSet<NodeId>,
}

impl PermitChecks {
    /// Sets aside a request that hit the concurrency limit of `scope`, to be decided again once the other nodes have
    /// reported their completed requests.
    pub(super) fn park(&mut self, scope: Scope, waiter: Waiter) {
        let key = (waiter.node, waiter.seq);
        self.remove(key.0, key.1);
        *self.counts.entry(scope).or_default() += 1;
        self.unchecked.push(key);
        self.parked.insert(key, (scope, waiter));
    }

    pub(super) fn parked(&self) -> impl Iterator<Item = &(Scope, Waiter)> {
        self.parked.values()
    }

    pub(super) fn is_parked(&self, node: NodeId, seq: u64) -> bool {
        self.parked.contains_key(&(node, seq))
    }

    pub(super) fn remove(&mut self, node: NodeId, seq: u64) -> Option<Waiter> {
        let (scope, waiter) = self.parked.remove(&(node, seq))?;
        match self.counts.get_mut(&scope) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.counts.remove(&scope),
        }
        Some(waiter)
    }

    pub(super) fn drop_node(&mut self, node: NodeId) -> Vec<Waiter> {
        let seqs: Vec<u64> = self.parked.range((node, 0)..=(node, u64::MAX)).map(|(&(_, seq), _)| seq).collect();
        seqs.into_iter().filter_map(|seq| self.remove(node, seq)).collect()
    }

    /// Returns the nodes that the leader is still waiting on to report their completed requests before it rejects a
    /// request for concurrency. Each node is mapped to the recall number that it must echo as confirmation.
    pub(super) fn unconfirmed_nodes(&self) -> BTreeMap<NodeId, u64> {
        // Numbers increase with each check, so a node's last check wins.
        self.checks.iter().flat_map(|check| check.pending.iter().map(|&node| (node, check.recall_number))).collect()
    }

    /// Returns the earliest time at which a postponed concurrency rejection must be decided, even if no more messages
    /// arrive. This is `now` if all nodes have already reported, and the timeout otherwise. Returns `None` if the
    /// leader is not waiting for any reports.
    pub(super) fn next_deadline(&self, now: BootTime) -> Option<BootTime> {
        let due = |check: &PermitCheck| {
            if check.pending.is_empty() { now } else { BootTime(check.started.0 + CHECK_TIMEOUT_US) }
        };
        self.checks.iter().map(due).min()
    }
}

impl Policy {
    /// Checks whether the new `request` must wait behind earlier requests whose concurrency rejection is postponed, and
    /// if so returns the scope of that concurrency limit. It must wait if the limit has too few free permits for all
    /// waiting requests. Otherwise it could take a permit that an earlier request needs, and that request would be
    /// wrongly rejected.
    pub(super) fn scope_under_permit_check(&self, state: &State, request: &Request) -> Option<Scope> {
        let in_check = |limits: &&TenantLimits| self.permit_checks.counts.contains_key(&limits.scope);
        let mut limits = request.tenants.iter().filter(in_check);
        limits.find(|limits| !self.has_permits_for_all(state, limits)).map(|limits| limits.scope)
    }

    /// Returns whether the tenant's concurrency limit has enough free permits for all of the tenant's requests that are
    /// waiting at the leader.
    fn has_permits_for_all(&self, state: &State, limits: &TenantLimits) -> bool {
        let permits = self.queued_demand.get(&limits.scope).map_or(0, |queued| queued.permits);
        let wanted = CallerAmounts { permits, ..CallerAmounts::default() };
        let rejection = state.rejecting_limit(limits, wanted, CallerAmounts::default(), state.stamp());
        !matches!(rejection, Some((Dimension::Concurrent, _)))
    }

    /// Postpones the concurrency limit rejections in `rejected` until the nodes that hold the limit's permits have
    /// reported their completed requests, which may free permits. Returns the rejections that need no postponing,
    /// because no other node holds any of the permits.
    pub(super) fn start_permit_checks(
        &mut self,
        now: BootTime,
        state: &State,
        rejected: Vec<(Scope, Waiter)>,
    ) -> Vec<(Scope, Waiter)> {
        let checks = &mut self.permit_checks;
        let held_back = checks.unchecked.iter().filter_map(|key| checks.parked.get(key));
        let holders = state.permit_holders(held_back.chain(&rejected).map(|&(scope, _)| scope).collect());
        let is_local = |(scope, waiter): &(Scope, Waiter)| {
            holders.get(scope).is_none_or(|nodes| nodes.iter().all(|&node| node == waiter.node))
        };
        let (local, elsewhere): (Vec<_>, Vec<_>) = rejected.into_iter().partition(is_local);
        elsewhere.into_iter().for_each(|(scope, waiter)| checks.park(scope, waiter));

        let mut by_scope: BTreeMap<Scope, Vec<(NodeId, u64)>> = BTreeMap::new();
        for key in std::mem::take(&mut checks.unchecked) {
            checks.parked.get(&key).into_iter().for_each(|&(scope, _)| by_scope.entry(scope).or_default().push(key));
        }
        for (scope, requests) in by_scope {
            let pending = holders.get(&scope).cloned().unwrap_or_default();
            checks.checks.push(PermitCheck {
                scope,
                requests,
                recall_number: self.recalls.next_number(),
                started: now,
                pending,
            });
        }
        local
    }

    /// Stops waiting for the nodes' reports on each concurrency limit that has enough free permits again, so that the
    /// requests whose rejection was postponed can be admitted. This is the usual case for a client that sends one
    /// request at a time.
    pub(super) fn end_checks_with_free_permits(&mut self, state: &State) {
        let mut checks = std::mem::take(&mut self.permit_checks.checks);
        for check in &mut checks {
            let waiter = check.requests.iter().find_map(|key| self.permit_checks.parked.get(key));
            let tenants = waiter.iter().flat_map(|(_, waiter)| waiter.request.tenants.iter());
            if tenants
                .filter(|limits| limits.scope == check.scope)
                .all(|limits| self.has_permits_for_all(state, limits))
            {
                check.pending.clear();
            }
        }
        self.permit_checks.checks = checks;
    }

    /// Puts the requests whose concurrency rejection was postponed back into their queues, once the other nodes have
    /// reported their completed requests or the wait has timed out. If the limit rejects such a request again in
    /// `plan`, the rejection is final.
    pub(super) fn finish_permit_checks(&mut self, now: BootTime, plan: &mut Plan) {
        for check in &mut self.permit_checks.checks {
            let is_late = now.0 >= check.started.0 + CHECK_TIMEOUT_US;
            let has_echoed =
                |node: &NodeId| self.peers.get(node).is_some_and(|peer| peer.last_recall >= check.recall_number);
            check.pending.retain(|node| !is_late && !has_echoed(node));
        }
        let completed: Vec<PermitCheck> =
            self.permit_checks.checks.extract_if(.., |check| check.pending.is_empty()).collect();
        for check in completed {
            for (node, seq) in check.requests {
                let Some(waiter) = self.permit_checks.remove(node, seq) else { continue };
                plan.new_requests.push((waiter.request.pool, node, seq));
                plan.permit_checked.insert((node, seq, check.scope));
                self.requeue(waiter);
            }
        }
    }
}
