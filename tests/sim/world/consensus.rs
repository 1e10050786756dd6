//! Simulated consensus: a log that is replicated to a majority, and leader elections.

use super::*;

impl World {
    pub(super) fn propose(&mut self, node: usize, entry: Entry) -> usize {
        let entry = Rc::new(entry);
        self.log.push((self.term, entry.clone()));
        let length = self.log.len();
        self.note_rest(length, &entry);
        self.nodes[node].received = length;
        let disk = self.chance.between(200, 600);
        self.after(disk, Event::Stored { node, term: self.term, length });
        self.replicate(node);
        length
    }

    pub(in super::super) fn has_entry(&self, index: usize, entry: &Rc<Entry>) -> bool {
        self.log.get(index - 1).is_some_and(|(_, known)| Rc::ptr_eq(known, entry))
    }

    pub(super) fn replicate(&mut self, leader: usize) {
        let term = self.term;
        let length = self.log.len();
        let commit = self.committed;
        for to in (0..self.nodes.len()).filter(|&to| to != leader) {
            self.send(leader, to, Event::Append { to, term, length, commit, leader });
        }
    }

    pub(super) fn append(&mut self, to: usize, term: u64, length: usize, commit: usize, leader: usize) {
        if term != self.term || !self.nodes[to].alive {
            return;
        }
        let now = self.now;
        let node = &mut self.nodes[to];
        if node.leads.is_some_and(|led| led < term) {
            node.leads = None;
            node.ready = false;
            node.inbox.clear();
            node.round = None;
        }
        if node.believes != leader {
            node.believes = leader;
            node.holder.resend_unanswered();
        }
        node.receive(now, &self.log, length);
        node.commit = node.commit.max(commit.min(node.received));
        let upto = node.commit;
        let received = node.received;
        let applied = node.apply(&self.log, upto);
        self.check_digests(to, &applied);
        self.learn_pools(to);
        if !self.blocked.contains(&(to, leader)) {
            let disk = self.chance.between(200, 600);
            let delay = self.chance.between(100, 1_500);
            self.after(disk + delay, Event::Stored { node: to, term, length: received });
        }
        self.schedule_poll(to);
    }

    pub(super) fn stored(&mut self, node: usize, term: u64, length: usize) {
        if term != self.term {
            return;
        }
        self.stored[node] = self.stored[node].max(length);
        let mut lengths: Vec<usize> = self.voters.iter().map(|&voter| self.stored[voter]).collect();
        lengths.sort_unstable();
        let agreed = lengths[(lengths.len() - 1) / 2];
        let leader = self.leader;
        if agreed <= self.committed || self.log[agreed - 1].0 != self.term || !self.nodes[leader].alive {
            return;
        }
        self.committed = agreed;
        let applied = self.nodes[leader].apply(&self.log, agreed);
        self.check_digests(leader, &applied);
        self.learn_pools(leader);
        if !self.nodes[leader].ready {
            let node = &mut self.nodes[leader];
            let now = node.boot(self.now);
            node.clock.start_term(self.term, node.state.stamp(), now);
            node.policy.start_term(self.term, now);
            node.ready = true;
        }
        for (index, outcome) in applied {
            self.finish_round(leader, index, &outcome);
        }
        self.replicate(leader);
        self.round(leader);
        self.schedule_poll(leader);
    }

    pub(super) fn finish_round(&mut self, leader: usize, index: usize, applied: &crate::entry::ApplyResult) {
        let this = &mut self.nodes[leader];
        if this.round.as_ref().is_none_or(|(own, term, _)| *own != index || *term != applied.position.term) {
            return;
        }
        let Some((_, _, plan)) = this.round.take() else { return };
        let ups = ups_of(&plan, applied);
        let ops = plan.ops.clone();
        let stamp = this.state.stamp();
        let replies = this.policy.finish(&this.state, plan, applied);
        for reply in replies {
            let to = reply.lease_id.node.0 as usize;
            self.send(leader, to, Event::Reply { to, reply });
        }
        self.granted_probes(leader, &ops, &applied.outcomes);
        for (node, life, incarnation) in ups {
            let to = node.0 as usize;
            self.send(leader, to, Event::IsUp { to, life: life - 1_000 * to as u64, incarnation, stamp });
        }
    }

