//! Tests of callers that have only quotas. Their requests are admitted in memory while plenty of quota remains, and the
//! quota is enforced exactly.

use crate::entry::Op;
use crate::holder::{Decision, Request, WaitOutcome};
use crate::model::{
    BucketLimit, PoolLimits, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, Spend, TenantLimits, Windows,
};
use crate::rules::Rules;
use crate::schedules::test_cluster::{Rig, tenant_request, token_limits};
use crate::time::Stamp;

const COST: u64 = 100;

fn limits(most: u64) -> TenantLimits {
    let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(most)));
    let scope = Scope { kind: ScopeKind::Key, id: [7; 16] };
    TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) }
}

fn nodes(count: usize) -> Rig {
    let plenty = |burst| BucketLimit { rate: Rate::per_sec(burst), burst };
    let limits =
        PoolLimits { requests: Some(plenty(10_000)), concurrent: Some(200), ..token_limits(plenty(1_000_000)) };
    Rig::new(count, Rules::ALL, limits)
}

/// Runs one request that uses its whole reservation. Returns whether it was admitted, and whether that happened in
/// memory.
fn ask(rig: &mut Rig, node: usize, request: &Request) -> (bool, bool) {
    rig.run(1_000);
    let (ticket, is_local) = match rig.admit(node, request) {
        Decision::Admit(ticket) => (Some(ticket), true),
        _ => {
            rig.exchange_all();
            (rig.take_granted(node).pop(), false)
        }
    };
    let is_admitted = ticket.is_some();
    ticket.into_iter().for_each(|ticket| rig.holder(node).settle(ticket, Spend::tokens(COST)));
    (is_admitted, is_local && is_admitted)
}

fn used(rig: &Rig, limits: &TenantLimits) -> (u64, u64) {
    let quota = rig.state.tenant_view(limits.scope, Stamp(0)).unwrap().quotas[0];
    (quota.used, quota.pending)
}

#[test]
fn a_caller_with_ample_quota_is_admitted_from_memory_and_adds_few_entries() {
    let mut rig = nodes(3);
    let limits = limits(100_000_000);
    let request = tenant_request(5, COST, None, &[limits]);
    (0..1_000).for_each(|item| assert!(ask(&mut rig, item % 3, &request).0));
    let entries = rig.log.len();
    let local = (0..9_000).filter(|item| ask(&mut rig, item % 3, &request).1).count();
    let entries = rig.log.len() - entries;
    assert!(local >= 8_900, "{local} of 9000 in memory");
    assert!(entries < 400, "{entries} entries in 9 s of three nodes");
    rig.run(10_000_000);
    assert_eq!((used(&rig, &limits), rig.state.total_outstanding()), ((10_000 * COST, 0), 0));
}

#[test]
fn a_new_caller_is_admitted_from_memory_after_a_few_requests() {
    let mut rig = nodes(3);
    let request = tenant_request(5, COST, None, &[limits(100_000_000)]);
    let local = (0..20).filter(|_| ask(&mut rig, 1, &request).1).count();
    assert!(local >= 12, "{local} of 20 in memory");
}

#[test]
fn a_quota_is_fully_used_and_rejects_only_after_nodes_return_their_slices() {
    let mut rig = nodes(3);
    let limits = limits(2_000 * COST);
    let request = tenant_request(5, COST, None, &[limits]);
    let mut admitted = 0;
    let mut local = 0;
    let mut refused = 0;
    for item in 0..3_000 {
        let (is_admitted, is_local) = ask(&mut rig, item % 3, &request);
        assert!(!is_admitted || refused == 0, "one was refused before, and yet there was more");
        admitted += u64::from(is_admitted);
        local += u64::from(is_local);
        refused += u64::from(!is_admitted);
    }
    assert_eq!((admitted, refused), (2_000, 1_000));
    assert!(local > 1_000, "{local} in memory");
    assert!(rig.rejections().values().all(|outcome| matches!(outcome, WaitOutcome::Rejected { .. })));
    assert_eq!(used(&rig, &limits), (2_000 * COST, 0));
}

