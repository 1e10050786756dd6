//! Reports a caller's budget in the headers from which Claude Code shows its warnings.
//!
//! Source: "Usage-limit headers" in the gateway protocol of Claude Code 2.1.358.

use axum::body::Body;
use engine::admission::{BudgetStanding, Rejection};
use engine::app::App;
use engine::error::{Error, Subject, envelope, reset_time_s};
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use ledger::model::{Dimension, QuotaWindow, ScopeKind};
use store::identity::Caller;
use store::usage::RequestId;

/// The percentage of a budget at which Claude Code warns for the second time.
const LAST_WARNING_PERCENT: u64 = 95;

/// Describes the caller's fullest budget in the headers of a successful response.
pub(crate) fn add(headers: &mut HeaderMap, app: &App, caller: &Caller) {
    let budgets = app.admission.budget_standings(&caller.tenants);
    let Some(budget) = BudgetStanding::fullest(&budgets) else { return };
    // A utilization of 1 would mean that requests are rejected.
    let percent = budget.percent().min(99);
    let threshold = [LAST_WARNING_PERCENT, BudgetStanding::WARNING_PERCENT].into_iter().find(|step| percent >= *step);
    let status = if threshold.is_some() { "allowed_warning" } else { "allowed" };
    insert(headers, "status", status);
    insert(headers, "overage-status", status);
    insert(headers, "representative-claim", "overage");
    insert(headers, "overage-utilization", &format!("0.{percent:02}"));
    if let Some(threshold) = threshold {
        insert(headers, "overage-surpassed-threshold", &format!("0.{threshold}"));
    }
    insert_reset(headers, budget.resets_at_s);
}

/// Returns the response to a request that a budget rejected, or `None` for any other error. It omits the headers with
/// which Claude Code would replace the gateway's message with its own.
pub(crate) fn rejection(error: &Error, subject: &Subject<'_>, id: RequestId) -> Option<Response<Body>> {
    let Error::Rejected(Rejection::Tenant { scope, dimension: Dimension::Quota(kind), retry_after, .. }) = *error
    else {
        return None;
    };
    let mut response = kind.is_budget().then(|| envelope::billing_error_response(error, subject, id))?;
    let headers = response.headers_mut();
    insert(headers, "status", "rejected");
    insert(headers, "overage-utilization", "1");
    insert(headers, "overage-surpassed-threshold", "1");
    insert(headers, "overage-disabled-reason", "org_spend_cap_reached");
    insert_reset(headers, (!kind.is_lifetime()).then(|| reset_time_s(retry_after)));
    match kind.window() {
        QuotaWindow::Day => insert(headers, "overage-period", "daily"),
        QuotaWindow::Week => insert(headers, "overage-period", "weekly"),
        QuotaWindow::Month => insert(headers, "overage-period", "monthly"),
        QuotaWindow::Hour | QuotaWindow::Total => {}
    }
    if scope.kind == ScopeKind::Team {
        insert(headers, "overage-scope", "group_pool");
    }
    Some(response)
}

fn insert_reset(headers: &mut HeaderMap, resets_at_s: Option<u64>) {
    let Some(resets_at_s) = resets_at_s else { return };
    for name in ["reset", "overage-reset"] {
        insert(headers, name, &resets_at_s.to_string());
    }
}

fn insert(headers: &mut HeaderMap, name: &str, value: &str) {
    let name = HeaderName::try_from(format!("anthropic-ratelimit-unified-{name}")).expect("the name is a constant");
    headers.insert(name, HeaderValue::try_from(value).expect("the value is a constant or a number"));
}
