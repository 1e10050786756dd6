//! Converts the outcomes of an applied log entry into the leader's replies to the nodes.

use super::new_requests::CheckedRequest;
use super::{Plan, Policy, ReceivedMessage, Waiter};
use crate::entry::{
    Amounts, ApplyResult, Backlog, Hold, LeaderDecision, LeaseId, Outcome, PoolReply, Reply, Retry, SliceRecall,
};
use crate::model::{Dimension, NodeId, PoolId, Scope, ScopeKind};
use crate::state::State;
use crate::time::BootTime;
use std::collections::{BTreeMap, BTreeSet};

/// The contents of a reply to one node, while the reply is being built.
#[derive(Default)]
struct PendingReply {
    in_reply_to: Option<(u64, BootTime)>,
    decisions: Vec<(u64, LeaderDecision)>,
    pools: BTreeSet<PoolId>,
}

/// The replies that the leader is building for one applied log entry, keyed by the receiving node.
type PendingReplies = BTreeMap<NodeId, PendingReply>;

/// The requests that a concurrency limit rejected while one log entry was processed. Such a rejection is final only
/// after the other nodes have reported their completed requests (see `permit_checks`).
struct ConcurrencyRejections {
    /// The requests whose concurrency limit has already been rechecked, as `(node, sequence number, scope of the
    /// limit)`. The other nodes have reported their completed requests for that scope, so rejecting these requests is
    /// final.
    checked: BTreeSet<(NodeId, u64, Scope)>,
    unchecked: Vec<(Scope, Waiter)>,
}

impl ConcurrencyRejections {
    /// Returns whether a rejection must be postponed until the other nodes have reported their completed requests,
    /// which applies only to concurrency limits. Session limits are exempt, because a request waits on its own node
    /// while its session is at the limit.
    fn needs_check(&self, waiter: &Waiter, scope: Scope, dimension: Dimension) -> bool {
        dimension == Dimension::Concurrent
            && scope.kind != ScopeKind::Session
            && !self.checked.contains(&(waiter.node, waiter.seq, scope))
    }
}

impl Policy {
    /// Builds the replies to the nodes after the log entry for `plan` has been applied. `applied` has the outcomes of
    /// its operations, and `state` is the resulting ledger state.
    pub fn finish(&mut self, state: &State, plan: Plan, applied: &ApplyResult) -> Vec<Reply> {
        if applied.is_void {
            self.abandon_plan(plan);
            return Vec::new();
        }
        let mut replies = PendingReplies::new();
        self.acknowledge(state, &plan.contacts, applied, &mut replies);

        let mut concurrency_rejections = ConcurrencyRejections { checked: plan.permit_checked, unchecked: Vec::new() };

        // Decide the proposed reservations, first for individual requests and then for caller slices.
        for (op, lease_id, waiter) in plan.reservations {
            let outcome = applied.outcomes.get(op).cloned().unwrap_or(Outcome::Short);
            if matches!(outcome, Outcome::Reserved(_)) {
                self.record_inversion(plan.planned_at, &waiter);
            }
            self.handle_reservation_outcome(
                state,
                lease_id,
                waiter,
                outcome,
                &mut concurrency_rejections,
                &mut replies,
            );
        }
        for (op, lease_id, seq) in plan.lends {
            if let Some(Outcome::Reserved(hold)) = applied.outcomes.get(op).cloned() {
                let granted = LeaderDecision::Granted { epoch: lease_id.epoch, hold, position: None, aged: false };
                replies.entry(lease_id.node).or_default().decisions.push((seq, granted));
            }
        }
        // A reply can be lost, so repeat each grant until its node has started the request.
        for (node, reply) in &mut replies {
            let decided: BTreeSet<u64> = reply.decisions.iter().map(|&(seq, _)| seq).collect();
            reply.decisions.extend(grants_not_started(state, *node).filter(|(seq, _)| !decided.contains(seq)));
        }

        // If a tenant's limit rejects a newly queued request, reject it now instead of after its wait.
        self.reject_new_over_limit(state, &plan.new_requests, &mut concurrency_rejections, &mut replies);
        for (scope, waiter) in self.start_permit_checks(plan.planned_at, state, concurrency_rejections.unchecked) {
            self.release_demand(&waiter.request);
            let decision = build_rejection(state, scope, Dimension::Concurrent, Retry::OnRelease);
            replies.entry(waiter.node).or_default().decisions.push((waiter.seq, decision));
        }
        self.end_checks_with_free_permits(state);
        self.record_rejections(plan.planned_at, &replies);
        for (node, seq, rejection) in plan.repeated_rejections {
            replies.entry(node).or_default().decisions.push((seq, rejection));
        }

        // Add the pool updates and the recalls that each node needs.
        for &(node, pool) in &plan.reply_pools {
            replies.entry(node).or_default().pools.insert(pool);
        }
        self.notify_contention(state, &mut replies);
        let (recall, holders) = self.recalls.pending();
        let checks = self.permit_checks.unconfirmed_nodes();
        holders.iter().chain(checks.keys()).for_each(|&node| _ = replies.entry(node).or_default());

        let replies = replies.into_iter().filter_map(|(node, pending)| {
            let lease_id = state.lease_id(node)?;
            let number = checks.get(&node).map_or(recall.number, |&number| number.max(recall.number));
            Some(Reply {
                recall: SliceRecall { number, ..recall.clone() },
                ..self.build_reply(state, lease_id, pending)
            })
        });
        replies.collect()
    }