#[test]
fn a_slice_from_the_previous_day_admits_nothing() {
    let mut rig = nodes(3);
    let limits = limits(100_000_000);
    let request = tenant_request(5, COST, None, &[limits]);
    (0..1_000).for_each(|_| assert!(ask(&mut rig, 0, &request).0));
    assert!(matches!(rig.admit(0, &request), Decision::Admit(_)));
    let tomorrow = Windows { day: 1, ..Windows::default() };
    rig.holder(0).set_windows(tomorrow, tomorrow);
    assert!(matches!(rig.admit(0, &request), Decision::Wait(_)));
}

#[test]
fn every_request_of_a_new_day_counts_toward_that_day() {
    let limits = limits(100_000_000);
    let request = tenant_request(5, COST, None, &[limits]);
    // The number of earlier requests decides whether a new slice arrives with the day's first grant, or later.
    for earlier in 0..30 {
        let mut rig = nodes(3);
        (0..earlier).for_each(|_| assert!(ask(&mut rig, 0, &request).0));
        rig.run(300_000);
        rig.propose(vec![Op::RollDay { day: 1 }]);
        let today = rig.state.windows();
        rig.holder(0).set_windows(today, today);
        let local = (0..20).filter(|_| ask(&mut rig, 0, &request).1).count();
        assert!(local >= 12, "{local} of 20 in memory after {earlier} earlier requests");
        rig.run(10_000_000);
        assert_eq!(used(&rig, &limits), (20 * COST, 0), "after {earlier} earlier requests");
    }
}

#[test]
fn newer_limits_apply_immediately() {
    let mut rig = nodes(3);
    let old = limits(100_000_000);
    let request = tenant_request(5, COST, None, &[old]);
    (0..1_000).for_each(|_| assert!(ask(&mut rig, 0, &request).0));
    let new = TenantLimits { version: 2, ..limits(1_000 * COST) };
    rig.propose(vec![Op::SetTenant { limits: new }]);
    assert_eq!(ask(&mut rig, 0, &tenant_request(5, COST, None, &[new])), (false, false));
}

#[test]
fn the_remaining_quota_is_exact_while_slices_are_granted_and_returned() {
    let mut rig = nodes(1);
    let most = 1_000 * COST;
    let limits = limits(most);
    let request = tenant_request(5, COST, None, &[limits]);
    for item in 1..=1_000 {
        rig.run(10_000);
        let ticket = match rig.admit(0, &request) {
            Decision::Admit(ticket) => ticket,
            _ => {
                rig.exchange_all();
                rig.take_granted(0).pop().unwrap()
            }
        };
        assert_eq!(ticket.remaining_quota().tokens, Some(most - item * COST));
        rig.holder(0).settle(ticket, Spend::tokens(COST));
    }
}

#[test]
fn the_remaining_quota_counts_a_request_that_waited_for_a_slice_in_flight() {
    let mut rig = nodes(1);
    let most = 1_000 * COST;
    let limits = limits(most);
    let request = tenant_request(5, COST, None, &[limits]);
    for item in 1..=500 {
        rig.advance_time(10_000);
        let contact = rig.next_message(0);
        let decision = rig.admit(0, &request);
        rig.run_round(contact.into_iter().collect());
        rig.exchange_all();
        let ticket = match decision {
            Decision::Admit(ticket) => ticket,
            _ => rig.take_granted(0).pop().unwrap(),
        };
        assert_eq!(ticket.remaining_quota().tokens, Some(most - item * COST));
        rig.holder(0).settle(ticket, Spend::tokens(COST));
    }
}

#[test]
fn all_busy_callers_get_slices_although_each_message_requests_few() {
    let mut rig = nodes(1);
    let callers = (0..100).map(|id| {
        let scope = Scope { kind: ScopeKind::Key, id: [id; 16] };
        tenant_request(5, COST, None, &[TenantLimits { scope, ..limits(100_000_000) }])
    });
    let callers: Vec<_> = callers.collect();
    for _ in 0..20 {
        callers.iter().for_each(|caller| assert!(ask(&mut rig, 0, caller).0));
    }
    assert!(callers.iter().all(|caller| ask(&mut rig, 0, caller).1));
}
