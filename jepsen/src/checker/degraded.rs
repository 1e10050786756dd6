//! The degraded mode checker, which verifies that a node serves without a majority only in its pool's mode, and only
//! when a fault may have cut the node off.
//!
//! Responses indicate the mode. The curve and permits checkers still enforce the limits of `fail_closed` and
//! `fair_share` pools during that time. A `fail_open` pool has no limits while it is degraded.

use super::{Checker, Finding, Verdict};
use crate::history::{Call, Pool, RunHistory};
use std::collections::BTreeMap;

/// The prefix of the degraded mode's name in the gateway's response header, as in `scheduling_fair_share`.
const MODE_PREFIX: &str = "scheduling_";

pub(super) const CHECKER: Checker = Checker {
    name: "degraded",
    claim: "a node serves without a majority only in its pool's degraded mode, and only during a fault",
    check,
};

fn check(history: &RunHistory) -> Vec<Finding> {
    let pools = history.header.pools.iter().filter(|pool| !pool.mode.is_empty());
    pools.map(|pool| check_pool(history, pool)).collect()
}

fn check_pool(history: &RunHistory, pool: &Pool) -> Finding {
    let mut problems = Vec::new();
    let mut by_node = BTreeMap::new();
    let mut served = 0;
    for op in &history.ops {
        let Some(response) = op.response() else { continue };
        if !matches!(&op.call, Call::Chat(chat) if chat.model == pool.name) {
            continue;
        }
        served += 1;
        // The header can also indicate that keys come from a snapshot, which this checker ignores.
        let header = response.degraded.as_deref();
        let Some((header, mode)) = header.and_then(|header| Some((header, header.strip_prefix(MODE_PREFIX)?))) else {
            continue;
        };
        *by_node.entry(op.node).or_insert(0_u64) += 1;
        if mode != pool.mode {
            problems.push(format!("operation {} was served by node {} as {header}", op.id, op.node));
        }
        if history.is_fault_free(op.invoked_us, op.ended_us.unwrap_or(op.invoked_us)) {
            problems
                .push(format!("operation {} was served by node {} as {header} in a fault-free period", op.id, op.node));
        }
    }
    let name = format!("degraded {}", pool.name);
    if served == 0 {
        return Finding::new(name, Verdict::Skipped, "nothing was served");
    }
    let degraded: u64 = by_node.values().sum();
    Finding::from_problems(name, &problems, format!("{served} served, {degraded} of them without a majority"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Chat, ChatResponse, Fault, Op, Outcome, Value};

    fn verdict(mode: &str, said: &str, is_calm: bool) -> Verdict {
        let answer = ChatResponse { degraded: Some(said.into()), ..ChatResponse::default() };
        let call = Call::Chat(Chat { model: "m".into(), ..Chat::default() });
        let outcome = Outcome::Ok(Value::Chat(answer));
        let op = Op { id: 1, node: 1, call, invoked_us: 5_000_000, ended_us: Some(5_000_010), outcome };
        let fault = Fault { nemesis: "isolate".into(), from_us: 1_000_000, to_us: Some(6_000_000), ..Fault::default() };
        let pool = Pool { name: "m".into(), mode: mode.into(), ..Pool::default() };
        let faults = if is_calm { Vec::new() } else { vec![fault] };
        check_pool(&RunHistory { ops: vec![op], faults, ..RunHistory::default() }, &pool).verdict
    }

    #[test]
    fn serving_in_the_wrong_mode_or_without_a_fault_is_detected() {
        assert_eq!(verdict("fail_open", "scheduling_fail_open", false), Verdict::Valid);
        assert_eq!(verdict("fail_open", "scheduling_fail_open", true), Verdict::Invalid);
        assert_eq!(verdict("fair_share", "scheduling_fail_open", false), Verdict::Invalid);
    }
}
