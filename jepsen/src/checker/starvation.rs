//! The starvation checker.
//!
//! A waiting request gains one priority level per aging quantum, up to priority 1. After that, only requests of
//! priority 0 may overtake it. A request that timed out in the queue must therefore not have been overtaken by any
//! other request that arrived after that point. The times come from the responses, and periods with faults are
//! excluded.

use super::inversion::served_requests;
use super::{Checker, Finding, Verdict};
use crate::db::AGING_QUANTUM_MS;
use crate::history::{Call, Outcome, Pool, RunHistory};

const RATE_LIMITED: &str = "429 rate_limit_exceeded";
/// The timing tolerance of the starvation check, in microseconds. It covers nodes that still admit requests from
/// capacity that they leased earlier, and timing differences between machines. The checker also adds the test machine's
/// longest stall.
const SLACK_US: u64 = 500_000;

pub(super) const CHECKER: Checker = Checker {
    name: "starvation",
    claim: "no fully aged request times out in the queue while later requests overtake it, excluding faults",
    check,
};

fn check(history: &RunHistory) -> Vec<Finding> {
    let slack_us = SLACK_US + history.stall_us;
    let mut rejected = 0;
    let mut problems = Vec::new();
    // A model without limits has no queue, so a rejection there means that the key reached a limit.
    let has_queue = |pool: &&Pool| pool.tokens_per_sec + pool.rps + pool.concurrent > 0;
    let pools = history.header.pools.iter().filter(|pool| pool.mode.is_empty()).filter(has_queue);
    for pool in pools {
        let served = served_requests(history, &pool.name);
        for op in &history.ops {
            let Call::Chat(chat) = &op.call else { continue };
            let Some(ended_us) = op.ended_us.filter(|_| op.outcome == Outcome::Fail(RATE_LIMITED.to_owned())) else {
                continue;
            };
            if chat.model != pool.name || chat.priority == 0 || !history.is_fault_free(op.invoked_us, ended_us) {
                continue;
            }
            rejected += 1;
            let risen_us = op.invoked_us + u64::from(chat.priority - 1) * AGING_QUANTUM_MS * 1_000 + slack_us;
            let passed = |other: &&super::inversion::ServedRequest| {
                other.priority > 0 && other.arrived_us > risen_us && other.admitted_us + slack_us < ended_us
            };
            let passed = served.iter().filter(passed).count();
            if passed > 0 {
                problems.push(format!("{passed} requests overtook operation {} ({})", op.id, pool.name));
            }
        }
    }
    if rejected == 0 {
        return vec![Finding::new("starvation", Verdict::Skipped, "no queue timeouts in fault-free periods")];
    }
    vec![Finding::from_problems(
        "starvation",
        &problems,
        format!("{rejected} queue timeouts in fault-free periods, none overtaken"),
    )]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Chat, ChatResponse, Header, Op, Value};

    const S: u64 = 1_000_000;

    fn op(id: u64, priority: u8, (from_us, to_us): (u64, u64), outcome: Outcome) -> Op {
        let call = Call::Chat(Chat { model: "m".into(), priority, ..Chat::default() });
        Op { id, node: 1, call, invoked_us: from_us, ended_us: Some(to_us), outcome }
    }

    fn verdict(priority: u8, came_us: u64) -> Verdict {
        let answer = ChatResponse { admitted_us: came_us, ..ChatResponse::default() };
        let other = op(2, priority, (came_us, came_us + 1), Outcome::Ok(Value::Chat(answer)));
        let ops = vec![op(1, 9, (S, 5 * S), Outcome::Fail(RATE_LIMITED.into())), other];
        let header = Header { pools: vec![Pool { name: "m".into(), rps: 1, ..Pool::default() }], ..Header::default() };
        check(&RunHistory { header, ops, ..RunHistory::default() })[0].verdict
    }

    #[test]
    fn only_top_priority_requests_may_overtake_a_request_that_times_out() {
        assert_eq!(verdict(1, 4 * S), Verdict::Invalid);
        assert_eq!(verdict(0, 4 * S), Verdict::Valid);
        // The waiting request had not finished aging yet.
        assert_eq!(verdict(1, 2 * S), Verdict::Valid);
    }
}
