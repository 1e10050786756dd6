//! Scenarios with individual requests against the production ledger, using stub engines that report only what each
//! scenario needs.

use crate::group::{Group, REQUEST_US_MAX};
use crate::run::TEAM;
use ledger::entry::{
    EngineMetrics, Guarantee, Op, Outcome, Prefix, ReplicaChange, ReplicaCheck, ReplicaId, ReplicaNeed,
};
use ledger::holder::Ticket;
use ledger::model::{NodeId, PoolId, Scope, Spend};
use ledger::time::Stamp;

const TWO_SLOTS: EngineMetrics =
    EngineMetrics { slots: Some(2), kv_tokens: Some(100_000), running: None, waiting: 0, kv_used: None };

fn check(group: &mut Group, replica: u32, reading: EngineMetrics) {
    let replica = ReplicaId(replica);
    let began = Stamp(group.now_us);
    let ended = group.set().rows[&replica].ended;
    group.change(ReplicaChange::Checked(ReplicaCheck { replica, found: Ok(reading), began, ended }));
}

fn ready(replicas: u32, reading: EngineMetrics) -> Group {
    let mut group = Group::new(1);
    group.find(replicas as usize);
    (1..=replicas).for_each(|replica| check(&mut group, replica, reading));
    group
}

fn need(hash: u64, tokens: u64) -> ReplicaNeed {
    ReplicaNeed {
        prompt_tokens: tokens,
        prefixes: vec![Prefix { hash, tokens }],
        continues: true,
        ..ReplicaNeed::default()
    }
}

/// Runs for `ms` milliseconds, and returns the grants made in that time.
fn wait(group: &mut Group, ms: u64) -> Vec<(usize, Ticket)> {
    (0..ms).flat_map(|_| group.tick()).collect()
}

fn served(group: &mut Group, node: usize, need: ReplicaNeed) -> Ticket {
    group.ask(node, 0, 5, need);
    wait(group, 20).pop().unwrap().1
}

fn places(granted: &[(usize, Ticket)]) -> Vec<(usize, u32)> {
    granted.iter().map(|(user, ticket)| (*user, ticket.replica().unwrap().0)).collect()
}

#[test]
fn the_ledger_never_places_a_request_on_a_full_replica() {
    let mut group = ready(1, TWO_SLOTS);
    group.find(2);
    let who = group.state.lease_id(NodeId(0)).unwrap();
    let mut place = |seq, replica, tokens| {
        let spend = Spend::tokens(1);
        let need = need(seq, tokens).into();
        let op = Op::Place { who, seq, pool: PoolId(0), spend, tenants: [].into(), replica: ReplicaId(replica), need };
        match group.apply(vec![op]).outcomes.remove(0) {
            Outcome::Reserved(hold) => hold.replica.map(|replica| replica.0),
            _ => None,
        }
    };
    assert_eq!(place(1, 2, 10), None, "it has passed no check");
    assert_eq!(place(2, 1, 60_000), Some(1));
    assert_eq!(place(2, 2, 60_000), Some(1), "a repeat stays where it is");
    assert_eq!(place(3, 1, 40_001), None, "its memory");
    assert_eq!(place(4, 1, 40_000), Some(1));
    assert_eq!(place(5, 1, 0), None, "its slots");
}

#[test]
fn a_short_wait_for_a_warm_cache_is_worth_it_and_a_long_one_is_not() {
    for (took_ms, tokens, waits) in [(400, 40_000, true), (400, 400, false), (30_000, 40_000, false)] {
        let mut group = ready(2, EngineMetrics { slots: Some(1), ..TWO_SLOTS });
        let first = served(&mut group, 0, need(7, tokens));
        wait(&mut group, took_ms);
        group.settle(0, first, Spend::tokens(1));
        wait(&mut group, 20);
        let running = served(&mut group, 0, need(7, tokens));
        assert_eq!(running.replica(), Some(ReplicaId(1)));

        group.ask(1, 1, 5, need(7, tokens));
        let at_once = places(&wait(&mut group, 100));
        group.settle(0, running, Spend::tokens(1));
        let expected = if waits { (vec![], vec![(1, 1)]) } else { (vec![(1, 2)], vec![]) };
        assert_eq!((at_once, places(&wait(&mut group, 20))), expected, "{took_ms} ms, {tokens} tokens");
    }
}

#[test]
fn a_departing_replica_finishes_its_requests_and_gets_no_new_ones() {
    let mut group = ready(1, TWO_SLOTS);
    let running = served(&mut group, 0, need(1, 10));
    group.find(0);
    check(&mut group, 1, TWO_SLOTS);
    group.ask(1, 1, 5, need(1, 10));
    assert!(wait(&mut group, 200).is_empty() && group.set().rows.len() == 1);
    group.settle(0, running, Spend::tokens(1));
    assert!(wait(&mut group, 200).is_empty() && group.set().rows.is_empty());
    group.find(1);
    check(&mut group, 2, TWO_SLOTS);
    assert_eq!(places(&wait(&mut group, 100)), [(1, 2)]);
}

