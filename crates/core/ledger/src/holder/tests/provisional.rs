//! Tests that a provisional admission is either given back in full or spent like any other.

use crate::entry::Op;
use crate::holder::{Decision, Request, Ticket};
use crate::model::{BucketLimit, PoolLimits, Rate, Scope, ScopeKind, Spend, TenantLimits};
use crate::rules::Rules;
use crate::schedules::test_cluster::{POOL, Rig, request, tenant_request, token_limits};
use crate::time::{LEASE_US, RENEW_US};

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
