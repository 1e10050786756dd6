//! What becomes of requests at a node without a majority: refused, served from its share, or all served.

use crate::holder::{Decision, LeaseHolder, WaitOutcome};
use crate::model::{BucketLimit, DegradedMode, PoolLimits, Rate, Spend};
use crate::policy::{Config, Discipline};
use crate::rules::Rules;
use crate::schedules::rig::{DEGRADED_AFTER_US, POOL, Rig, request, request_of, tokens};
use crate::time::{Boot, LEASE_US};

const LIMIT: BucketLimit = BucketLimit { rate: Rate { units: 1_000, per_us: 1_000_000 }, burst: 1_000 };

fn cut_off(mode: DegradedMode) -> Rig {
    let mut rig = Rig::new(2, Rules::ALL, tokens(LIMIT));
    rig.lead(1);
    rig.share_out(50);
    rig.set_mode(mode, 50);
    rig.run(2_000_000);
    rig.cut_off(0);
    rig
}

#[test]
fn a_mode_begins_once_the_lease_has_ended_and_requests_have_queued_for_a_while() {
    let mut rig = cut_off(DegradedMode::FailOpen);
    rig.spend(0, 1, 250);
    assert!(matches!(rig.admit(0, &request(400)), Decision::Wait(_)));
    rig.exchange(0);
    let begins = rig.holder(0).lease_until().max(rig.boot(0)).0 + DEGRADED_AFTER_US;
    rig.pass(begins - rig.boot(0).0);
    let now = rig.boot(0);
    assert!(!rig.holder(0).is_cut_off(now));
    assert!(rig.holder(0).serve(now).is_empty());
    rig.pass(1);
    let now = rig.boot(0);
    assert!(rig.holder(0).is_cut_off(now));
    let outcomes = rig.holder(0).serve(now);
    assert!(matches!(outcomes[..], [(_, WaitOutcome::Granted { .. })]), "{outcomes:?}");
    // From now on nothing queues, whatever the limit is.
    (0..50).for_each(|_| assert!(matches!(rig.admit(0, &request(400)), Decision::Go(_))));
    assert_eq!(rig.holder(0).served_without_lease().1, 51);
    // The leader is back, and so are the limits.
    rig.join(0);
    rig.run(LEASE_US);
    let now = rig.boot(0);
    assert!(!rig.holder(0).is_cut_off(now));
}

#[test]
fn in_fail_closed_waiting_is_hopeless_and_ends() {
    let mut rig = cut_off(DegradedMode::FailClosed);
    assert!(matches!(rig.admit(0, &request(400)), Decision::Wait(_)));
    rig.exchange(0);
    rig.pass(LEASE_US + DEGRADED_AFTER_US + 1);
    let now = rig.boot(0);
    assert!(rig.holder(0).is_hopeless(now, &request(1)));
    assert_eq!(rig.holder(0).give_up(now).len(), 1);
    assert!(rig.holder(0).give_up(now).is_empty());
}

#[test]
fn a_share_serves_the_most_urgent_first_and_what_is_too_large_for_it_is_hopeless() {
    let mut rig = cut_off(DegradedMode::FairShare);
    rig.pass(LEASE_US + DEGRADED_AFTER_US + 1);
    assert_eq!(rig.spend(0, 3, 100), 2, "the share holds a quarter of the burst");
    let wait = |rig: &mut Rig, priority| match rig.admit(0, &request_of(priority, 100, None, &[])) {
        Decision::Wait(id) => id,
        other => panic!("{other:?}"),
    };
    let (low, high) = (wait(&mut rig, 7), wait(&mut rig, 1));
    rig.exchange(0);
    rig.pass(LEASE_US + DEGRADED_AFTER_US + 1);
    let now = rig.boot(0);
    assert!(rig.holder(0).is_hopeless(now, &request(251)));
    assert!(!rig.holder(0).is_hopeless(now, &request(250)));
    let order: Vec<_> = rig.holder(0).serve(now).into_iter().map(|(id, _)| id).collect();
    assert_eq!(order[..1], [high]);
    assert!(!order.contains(&low) || order.len() == 3, "{order:?}");
}

#[test]
fn a_share_takes_back_what_was_not_used_and_counts_what_was_overrun() {
    let mut holder = LeaseHolder::new(Rules::ALL);
    let limits = PoolLimits { tokens: Some(LIMIT), requests: None, concurrent: Some(1), ..PoolLimits::default() };
    holder.set_pool(POOL, limits);
    holder.set_share(Boot(0), POOL, Some(limits), Boot(0));
    let full = Boot(2_000_000);
    let Decision::Go(ticket) = holder.admit(full, &request(1_000)) else { panic!("the share is full") };
    assert!(ticket.is_without_lease());
    assert!(matches!(holder.admit(full, &request(0)), Decision::Wait(_)), "its permit is in use");
    holder.settle(ticket, Spend::tokens(300));
    assert_eq!(holder.serve(full).len(), 1);
    let mut other = LeaseHolder::new(Rules::ALL);
    other.set_pool(POOL, limits);
    other.set_share(Boot(0), POOL, Some(limits), Boot(1_000_000));
    assert!(matches!(other.admit(Boot(999_999), &request(0)), Decision::Wait(_)), "an earlier life may yet use it");
}

#[test]
fn permits_of_a_share_that_shrinks_are_counted_down_before_that_is_written() {
    let mut holder = LeaseHolder::new(Rules::ALL);
    let with = |concurrent| PoolLimits { concurrent: Some(concurrent), ..PoolLimits::default() };
    holder.set_pool(POOL, with(4));
    holder.begin(Boot(0), 1, Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 });
    holder.set_share(Boot(0), POOL, Some(with(2)), Boot(0));
    let go = |holder: &mut LeaseHolder| match holder.admit(Boot(1), &request(1)) {
        Decision::Go(ticket) => ticket,
        other => panic!("{other:?}"),
    };
    let (first, _second) = (go(&mut holder), go(&mut holder));
    assert!(!holder.prepare_share(Boot(1), POOL, Some(with(1))));
    holder.settle(first, Spend::default());
    assert!(matches!(holder.admit(Boot(1), &request(1)), Decision::Wait(_)), "one is all there is now");
    assert!(holder.prepare_share(Boot(1), POOL, Some(with(1))));
}

#[test]
fn a_share_keeps_its_permits_while_requests_of_an_earlier_life_may_run() {
    let mut holder = LeaseHolder::new(Rules::ALL);
    let with = |concurrent| PoolLimits { concurrent: Some(concurrent), ..PoolLimits::default() };
    holder.set_pool(POOL, with(4));
    holder.set_share(Boot(0), POOL, Some(with(2)), Boot(1_000));
    assert!(!holder.prepare_share(Boot(999), POOL, Some(with(1))), "who knows how many of the two are in use");
    assert!(!holder.prepare_share(Boot(999), POOL, None));
    assert!(holder.prepare_share(Boot(999), POOL, Some(with(3))));
    assert!(holder.prepare_share(Boot(1_000), POOL, Some(with(1))));
}
