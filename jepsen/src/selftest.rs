//! The self-test, which runs gateways with deliberate defects (sabotages).
//!
//! The checker for the broken guarantee must detect each defect. The same build without a defect must pass. For a
//! defect that no run of real processes can expose, the self-test names the test that covers it.

/// The method by which the self-test expects a sabotage (a deliberate defect in the gateway) to be detected.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Detection {
    /// The defect is detected by running the harness with the settings in this variant. The checker that `checker`
    /// names must report a violation.
    Run {
        nodes: u64,
        time_s: u64,
        seed: u64,
        workload: &'static str,
        nemesis: &'static str,
        /// The prefix of the name of the checker that must report the violation. An empty prefix matches any checker.
        checker: &'static str,
    },
    /// No harness run can expose the defect. The value is the name of the test in the `ledger` crate that detects the
    /// defect instead.
    Test(&'static str),
}

/// A deliberate defect that the test build of the gateway can enable by name. The self-test uses it to prove that the
/// checkers detect real bugs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sabotage {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) detection: Detection,
}

/// The sabotage (deliberate defect) name that enables no defect. The self-test uses it to confirm that a correct
/// gateway passes.
pub(crate) const NO_SABOTAGE: &str = "nothing";

const fn run(
    nodes: u64,
    time_s: u64,
    (workload, nemesis): (&'static str, &'static str),
    checker: &'static str,
) -> Detection {
    Detection::Run { nodes, time_s, seed: 6, workload, nemesis, checker }
}

/// All deliberate defects that the self-test covers. Self-test runs give each node's boot clock a different offset, as
/// separate machines would have.
pub(crate) const SABOTAGES: [Sabotage; 16] = [
    Sabotage {
        name: NO_SABOTAGE,
        description: "no defect",
        detection: run(3, 60, ("burst,capacity,register", "isolate-leader,transfer,power-loss"), ""),
    },
    Sabotage {
        name: "rule-a",
        description: "leased units do not occupy the bucket",
        detection: run(3, 80, ("burst", "none"), "curve"),
    },
    Sabotage {
        name: "rule-b",
        description: "a holder does not check whether its lease has expired",
        detection: Detection::Test("schedules::with_rule_b_off_a_cut_off_holder_admits_past_its_lease"),
    },
    Sabotage {
        name: "rule-c",
        description: "a lease starts at the reply instead of the request",
        detection: Detection::Test("schedules::with_rule_c_off_a_late_reply_extends_a_lease_beyond_its_grant"),
    },
    Sabotage {
        name: "rule-d",
        description: "units of an expired lease return to the bucket",
        detection: Detection::Test("schedules::with_rule_d_off_units_that_a_lost_holder_has_spent_are_spent_again"),
    },
    Sabotage {
        name: "rule-e",
        description: "the bucket refills by the leader's own clock",
        detection: run(3, 40, ("burst", "transfer"), "curve"),
    },
    Sabotage {
        name: "rule-f",
        description: "a refund is not capped at the bucket's earlier headroom",
        detection: run(3, 40, ("burst", "none"), "curve refunds"),
    },
    Sabotage {
        name: "rule-g",
        description: "the clock is not read again before the request is written",
        detection: Detection::Test("schedules::with_rule_g_off_a_stopped_process_writes_after_its_lease"),
    },
    Sabotage {
        name: "rule-k",
        description: "a second probe is granted while one is in flight",
        detection: run(3, 60, ("circuit", "none"), "probes"),
    },
    Sabotage {
        name: "rule-u",
        description: "a full bucket admits a request of any size",
        detection: run(3, 15, ("oversized", "none"), "curve"),
    },
    Sabotage {
        name: "skip-sync",
        description: "writes are acknowledged without sync_data",
        detection: run(1, 40, ("register,capacity", "power-loss"), ""),
    },
    Sabotage {
        name: "leak-on-cancel",
        description: "a client that disconnects leaks its permit",
        detection: run(1, 20, ("capacity", "none"), "quiet"),
    },
    Sabotage {
        name: "repeat-rows",
        description: "usage records are stored twice",
        detection: run(1, 15, ("capacity", "none"), "usage"),
    },
    Sabotage {
        name: "stale-read",
        description: "admin reads use the node's possibly stale copy",
        detection: run(3, 60, ("register,capacity", "isolate-leader"), "register"),
    },
    Sabotage {
        name: "clock-from-zero",
        description: "each new leader's timestamps start again from 0",
        detection: run(3, 40, ("contended", "restart-leader"), "useful"),
    },
    Sabotage {
        name: crate::db::NO_PRIORITY,
        description: "the queue is first come, first served",
        detection: run(3, 30, ("priority", "kill,isolate"), "order"),
    },
];

/// Checks the result of a self-test run, and returns `(is_expected, description)`. `invalid` lists the names of the
/// checkers that reported a safety violation or a missed timing bound. A run with a defect passes if one of these names
/// starts with `checker`. The run without a defect passes if `invalid` is empty.
pub(crate) fn evaluate(sabotage: &Sabotage, checker: &str, invalid: &[String]) -> (bool, String) {
    let named = invalid.iter().find(|name| name.starts_with(checker));
    let is_expected = match sabotage.name {
        NO_SABOTAGE => invalid.is_empty(),
        _ => named.is_some(),
    };
    let description = match (named, invalid) {
        (Some(name), _) => format!("found by {name}"),
        (None, []) => "nothing found".to_owned(),
        (None, others) => format!("found only by other checkers: {}", others.join(", ")),
    };
    (is_expected, description)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sabotage_is_caught_by_its_checker_and_the_real_build_passes() {
        let of = |name: &str| SABOTAGES.iter().find(|sabotage| sabotage.name == name).unwrap();
        let found = ["curve waves tokens".to_owned()];
        assert!(evaluate(of("rule-a"), "curve", &found).0);
        assert!(!evaluate(of("rule-f"), "curve refunds", &found).0);
        assert!(!evaluate(of("rule-a"), "curve", &[]).0);
        assert!(evaluate(of(NO_SABOTAGE), "", &[]).0);
        assert!(!evaluate(of(NO_SABOTAGE), "", &found).0);
    }
}
