//! Checks newly queued requests against their tenants' limits, so that an excess request is rejected without waiting.
//!
//! A request is checked against the running requests and the queued requests that have already passed this check.
//! Undecided requests do not count, because they might be rejected and would then have displaced an allowed request.

use super::{Policy, Waiter, batch_requests};
use crate::entry::Retry;
use crate::model::{CallerAmounts, Dimension, NodeId, PoolId, Scope};
use crate::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The result of checking one newly queued request.
pub(super) struct CheckedRequest {
    pub(super) node: NodeId,
    pub(super) seq: u64,
    /// The limit that the request exceeds, or `None` if the request can stay in the queue.
    pub(super) exceeded: Option<(Scope, Dimension, Retry)>,
}

impl Policy {
    /// Checks the requests in `new` that are still queued, oldest first. `unchecked` has the requests that a
    /// concurrency limit refused in this log entry, whose rejection is not final yet.
    pub(super) fn check_new_requests(
        &self,
        state: &State,
        new: &[(PoolId, NodeId, u64)],
        unchecked: &[(Scope, Waiter)],
    ) -> Vec<CheckedRequest> {
        // A node that restarts during a log entry can reuse a sequence number.
        let mut seen = BTreeSet::new();
        let queued = new.iter().filter_map(|&(pool, node, seq)| self.queues.get(pool)?.get(node, seq));
        let mut queued: Vec<&Waiter> = queued.filter(|waiter| seen.insert((waiter.node, waiter.seq))).collect();
        if queued.is_empty() {
            return Vec::new();
        }
        queued.sort_by_key(|waiter| (waiter.received_at, waiter.class));

        let scopes = queued.iter().flat_map(|waiter| waiter.request.tenants.iter()).map(|limits| limits.scope);
        let mut accepted: BTreeMap<Scope, CallerAmounts> =
            scopes.map(|scope| (scope, self.queued_demand.get(&scope).copied().unwrap_or_default())).collect();
        let postponed = self.recalls.parked().chain(self.permit_checks.parked()).chain(unchecked);
        for undecided in postponed.map(|(_, waiter)| waiter).chain(queued.iter().copied()) {
            update_demand(&mut accepted, undecided, CallerAmounts::saturating_sub);
        }

        let check = |waiter: &Waiter| {
            let wanted = CallerAmounts::for_request(waiter.request.spend);
            let exceeded = waiter.request.tenants.iter().find_map(|limits| {
                let ahead = accepted.get(&limits.scope).copied().unwrap_or_default();
                let (dimension, retry) = state.rejecting_limit(limits, wanted, ahead, state.stamp())?;
                Some((limits.scope, dimension, retry))
            });
            if exceeded.is_none() {
                update_demand(&mut accepted, waiter, CallerAmounts::saturating_add);
            }
            CheckedRequest { node: waiter.node, seq: waiter.seq, exceeded }
        };
        queued.into_iter().map(check).collect()
    }
}

/// Adds or subtracts a request's demand for each of its tenants that has an entry in `demand`.
fn update_demand(
    demand: &mut BTreeMap<Scope, CallerAmounts>,
    waiter: &Waiter,
    operation: fn(CallerAmounts, CallerAmounts) -> CallerAmounts,
) {
    for limits in batch_requests::demand_tenants(&waiter.request) {
        if let Some(total) = demand.get_mut(&limits.scope) {
            *total = operation(*total, CallerAmounts::for_request(waiter.request.spend));
        }
    }
}
