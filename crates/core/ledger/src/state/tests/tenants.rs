//! Tests of tenant limits when rows are removed and created again. Usage that a row no longer records must not be
//! refunded.

use crate::entry::{Entry, LogPos, Op, Outcome, Report, ReservationEnd};
use crate::model::{
    BucketLimit, NodeId, PoolId, PoolLimits, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, Spend,
    TenantLimits,
};
use crate::rules::Rules;
use crate::state::State;
use crate::time::Stamp;
use std::sync::Arc;

struct Ledger {
    state: State,
    index: u64,
}

fn tenant(version: u64, tokens: Option<BucketLimit>) -> TenantLimits {
    let scope = Scope { kind: ScopeKind::Key, id: [7; 16] };
    TenantLimits { tokens, ..TenantLimits::unlimited(scope, version) }
}

impl Ledger {
    fn new() -> Self {
        let mut ledger = Self { state: State::new(Rules::ALL), index: 0 };
        let limits = PoolLimits { concurrent: Some(100), ..PoolLimits::default() };
        ledger.apply(0, Op::SetPool { name: "pool".into(), limits, request_us_max: 1 });
        ledger.apply(0, Op::NodeUp { node: NodeId(1), boot_id: "a".into(), life: 1 });
        ledger
    }

    fn apply(&mut self, at_us: u64, op: Op) -> Outcome {
        self.index += 1;
        let at = LogPos { term: 1, index: self.index };
        let mut applied = self.state.apply(at, &Entry { proposer_term: 1, stamp: Stamp(at_us), ops: vec![op] });
        assert_eq!(self.state.invariant_violation(), None);
        applied.outcomes.remove(0)
    }

    fn reserve(&mut self, at_us: u64, seq: u64, tokens: u64, limits: TenantLimits) -> bool {
        let who = self.state.lease_id(NodeId(1)).unwrap();
        let op = Op::Reserve { who, seq, pool: PoolId(0), spend: Spend::tokens(tokens), tenants: Arc::from([limits]) };
        matches!(self.apply(at_us, op), Outcome::Reserved(_))
    }

    fn end(&mut self, at_us: u64, seq: u64, used: Option<u64>) {
        let who = self.state.lease_id(NodeId(1)).unwrap();
        let report = Report {
            ends: vec![ReservationEnd { seq, used: used.map(Spend::tokens), requests: 0, forfeited_tokens: 0 }],
            ..Report::default()
        };
        assert_eq!(self.apply(at_us, Op::Contact { who, report }), Outcome::Done);
    }
}

const LIMIT: BucketLimit = BucketLimit { rate: Rate { units: 100, per_us: 1_000_000 }, burst: 100 };

#[test]
fn a_refund_from_before_a_row_was_evicted_does_not_count_in_its_successor() {
    let mut ledger = Ledger::new();
    let limits = tenant(1, Some(LIMIT));
    assert!(ledger.reserve(0, 1, 100, limits));
    ledger.apply(2_000_000, Op::Checkpoint);
    assert!(ledger.reserve(2_000_000, 2, 100, limits));
    ledger.end(2_000_000, 1, Some(0));
    assert!(!ledger.reserve(2_000_000, 3, 100, limits), "200 tokens at once under a burst of 100");
}

#[test]
fn a_refund_from_before_a_limit_was_removed_does_not_count_once_it_is_restored() {
    let mut ledger = Ledger::new();
    assert!(ledger.reserve(0, 1, 100, tenant(1, Some(LIMIT))));
    assert!(ledger.reserve(0, 2, 500, tenant(2, None)));
    assert!(ledger.reserve(0, 3, 100, tenant(3, Some(LIMIT))));
    ledger.end(0, 1, Some(0));
    assert!(!ledger.reserve(0, 4, 100, tenant(3, Some(LIMIT))), "the limit is new, and 100 are spent of it");
}

#[test]
fn unused_units_of_a_request_are_refunded_to_its_tenant() {
    let mut ledger = Ledger::new();
    let limits = tenant(1, Some(LIMIT));
    // In every round, the tenant is idle, and a single request reserves most of its burst but uses almost nothing.
    for round in 0..5 {
        let at_us = round * 10_000;
        assert!(ledger.reserve(at_us, round * 2 + 1, 90, limits), "round {round}");
        ledger.end(at_us + 5_000, round * 2 + 1, Some(1));
    }
}

