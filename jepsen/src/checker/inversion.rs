//! The priority inversion checker, which measures how long a request kept waiting after a less urgent request in the
//! same pool was admitted ahead of it.
//!
//! The times come from the responses. A request gains one priority level for each aging quantum that it waits, but
//! never reaches priority 0. Requests that waited during or shortly after a fault are excluded, because the cost of
//! faults is measured separately.

use super::{Checker, Finding, Verdict};
use crate::db::AGING_QUANTUM_MS;
use crate::history::{Call, RunHistory};

/// The base limit, in microseconds, on the 99th percentile of priority inversion time. That time is how long a request
/// keeps waiting after a less urgent request was admitted ahead of it. The checker raises the limit by the test
/// machine's longest stall and by the network time of one admission decision.
const BOUND_US: u64 = 10_000;
/// The minimum number of requests served in fault-free periods that is needed to check the 99th percentile of priority
/// inversion time against its limit. With fewer requests, the percentile is reported but not checked.
const SAMPLES_MIN: usize = 300;

pub(super) const CHECKER: Checker = Checker {
    name: "inversion",
    claim: "p99 of priority inversions at most 10 ms + stall + 3 round trips between nodes, excluding faults",
    check,
};

/// The priority and timing of a served request, derived from its response.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServedRequest {
    pub(super) priority: u8,
    pub(super) arrived_us: u64,
    pub(super) admitted_us: u64,
}

impl ServedRequest {
    /// Returns the request's effective priority at the time `at_us`, where 0 is the most urgent. The request gains one
    /// level for each `AGING_QUANTUM_MS` that it has waited, but waiting never raises it to priority 0.
    pub(super) fn priority_at(self, at_us: u64) -> u64 {
        let gained = at_us.saturating_sub(self.arrived_us) / (AGING_QUANTUM_MS * 1_000);
        u64::from(self.priority).saturating_sub(gained).max(u64::from(self.priority.min(1)))
    }

    /// Returns the time from which the request is more urgent than `priority`: its arrival, or a later aging step.
    fn more_urgent_since(self, priority: u64) -> u64 {
        let steps = (u64::from(self.priority) + 1).saturating_sub(priority);
        self.arrived_us + steps * AGING_QUANTUM_MS * 1_000
    }
}

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut findings = Vec::new();
    for pool in &history.header.pools {
        let mut served = served_requests(history, &pool.name);
        served.sort_unstable_by_key(|served| served.admitted_us);
        if served.iter().all(|one| one.priority == served[0].priority) {
            continue;
        }
        findings.push(check_pool(&pool.name, &served, history));
    }
    findings
}

fn check_pool(pool: &str, served: &[ServedRequest], history: &RunHistory) -> Finding {
    let fault_free = served.iter().filter(|served| history.is_fault_free(served.arrived_us, served.admitted_us));
    let mut inversions: Vec<u64> = fault_free.map(|one| inversion_us(*one, served)).collect();
    inversions.sort_unstable();
    let name = format!("inversion {pool}");
    let Some(max_us) = inversions.last() else {
        return Finding::new(name, Verdict::Skipped, "no request was served in a fault-free period");
    };
    let p99_us = inversions[(inversions.len() - 1) * 99 / 100];
    let verdict = match inversions.len() {
        // The 99th percentile of a small sample is just its worst case.
        ..SAMPLES_MIN => Verdict::Skipped,
        _ if p99_us <= BOUND_US + history.stall_us + history.header.distances.decision_us() => Verdict::Valid,
        _ => Verdict::Invalid,
    };
    let longest_us = served.iter().map(|one| one.admitted_us - one.arrived_us).max().unwrap_or(0);
    let summary = format!(
        "{} requests in fault-free periods: p99 {:.1} ms, max {:.1} ms; longest wait overall {:.2} s",
        inversions.len(),
        p99_us as f64 / 1e3,
        *max_us as f64 / 1e3,
        longest_us as f64 / 1e6,
    );
    Finding::new(name, verdict, summary)
}

pub(super) fn served_requests(history: &RunHistory, pool: &str) -> Vec<ServedRequest> {
    let one = |op: &crate::history::Op| {
        let Call::Chat(chat) = &op.call else { return None };
        let response = op.response().filter(|response| response.admitted_us > 0 && chat.model == pool)?;
        let arrived_us = response.admitted_us.saturating_sub(response.wait_ms * 1_000);
        Some(ServedRequest { priority: chat.priority, arrived_us, admitted_us: response.admitted_us })
    };
    history.ops.iter().filter_map(one).collect()
}

/// Returns the longest priority inversion that the request `passed` suffered, in microseconds. An inversion occurs when
/// a less urgent request in `all` is admitted while `passed` is waiting. Its length is the shorter of two times: how
/// long `passed` had been the more urgent one, and how much longer it waited. `all` must be sorted by admission time.
fn inversion_us(passed: ServedRequest, all: &[ServedRequest]) -> u64 {
    let from = all.partition_point(|other| other.admitted_us <= passed.arrived_us);
    let overtakers = all[from..].iter().take_while(|other| other.admitted_us < passed.admitted_us);
    let less = overtakers.filter(|other| other.priority_at(other.admitted_us) > passed.priority_at(other.admitted_us));
    let long = |other: &ServedRequest| {
        let since_us = passed.more_urgent_since(other.priority_at(other.admitted_us));
        (other.admitted_us - since_us).min(passed.admitted_us - other.admitted_us)
    };
    less.map(long).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(priority: u8, came_ms: u64, admitted_ms: u64) -> ServedRequest {
        ServedRequest { priority, arrived_us: came_ms * 1_000, admitted_us: admitted_ms * 1_000 }
    }

    #[test]
    fn a_request_overtaken_by_a_less_urgent_one_reports_the_duration() {
        let urgent = one(0, 100, 500);
        assert_eq!(inversion_us(urgent, &[one(5, 0, 200), urgent]), 100_000);
        assert_eq!(inversion_us(urgent, &[one(0, 0, 200), urgent]), 0);
        assert_eq!(inversion_us(urgent, &[one(5, 0, 90), urgent, one(5, 0, 600)]), 0);
    }

    #[test]
    fn an_inversion_between_equal_priorities_starts_when_aging_separates_them() {
        let quantum = AGING_QUANTUM_MS;
        let first = one(5, 0, 4 * quantum);
        // These two arrived at almost the same time, and reached the leader in the opposite order.
        assert_eq!(inversion_us(first, &[one(5, 3, quantum + 2), first]), 2_000);
        assert_eq!(inversion_us(first, &[one(5, quantum, quantum + 200), first]), 200_000);
    }

    #[test]
    fn a_request_that_has_aged_past_another_is_not_an_inversion() {
        let quantum = AGING_QUANTUM_MS;
        let urgent = one(4, 2 * quantum - 10, 3 * quantum);
        assert_eq!(inversion_us(urgent, &[one(5, 0, 2 * quantum + 10), urgent]), 0);
        // Aging never reaches priority 0.
        let first = one(0, 19_000, 20_500);
        assert_eq!(inversion_us(first, &[one(1, 0, 20_000), first]), 500_000);
    }
}
