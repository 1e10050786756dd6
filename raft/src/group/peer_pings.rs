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

/// The interval at which the list of peers to ping and the round-trip estimates are refreshed from local state.
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// The delay between pings to a peer that measure the round-trip time or retry a failed connection.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The delay between keep-alive pings on an established peer connection. The connection for heartbeats and votes
/// (`Lane::Control`) uses `PROBE_INTERVAL` instead, because its pings also measure the round-trip time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The round-trip time at or above which a peer counts as distant. With distant peers, messages are pipelined, i.e.
/// sent without waiting for the previous response. With nearby peers, it is cheaper to wait and send the accumulated
/// messages as one batch.
const DISTANT_FROM: Duration = Duration::from_millis(5);

/// The round-trip time below which a distant peer counts as nearby again. The value is lower than `DISTANT_FROM` so
/// that a peer near the threshold does not flip between the two states. Flipping is expensive, because the leader
/// copies the cluster state each time that it starts to pipeline messages for distant peers.
const NEARBY_BELOW: Duration = Duration::from_millis(4);

/// Cached round-trip times to the leader and to a majority of the voters, which request handling can read without a
/// lock. A time of zero means that the latency is negligible.
#[derive(Debug)]
pub(super) struct RoundTripEstimates {
    /// The round-trip time needed to reach a majority of the voters, in microseconds. Zero if the time is negligible.
    majority_us: AtomicU64,
    /// The round-trip time to the leader, in microseconds. Zero if the time is negligible or this node is the leader.
    leader_us: AtomicU64,
    /// The longest round-trip time between members at which the configured election timeouts still work reliably.
    supported: Duration,
}

impl RoundTripEstimates {
    pub(super) fn new(supported: Duration) -> Self {
        Self { majority_us: AtomicU64::new(0), leader_us: AtomicU64::new(0), supported }
    }
}

impl Participant {
    /// Returns the measured round-trip time to the member `node`, or `None` if there is no recent measurement.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.dialer().round_trips().recent_estimate(node)
    }

    /// Returns the members whose network latency is too high for the configured election timeouts, with the round-trip
    /// time to each.
    pub fn members_too_far(&self) -> Vec<(NodeId, Duration)> {
        let measured = self.members().into_iter().filter_map(|member| Some((member.id, self.round_trip(member.id)?)));
        measured.filter(|&(_, round_trip)| round_trip > self.inner.distances.supported).collect()
    }

    /// Returns the round-trip time that this node needs to reach a majority, and thus to commit an entry as the leader.
    /// Returns `None` if the time is negligible (below about 5 ms).
    pub(crate) fn commit_round_trip(&self) -> Option<Duration> {
        nonzero_round_trip(self.inner.distances.majority_us.load(Ordering::Relaxed))
    }

    /// Returns the network delay to expect when this node sends a request to the leader for admission. The estimate is
    /// the greater of the round-trip times to the leader and to a majority of the voters. Returns `None` if both are
    /// negligible (below about 5 ms).
    pub fn decision_round_trip(&self) -> Option<Duration> {
        let RoundTripEstimates { majority_us, leader_us, .. } = &self.inner.distances;
        nonzero_round_trip(majority_us.load(Ordering::Relaxed).max(leader_us.load(Ordering::Relaxed)))
    }

    fn update_estimates(&self, members: &[Member]) {
        let voters: Vec<&Member> = members.iter().filter(|member| member.role == Role::Voter).collect();
        let mut others: Vec<Duration> = voters.iter().filter_map(|voter| self.round_trip(voter.id)).collect();
        others.sort_unstable();
        let majority = others.into_iter().take(voters.len() / 2).next_back();
        let leader = self.leadership().borrow().leader.and_then(|leader| self.round_trip(leader));
        store_estimate(&self.inner.distances.majority_us, majority.unwrap_or_default());
        store_estimate(&self.inner.distances.leader_us, leader.unwrap_or_default());
    }
}

fn store_estimate(estimate_us: &AtomicU64, round_trip: Duration) {
    let threshold = if estimate_us.load(Ordering::Relaxed) > 0 { NEARBY_BELOW } else { DISTANT_FROM };
    let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
    estimate_us.store(if round_trip >= threshold { round_trip_us } else { 0 }, Ordering::Relaxed);
}

fn nonzero_round_trip(round_trip_us: u64) -> Option<Duration> {
    (round_trip_us > 0).then(|| Duration::from_micros(round_trip_us))
}

/// Keeps ping tasks running for every other current member, and updates the round-trip estimates from their
/// measurements. Runs until the node leaves the cluster or shuts down.
pub(super) async fn watch(group: Participant, reporter: &jobs::Reporter) {
    let own_id = group.identity().node_id;
    let mut probes: BTreeMap<(NodeId, String), JoinSet<()>> = BTreeMap::new();
    while !group.has_stopped() {
        let members = group.members();
        let is_member = |id: NodeId, addr: &str| members.iter().any(|member| member.id == id && member.addr == addr);
        probes.retain(|(id, addr), _| is_member(*id, addr));
        group.dialer().retain_channels(is_member);
        for Member { id, addr, .. } in members.iter().filter(|member| member.id != own_id) {
            let start = |lane| probe(group.dialer().clone(), *id, addr.clone(), lane);
            probes.entry((*id, addr.clone())).or_insert_with(|| Lane::ALL.into_iter().map(start).collect());
        }
        group.update_estimates(&members);
        reporter.success();
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
    drop(probes);
    group.dialer().retain_channels(|_, _| false);
}

/// Pings `node` in an endless loop to keep one persistent connection open. `lane` selects the connection by its
/// purpose. Pings on the `Lane::Control` connection also measure the round-trip time.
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