    /// Adds an entry to `replies` for every node that has a message in `contacts`. Each entry acknowledges the newest
    /// message from that node that the ledger accepted.
    fn acknowledge(
        &self,
        state: &State,
        contacts: &[ReceivedMessage],
        applied: &ApplyResult,
        replies: &mut PendingReplies,
    ) {
        let contended = self.contended_pools(state);
        for contact in contacts {
            let reply = replies.entry(contact.lease_id.node).or_default();
            let is_newest = reply.in_reply_to.is_none_or(|(number, _)| number < contact.number);
            if is_newest && applied.outcomes.get(contact.op_index) == Some(&Outcome::Done) {
                reply.in_reply_to = Some((contact.number, contact.sent_at));
            }
            // Every reply lists the contended pools in case an earlier reply was lost, because the node might still
            // hold their units.
            reply.pools.extend(&contended);
        }
    }

    /// Discards a plan whose log entry was not applied, and returns its requests to their queues.
    pub fn abandon_plan(&mut self, plan: Plan) {
        for (_, _, waiter) in plan.reservations {
            self.requeue(waiter);
        }
    }

    fn record_inversion(&mut self, planned: BootTime, granted: &Waiter) {
        let overtaken_since =
            self.queues.get(granted.request.pool).and_then(|queue| queue.oldest_more_urgent_at(granted.class));
        let waited_us = overtaken_since.map_or(0, |since| planned.0.saturating_sub(since.0));
        self.inversion_us_max = self.inversion_us_max.max(waited_us);
    }

