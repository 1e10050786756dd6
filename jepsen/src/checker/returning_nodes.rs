//! After a recovery the old cluster is over: a node of it that comes back ends within 2 s of reaching the database or a node of the new
//! cluster. It reaches them before it answers anybody, and opens its port long before that: so what counts is its first answer. The machine's
//! stall comes on top.

use super::{Checker, Finding};
use crate::history::{Folded, Op, Outcome, Returned};

const ENDS_WITHIN_US: u64 = 2_000_000;

pub(super) const CHECKER: Checker = Checker {
    name: "returned",
    claim: "a node of a cluster that is over ends within 2 s + stall of its first answer",
    check,
};

fn check(history: &Folded) -> Vec<Finding> {
    if history.returned.is_empty() {
        return Vec::new();
    }
    let (mut problems, mut longest_us, mut answered, mut served) = (Vec::new(), 0, 0, 0);
    for returned in &history.returned {
        let answers: Vec<&Op> = history.ops.iter().filter(|op| is_answer(returned, op)).collect();
        let Some(first_us) = answers.iter().filter_map(|op| op.ended_us).min() else { continue };
        let took_us = returned.ended_us.saturating_sub(first_us);
        longest_us = longest_us.max(took_us);
        answered += 1;
        served += answers.iter().filter(|op| op.answer().is_some()).count();
        if took_us > ENDS_WITHIN_US + history.stall_us {
            problems.push(format!("node {} answered for {:.2} s", returned.node, took_us as f64 / 1e6));
        }
    }
    let (count, longest) = (history.returned.len(), longest_us as f64 / 1e6);
    let said = format!(
        "{count} came back and ended, {answered} of them after an answer, {longest:.2} s later at the most; {served} requests served"
    );
    vec![Finding::unless("returned", &problems, said)]
}

/// Whether the node answered this while it was back, be it with a refusal.
fn is_answer(returned: &Returned, op: &Op) -> bool {
    let is_reply = match &op.outcome {
        Outcome::Ok(_) => true,
        Outcome::Fail(why) => why != "not connected",
        Outcome::Unknown(_) => false,
    };
    let span = returned.reached_us..=returned.ended_us;
    op.node == returned.node && is_reply && op.ended_us.is_some_and(|at_us| span.contains(&at_us))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Verdict;
    use crate::history::{Call, Chat};

    #[test]
    fn a_node_of_the_old_cluster_that_goes_on_to_answer_is_found() {
        let verdict = |outcome: Outcome, ended_us| {
            let call = Call::Chat(Chat::default());
            let op = Op { id: 1, node: 1, call, invoked_us: 900_000, ended_us: Some(1_000_000), outcome };
            let returned = vec![Returned { node: 1, reached_us: 500_000, ended_us }];
            check(&Folded { ops: vec![op], returned, stall_us: 10_000, ..Folded::default() })[0].verdict
        };
        let refused = || Outcome::Fail("503 unavailable".into());
        assert_eq!(verdict(refused(), 3_010_000), Verdict::Valid);
        assert_eq!(verdict(refused(), 3_010_001), Verdict::Invalid);
        // It was still starting.
        assert_eq!(verdict(Outcome::Fail("not connected".into()), 9_000_000), Verdict::Valid);
        assert!(check(&Folded::default()).is_empty());
    }
}
