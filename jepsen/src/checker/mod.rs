//! The checkers. Each checker verifies one guarantee from the history alone and reports its measurements.

mod arrival_curve;
mod availability;
mod concurrency_usage;
mod coverage;
mod degraded;
mod digest;
mod inversion;
mod limit_usage;
mod linearizability;
mod order;
mod parent_teams;
mod permits;
mod probes;
mod quiescence;
mod quota;
mod quota_linearizability;
mod register;
mod returning_nodes;
mod revocation;
mod serving;
mod starvation;
mod usage;
mod utilization;

pub(crate) use limit_usage::Kind;
pub(crate) use utilization::{Phase, WindowUtilization, measure_windows as shares_served};

use crate::history::RunHistory;
use serde::Serialize;

/// The result of a check. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    /// The run contained nothing to which this check applies.
    Skipped,
    /// The guarantee was met.
    Valid,
    /// A latency or throughput bound was missed, which a busy test machine can cause. A run has this verdict only if no
    /// check is `Unknown` or `Invalid`.
    TimingMiss,
    /// The result could not be determined.
    Unknown,
    /// A safety property was violated. Every failed check has this verdict unless its checker is in [`TIMING_CHECKERS`].
    Invalid,
}

impl Verdict {
    /// Returns the process exit code for a run with this verdict.
    pub(crate) fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::Invalid => 1,
            Self::Unknown | Self::Skipped => 2,
            Self::TimingMiss => 3,
        }
    }
}

/// The result of one checker for one thing that it checks, such as a pool or a limit.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Finding {
    /// The checker's name, followed by the name of the pool or limit that it checked, if any, e.g. `order POOL`.
    pub(crate) checker: String,
    /// The result of the check.
    pub(crate) verdict: Verdict,
    /// A one-sentence description of the result, including the measured values.
    pub(crate) said: String,
}

impl Finding {
    fn new(checker: impl Into<String>, verdict: Verdict, message: impl Into<String>) -> Self {
        Self { checker: checker.into(), verdict, said: message.into() }
    }

    /// Returns an `Invalid` finding that lists the first five `problems`. If there are no problems, returns a `Valid`
    /// finding with the message `otherwise`.
    fn from_problems(checker: impl Into<String>, problems: &[String], otherwise: impl Into<String>) -> Self {
        match problems {
            [] => Self::new(checker, Verdict::Valid, otherwise),
            problems => {
                let shown = problems.iter().take(5).cloned().collect::<Vec<_>>().join("; ");
                Self::new(checker, Verdict::Invalid, format!("{} problems: {shown}", problems.len()))
            }
        }
    }
}

/// A guarantee and the function that verifies it.
pub(crate) struct Checker {
    /// The name of the checker.
    pub(crate) name: &'static str,
    /// The guarantee that the checker verifies.
    pub(crate) claim: &'static str,
    /// The function that checks a history.
    check: fn(&RunHistory) -> Vec<Finding>,
}

/// The kind of property that a checker verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Property {
    /// A safety property, which must never be violated, however slow the test machine is.
    Safety,
    /// A bound on latency or throughput.
    Timing,
}

/// The names of the checkers that verify latency or throughput bounds. All other checkers verify safety properties. The
/// `curve` and `revocation` checkers also have deadlines, but they count as safety checkers because a missed deadline
/// lets through requests that should be rejected.
const TIMING_CHECKERS: [&str; 2] = [inversion::CHECKER.name, utilization::CHECKER.name];

impl Checker {
    /// Returns the kind of property that this checker verifies.
    pub(crate) fn property(&self) -> Property {
        if TIMING_CHECKERS.contains(&self.name) { Property::Timing } else { Property::Safety }
    }

    /// Runs this checker on a history. If it is a timing checker, its `Invalid` findings are downgraded to
    /// `TimingMiss`.
    fn run(&self, history: &RunHistory) -> Vec<Finding> {
        let classify = |finding: Finding| match (finding.verdict, self.property()) {
            (Verdict::Invalid, Property::Timing) => Finding { verdict: Verdict::TimingMiss, ..finding },
            _ => finding,
        };
        (self.check)(history).into_iter().map(classify).collect()
    }
}

