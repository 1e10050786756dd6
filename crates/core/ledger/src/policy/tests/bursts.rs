//! Tests that a caller's limits reject only the excess of a burst that must wait for a full pool.

use crate::holder::{Request, Ticket};
use crate::model::{PoolLimits, QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind, Spend, TenantLimits};
use crate::rules::Rules;
use crate::schedules::test_cluster::{Rig, request, tenant_request};

const NODES: usize = 2;

fn concurrency_limit(kind: ScopeKind, permits: u64) -> TenantLimits {
    TenantLimits { concurrent: Some(permits), ..TenantLimits::unlimited(Scope { kind, id: [7; 16] }, 1) }
}

fn token_quota(tokens: u64) -> TenantLimits {
    let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(tokens)));
    TenantLimits { quotas, ..TenantLimits::unlimited(Scope { kind: ScopeKind::Key, id: [7; 16] }, 1) }
}

fn limited_request(tokens: u64, limits: &[TenantLimits]) -> Request {
    tenant_request(5, tokens, None, limits)
}

/// Returns a cluster in which `running` holds the pool's only permit on node 0.
fn full_pool(running: &Request) -> (Rig, Ticket) {
    let mut rig = Rig::new(NODES, Rules::ALL, PoolLimits { concurrent: Some(1), ..PoolLimits::default() });
    let ticket = rig.admit_copies(0, 1, running).pop().expect("the pool is idle");
    (rig, ticket)
}

/// Lets the leader check the waiting requests, and then runs the queue until it is empty. Returns the number of
/// requests that were `(served, rejected)`.
fn drain(rig: &mut Rig, running: Ticket) -> (usize, usize) {
    rig.run(100_000);
    let rejected = rig.rejections().len();
    rig.holder(0).settle(running, Spend::tokens(1));
    let mut served = 0;
    for _ in 0..10 {
        rig.run(100_000);
        for node in 0..NODES {
            for ticket in rig.take_granted(node) {
                rig.holder(node).settle(ticket, Spend::tokens(1));
                served += 1;
            }
        }
    }
    (served, rejected)
}

#[test]
fn a_concurrency_limit_rejects_only_the_excess() {
    for (burst, expected) in [(2, (2, 0)), (3, (2, 1)), (30, (2, 28))] {
        let (mut rig, running) = full_pool(&request(1));
        for _ in 0..burst {
            rig.admit(0, &limited_request(1, &[concurrency_limit(ScopeKind::Key, 2)]));
        }
        assert_eq!(drain(&mut rig, running), expected, "a burst of {burst}");
    }
}

#[test]
fn requests_that_wait_for_a_permit_check_do_not_displace_earlier_requests() {
    let limited = limited_request(1, &[concurrency_limit(ScopeKind::Key, 3)]);
    let (mut rig, running) = full_pool(&limited);
    for _ in 0..3 {
        rig.admit(1, &limited);
    }
    rig.exchange(1);
    // Node 0 confirms the first check in the same log entry in which three more requests arrive.
    let confirmation = rig.next_message(0).expect("node 0 holds a permit");
    for _ in 0..3 {
        rig.admit(1, &limited);
    }
    let later = rig.next_message(1).expect("node 1 has new requests");
    rig.run_round(vec![confirmation, later]);
    assert_eq!(rig.rejections().len(), 1, "two requests of the first burst fit");
    assert_eq!(drain(&mut rig, running), (2, 4));
}

#[test]
fn requests_that_exceed_a_keys_limit_do_not_count_toward_its_team() {
    let team = concurrency_limit(ScopeKind::Team, 2);
    let (mut rig, running) = full_pool(&request(1));
    rig.admit(0, &limited_request(1, &[team]));
    for _ in 0..3 {
        rig.admit(0, &limited_request(1, &[concurrency_limit(ScopeKind::Key, 1), team]));
    }
    assert_eq!(drain(&mut rig, running), (2, 2));
}

#[test]
fn a_request_that_exceeds_a_quota_does_not_displace_one_that_fits() {
    let key = [token_quota(100)];
    let (mut rig, running) = full_pool(&limited_request(50, &key));
    rig.admit(0, &limited_request(10, &key));
    rig.admit(0, &limited_request(90, &key));
    assert_eq!(drain(&mut rig, running), (1, 1));
}