    /// Handles the ledger's `outcome` for the reservation that was proposed for `waiter`. The request is granted, is
    /// rejected, or keeps waiting.
    fn handle_reservation_outcome(
        &mut self,
        state: &State,
        lease_id: LeaseId,
        waiter: Waiter,
        outcome: Outcome,
        concurrency_rejections: &mut ConcurrencyRejections,
        replies: &mut PendingReplies,
    ) {
        let node = waiter.node;
        let seq = waiter.seq;
        let pool = waiter.request.pool;
        // A process that started in this same entry must not receive a decision on its predecessor's request.
        let is_same_process = state.lease_id(node).is_some_and(|now| now.incarnation == lease_id.incarnation);
        let decision = match outcome {
            Outcome::Reserved(hold) => {
                let priority = waiter.request.priority.0;
                let overtook = || self.queues.get(pool).is_some_and(|queue| queue.has_more_urgent(priority));
                let aged = waiter.class < usize::from(priority) && overtook();
                Some(LeaderDecision::Granted { epoch: lease_id.epoch, hold, position: waiter.position, aged })
            }
            // Nodes might hold unused slices of the limit, which must be recalled first.
            Outcome::Refused { scope, .. } if !self.recalls.is_rejection_final(state, scope) => {
                self.recalls.park(scope, waiter);
                return;
            }
            Outcome::Refused { scope, dimension, .. }
                if is_same_process && concurrency_rejections.needs_check(&waiter, scope, dimension) =>
            {
                concurrency_rejections.unchecked.push((scope, waiter));
                return;
            }
            Outcome::Refused { scope, dimension, retry } => Some(build_rejection(state, scope, dimension, retry)),
            // The forecast was too high.
            Outcome::Short => {
                self.requeue(waiter);
                return;
            }
            _ => None,
        };
        self.release_demand(&waiter.request);
        if let Some(decision) = decision.filter(|_| is_same_process) {
            replies.entry(node).or_default().decisions.push((seq, decision));
        }
    }

    /// Rejects the new requests that a tenant's limit cannot admit in addition to the requests already queued. Records
    /// the queue position of the other new requests.
    fn reject_new_over_limit(
        &mut self,
        state: &State,
        new: &[(PoolId, NodeId, u64)],
        concurrency_rejections: &mut ConcurrencyRejections,
        replies: &mut PendingReplies,
    ) {
        let checked = self.check_new_requests(state, new, &concurrency_rejections.unchecked);
        for &CheckedRequest { node, seq, exceeded } in &checked {
            let Some((scope, dimension, retry)) = exceeded else { continue };
            let Some(waiter) = self.queues.remove(node, seq) else { continue };
            if !self.recalls.is_rejection_final(state, scope) {
                self.recalls.park(scope, waiter);
                continue;
            }
            if concurrency_rejections.needs_check(&waiter, scope, dimension) {
                concurrency_rejections.unchecked.push((scope, waiter));
                continue;
            }
            self.release_demand(&waiter.request);
            let decision = build_rejection(state, scope, dimension, retry);
            replies.entry(node).or_default().decisions.push((seq, decision));
        }
        // The positions must not count the requests that were just removed.
        for request in checked.iter().filter(|request| request.exceeded.is_none()) {
            self.queues.record_position(request.node, request.seq);
        }
    }

    fn record_rejections(&mut self, now: BootTime, replies: &PendingReplies) {
        for (node, reply) in replies {
            let Some(peer) = self.peers.get_mut(node) else { continue };
            let is_rejection = |decision: &LeaderDecision| matches!(decision, LeaderDecision::Rejected { .. });
            let rejections = reply.decisions.iter().filter(|(_, decision)| is_rejection(decision));
            peer.rejections.extend(rejections.map(|(seq, decision)| (*seq, (now, decision.clone()))));
        }
    }

    /// Informs each node of the pools that have become contended or stopped being contended since its last reply, by
    /// adding those pools to its entry in `replies`. Nodes must not admit requests locally for a contended pool.
    fn notify_contention(&mut self, state: &State, replies: &mut PendingReplies) {
        self.queues.remove_empty();
        let contended = self.contended_pools(state);
        for (&node, peer) in &mut self.peers {
            if peer.contended != contended {
                let changed = peer.contended.symmetric_difference(&contended).copied();
                replies.entry(node).or_default().pools.extend(changed);
                peer.contended = contended.clone();
            }
        }
    }

