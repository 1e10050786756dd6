//! `/api/v1/admin/usage/verify`: compares usage records with the ledger, and lists every difference and gap.

use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::spend::usage_verification::{UsageDifference, UsageGap, UsageVerification};
use axum::extract::State;
use store::format::{self, rfc3339};
use store::identity::{ReportSize, quota_name};
use store::usage::{Difference, Gap, compare, gaps};

/// Compares the usage records in the database with the cluster's quota counters, and reports every difference and gap.
/// Temporary differences are expected while requests are running or their records have not been written yet.
pub(crate) async fn verify(State(admin): State<Admin>, _: Input) -> Outcome<UsageVerification> {
    let quotas = admin.quotas.clone();
    let found = admin.identity.run_report(ReportSize::Aggregation, move |database| async move {
        let comparison = compare(&database, quotas.windows(), || quotas.totals()).await?;
        Ok((comparison, gaps(&database).await?))
    });
    let (comparison, gaps) = found.await?;
    let scopes: Vec<_> = comparison.differences.iter().map(|difference| difference.scope).collect();
    let names = admin.identity.names(&scopes).await;
    let difference = |&Difference { scope, kind, window, ledger, pending, rows }: &Difference| UsageDifference {
        scope: format::scope(scope),
        name: names.get(&scope).cloned(),
        quota: quota_name(kind).to_owned(),
        window,
        ledger,
        pending,
        rows,
    };
    let gap = |gap: &Gap| UsageGap { node: gap.node, from: rfc3339(gap.from_wall_us), to: rfc3339(gap.to_wall_us) };
    Ok(Reply::ok(&UsageVerification {
        agree: comparison.differences.is_empty() && gaps.is_empty(),
        windows: comparison.windows as u64,
        differences: comparison.differences.iter().map(difference).collect(),
        gaps: gaps.iter().map(gap).collect(),
    }))
}
