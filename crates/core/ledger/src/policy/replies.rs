//! From the outcomes of a round to the replies.

use super::{Plan, Policy, ReceivedContact, Waiter};
use crate::entry::{
    Amounts, Applied, Backlog, Hold, LeaderDecision, LeaseId, Outcome, PoolReply, Reply, Retry, SliceRecall,
};
use crate::model::{CallerAmounts, Dimension, NodeId, PoolId, Scope, ScopeKind};
use crate::state::State;
use crate::time::Boot;
use std::collections::{BTreeMap, BTreeSet};

/// What a reply to one node will contain.
#[derive(Default)]
struct PendingReply {
    answers_to: Option<(u64, Boot)>,
    decisions: Vec<(u64, LeaderDecision)>,
    pools: BTreeSet<PoolId>,
}

/// The replies of a round, by node.
type PendingReplies = BTreeMap<NodeId, PendingReply>;

/// Rejections by concurrency limits in one round, which may need a check first (`permit_checks`).
struct OverConcurrency {
    /// Requests whose check of a scope has just completed.
    checked: BTreeSet<(NodeId, u64, Scope)>,
    unchecked: Vec<(Scope, Waiter)>,
}

impl OverConcurrency {
    /// Sessions need no check: a request waits at its node while its session is at the limit.
    fn needs_check(&self, waiter: &Waiter, scope: Scope, dimension: Dimension) -> bool {
        dimension == Dimension::Concurrent
            && scope.kind != ScopeKind::Session
            && !self.checked.contains(&(waiter.node, waiter.seq, scope))
    }
}

impl Policy {
    /// Turns the outcomes of a round into replies. `state` is the ledger after it.
    pub fn finish(&mut self, state: &State, plan: Plan, applied: &Applied) -> Vec<Reply> {
        if applied.void {
            self.abandon(plan);
            return Vec::new();
        }
        let mut replies = PendingReplies::new();
        self.acknowledge(state, &plan.contacts, applied, &mut replies);

        let mut over = OverConcurrency { checked: plan.checked, unchecked: Vec::new() };

        // Decisions on those who were proposed: reservations of single requests, and slices of quotas.
        for (op, who, waiter) in plan.reserves {
            let outcome = applied.outcomes.get(op).cloned().unwrap_or(Outcome::Short);
            if matches!(outcome, Outcome::Reserved(_)) {
                self.note_inversion(plan.planned, &waiter);
            }
            self.decide(state, who, waiter, outcome, &mut over, &mut replies);
        }
        for (op, who, seq) in plan.lends {
            if let Some(Outcome::Reserved(hold)) = applied.outcomes.get(op).cloned() {
                let granted = LeaderDecision::Granted { epoch: who.epoch, hold, position: None, aged: false };
                replies.entry(who.node).or_default().decisions.push((seq, granted));
            }
        }
        // A reply may be lost: grants that their node has not started are repeated until it has.
        for (node, reply) in &mut replies {
            let decided: BTreeSet<u64> = reply.decisions.iter().map(|&(seq, _)| seq).collect();
            reply.decisions.extend(grants_not_started(state, *node).filter(|(seq, _)| !decided.contains(seq)));
        }

        // Those who came in this round and must wait: a tenant's limit refuses them now, not after the wait.
        self.refuse_new(state, &plan.new_requests, &mut over, &mut replies);
        for (scope, waiter) in self.start_permit_checks(plan.planned, state, over.unchecked) {
            self.release_demand(&waiter.request);
            let decision = refused(state, scope, Dimension::Concurrent, Retry::OnRelease);
            replies.entry(waiter.node).or_default().decisions.push((waiter.seq, decision));
        }
        self.shorten_permit_checks(state);
        self.remember_refusals(plan.planned, &replies);
        for (node, seq, refused) in plan.repeated_refusals {
            replies.entry(node).or_default().decisions.push((seq, refused));
        }

        // What nodes need to know of pools, and which quotas they are to give back.
        for &(node, pool) in &plan.touched {
            replies.entry(node).or_default().pools.insert(pool);
        }
        self.note_contention(state, &mut replies);
        let (recall, holders) = self.recalls.open();
        let checks = self.permit_checks.pending();
        holders.iter().chain(checks.keys()).for_each(|&node| _ = replies.entry(node).or_default());

        let replies = replies.into_iter().filter_map(|(node, pending)| {
            let who = state.who(node)?;
            let number = checks.get(&node).map_or(recall.number, |&number| number.max(recall.number));
            Some(Reply { recall: SliceRecall { number, ..recall.clone() }, ..self.reply(state, who, pending) })
        });
        replies.collect()
    }

