//! Keeps the persistent connections to all members open, and measures the round-trip time on them.
//!
//! Any node can become a candidate or the leader at any time, so its connections are opened before they are needed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Member, Participant, Role};
use crate::network::{self, Dialer, Lane};
use crate::types::NodeId;

/// The interval at which the membership is checked and the estimates are updated. It polls local state.
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between probes that measure the round trip or reconnect. A probe has no timeout, so distance cannot make
/// it fail.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The pause between probes of the other open connections.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The round-trip time from which a peer counts as distant. Below this value, waiting for the previous message costs
/// less than the resulting batching saves.
const DISTANT_FROM: Duration = Duration::from_millis(5);

/// The round-trip time below which a distant peer counts as nearby again. The gap to `DISTANT_FROM` keeps the leader
/// from copying its ledger repeatedly.
const NEARBY_BELOW: Duration = Duration::from_millis(4);

/// Estimates that the request path reads, in microseconds. Zero means nearby.
#[derive(Debug)]
pub(super) struct Distances {
    /// The round trip to the farthest member of the nearest majority.
    majority_us: AtomicU64,
    /// The round trip to the leader; zero on the leader.
    leader_us: AtomicU64,
    /// The longest round trip that the election timeouts support.
    supported: Duration,
}

impl Distances {
    pub(super) fn new(supported: Duration) -> Self {
        Self { majority_us: AtomicU64::new(0), leader_us: AtomicU64::new(0), supported }
    }
}

impl Participant {
    /// Returns the measured round-trip time to a member that has responded recently.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.dialer().round_trips().current(node)
    }

    /// Returns the members that are too far away for the configured election timeouts, with the round-trip time to
    /// each.
    pub fn members_too_far(&self) -> Vec<(NodeId, Duration)> {
        let measured = self.members().into_iter().filter_map(|member| Some((member.id, self.round_trip(member.id)?)));
        measured.filter(|&(_, round_trip)| round_trip > self.inner.distances.supported).collect()
    }

    /// Returns the round-trip time of a commit on this node; `None` if a majority is nearby.
    pub(crate) fn commit_round_trip(&self) -> Option<Duration> {
        distant(self.inner.distances.majority_us.load(Ordering::Relaxed))
    }

    /// Returns the longer of a decision's two round trips: to the leader, and to a majority. Returns `None` if both are
    /// nearby.
    pub fn decision_round_trip(&self) -> Option<Duration> {
        let Distances { majority_us, leader_us, .. } = &self.inner.distances;
        distant(majority_us.load(Ordering::Relaxed).max(leader_us.load(Ordering::Relaxed)))
    }

    fn update_distances(&self, members: &[Member]) {
        let voters: Vec<&Member> = members.iter().filter(|member| member.role == Role::Voter).collect();
        let mut others: Vec<Duration> = voters.iter().filter_map(|voter| self.round_trip(voter.id)).collect();
        others.sort_unstable();
        let majority = others.into_iter().take(voters.len() / 2).next_back();
        let leader = self.leadership().borrow().leader.and_then(|leader| self.round_trip(leader));
        update(&self.inner.distances.majority_us, majority.unwrap_or_default());
        update(&self.inner.distances.leader_us, leader.unwrap_or_default());
    }
}

fn update(estimate_us: &AtomicU64, round_trip: Duration) {
    let threshold = if estimate_us.load(Ordering::Relaxed) > 0 { NEARBY_BELOW } else { DISTANT_FROM };
    let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
    estimate_us.store(if round_trip >= threshold { round_trip_us } else { 0 }, Ordering::Relaxed);
}

fn distant(round_trip_us: u64) -> Option<Duration> {
    (round_trip_us > 0).then(|| Duration::from_micros(round_trip_us))
}

/// Runs the probes of all current members until the node leaves the cluster.
pub(super) async fn watch(group: Participant, reporter: &jobs::Reporter) {
    let own_id = group.identity().node_id;
    let mut probes: BTreeMap<(NodeId, String), JoinSet<()>> = BTreeMap::new();
    while !group.has_ended() {
        let members = group.members();
        let is_member = |id: NodeId, addr: &str| members.iter().any(|member| member.id == id && member.addr == addr);
        probes.retain(|(id, addr), _| is_member(*id, addr));
        group.dialer().retain_channels(is_member);
        for Member { id, addr, .. } in members.iter().filter(|member| member.id != own_id) {
            let start = |lane| probe(group.dialer().clone(), *id, addr.clone(), lane);
            probes.entry((*id, addr.clone())).or_insert_with(|| Lane::ALL.into_iter().map(start).collect());
        }
        group.update_distances(&members);
        reporter.success();
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
    drop(probes);
    group.dialer().retain_channels(|_, _| false);
}

/// Sends requests on one persistent channel, which reconnects it if necessary.
async fn probe(dialer: Dialer, node: NodeId, addr: String, lane: Lane) {
    let mut was_connected = false;
    loop {
        let sent_at = Instant::now();
        let is_connected = network::ping(&dialer, node, &addr, lane).await.is_ok();
        match (is_connected, lane) {
            (false, _) => tokio::time::sleep(PROBE_INTERVAL).await,
            // This request included the handshakes, so the next one is the first sample.
            (true, Lane::Control) if !was_connected => {}
            (true, Lane::Control) => {
                dialer.round_trips().record(node, sent_at.elapsed());
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
            (true, _) => tokio::time::sleep(CHECK_INTERVAL).await,
        }
        was_connected = is_connected;
    }
}
