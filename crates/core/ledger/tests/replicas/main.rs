//! A simulator that compares the production ledger with other routing strategies, using the same engines and
//! conversations.
//!
//! `make sim-replicas` prints the result tables. `TRACES` sets the number of traces to run, each with its own seed.

#![expect(clippy::unwrap_used, reason = "a test that cannot continue fails")]

#[path = "../../../../../tests/sim/chance.rs"]
mod chance;
mod engine;
mod group;
mod run;
mod scenes;
mod trace;

use engine::Size;
use run::{Figures, Router, SECOND_US, Setup, run};
use std::io::Write;

/// An engine that runs out of slots long before it runs out of memory.
const FEW_SLOTS: Size = Size { slots: 32, kv_tokens: 600_000, says_slots: true };

/// An engine that runs out of memory first, and does not report its slot count.
const LITTLE_MEMORY: Size = Size { slots: 256, kv_tokens: 200_000, says_slots: false };

fn setups(size: Size, users: usize) -> impl Iterator<Item = Setup> {
    let seeds = std::env::var("TRACES").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(1);
    (1..=seeds).map(move |seed| Setup {
        seed,
        size,
        users,
        output_times: 1,
        lasts_us: 330 * SECOND_US,
        kill_us: None,
        loss_per_mille: 0,
        team: None,
    })
}

fn ms(sorted_us: &[u64], percent: usize) -> u64 {
    sorted_us[(sorted_us.len() - 1) * percent / 100] / 1_000
}

/// Runs the given routers and the ledger, and prints a line of results for each.
fn side_by_side(what: &str, setup: Setup, others: &[Router]) -> (Figures, Vec<Figures>) {
    let mut table = format!(
        "\n{what}, seed {}\nrouter       first token p50/p99 ms  urgent p50/p99 ms  hits (choice, best) tokens/s  uneven  own queue  KV used  preempted\n",
        setup.seed
    );
    let mut all = Vec::new();
    for &router in others.iter().chain(&[Router::Ledger]) {
        let one = run(setup, router);
        table += &format!(
            "{:12} {:>13} {:>8} {:>10} {:>7} {:>5.1} ({:.1}, {:.1}) {:>9.0} {:>6.1}% {:>10.2} {:>7.1}%  {} of {}\n",
            format!("{router:?}"),
            ms(&one.first_us, 50),
            ms(&one.first_us, 99),
            ms(&one.urgent_us, 50),
            ms(&one.urgent_us, 99),
            one.hits * 100.0,
            one.best_choice_hits * 100.0,
            one.best_hits * 100.0,
            one.tokens_per_sec,
            one.uneven * 100.0,
            one.own_queue,
            one.kv_used * 100.0,
            one.preempted,
            one.requests,
        );
        all.push(one);
    }
    std::io::stderr().write_all(table.as_bytes()).unwrap();
    (all.pop().unwrap(), all)
}

const OTHERS: [Router; 4] = [Router::RoundRobin, Router::Hash, Router::LeastBusy, Router::TargetFirst];

fn most_tokens(all: &[Figures]) -> f64 {
    all.iter().map(|one| one.tokens_per_sec).fold(0.0, f64::max)
}

#[test]
#[ignore = "long"]
fn replica_balance_and_cache_hits_are_within_a_tenth_of_ideal() {
    // With few users, it takes longer to run enough conversations for the load to even out.
    let few = setups(FEW_SLOTS, 16).map(|setup| Setup { lasts_us: 900 * SECOND_US, ..setup });
    for setup in few.chain(setups(FEW_SLOTS, 170)) {
        let (ours, _) = side_by_side(&format!("{} users, 32 slots", setup.users), setup, &OTHERS);
        assert!(ours.uneven <= 0.1 && ours.hits >= ours.best_hits * 0.9, "{} {}", ours.uneven, ours.hits);
    }
}

#[test]
#[ignore = "long"]
fn at_full_load_urgent_requests_are_next_and_no_tokens_are_lost() {
    for setup in setups(FEW_SLOTS, 320) {
        let (ours, others) = side_by_side("320 users, 32 slots", setup, &OTHERS);
        assert!(ours.tokens_per_sec >= most_tokens(&others) * 0.98);
        assert!(ours.uneven <= 0.1 && ours.hits >= ours.best_hits * 0.9);
        assert!(ours.own_queue < 1.0 && ours.most_at_once == 32, "{} {}", ours.own_queue, ours.most_at_once);
        // The last of the other routers also has priorities, but it loads the replicas unevenly, which delays all other
        // requests.
        let (target_first, without_priorities) = others.split_last().unwrap();
        assert!(without_priorities.iter().all(|other| ms(&ours.urgent_us, 99) * 10 < ms(&other.urgent_us, 99)));
        assert!(ms(&ours.first_us, 99) * 2 < ms(&target_first.first_us, 99));
    }
}

