//! Tests the cluster state at an earlier log index.

use super::*;
use ledger::entry::Op;
use ledger::model::{QuotaLimit, QuotaWindow, Quotas, Scope, ScopeKind, TenantLimits};

#[tokio::test]
async fn quotas_beyond_the_first_thousand_are_reported_and_can_be_requested() {
    let fixture = Fixture::new().await;
    let quotas = Quotas::default().with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(5)));
    let set_quota = |number: u128| {
        let scope = Scope { kind: ScopeKind::Key, id: number.to_be_bytes() };
        Op::SetTenant { limits: TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) } }
    };
    let read = async |query: &str| {
        let (status, state) = fixture.get(&format!("/events/{}{query}", fixture.group.applied_index())).await;
        assert_eq!(status, 200, "{state}");
        (state["quotas"].as_array().unwrap().len(), state["more_quotas"].as_bool().unwrap())
    };
    for first in (0..1_000).step_by(100) {
        fixture.leader.propose((first..first + 100).map(set_quota).collect()).await.unwrap();
    }
    assert_eq!(read("").await, (1_000, false));
    fixture.leader.propose(vec![set_quota(1_000)]).await.unwrap();
    assert_eq!(read("").await, (1_000, true));
    assert_eq!(read("?all_quotas=true").await, (1_001, false));
}
