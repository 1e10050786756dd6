//! Tests that a canceled request gets no refund from rate limits, while quotas count only its known usage.

use crate::holder::{Decision, Request};
use crate::model::{
    BucketLimit, PoolLimits, QuotaLimit, QuotaWindow, Quotas, Rate, Scope, ScopeKind, Spend, TenantLimits,
};
use crate::rules::Rules;
use crate::schedules::test_cluster::{POOL, Rig, tenant_request, token_limits};
use crate::state::Bucket;
use crate::time::Stamp;

const LIMIT: BucketLimit = BucketLimit { rate: Rate { units: 1, per_us: 1_000_000 }, burst: 1_000_000 };
const KEY: Scope = Scope { kind: ScopeKind::Key, id: [1; 16] };

fn spend(input: u64, output: u64) -> Spend {
    Spend { output_tokens: output, ..Spend::tokens(input + output) }
}

fn key() -> TenantLimits {
    let quotas = Quotas::default().with(QuotaWindow::Month.tokens(), Some(QuotaLimit::hard(100_000_000)));
    TenantLimits { tokens: Some(LIMIT), quotas, ..TenantLimits::unlimited(KEY, 1) }
}

/// Sends `count` requests that each reserve 100 input and 900 output tokens, and cancels each one with the usage
/// `used`. Returns the cluster after all usage is reported, and the number of requests that were admitted in memory.
fn cancel_requests(limits: TenantLimits, count: u64, used: Spend) -> (Rig, u64) {
    let mut rig = Rig::new(1, Rules::ALL, PoolLimits { output_tokens: Some(LIMIT), ..token_limits(LIMIT) });
    let request = Request { spend: spend(100, 900), ..tenant_request(5, 1_000, None, &[limits]) };
    let mut local = 0;
    for _ in 0..count {
        let ticket = if let Decision::Admit(ticket) = rig.admit(0, &request) {
            local += 1;
            ticket
        } else {
            rig.exchange_all();
            rig.take_granted(0).pop().unwrap()
        };
        rig.run(10_000);
        rig.holder(0).settle_canceled(ticket, used);
    }
    rig.run(5_000_000);
    assert_eq!(rig.state.invariant_violation(), None);
    (rig, local)
}

fn spent(bucket: Option<&Bucket>) -> u128 {
    bucket.unwrap().books.spent
}

/// Returns the `(used, reserved)` tokens of the key's quota.
fn quota_usage(rig: &Rig) -> (u64, u64) {
    let view = rig.state.tenant_view(KEY, Stamp(0)).unwrap();
    (view.quotas[0].used, view.quotas[0].pending)
}

#[test]
fn canceled_requests_keep_their_tokens_with_and_without_a_slice() {
    let (rig, local) = cancel_requests(key(), 300, spend(100, 7));
    assert!((1..300).contains(&local), "{local} requests were admitted from a slice");
    assert_eq!(spent(rig.state.tenants[&KEY].tokens.as_ref()), 300 * 1_000);
    assert_eq!(spent(rig.state.pools[&POOL].tokens.as_ref()), 300 * 1_000);
    assert_eq!(quota_usage(&rig), (300 * 107, 0));
}

#[test]
fn excess_input_does_not_offset_the_reserved_output() {
    let limits = TenantLimits { input_tokens: Some(LIMIT), output_tokens: Some(LIMIT), ..key() };
    let (rig, _) = cancel_requests(limits, 1, spend(150, 7));
    let now = rig.state.stamp();
    let [tokens, _, input, output] = rig.state.tenant_buckets(KEY, now).map(|view| view.map(|view| view.level));
    // The buckets have refilled by at most 5 tokens since the request.
    for (level, counted) in [(tokens, 1_050), (input, 150), (output, 900)] {
        let missing = LIMIT.burst - level.unwrap();
        assert!((counted - 6..=counted).contains(&missing), "{missing} tokens instead of {counted}");
    }
    assert_eq!(quota_usage(&rig), (157, 0));
}