#[test]
fn a_dead_nodes_placements_are_freed_by_engine_report_restart_or_timeout() {
    let full = || {
        let mut group = ready(1, EngineMetrics { slots: Some(1), ..TWO_SLOTS });
        served(&mut group, 0, need(1, 10));
        group.kill_leader(0);
        group.ask(1, 1, 5, need(2, 10));
        assert!(wait(&mut group, 5_000).is_empty());
        group
    };
    let mut group = full();
    check(&mut group, 1, EngineMetrics { slots: Some(1), running: Some(0), ..TWO_SLOTS });
    assert_eq!(wait(&mut group, 100).len(), 1);

    let mut group = full();
    group.start(0, 2);
    assert_eq!(wait(&mut group, 100).len(), 1);

    let mut group = full();
    for (ms, granted) in [(0, 0), (REQUEST_US_MAX / 1_000, 1)] {
        wait(&mut group, ms);
        check(&mut group, 1, EngineMetrics { slots: Some(1), ..TWO_SLOTS });
        assert_eq!(wait(&mut group, 100).len(), granted, "an engine that counts nothing, after {ms} ms");
    }
}

#[test]
fn requests_from_other_clients_consume_capacity() {
    let mut group = ready(1, EngineMetrics { running: Some(2), ..TWO_SLOTS });
    (1..=2).for_each(|user| group.ask(1, user, 5, need(2, 10)));
    assert_eq!(wait(&mut group, 200).len(), 1, "one, since its figures may be old");
    check(&mut group, 1, EngineMetrics { running: Some(2), ..TWO_SLOTS });
    assert!(wait(&mut group, 200).is_empty());
    check(&mut group, 1, EngineMetrics { running: Some(1), ..TWO_SLOTS });
    assert_eq!(wait(&mut group, 200).len(), 1);
}

#[test]
fn a_booking_is_accepted_only_if_it_can_be_kept() {
    let mut group = ready(1, TWO_SLOTS);
    let mut book = |team: u8, percent, from_quarter, until_quarter| {
        let team = Scope { id: [team; 16], ..TEAM };
        group.change(ReplicaChange::Guarantee(Guarantee { team, percent, from_quarter, until_quarter }))
    };
    assert_eq!(book(1, 50, 0, u64::MAX), Outcome::Done);
    assert_eq!(book(2, 40, 200, 220), Outcome::Done);
    assert_eq!(book(3, 11, 190, 201), Outcome::Short, "its last quarter is taken");
    assert_eq!(book(3, 50, 190, 200), Outcome::Done);
    assert_eq!(book(1, 51, 0, u64::MAX), Outcome::Short, "a share cannot grow into what is booked");
    assert_eq!(book(3, 10, 90, 100), Outcome::Nothing, "it is over");
    assert_eq!(book(2, 0, 200, 0), Outcome::Done);
    assert_eq!(book(4, 50, 200, 300), Outcome::Done);
}

#[test]
fn a_booking_has_priority_only_during_its_period() {
    for (quarter, first) in [(101, 1), (102, 2), (104, 1)] {
        let mut group = ready(1, EngineMetrics { slots: Some(1), ..TWO_SLOTS });
        group.change(ReplicaChange::Guarantee(Guarantee {
            team: TEAM,
            percent: 50,
            from_quarter: 102,
            until_quarter: 104,
        }));
        group.apply(vec![Op::RollQuarter { quarter }]);
        let running = served(&mut group, 0, need(1, 10));
        group.ask(1, 1, 0, need(2, 10));
        group.ask(2, 2, 9, ReplicaNeed { team: Some(TEAM), ..need(3, 10) });
        wait(&mut group, 20);
        group.settle(0, running, Spend::tokens(1));
        assert_eq!(places(&wait(&mut group, 20)), [(first, 1)], "in quarter {quarter}");
    }
}

#[test]
fn desired_replicas_cover_running_queued_and_booked_demand() {
    let needed = |group: &Group, waiting, quarter| group.set().desired_replicas(waiting, Stamp(group.now_us), quarter);
    let mut group = Group::new(1);
    group.find(0);
    assert_eq!([0, 500].map(|waiting| needed(&group, waiting, 100)), [0, 1], "nobody knows yet what one takes");
    group.change(ReplicaChange::Guarantee(Guarantee {
        team: TEAM,
        percent: 50,
        from_quarter: 102,
        until_quarter: 104,
    }));
    assert_eq!([100, 101, 103, 104].map(|quarter| needed(&group, 0, quarter)), [0, 1, 1, 0]);

    for (took_ms, wanted) in [(10_000, 6), (480, 3)] {
        let mut group = ready(1, EngineMetrics { slots: Some(10), ..TWO_SLOTS });
        let first = served(&mut group, 0, need(1, 10));
        wait(&mut group, took_ms);
        group.settle(0, first, Spend::tokens(1));
        let _running: Vec<Ticket> = (0..8).map(|_| served(&mut group, 0, need(1, 10))).collect();
        assert_eq!([0, 40].map(|waiting| needed(&group, waiting, 100)), [1, wanted], "requests of {took_ms} ms");
    }
}