#[test]
fn unreported_engine_slots_are_learned_from_the_queue() {
    for setup in setups(Size { slots: 48, says_slots: false, ..FEW_SLOTS }, 400) {
        let (ours, others) = side_by_side("400 users, 48 slots that nobody names", setup, &[Router::Hash]);
        assert!(ours.tokens_per_sec >= most_tokens(&others) * 0.98 && ours.own_queue < 4.0);
    }
}

#[test]
#[ignore = "long"]
fn low_memory_loses_no_tokens_and_still_finds_cached_prefixes() {
    for setup in [160, 190, 320].into_iter().flat_map(|users| setups(LITTLE_MEMORY, users)) {
        let (ours, others) = side_by_side(&format!("{} users, little memory", setup.users), setup, &OTHERS);
        assert!(ours.tokens_per_sec >= most_tokens(&others) * 0.98 && ours.own_queue < 1.0);
        assert!(ours.uneven <= 0.1 && ours.hits >= ours.best_choice_hits * 0.9, "{} {}", ours.uneven, ours.hits);
    }
}

#[test]
fn a_kill_at_90_percent_memory_preempts_at_most_one_request_in_a_thousand() {
    for setup in setups(LITTLE_MEMORY, 320) {
        let (ours, _) = side_by_side(
            "320 users, little memory, the leader killed",
            Setup { kill_us: Some(150 * SECOND_US), ..setup },
            &[],
        );
        assert!(ours.kv_used >= 0.9 && ours.preempted * 1_000 <= ours.requests && ours.requests > 5_000);
    }
}

#[test]
#[ignore = "long"]
fn long_reasoning_responses_are_rarely_preempted() {
    for setup in setups(Size { kv_tokens: 400_000, ..LITTLE_MEMORY }, 320) {
        // Responses are so few and so varied that it takes an hour for the random variation in throughput to fall below
        // 1%.
        let setup = Setup { output_times: 6, lasts_us: 3_600 * SECOND_US, ..setup };
        let (ours, others) = side_by_side(
            "320 users, little memory, answers six times as long",
            setup,
            &[Router::Hash, Router::LeastBusy],
        );
        // The other routers fill all memory, at the cost of preempting one request in six.
        assert!(ours.kv_used >= 0.9 && ours.tokens_per_sec >= most_tokens(&others) * 0.98);
        assert!(ours.preempted * 1_000 <= ours.requests && ours.uneven <= 0.1);
    }
}

#[test]
fn no_engine_exceeds_its_slots_despite_lost_or_duplicated_messages() {
    for setup in setups(FEW_SLOTS, 320) {
        let setup = Setup { kill_us: Some(50 * SECOND_US), loss_per_mille: 50, lasts_us: 100 * SECOND_US, ..setup };
        let ours = run(setup, Router::Ledger);
        assert!(ours.most_at_once == 32 && ours.requests > 1_500, "{} {}", ours.most_at_once, ours.requests);
    }
}

#[test]
#[ignore = "long"]
fn an_idle_teams_share_is_lent_and_reclaimed_when_it_becomes_active() {
    for setup in setups(FEW_SLOTS, 320) {
        let setup = Setup { lasts_us: 120 * SECOND_US, ..setup };
        let with_team =
            |users, wakes_us| run(Setup { users: 320 + users, team: Some((users, wakes_us)), ..setup }, Router::Ledger);
        assert!(with_team(1, 1_000 * SECOND_US).tokens_per_sec >= run(setup, Router::Ledger).tokens_per_sec * 0.98);

        // The team uses the lowest priority, at which no other user would be served.
        let one = with_team(1, 60 * SECOND_US);
        let longest_ms = one.team_us.iter().max().unwrap() / 1_000;
        assert!(longest_ms < 600 && ms(&one.first_us, 50) > 1_500, "{longest_ms} ms");
        let part = with_team(300, 60 * SECOND_US).team_part;
        assert!((0.47..=0.53).contains(&part), "{part}");
    }
}