    pub(super) fn heartbeat(&mut self, term: u64) {
        if term == self.term {
            if self.nodes[self.leader].alive && self.nodes[self.leader].paused_until <= self.now {
                self.replicate(self.leader);
            }
            self.after(HEARTBEAT_US, Event::Heartbeat(term));
        }
    }

    pub(super) fn reaches_majority(&self, node: usize) -> Option<Vec<usize>> {
        let up = |node: usize| self.nodes[node].alive && self.nodes[node].paused_until <= self.now;
        let linked = |other: usize| {
            other == node
                || (up(other) && !self.blocked.contains(&(node, other)) && !self.blocked.contains(&(other, node)))
        };
        let peers: Vec<usize> = self.voters.iter().copied().filter(|&other| linked(other)).collect();
        (up(node) && self.voters.contains(&node) && peers.len() * 2 > self.voters.len()).then_some(peers)
    }

    /// Elects a leader, unless the current leader is still serving and no leader change is injected.
    pub(super) fn elect_someone(&mut self) {
        let serving = self.nodes[self.leader].leads == Some(self.term) && self.reaches_majority(self.leader).is_some();
        if serving && (!self.setup.faults.elections || self.chance.per_mille(700)) {
            return;
        }
        let first = self.chance.between(0, self.nodes.len() as u64 - 1) as usize;
        for step in 0..self.nodes.len() {
            let candidate = (first + step) % self.nodes.len();
            let Some(peers) = self.reaches_majority(candidate) else { continue };
            let longest = peers.iter().map(|&peer| self.nodes[peer].received).max();
            if Some(self.nodes[candidate].received) == longest && (candidate != self.leader || !serving) {
                self.elect(candidate);
                return;
            }
        }
    }

    pub(super) fn elect(&mut self, candidate: usize) {
        self.term += 1;
        self.leader = candidate;
        self.log.truncate(self.nodes[candidate].received);
        assert!(self.log.len() >= self.committed, "the simulator lost a committed entry");
        let length = self.log.len();
        for node in &mut self.nodes {
            node.received = node.received.min(length);
        }
        self.stored = vec![0; self.nodes.len()];
        let now = self.nodes[candidate].boot(self.now);
        let node = &mut self.nodes[candidate];
        node.leads = Some(self.term);
        node.ready = false;
        node.round = None;
        node.inbox.clear();
        node.believes = candidate;
        node.holder.resend_unanswered();
        // The first entry of each later term is empty and carries no timestamp.
        let first = self.term == 1;
        let stamp = if first { node.clock.stamp(now) } else { Stamp(0) };
        let set = Op::SetPool { name: "pool".into(), limits: self.limits, request_us_max: REQUEST_US_MAX };
        let newest = Op::Finalize { level: crate::LEVEL };
        let mut ops = if first { vec![newest, set] } else { Vec::new() };
        if first && self.setup.provider {
            ops = super::super::provider::names(self.limits).into();
        }
        if first && self.setup.mode != DegradedMode::FailClosed {
            ops.push(self.share_out(50, 0));
        }
        if first && self.setup.hours {
            ops.push(super::super::hours::night(self.limits));
        }
        self.propose(candidate, Entry { proposer_term: self.term, stamp, ops });
        self.after(HEARTBEAT_US, Event::Heartbeat(self.term));
    }
}

pub(super) fn ups_of(plan: &Plan, applied: &crate::entry::ApplyResult) -> Vec<(NodeId, u64, Incarnation)> {
    let ups = plan.ops.iter().zip(&applied.outcomes).filter_map(|(op, outcome)| match (op, outcome) {
        (Op::NodeUp { node, life, .. }, Outcome::Up(incarnation)) => Some((*node, *life, *incarnation)),
        _ => None,
    });
    ups.collect()
}
