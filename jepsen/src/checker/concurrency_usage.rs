//! Derives concurrency slot usage from upstream arrivals, for [`super::limit_usage`].
//!
//! A slot stays in use slightly longer than its request runs, because handing it to a waiting request takes messages,
//! which are slow on a busy machine. The allowance for this delay is limited to the latency of requests that did not
//! queue. With network distance, a slot also stays in use while the response returns and the leader grants the slot
//! again.
//!
//! The slot of a node that is lost or cut off stays in use until the node returns, because no other node can know that
//! the request has completed. After a power loss, the slot stays in use for the maximum request duration, because the
//! connections were never closed and the upstream may still be working. The same applies to the slots that the leader
//! grants to a lost node before it notices the loss.

use crate::db::REQUEST_MS_MAX;
use crate::history::{Arrival, Fault, POWER_LOSS, RunHistory};
use std::collections::BTreeMap;

/// The time, in microseconds, that a node needs after a fault ends to report its completed requests, so that their
/// concurrency slots are released.
const REPORT_DELAY_US: u64 = 500_000;
/// The duration of the lease that allows a node to start requests without contacting the leader, in microseconds. If a
/// majority of the nodes loses power, the cluster's clock stops. The old leases then expire only one full lease period
/// after the restart.
const LEASE_US: u64 = 2_500_000;
/// The time for which the gateway keeps a slot after it closes an upstream request early, in microseconds. It is the
/// default of `upstream.cancel_grace_ms`.
const CANCEL_GRACE_US: u64 = 1_000_000;
/// The time from the start of a fault until the leader stops granting slots to the lost node, in microseconds. The
/// leader waits 500 ms for a message, and the rest is the time that a nemesis needs to act.
const LOSS_DETECTION_US: u64 = 600_000;
/// The longest time from the end of a request until the next holder of its slot reaches the upstream, in microseconds.
/// A node that is lost during such a handover keeps the slot, although the upstream never sees its request.
const HANDOVER_US: u64 = 100_000;
/// The length of the time buckets in which the median latency of unqueued requests is computed, in microseconds.
const SPAN_US: u64 = 5_000_000;
/// The highest median latency of unqueued requests at which concurrency utilization is still measured, in microseconds.
/// A higher latency means that the test machine is too slow for a meaningful result.
const LATENCY_US_MAX: u64 = 250_000;

/// The number of concurrency slots that were in use between `from_us` and `to_us`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotUsage {
    pub(super) from_us: u64,
    pub(super) to_us: u64,
    pub(super) slots: u64,
}

/// The median client-to-upstream latency of requests that did not queue, in microseconds, keyed by the index of each
/// `SPAN_US` time bucket. It indicates how loaded the test machine was.
#[derive(Clone, Debug, Default)]
pub(super) struct BaseLatency(BTreeMap<u64, u64>);

impl BaseLatency {
    pub(super) fn from_history(history: &RunHistory) -> Self {
        let mut all: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (at_us, arrival) in &history.arrivals {
            let Some(op) = arrival.op.and_then(|op| history.op(op)) else { continue };
            if op.response().is_some_and(|response| response.wait_ms == 0) {
                all.entry(at_us / SPAN_US).or_default().push(at_us.saturating_sub(op.invoked_us));
            }
        }
        let median = |mut latencies: Vec<u64>| {
            latencies.sort_unstable();
            latencies[latencies.len() / 2]
        };
        Self(all.into_iter().map(|(span, latencies)| (span, median(latencies))).collect())
    }

    /// Returns whether the median latency of unqueued requests stayed within `LATENCY_US_MAX` from `from_us` to
    /// `to_us`, which shows that the test machine was not overloaded.
    pub(super) fn is_low(&self, from_us: u64, to_us: u64) -> bool {
        self.0.range(from_us / SPAN_US..=to_us / SPAN_US).all(|(_, latency_us)| *latency_us <= LATENCY_US_MAX)
    }

    fn median_us_at(&self, at_us: u64) -> u64 {
        self.0.get(&(at_us / SPAN_US)).copied().unwrap_or(0).min(LATENCY_US_MAX)
    }
}

