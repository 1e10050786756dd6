//! A deterministic simulator for the production lease holder, policy and ledger. Only the clocks, network and disk are
//! simulated.
//!
//! The simulator contains no admission logic. The seed determines every delay, message loss, duplicate, crash, pause,
//! partition and leader change in a run. `make sim SEEDS=n` runs more seeds. Each seed that has ever failed has a
//! regression test below.

mod arrivals;
mod chance;
mod faults;
mod hours;
mod node;
mod operators;
mod probes;
mod provider;
mod world;

use super::model::DegradedMode;
use super::rules::Rules;
use faults::Faults;
use world::{Membership, Report, Setup, World};

fn run(setup: Setup) -> Report {
    World::new(setup).run()
}

fn seeds() -> u64 {
    std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(4)
}

fn first_seed() -> u64 {
    std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1)
}

fn check_seeds(nodes: usize, faults: Faults) {
    for seed in first_seed()..first_seed() + seeds() {
        let report = run(Setup { nodes, faults, ..Setup::new(seed) });
        report.assert_sound();
    }
}

#[test]
fn one_node_with_crashes_and_pauses_keeps_every_limit() {
    check_seeds(1, Faults::all());
}

#[test]
fn three_nodes_under_all_faults_keep_every_limit() {
    check_seeds(3, Faults::all());
}

#[test]
fn five_nodes_under_all_faults_keep_every_limit() {
    check_seeds(5, Faults::all());
}

#[test]
fn without_faults_saturated_capacity_is_used_and_priorities_hold() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, saturated: true, ..Setup::new(seed) });
            report.assert_sound();
            report.assert_used(90);
            report.assert_no_inversion_beyond_us(120_000);
        }
    }
}

#[test]
fn allowed_traffic_is_served_with_a_live_majority_and_soon_after_every_fault() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(useful(nodes, seed, Rules::ALL));
            report.assert_sound();
            report.assert_useful();
        }
    }
}

#[test]
fn requests_larger_than_the_burst_are_served_and_the_rate_holds_over_time() {
    for nodes in [1, 3, 5] {
        // These runs are long, so they use a third of the seeds.
        for seed in first_seed()..first_seed() + seeds().div_ceil(3) {
            let setup = Setup { nodes, saturated: true, large: true, busy_us: 60_000_000, ..Setup::new(seed) };
            run(Setup { faults: Faults::all(), ..setup }).assert_sound();
            let report = run(setup);
            report.assert_sound();
            // The run may end just as a waiting request has accumulated a full bucket.
            report.assert_used(90);
        }
    }
}

#[test]
fn a_full_bucket_admits_one_minute_of_a_callers_rate_and_no_more() {
    let mut served_largest = false;
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, faults: Faults::all(), rare_callers: true, ..Setup::new(seed) });
            report.assert_sound();
            served_largest |= report.served_largest_allowed();
        }
    }
    assert!(served_largest, "no request of the largest allowed size was served");
}

#[test]
fn random_runs_admit_oversized_first_requests_when_their_size_is_not_capped() {
    let with = |seed| Setup { rules: Rules::without('u'), rare_callers: true, ..Setup::new(seed) };
    assert!((1..=40).any(|seed| !run(with(seed)).is_sound()));
}

#[test]
fn limits_stop_refilling_after_a_restart_when_timestamps_do_not_advance() {
    for nodes in [1, 3, 5] {
        assert!((1..=8).any(|seed| !run(useful(nodes, seed, Rules::without('s'))).is_useful()), "{nodes} nodes");
    }
}

fn useful(nodes: usize, seed: u64, rules: Rules) -> Setup {
    let election_faults = Faults { elections: true, ..Faults::default() };
    Setup {
        nodes,
        rules,
        faults: election_faults,
        saturated: true,
        useful: true,
        busy_us: 65_000_000,
        ..Setup::new(seed)
    }
}

#[test]
fn with_ample_capacity_nodes_admit_from_memory_despite_stalls_and_bursty_load() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, faults: Faults::stalls(), plenty: true, ..Setup::new(seed) });
            report.assert_sound();
            report.assert_local(95);
        }
    }
}

#[test]
fn a_tenants_budget_is_never_exceeded_and_never_under_counted() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let faults = Faults::all();
            run(Setup { nodes, faults, tenants: true, ..Setup::new(seed) }).assert_sound();
        }
    }
}