/// All checkers. To add a checker, create a file in this folder and add a row to this table.
pub(crate) const CHECKERS: [Checker; 20] = [
    arrival_curve::CHECKER,
    permits::CHECKER,
    usage::CHECKER,
    quota::CHECKER,
    parent_teams::CHECKER,
    quota_linearizability::CHECKER,
    inversion::CHECKER,
    order::CHECKER,
    starvation::CHECKER,
    probes::CHECKER,
    degraded::CHECKER,
    register::CHECKER,
    revocation::CHECKER,
    digest::CHECKER,
    returning_nodes::CHECKER,
    quiescence::CHECKER,
    serving::CHECKER,
    utilization::CHECKER,
    availability::CHECKER,
    coverage::CHECKER,
];

/// The names of the checkers that run separately on each cluster of a run. All other checkers run once on the whole
/// run.
///
/// A run has several clusters if a majority of the nodes is permanently lost. Recovery then creates a new cluster, and
/// nodes of the old cluster may come back.
const PER_CLUSTER_CHECKERS: [&str; 8] = [
    arrival_curve::CHECKER.name,
    permits::CHECKER.name,
    quota_linearizability::CHECKER.name,
    probes::CHECKER.name,
    degraded::CHECKER.name,
    register::CHECKER.name,
    revocation::CHECKER.name,
    digest::CHECKER.name,
];

/// Runs every checker on a history.
pub(crate) fn check_all(history: &RunHistory) -> Vec<Finding> {
    if let Some((error, ended)) = &history.restart_failure {
        // The data that the checkers need can be collected only when every node is running.
        let verdict = if *ended { Verdict::Invalid } else { Verdict::Unknown };
        return vec![Finding::new("mend", verdict, error.lines().next().unwrap_or_default())];
    }
    let is_of_cluster =
        |checker: &&Checker| !history.recoveries.is_empty() && PER_CLUSTER_CHECKERS.contains(&checker.name);
    let (of_cluster, of_run): (Vec<&Checker>, Vec<&Checker>) = CHECKERS.iter().partition(is_of_cluster);
    let mut findings = if of_cluster.is_empty() { Vec::new() } else { check_each_cluster(history, &of_cluster) };
    findings.extend(of_run.iter().flat_map(|checker| checker.run(history)));
    findings
}

/// Runs `checkers` separately on each cluster of a run in which recovery replaced the cluster. Returns the worst
/// finding for each check, and prefers the final cluster's finding if the verdicts are equal.
fn check_each_cluster(history: &RunHistory, checkers: &[&Checker]) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    for (place, cluster) in history.clusters().iter().enumerate().rev() {
        for finding in checkers.iter().flat_map(|checker| checker.run(cluster)) {
            match findings.iter_mut().find(|known| known.checker == finding.checker) {
                Some(known) if known.verdict < finding.verdict => {
                    let message = format!("{} (in cluster {} of the run)", finding.said, place + 1);
                    *known = Finding { said: message, ..finding };
                }
                Some(_) => {}
                None => findings.push(finding),
            }
        }
    }
    findings
}