/// Returns how many concurrency slots the upstream requests in `calls` occupied over time, as consecutive time spans.
/// Each count is capped at the limit `slots`.
pub(super) fn slot_usage<'a>(
    history: &RunHistory,
    base_latency: &BaseLatency,
    slots: u64,
    calls: impl Iterator<Item = &'a (u64, Arrival)>,
) -> Vec<SlotUsage> {
    let ends = |(at_us, call): &(u64, Arrival)| {
        let free_us = released_at_us(history, call);
        [
            (*at_us, 1),
            (
                free_us
                    .saturating_add(base_latency.median_us_at(free_us) + history.header.distances.slot_turnaround_us()),
                -1,
            ),
        ]
    };
    let mut edges: Vec<(u64, i64)> = calls.flat_map(ends).collect();
    let of_requests = usage_from_edges(&mut edges, slots);
    for fault in history.faults.iter().filter(|fault| !fault.nodes.is_empty()) {
        let granted = slots_granted_to_lost_node(&of_requests, fault).cast_signed();
        let from_us = fault.from_us + LOSS_DETECTION_US;
        if granted > 0 {
            edges.extend([(from_us, granted), (returned_at_us(history, fault).max(from_us), -granted)]);
        }
    }
    usage_from_edges(&mut edges, slots)
}

/// Converts changes in the number of used slots, given as `(time, change)`, into consecutive time spans.
fn usage_from_edges(edges: &mut [(u64, i64)], slots: u64) -> Vec<SlotUsage> {
    edges.sort_unstable();
    let mut now = 0;
    let between = edges.windows(2).map(|pair| {
        now += pair[0].1;
        SlotUsage { from_us: pair[0].0, to_us: pair[1].0, slots: u64::try_from(now).unwrap_or(0).min(slots) }
    });
    between.filter(|held| held.slots > 0 && held.from_us < held.to_us).collect()
}

/// Returns the number of slots that the leader granted to the nodes of `fault` before it noticed their loss. Grants are
/// not visible outside the cluster, so this counts the slots that became free in that time or just before it, and then
/// stayed unused for longer than an election takes.
fn slots_granted_to_lost_node(usage: &[SlotUsage], fault: &Fault) -> u64 {
    let peak = |from_us: u64, to_us: u64| {
        let later = &usage[usage.partition_point(|span| span.to_us <= from_us)..];
        later.iter().take_while(|span| span.from_us <= to_us).map(|span| span.slots).max().unwrap_or(0)
    };
    let before = peak(fault.from_us.saturating_sub(HANDOVER_US), fault.from_us);
    before.saturating_sub(peak(fault.from_us + LOSS_DETECTION_US, fault.from_us + LEASE_US))
}

/// Returns the earliest time at which the cluster can release the concurrency slot of the upstream request `call`. This
/// is the time at which the request ended, or later if it was interrupted or its node had a fault.
fn released_at_us(history: &RunHistory, call: &Arrival) -> u64 {
    let ended_us = call.ended_us.unwrap_or(u64::MAX);
    let Some(op) = call.op.and_then(|op| history.op(op)) else { return ended_us };
    let is_lost = |from_us: u64, to_us: u64| from_us <= ended_us && ended_us <= to_us;
    let of_node = history.faults.iter().filter(|fault| fault.nodes.contains(&op.node));
    let lost = of_node.filter(|fault| is_lost(fault.from_us, fault.to_us.unwrap_or(u64::MAX)));
    let grace_us = if call.closed_early { CANCEL_GRACE_US } else { 0 };
    lost.map(|fault| returned_at_us(history, fault)).max().unwrap_or(ended_us.saturating_add(grace_us))
}