#[test]
fn a_session_never_spends_more_than_its_budget_over_all_nodes() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, faults: Faults::all(), tenants: true, sessions: true, ..Setup::new(seed) });
            report.assert_sound();
        }
    }
    run(Setup { tenants: true, sessions: true, ..Setup::new(1) }).assert_session_used();
}

#[test]
fn random_runs_break_a_sessions_budget_when_running_or_lost_calls_do_not_count() {
    for letter in ['m', 'n'] {
        let rules = Rules::without(letter);
        let with = |seed| Setup { faults: Faults::all(), rules, tenants: true, sessions: true, ..Setup::new(seed) };
        assert!((1..=40).any(|seed| !run(with(seed)).is_sound()), "without rule ({letter})");
    }
}

#[test]
fn a_sliced_quota_is_never_exceeded_and_is_charged_exactly() {
    let mut from_slices = 0;
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let crashes = seed % 2 == 0;
            let faults = Faults { crashes, ..Faults::all() };
            let report = run(Setup { nodes, faults, plenty: true, tenants: true, ..Setup::new(seed) });
            report.assert_sound();
            if !crashes {
                report.assert_charged_exactly();
            }
            from_slices += report.served_from_quota_slices();
        }
    }
    assert!(from_slices > 100 * seeds(), "{from_slices} requests from slices");
}

#[test]
fn a_tenants_sliced_rates_and_permits_hold_across_all_nodes() {
    let mut from_slices = 0;
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let faults = Faults::all();
            let rates = true;
            let report = run(Setup { nodes, faults, plenty: true, tenants: true, rates, ..Setup::new(seed) });
            report.assert_sound();
            from_slices += report.served_from_quota_slices();
        }
    }
    assert!(from_slices > 30 * seeds(), "{from_slices} requests from slices");
}

#[test]
fn long_lived_slices_keep_every_limit_under_all_faults() {
    for nodes in [1, 3] {
        let mut allowed = 0;
        let mut served = 0;
        let mut from_long_slices = 0;
        for seed in many_caller_seeds() {
            let crashes = seed % 2 == 0;
            let report = run(Setup { faults: Faults { crashes, ..Faults::all() }, ..many_callers(nodes, seed) });
            report.assert_sound();
            let callers = &report.callers;
            assert_eq!(callers.rejected_far_from_limits, 0, "{report:?}");
            assert!(crashes || callers.overcharged == 0, "{report:?}");
            allowed += callers.allowed;
            served += callers.allowed_and_served;
            from_long_slices += callers.from_long_slices.iter().sum::<u64>();
        }
        // A crash loses the node's waiting requests, and some clients stop waiting during a fault.
        assert!(served * 4 > allowed * 3, "{nodes} nodes: {served} of {allowed} allowed requests were served");
        assert!(from_long_slices * 50 > served, "{nodes} nodes: {from_long_slices} of {served} from long-lived slices");
    }
}

#[test]
fn long_lived_slices_serve_allowed_requests_until_a_shared_budget_is_spent() {
    for nodes in [1, 3] {
        for seed in many_caller_seeds() {
            let report = run(many_callers(nodes, seed));
            report.assert_sound();
            let callers = &report.callers;
            let [outside_team, in_team] = callers.from_long_slices;
            assert!(outside_team > 400 && in_team > 50, "few long-lived slices were used: {report:?}");
            assert!(callers.allowed_and_served * 100 >= callers.allowed * 99, "{report:?}");
            assert_eq!([callers.rejected_far_from_limits, callers.rejected_within_budget], [0, 0], "{report:?}");
            assert!(callers.rejected_for_budget > 0 && callers.rejected_for_rate > 0, "{report:?}");
            // An ordinary request costs up to 1,200 nano-USD.
            assert!(callers.unspent_team_budget < 1_200, "{report:?}");
            assert_eq!(callers.overcharged, 0, "{report:?}");
        }
    }
}

fn many_callers(nodes: usize, seed: u64) -> Setup {
    Setup { nodes, plenty: true, many_callers: true, ..Setup::new(seed) }
}

/// Returns a sixth of the seeds, because a run with many callers takes longer than other runs.
fn many_caller_seeds() -> std::ops::Range<u64> {
    first_seed()..first_seed() + seeds().div_ceil(6)
}

