//! Tests that a provisional admission is either given back in full or spent like any other.

use crate::entry::{Op, ProviderReport};
use crate::holder::{Decision, LeaseHolder, Request, Ticket};
use crate::model::{BucketLimit, PoolLimits, Rate, Scope, ScopeKind, Spend, TenantLimits};
use crate::rules::Rules;
use crate::schedules::test_cluster::{POOL, Rig, request, tenant_request, token_limits};
use crate::time::{BootTime, LEASE_US, RENEW_US};

const BURST: u64 = 100;
/// Refills too slowly to replace lost tokens during a test.
const LIMIT: BucketLimit = BucketLimit { rate: Rate { units: 1, per_us: 1_000_000 }, burst: BURST };

fn rig() -> Rig {
    let mut rig = Rig::new(2, Rules::ALL, token_limits(LIMIT));
    rig.propose(vec![Op::Finalize { level: crate::LEVEL }]);
    rig.make_leader(1);
    rig
}

fn provisional_ticket(rig: &mut Rig, request: &Request) -> Ticket {
    let now = rig.boot_time(0);
    if let Decision::Admit(ticket) = rig.holder(0).admit_provisionally(now, request) {
        return ticket;
    }
    rig.exchange_all();
    rig.take_granted(0).pop().expect("the leader grants the request")
}

/// Returns the tokens that the ledger counts as spent, net of refunds.
fn spent(rig: &Rig) -> u128 {
    rig.state.pools[&POOL].tokens.as_ref().unwrap().books.spent
}

#[test]
fn a_released_grant_costs_neither_the_pool_nor_the_caller_anything() {
    let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
    let limits = TenantLimits { tokens: Some(LIMIT), ..TenantLimits::unlimited(scope, 1) };
    let whole_burst = tenant_request(5, BURST, None, &[limits]);
    let mut rig = rig();
    for _ in 0..3 {
        let ticket = provisional_ticket(&mut rig, &whole_burst);
        rig.run(2 * RENEW_US);
        rig.holder(0).release(ticket);
    }
    assert_eq!(rig.admit_copies(0, 1, &whole_burst).len(), 1);
    assert_eq!(rig.spend(1, 1, 5), 0, "the last request has spent the burst");
}

#[test]
fn units_that_are_released_return_to_the_slice() {
    let mut rig = rig();
    rig.take_slice(0, BURST);
    rig.run(RENEW_US / 2);
    let before = spent(&rig);
    let ticket = provisional_ticket(&mut rig, &request(BURST / 2));
    rig.exchange_all();
    rig.holder(0).release(ticket);
    assert!(matches!(rig.admit(0, &request(BURST / 2)), Decision::Admit(_)));
    assert_eq!(spent(&rig), before);
    rig.run(2 * RENEW_US);
    assert_eq!(spent(&rig), before + u128::from(BURST / 2));
}

#[test]
fn units_that_are_released_go_to_a_waiting_request() {
    let mut rig = rig();
    rig.take_slice(0, BURST);
    let ticket = provisional_ticket(&mut rig, &request(BURST / 2));
    assert_eq!(rig.spend(1, 1, BURST * 3 / 4), 0);
    rig.run(2 * RENEW_US);
    assert!(rig.take_granted(1).is_empty(), "the provisional ticket still holds its units");
    rig.holder(0).release(ticket);
    rig.exchange_all();
    assert_eq!(rig.take_granted(1).len(), 1);
}

#[test]
fn a_ticket_can_be_sent_and_is_counted_only_after_it_is_confirmed() {
    for has_slice in [false, true] {
        let mut rig = rig();
        if has_slice {
            rig.take_slice(0, BURST);
            rig.run(RENEW_US / 2);
        }
        let before = spent(&rig);
        let mut ticket = provisional_ticket(&mut rig, &request(10));
        let now = rig.boot_time(0);
        assert!(!rig.holder(0).can_send(now, &ticket));
        rig.holder(0).confirm(&mut ticket);
        let ticket = rig.send(0, ticket, 10).unwrap();
        assert_eq!(u128::from(ticket.tokens_spent()), before + 10);
        rig.holder(0).settle(ticket, Spend::tokens(10));
        rig.run(2 * RENEW_US);
        assert_eq!(spent(&rig), before + 10);
    }
}

#[test]
fn a_ticket_from_an_ended_lease_cannot_be_confirmed() {
    for has_slice in [false, true] {
        let mut rig = rig();
        if has_slice {
            rig.take_slice(0, BURST);
        }
        let mut ticket = provisional_ticket(&mut rig, &request(10));
        rig.disconnect(0);
        rig.run(2 * LEASE_US);
        rig.reconnect(0);
        rig.run(LEASE_US);
        assert_ne!(rig.holder(0).lease_id().epoch, ticket.epoch());
        let before = spent(&rig);
        rig.holder(0).confirm(&mut ticket);
        assert!(ticket.is_provisional());
        rig.holder(0).release(ticket);
        assert_eq!(rig.spend(0, 1, 10), 1);
        rig.run(2 * RENEW_US);
        assert_eq!(spent(&rig), before + 10);
    }
}