#[test]
fn a_threshold_binds_only_the_reservations_and_slices_that_carry_it() {
    use crate::model::CallerAmounts;
    for soft in [false, true] {
        let mut ledger = Ledger::new();
        let budget = QuotaWindow::Month.budget();
        let quotas = Quotas::default().with(budget, Some(QuotaLimit { most: 1_000, soft }));
        let plain = TenantLimits { quotas, ..tenant(1, None) };
        let capped = TenantLimits { threshold_percent: Some(80), ..plain };
        let who = ledger.state.lease_id(NodeId(1)).unwrap();
        let spend = |cost_nano_usd| Spend { cost_nano_usd, ..Spend::tokens(1) };
        let reserve = |ledger: &mut Ledger, seq, cost, limits| {
            let op = Op::Reserve { who, seq, pool: PoolId(0), spend: spend(cost), tenants: Arc::from([limits]) };
            matches!(ledger.apply(0, op), Outcome::Reserved(_))
        };
        let slice = |cost| CallerAmounts { spend: spend(cost), requests: 100, permits: 0 };
        let lend = |ledger: &mut Ledger, seq, cost| {
            let op = Op::Lend { who, seq, amounts: slice(cost), tenants: Arc::from([capped]) };
            matches!(ledger.apply(0, op), Outcome::Reserved(_))
        };
        assert!(reserve(&mut ledger, 1, 300, capped) && reserve(&mut ledger, 2, 340, plain));
        let lendable = ledger.state.lendable_amounts(&capped, slice(500), CallerAmounts::default(), Stamp(0));
        assert_eq!(lendable.spend.cost_nano_usd, 20, "an eighth of the 160 that remain below the threshold");
        assert!(!lend(&mut ledger, 3, 161) && lend(&mut ledger, 4, 60));
        assert!(!reserve(&mut ledger, 5, 101, capped) && reserve(&mut ledger, 6, 100, capped));
        assert!(!reserve(&mut ledger, 7, 1, capped) && reserve(&mut ledger, 8, 200, plain));
        assert_eq!(ledger.state.tenants.get(&plain.scope).unwrap().limits, plain);
    }
}

#[test]
fn a_rejection_charges_no_tenant() {
    let mut ledger = Ledger::new();
    let other = Scope { kind: ScopeKind::Team, id: [8; 16] };
    let poor = tenant(1, Some(BucketLimit { burst: 10, ..LIMIT }));
    let rich = TenantLimits {
        scope: other,
        concurrent: Some(5),
        quotas: Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(1_000))),
        ..tenant(1, Some(LIMIT))
    };
    let reserve = |ledger: &mut Ledger, seq, tokens| {
        let who = ledger.state.lease_id(NodeId(1)).unwrap();
        let op =
            Op::Reserve { who, seq, pool: PoolId(0), spend: Spend::tokens(tokens), tenants: Arc::from([rich, poor]) };
        ledger.apply(0, op)
    };
    assert!(matches!(reserve(&mut ledger, 1, 5), Outcome::Reserved(_)));
    let before = ledger.state.clone();
    assert!(matches!(reserve(&mut ledger, 2, 6), Outcome::Refused { .. }));
    let after = State { at: before.at, ..ledger.state.clone() };
    assert_eq!(before, after);
    assert_eq!(before.digest(), after.digest());
}

#[test]
fn a_request_that_found_a_full_bucket_gets_its_unused_tokens_back() {
    let mut ledger = Ledger::new();
    ledger.apply(0, Op::Finalize { level: crate::LEVEL });
    let limits = tenant(1, Some(LIMIT));
    assert!(ledger.reserve(0, 1, 100, limits));
    ledger.end(1, 1, Some(10));
    assert!(!ledger.reserve(1, 2, 91, limits), "10 of the 100 tokens were used");
    assert!(ledger.reserve(1, 3, 90, limits));
}