    /// Every node whose message was in the round gets a reply, which acknowledges the newest message that the ledger took.
    fn acknowledge(
        &self,
        state: &State,
        contacts: &[ReceivedContact],
        applied: &Applied,
        replies: &mut PendingReplies,
    ) {
        let contended = self.contended(state);
        for contact in contacts {
            let reply = replies.entry(contact.who.node).or_default();
            let is_newest = reply.answers_to.is_none_or(|(number, _)| number < contact.number);
            if is_newest && applied.outcomes.get(contact.op) == Some(&Outcome::Done) {
                reply.answers_to = Some((contact.number, contact.sent));
            }
            // Every reply names the pools at which others wait, should an earlier one be lost: the node may hold units of them.
            reply.pools.extend(&contended);
        }
    }

    /// Takes a plan back that was not applied: what it would have served waits on.
    pub fn abandon(&mut self, plan: Plan) {
        for (_, _, waiter) in plan.reserves {
            self.requeue(waiter);
        }
    }

    fn note_inversion(&mut self, planned: Boot, granted: &Waiter) {
        let passed = self.queues.get(granted.request.pool).and_then(|queue| queue.more_urgent_since(granted.class));
        let waited_us = passed.map_or(0, |since| planned.0.saturating_sub(since.0));
        self.inversion_us_max = self.inversion_us_max.max(waited_us);
    }

    /// What becomes of a request whose reservation was proposed: it is decided on, or waits on.
    fn decide(
        &mut self,
        state: &State,
        who: LeaseId,
        waiter: Waiter,
        outcome: Outcome,
        over: &mut OverConcurrency,
        replies: &mut PendingReplies,
    ) {
        let (node, seq, pool) = (waiter.node, waiter.seq, waiter.request.pool);
        // A process that began its life within this very entry must not get what its predecessor requested.
        let same_life = state.who(node).is_some_and(|now| now.incarnation == who.incarnation);
        let decision = match outcome {
            Outcome::Reserved(hold) => {
                let priority = waiter.request.priority.0;
                let passed = || self.queues.get(pool).is_some_and(|queue| queue.has_more_urgent(priority));
                let aged = waiter.class < usize::from(priority) && passed();
                Some(LeaderDecision::Granted { epoch: who.epoch, hold, position: waiter.position, aged })
            }
            // Nodes may hold unused slices of the quota: those come back first.
            Outcome::Refused { scope, .. } if !self.recalls.is_refusal_final(state, scope) => {
                self.recalls.park(scope, waiter);
                return;
            }
            Outcome::Refused { scope, dimension, .. } if same_life && over.needs_check(&waiter, scope, dimension) => {
                over.unchecked.push((scope, waiter));
                return;
            }
            Outcome::Refused { scope, dimension, retry } => Some(refused(state, scope, dimension, retry)),
            // The forecast was too high.
            Outcome::Short => {
                self.requeue(waiter);
                return;
            }
            _ => None,
        };
        self.release_demand(&waiter.request);
        if let Some(decision) = decision.filter(|_| same_life) {
            replies.entry(node).or_default().decisions.push((seq, decision));
        }
    }

    /// Refuses those new requests that a tenant's limit will not let pass beside what waits already. The others learn their place.
    fn refuse_new(
        &mut self,
        state: &State,
        new: &[(PoolId, NodeId, u64)],
        over: &mut OverConcurrency,
        replies: &mut PendingReplies,
    ) {
        for &(pool, node, seq) in new {
            let Some(waiter) = self.queues.get(pool).and_then(|queue| queue.get(node, seq)) else { continue };
            let request = &waiter.request;
            let refusal = request.tenants.iter().find_map(|limits| {
                let all = self.queued_demand.get(&limits.scope).copied().unwrap_or_default();
                let own = CallerAmounts::request(request.spend);
                let (dimension, retry) = state.tenant_refuses(limits, own, all.saturating_sub(own), state.stamp())?;
                Some((limits.scope, dimension, retry))
            });
            let Some((scope, dimension, retry)) = refusal else {
                self.queues.note_position(node, seq);
                continue;
            };
            let Some(waiter) = self.queues.remove(node, seq) else { continue };
            if !self.recalls.is_refusal_final(state, scope) {
                self.recalls.park(scope, waiter);
                continue;
            }
            if over.needs_check(&waiter, scope, dimension) {
                over.unchecked.push((scope, waiter));
                continue;
            }
            self.release_demand(&waiter.request);
            let decision = refused(state, scope, dimension, retry);
            replies.entry(node).or_default().decisions.push((seq, decision));
        }
    }

