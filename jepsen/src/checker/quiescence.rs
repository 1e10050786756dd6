//! The quiescence checker, which verifies that no node has reserved capacity or queued requests after all clients have
//! stopped and all faults are repaired.

use super::{Checker, Finding, Verdict};
use crate::history::RunHistory;

pub(super) const CHECKER: Checker = Checker {
    name: "quiet",
    claim: "no node has reserved capacity or queued requests once the cluster is idle",
    check,
};

fn check(history: &RunHistory) -> Vec<Finding> {
    let mut problems = Vec::new();
    let mut responded = 0;
    for (_, state) in history.states.iter().filter(|(_, state)| state.is_final) {
        responded += 1;
        for line in &state.outstanding {
            problems.push(format!("node {}: {line}", state.node));
        }
    }
    if problems.is_empty() && responded < history.header.nodes {
        let summary = format!("{responded} of {} nodes responded after the run", history.header.nodes);
        return vec![Finding::new("quiet", Verdict::Unknown, summary)];
    }
    vec![Finding::from_problems("quiet", &problems, format!("{responded} nodes are idle"))]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Header, NodeState};

    #[test]
    fn a_leaked_permit_is_invalid_and_an_unresponsive_node_is_unknown() {
        let state = |outstanding: &[&str]| {
            let outstanding = outstanding.iter().map(|&line| line.to_owned()).collect();
            (0, NodeState { node: 1, is_final: true, outstanding, ..NodeState::default() })
        };
        let header = Header { nodes: 1, ..Header::default() };
        let verdict =
            |states| check(&RunHistory { header: header.clone(), states, ..RunHistory::default() })[0].verdict;
        assert_eq!(verdict(vec![state(&[])]), Verdict::Valid);
        assert_eq!(verdict(vec![state(&["tokligence_requests_in_flight 1"])]), Verdict::Invalid);
        assert_eq!(verdict(vec![]), Verdict::Unknown);
    }
}