/// Returns the time at which the cluster gets back the slots that the nodes of `fault` held.
fn returned_at_us(history: &RunHistory, fault: &Fault) -> u64 {
    let after_us = match (fault.nemesis == POWER_LOSS, fault.nodes.len() as u64 > history.header.nodes / 2) {
        (false, _) => REPORT_DELAY_US,
        (true, false) => REPORT_DELAY_US + REQUEST_MS_MAX * 1_000,
        (true, true) => LEASE_US + REQUEST_MS_MAX * 1_000,
    };
    fault.to_us.unwrap_or(u64::MAX).saturating_add(after_us)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Chat, ChatResponse, Op, Outcome, Value};

    /// Builds a history with one upstream request per time span. Each belongs to an operation on node 1 that did not
    /// queue and took `way_us` to arrive.
    fn history(way_us: u64, calls: &[(u64, u64)]) -> RunHistory {
        let op = |(id, (from_us, to_us)): (usize, &(u64, u64))| Op {
            id: id as u64,
            node: 1,
            call: Call::Chat(Chat::default()),
            invoked_us: from_us - way_us,
            ended_us: Some(*to_us),
            outcome: Outcome::Ok(Value::Chat(ChatResponse::default())),
        };
        let arrival = |(id, (from_us, to_us)): (usize, &(u64, u64))| {
            (*from_us, Arrival { op: Some(id as u64), ended_us: Some(*to_us), ..Arrival::default() })
        };
        RunHistory {
            ops: calls.iter().enumerate().map(op).collect(),
            arrivals: calls.iter().enumerate().map(arrival).collect(),
            ..RunHistory::default()
        }
    }

    fn taken(history: &RunHistory, slots: u64) -> Vec<(u64, u64, u64)> {
        let held = slot_usage(history, &BaseLatency::from_history(history), slots, history.arrivals.iter());
        held.into_iter().map(|held| (held.from_us, held.to_us, held.slots)).collect()
    }

    #[test]
    fn slots_are_in_use_while_requests_run_up_to_the_limit() {
        let calls = history(0, &[(10, 40), (20, 30), (25, 50)]);
        assert_eq!(taken(&calls, 2), [(10, 20, 1), (20, 25, 2), (25, 30, 2), (30, 40, 2), (40, 50, 1)]);
    }

    #[test]
    fn a_slot_handover_takes_the_request_transit_time() {
        assert_eq!(taken(&history(5, &[(10, 40)]), 2), [(10, 45, 1)]);
        let behind = history(LATENCY_US_MAX + 1, &[(1_000_000, 2_000_000)]);
        assert_eq!(taken(&behind, 2), [(1_000_000, 2_000_000 + LATENCY_US_MAX, 1)]);
        assert!(!BaseLatency::from_history(&behind).is_low(0, 3_000_000));
    }

    #[test]
    fn a_lost_node_keeps_its_slots_until_it_is_back() {
        let mut history = history(0, &[(10, 40)]);
        history.faults = vec![Fault { nodes: vec![1], from_us: 30, to_us: Some(100), ..Fault::default() }];
        assert_eq!(taken(&history, 2), [(10, 100 + REPORT_DELAY_US, 1)]);
        (history.faults[0].nemesis, history.header.nodes) = (POWER_LOSS.into(), 3);
        assert_eq!(taken(&history, 2), [(10, 100 + REPORT_DELAY_US + REQUEST_MS_MAX * 1_000, 1)]);
        history.header.nodes = 1;
        assert_eq!(taken(&history, 2), [(10, 100 + LEASE_US + REQUEST_MS_MAX * 1_000, 1)]);
        (history.faults[0].nodes, history.faults[0].from_us) = (vec![2], 5);
        assert_eq!(taken(&history, 2), [(10, 40, 1)]);
    }

    #[test]
    fn an_interrupted_request_keeps_its_slot_for_the_grace_period() {
        let mut history = history(0, &[(10, 40)]);
        history.arrivals[0].1.closed_early = true;
        assert_eq!(taken(&history, 2), [(10, 40 + CANCEL_GRACE_US, 1)]);
    }

    #[test]
    fn only_a_slot_that_is_freed_before_a_loss_is_noticed_can_go_to_the_lost_node() {
        const S: u64 = 1_000_000;
        // Node 2 is lost from 10 to 20 s. Returns the number of used slots at 15 s.
        let used = |calls: &[(u64, u64)]| {
            let mut history = history(0, calls);
            history.faults = vec![Fault { nodes: vec![2], from_us: 10 * S, to_us: Some(20 * S), ..Fault::default() }];
            let spans = taken(&history, 2);
            spans.iter().find(|(from_us, to_us, _)| (*from_us..*to_us).contains(&(15 * S))).map(|span| span.2)
        };
        let running = (S, 30 * S);
        assert_eq!(used(&[running, (S, 10 * S + S / 2)]), Some(2));
        assert_eq!(used(&[running, (S, 10 * S - S / 50)]), Some(2), "the slot was being handed over");
        assert_eq!(used(&[running, (S, 10 * S - S / 5)]), Some(1), "the slot was already unused");
        assert_eq!(used(&[running, (S, 11 * S)]), Some(1), "the leader knew of the loss");
        assert_eq!(used(&[running, (S, 10 * S + S / 2), (12 * S, 14 * S)]), Some(1), "another node got the slot");
    }
}