    fn remember_refusals(&mut self, now: Boot, replies: &PendingReplies) {
        for (node, reply) in replies {
            let Some(peer) = self.peers.get_mut(node) else { continue };
            let is_refusal = |decision: &LeaderDecision| matches!(decision, LeaderDecision::Refused { .. });
            let refused = reply.decisions.iter().filter(|(_, decision)| is_refusal(decision));
            peer.refused.extend(refused.map(|(seq, decision)| (*seq, (now, decision.clone()))));
        }
    }

    /// Every node gets a reply as soon as others begin to wait for a pool, and when that is over.
    fn note_contention(&mut self, state: &State, replies: &mut PendingReplies) {
        self.queues.forget_empty();
        let contended = self.contended(state);
        for (&node, peer) in &mut self.peers {
            if peer.contended != contended {
                let changed = peer.contended.symmetric_difference(&contended).copied();
                replies.entry(node).or_default().pools.extend(changed);
                peer.contended = contended.clone();
            }
        }
    }

    /// Pools of which nodes admit nothing by themselves: others wait for them, or their provider is left alone.
    fn contended(&self, state: &State) -> BTreeSet<PoolId> {
        let waited_for = self.queues.iter().map(|(pool, _)| pool).filter(|&pool| self.is_waited_for(state, pool));
        waited_for.chain(state.pools.resting()).collect()
    }

    fn reply(&self, state: &State, who: LeaseId, pending: PendingReply) -> Reply {
        let pools = pending.pools.iter().filter_map(|&id| self.pool_reply(state, who, id)).collect();
        Reply {
            term: self.term,
            index: state.at().index,
            stamp: state.stamp(),
            who,
            answers_to: pending.answers_to,
            pools,
            decisions: pending.decisions,
            recall: SliceRecall::default(),
        }
    }

    fn pool_reply(&self, state: &State, who: LeaseId, id: PoolId) -> Option<PoolReply> {
        let pool = state.pools.get(&id)?;
        let lease = pool.leases.get(&who.node).filter(|lease| lease.incarnation == who.incarnation);
        let lease = lease.filter(|lease| lease.epoch == who.epoch);
        let granted = lease.map_or(Amounts::default(), |lease| {
            let permits = if lease.permits_unsettled { 0 } else { lease.permits.granted };
            Amounts::new(lease.rates().map(|balance| balance.granted), permits)
        });
        let queue = self.queues.get(id);
        let now = state.stamp();
        let mut waiting = queue.map(|queue| queue.waiting()).unwrap_or_default();
        for (waiting, bucket) in waiting.iter_mut().zip(pool.buckets()) {
            // Debt is paid before anybody is served, so it stands with the most urgent.
            let debt = bucket.map_or(0, |bucket| bucket.debt_at(now));
            if debt > 0 {
                waiting.resize(waiting.len().max(1), 0);
                waiting[0] = waiting[0].saturating_add(debt);
            }
        }
        let levels = pool.buckets().map(|bucket| bucket.map_or(0, |bucket| bucket.level_at(now)));
        let rest_us = pool.rests_until(now, state.rules).map_or(0, |opens| opens.0.saturating_sub(now.0));
        let contended = self.is_waited_for(state, id) || pool.is_resting() || state.is_leaving(who.node);
        Some(PoolReply { pool: id, granted, contended, backlog: Backlog { waiting, levels, rest_us } })
    }
}

/// Reservations that their node has not started, as grants.
fn grants_not_started(state: &State, node: NodeId) -> impl Iterator<Item = (u64, LeaderDecision)> + '_ {
    let open = state.nodes.get(&node).into_iter().flat_map(|row| row.open.iter().map(move |open| (row.epoch, open)));
    let attached = open.filter(|(epoch, (_, reservation))| reservation.attached && reservation.epoch == *epoch);
    attached.map(move |(epoch, (&seq, reservation))| {
        let replica = state.who(node).and_then(|who| state.replica_of(who, seq)).map(|(_, replica)| replica);
        let hold = Hold { replica, ..reservation.hold() };
        (seq, LeaderDecision::Granted { epoch, hold, position: None, aged: false })
    })
}

fn refused(state: &State, scope: Scope, dimension: Dimension, retry: Retry) -> LeaderDecision {
    LeaderDecision::Refused { scope, dimension, retry, retry_us: retry_us(state, retry) }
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