#[test]
fn parents_limits_hold_under_all_faults_while_subteams_compete_and_a_team_moves() {
    let mut exercised = [0; 5];
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds().div_ceil(2) {
            let crashes = seed % 2 == 0;
            let report = run(Setup { faults: Faults { crashes, ..Faults::all() }, ..parent_teams(nodes, seed) });
            report.assert_sound();
            let parents = &report.parents;
            assert_eq!(parents.rejected_far_from_limits, 0, "{report:?}");
            assert!(crashes || parents.overcharged == 0, "{report:?}");
            exercised[0] += parents.served_of_moving_team[0];
            exercised[1] += parents.served_of_moving_team[1];
            exercised[2] += parents.rejected_for_rate.iter().sum::<u64>();
            exercised[3] += parents.rejected_for_budget.iter().sum::<u64>();
            exercised[4] += report.served_from_quota_slices();
        }
    }
    assert!(!exercised.contains(&0), "served in each parent, rate limited, over budget, from slices: {exercised:?}");
}

#[test]
fn subteams_are_served_until_their_parents_budgets_are_spent() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds().div_ceil(4) {
            let report = run(parent_teams(nodes, seed));
            report.assert_sound();
            let parents = &report.parents;
            assert!(parents.spent_percent.iter().all(|&percent| percent >= 99), "{report:?}");
            for counts in [parents.served_of_moving_team, parents.rejected_for_rate, parents.rejected_for_budget] {
                assert!(!counts.contains(&0), "{report:?}");
            }
            assert_eq!([parents.rejected_far_from_limits, parents.overcharged], [0, 0], "{report:?}");
        }
    }
}

#[test]
fn a_run_breaks_a_parents_limits_when_nodes_ignore_a_move() {
    assert!(!run(Setup { ignores_moves: true, ..parent_teams(3, 1) }).is_sound());
}

fn parent_teams(nodes: usize, seed: u64) -> Setup {
    Setup { nodes, plenty: true, parent_teams: true, ..Setup::new(seed) }
}

#[test]
fn shares_and_the_common_part_never_add_up_to_more_than_the_limit() {
    let mut from_shares = 0;
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let faults = Faults::all();
            let mode = DegradedMode::FairShare;
            let report = run(Setup { nodes, faults, mode, ..Setup::new(seed) });
            report.assert_sound();
            from_shares += report.served_from_shares();
        }
    }
    assert!(from_shares > 0, "no share was ever used");
}

#[test]
fn a_circuit_has_at_most_one_probe_in_flight_under_any_fault() {
    let mut probes = 0;
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, faults: Faults::all(), circuits: true, ..Setup::new(seed) });
            report.assert_sound();
            probes += report.probes;
        }
    }
    // In a run with few requests, the circuit breaker may never open.
    assert!(probes > seeds(), "{probes} probes in all");
}

#[test]
fn drained_and_fenced_nodes_break_no_limit_and_leave_nothing_outstanding() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            let mode = if seed % 2 == 0 { DegradedMode::FairShare } else { DegradedMode::FailClosed };
            run(Setup { nodes, faults: Faults::all(), mode, operators: true, ..Setup::new(seed) }).assert_sound();
        }
    }
}

/// Runs a cluster through `membership`, with and without faults, and then across several midnights.
fn check_days(nodes: usize, membership: Membership) {
    for seed in first_seed()..first_seed() + seeds() {
        let faults = if seed % 3 == 0 { Faults::default() } else { Faults::all() };
        let report = run(Setup { nodes, faults, membership: Some(membership), ..Setup::new(seed) });
        report.assert_sound();
        assert_eq!(report.voter_changes + 1, membership.voters.len(), "{report:?}");
    }
}

#[test]
fn days_end_on_time_after_every_node_is_replaced() {
    let voters: &[&[usize]] =
        &[&[0, 1, 2], &[0, 1, 2, 3], &[1, 2, 3], &[1, 2, 3, 4], &[2, 3, 4], &[2, 3, 4, 5], &[3, 4, 5]];
    check_days(6, Membership { voters, wrong_clocks: &[4] });
}

#[test]
fn days_end_on_time_after_a_cluster_is_recovered_on_one_node() {
    check_days(3, Membership { voters: &[&[0, 1, 2], &[1]], wrong_clocks: &[2] });
}

#[test]
fn days_end_on_time_after_a_cluster_shrinks_to_two_nodes() {
    let voters: &[&[usize]] = &[&[0, 1, 2, 3, 4], &[1, 2, 3, 4], &[2, 3, 4], &[3, 4]];
    check_days(5, Membership { voters, wrong_clocks: &[3] });
}