    /// Returns the pools for which nodes must not admit requests locally, because requests are queued or the provider
    /// requested a backoff.
    fn contended_pools(&self, state: &State) -> BTreeSet<PoolId> {
        let waited_for = self.queues.iter().map(|(pool, _)| pool).filter(|&pool| self.has_waiters(state, pool));
        waited_for.chain(state.pools.backoff_pools()).collect()
    }

    fn build_reply(&self, state: &State, lease_id: LeaseId, pending: PendingReply) -> Reply {
        let pools = pending.pools.iter().filter_map(|&id| self.pool_reply(state, lease_id, id)).collect();
        Reply {
            term: self.term,
            index: state.last_applied().index,
            stamp: state.stamp(),
            lease_id,
            in_reply_to: pending.in_reply_to,
            pools,
            decisions: pending.decisions,
            recall: SliceRecall::default(),
        }
    }

    fn pool_reply(&self, state: &State, lease_id: LeaseId, id: PoolId) -> Option<PoolReply> {
        let pool = state.pools.get(&id)?;
        let lease = pool.leases.get(&lease_id.node).filter(|lease| lease.incarnation == lease_id.incarnation);
        let lease = lease.filter(|lease| lease.epoch == lease_id.epoch);
        let granted = lease.map_or(Amounts::default(), |lease| {
            let permits = if lease.permits_unsettled { 0 } else { lease.permits.granted };
            Amounts::new(lease.rates().map(|balance| balance.granted), permits)
        });
        let queue = self.queues.get(id);
        let now = state.stamp();
        let mut waiting = queue.map(|queue| queue.queued_units()).unwrap_or_default();
        for (waiting, bucket) in waiting.iter_mut().zip(pool.buckets()) {
            // Debt is repaid before any request is served, so it counts toward the highest priority.
            let debt = bucket.map_or(0, |bucket| bucket.debt_at(now));
            if debt > 0 {
                waiting.resize(waiting.len().max(1), 0);
                waiting[0] = waiting[0].saturating_add(debt);
            }
        }
        let levels = pool.buckets().map(|bucket| bucket.map_or(0, |bucket| bucket.level_at(now)));
        let backoff_us = pool.backoff_until(now, state.rules).map_or(0, |opens| opens.0.saturating_sub(now.0));
        let contended = self.has_waiters(state, id) || pool.is_backing_off() || state.is_leaving(lease_id.node);
        Some(PoolReply { pool: id, granted, contended, backlog: Backlog { waiting, levels, backoff_us } })
    }
}

/// Returns a `LeaderDecision::Granted`, with its sequence number, for each request that was granted to `node` but that
/// the node has not reported as started. These grants are sent again in case a reply was lost.
fn grants_not_started(state: &State, node: NodeId) -> impl Iterator<Item = (u64, LeaderDecision)> + '_ {
    let open = state.nodes.get(&node).into_iter().flat_map(|row| row.open.iter().map(move |open| (row.epoch, open)));
    let attached = open.filter(|(epoch, (_, reservation))| reservation.attached && reservation.epoch == *epoch);
    attached.map(move |(epoch, (&seq, reservation))| {
        let replica =
            state.lease_id(node).and_then(|lease_id| state.assigned_replica(lease_id, seq)).map(|(_, replica)| replica);
        let hold = Hold { replica, ..reservation.to_hold() };
        (seq, LeaderDecision::Granted { epoch, hold, position: None, aged: false })
    })
}

fn build_rejection(state: &State, scope: Scope, dimension: Dimension, retry: Retry) -> LeaderDecision {
    LeaderDecision::Rejected { scope, dimension, retry, retry_us: retry_us(state, retry) }
}

fn retry_us(state: &State, retry: Retry) -> u64 {
    match retry {
        Retry::At(stamp) => stamp.0.saturating_sub(state.stamp().0),
        Retry::NextDay
        | Retry::NextMonth
        | Retry::NextWeek
        | Retry::Quarter(_)
        | Retry::OnRelease
        | Retry::Never(_)
        | Retry::Ended => 0,
    }
}