#[test]
fn a_grant_that_outlives_its_lease_returns_its_permit() {
    let mut rig = rig();
    rig.set_pool(PoolLimits { concurrent: Some(1), ..token_limits(LIMIT) });
    let ticket = provisional_ticket(&mut rig, &request(10));
    rig.disconnect(0);
    rig.run(2 * LEASE_US);
    rig.reconnect(0);
    rig.run(LEASE_US);
    rig.holder(0).release(ticket);
    rig.run(LEASE_US);
    assert_eq!(rig.admit_all(1, 2, 10).len(), 1);
}

#[test]
fn the_total_for_the_journal_leaves_out_other_provisional_tickets() {
    for has_slice in [false, true] {
        let mut rig = rig();
        if has_slice {
            rig.take_slice(0, BURST);
            rig.run(RENEW_US / 2);
        }
        let before = spent(&rig);
        let tickets = [10, 20].map(|tokens| provisional_ticket(&mut rig, &request(tokens)));
        assert_eq!(tickets.map(|ticket| u128::from(ticket.tokens_spent())), [before + 10, before + 20]);
    }
}

#[test]
fn a_burst_size_of_one_admits_traffic_just_below_the_rate() {
    let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
    let requests = Some(BucketLimit { rate: Rate::per_sec(1), burst: 1 });
    let paced = tenant_request(5, 1, None, &[TenantLimits { requests, ..TenantLimits::unlimited(scope, 1) }]);
    let mut rig = rig();
    for _ in 0..10 {
        let mut ticket = provisional_ticket(&mut rig, &paced);
        rig.holder(0).confirm(&mut ticket);
        rig.run(1_010_000);
        rig.holder(0).settle(ticket, Spend::tokens(1));
    }
    assert_eq!(rig.admit_copies(0, 2, &paced).len(), 1);
}

#[test]
fn a_probe_that_is_never_sent_is_replaced_by_one_other_request() {
    let mut rig = rig();
    let report = ProviderReport { rest_us: Some(1_000_000), ..ProviderReport::default() };
    rig.propose(vec![Op::HearProvider { pool: "pool".into(), request_us_max: 1_000_000, report }]);
    rig.sync_pools();
    rig.run(1_100_000);
    let probe = provisional_ticket(&mut rig, &request(1));
    assert!(rig.admit_all(1, 3, 1).is_empty());
    rig.run(300_000);
    rig.holder(0).release(probe);
    rig.run(900_000);
    assert_eq!(rig.take_granted(1).len(), 1);
    rig.run(200_000);
    assert_eq!(rig.take_granted(1).len(), 2);
}

/// A time at which a share that started empty is full.
const SHARE_FULL: BootTime = BootTime(200_000_000);

fn share_owner() -> LeaseHolder {
    let mut holder = LeaseHolder::new(Rules::ALL);
    holder.set_pool(POOL, token_limits(LIMIT));
    holder.set_share(BootTime(0), POOL, Some(token_limits(LIMIT)), BootTime(0));
    holder
}

fn take_whole_share(holder: &mut LeaseHolder, now: BootTime) -> Ticket {
    match holder.admit_provisionally(now, &request(BURST)) {
        Decision::Admit(ticket) => ticket,
        other => panic!("the share is not full: {other:?}"),
    }
}

#[test]
fn units_that_are_released_return_to_the_share() {
    let mut holder = share_owner();
    let expired = take_whole_share(&mut holder, SHARE_FULL);
    holder.release(expired);
    let mut ticket = take_whole_share(&mut holder, SHARE_FULL);
    assert!(!holder.can_send(SHARE_FULL, &ticket));
    holder.confirm(&mut ticket);
    assert!(holder.can_send(SHARE_FULL, &ticket));
    assert!(matches!(holder.admit(SHARE_FULL, &request(1)), Decision::Wait(_)));
}

#[test]
fn a_ticket_of_a_replaced_share_releases_no_units_of_the_new_share() {
    let mut holder = share_owner();
    let old = take_whole_share(&mut holder, SHARE_FULL);
    for limits in [None, Some(token_limits(LIMIT))] {
        holder.set_share(SHARE_FULL, POOL, limits, BootTime(0));
    }
    let later = BootTime(2 * SHARE_FULL.0);
    let _new = take_whole_share(&mut holder, later);
    holder.release(old);
    assert!(matches!(holder.admit(later, &request(1)), Decision::Wait(_)));
}