#[test]
fn the_clocks_of_learners_do_not_end_a_day() {
    check_days(3, Membership { voters: &[&[0]], wrong_clocks: &[1, 2] });
}

#[test]
fn scheduled_limits_follow_the_majoritys_clocks_under_any_fault() {
    for nodes in [1, 3, 5] {
        let mut edges = 0;
        for seed in first_seed()..first_seed() + seeds() {
            let report = run(Setup { nodes, faults: Faults::all(), hours: true, ..Setup::new(seed) });
            report.assert_sound();
            edges += report.edges;
        }
        // A run has eight half days, but some transitions occur while there is no leader.
        assert!(edges > 4 * seeds(), "{nodes} nodes: {edges} edges in all");
    }
}

#[test]
fn a_stale_vote_does_not_start_a_scheduled_change_early() {
    // With this seed, a vote for one day is still stored when two clocks reach the next day.
    let report = run(Setup { nodes: 5, faults: Faults::all(), hours: true, ..Setup::new(191) });
    report.assert_sound();
    assert!(report.edges >= 6, "{} edges", report.edges);
}

#[test]
fn random_runs_change_limits_early_when_one_clock_is_enough() {
    let rules = Rules::without('p');
    let with = |seed| Setup { faults: Faults::all(), rules, hours: true, ..Setup::new(seed) };
    assert!((1..=40).any(|seed| !run(with(seed)).is_sound()));
}

#[test]
fn provider_limits_hold_across_all_nodes_and_cooldowns_are_respected() {
    for nodes in [1, 3, 5] {
        for seed in first_seed()..first_seed() + seeds() {
            run(Setup { nodes, faults: Faults::all(), provider: true, ..Setup::new(seed) }).assert_sound();
        }
    }
}

#[test]
fn random_runs_exceed_provider_limits_when_a_provider_rule_is_off() {
    for letter in ['q', 'r'] {
        let rules = Rules::without(letter);
        let with = |seed| Setup { faults: Faults::all(), rules, provider: true, saturated: true, ..Setup::new(seed) };
        assert!((1..=40).any(|seed| !run(with(seed)).is_sound()), "without rule ({letter})");
    }
}

#[test]
fn random_runs_have_two_probes_in_flight_when_the_rule_is_off() {
    let broken = |seed| {
        let faults = Faults::all();
        let rules = Rules::without('k');
        !run(Setup { faults, rules, circuits: true, ..Setup::new(seed) }).is_sound()
    };
    assert!((1..=40).any(broken));
}

#[test]
fn a_run_replays_from_its_seed() {
    let once = run(Setup { nodes: 3, faults: Faults::all(), ..Setup::new(7) });
    let again = run(Setup { nodes: 3, faults: Faults::all(), ..Setup::new(7) });
    assert_eq!(once, again);
}

#[test]
fn random_runs_break_the_limit_when_refill_uses_the_leaders_own_clock() {
    assert!(some_seed_breaks(Rules::without('e')));
}

#[test]
fn random_runs_break_the_limit_when_allocated_shares_are_not_deducted() {
    let faults = Faults::all();
    let with = |seed| Setup { faults, rules: Rules::without('h'), mode: DegradedMode::FairShare, ..Setup::new(seed) };
    assert!((1..=40).any(|seed| !run(with(seed)).is_sound()));
}

#[test]
fn seed_26_a_lagging_leader_is_followed_by_one_whose_clock_does_not_lag() {
    run(Setup { nodes: 3, faults: Faults::all(), ..Setup::new(26) }).assert_sound();
}

#[test]
fn seed_145_a_response_to_a_dead_process_is_ignored_by_its_successor() {
    run(Setup { nodes: 3, faults: Faults::all(), ..Setup::new(145) }).assert_sound();
}

#[test]
fn seed_2817_a_permit_that_the_ledger_considers_free_is_not_reused() {
    run(Setup { faults: Faults::all(), ..Setup::new(2_817) }).assert_sound();
}

#[test]
fn seed_145_a_share_keeps_its_permits_while_requests_of_an_earlier_boot_run() {
    for nodes in [1, 3, 5] {
        run(Setup { nodes, faults: Faults::all(), mode: DegradedMode::FairShare, ..Setup::new(145) }).assert_sound();
    }
}

fn some_seed_breaks(rules: Rules) -> bool {
    (1..=40).any(|seed| !run(Setup { nodes: 3, faults: Faults::all(), rules, ..Setup::new(seed) }).is_sound())
}