/// Returns the worst verdict among the findings, or `Unknown` if no check applied to the run.
pub(crate) fn verdict(findings: &[Finding]) -> Verdict {
    match findings.iter().map(|finding| finding.verdict).max() {
        None | Some(Verdict::Skipped) => Verdict::Unknown,
        Some(verdict) => verdict,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Arrival, Call, Chat, Header, Op, Outcome, Pool, Recovery};

    #[test]
    fn the_worst_finding_is_the_verdict_and_checking_nothing_is_not_a_pass() {
        let finding = |verdict| Finding::new("c", verdict, "");
        assert_eq!(verdict(&[finding(Verdict::Valid), finding(Verdict::Skipped)]), Verdict::Valid);
        assert_eq!(verdict(&[finding(Verdict::Valid), finding(Verdict::Unknown)]), Verdict::Unknown);
        assert_eq!(verdict(&[finding(Verdict::Invalid), finding(Verdict::Unknown)]), Verdict::Invalid);
        assert_eq!(verdict(&[finding(Verdict::Skipped)]), Verdict::Unknown);
        assert_eq!(verdict(&[]), Verdict::Unknown);
    }

    #[test]
    fn only_inversion_and_useful_can_fail_with_the_exit_code_of_a_timing_miss() {
        let exit_code = |name| {
            let check = |_: &RunHistory| vec![Finding::from_problems("c", &["a problem".to_owned()], "")];
            verdict(&Checker { name, claim: "", check }.run(&RunHistory::default())).exit_code()
        };
        for name in CHECKERS.iter().map(|checker| checker.name).chain(["a new checker"]) {
            assert_eq!(exit_code(name), if ["inversion", "useful"].contains(&name) { 3 } else { 1 }, "{name}");
        }
    }

    #[test]
    fn a_timing_miss_hides_neither_a_safety_violation_nor_an_unknown_verdict() {
        let with = |other| verdict(&[Verdict::TimingMiss, other].map(|verdict| Finding::new("c", verdict, "")));
        assert_eq!(with(Verdict::Valid).exit_code(), 3);
        assert_eq!(with(Verdict::Unknown).exit_code(), 2);
        assert_eq!(with(Verdict::Invalid).exit_code(), 1);
    }

    /// Returns the verdict for a bucket of 50 tokens, given the node and second of each 50-token arrival. Node 1 is
    /// lost, node 3 recovers alone at 20 s, and node 1 rejoins as a new member at 30 s.
    fn recovery_verdict(arrivals: &[(u64, u64)]) -> Verdict {
        const S: u64 = 1_000_000;
        let pool = Pool { name: "m".into(), tokens_per_sec: 1, burst_tokens: 50, ..Pool::default() };
        let op = |(id, &(node, at_s)): (usize, &(u64, u64))| Op {
            id: id as u64,
            node,
            call: Call::Chat(Chat { model: "m".into(), max_tokens: 50 - crate::db::PROMPT_TOKENS, ..Chat::default() }),
            invoked_us: at_s * S,
            ended_us: Some(at_s * S + 1),
            outcome: Outcome::Unknown("timeout".into()),
        };
        let ops: Vec<Op> = arrivals.iter().enumerate().map(op).collect();
        let arrival = |op: &Op| {
            let prompt_tokens = Some(0);
            let completion_tokens = Some(50);
            let arrival =
                Arrival { op: Some(op.id), model: "m".into(), prompt_tokens, completion_tokens, ..Arrival::default() };
            (op.invoked_us, arrival)
        };
        let arrivals = ops.iter().map(arrival).collect();
        let recoveries = vec![Recovery { at_us: 20 * S, replicated_until_us: 15 * S, lost: [(1, 30 * S)].into() }];
        let header = Header { pools: vec![pool], ..Header::default() };
        let history = RunHistory { header, ops, arrivals, recoveries, ..RunHistory::default() };
        let findings = check_all(&history);
        findings.iter().find(|finding| finding.checker == "curve m tokens").unwrap().verdict
    }

    #[test]
    fn after_a_recovery_limits_hold_in_each_cluster() {
        // The survivor may have missed the lost node's last actions, and the old cluster may spend its remaining tokens
        // again.
        assert_eq!(recovery_verdict(&[(1, 16), (3, 21)]), Verdict::Valid);
        assert_eq!(recovery_verdict(&[(3, 21), (1, 22)]), Verdict::Valid);
        // The survivor has everything that was acknowledged long before the loss.
        assert_eq!(recovery_verdict(&[(1, 14), (3, 21)]), Verdict::Invalid);
        // Both the old and the new cluster account for their own usage.
        assert_eq!(recovery_verdict(&[(1, 16), (1, 22)]), Verdict::Invalid);
        assert_eq!(recovery_verdict(&[(3, 21), (1, 31)]), Verdict::Invalid);
    }
}
