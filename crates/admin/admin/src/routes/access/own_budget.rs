//! Shows callers their budget where they work: in Claude Code, and in a status line. Neither route queries the database,
//! because agents poll them.
//!
//! Source: "Usage-limit headers" and "Telemetry" in the gateway protocol of Claude Code 2.1.358.

use crate::auth::principal::AdminPrincipal;
use crate::error::json;
use crate::format::period;
use crate::state::Admin;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use base::format::money;
use engine::admission::BudgetStanding;
use engine::error::budget_form_url;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, StatusCode, Uri};
use serde_json::json as value;

const CENT_NANO_USD: u64 = 10_000_000;

fn standings(admin: &Admin, principal: &AdminPrincipal) -> Vec<BudgetStanding> {
    principal.caller.as_ref().map(|caller| admin.app.admission.budget_standings(&caller.tenants)).unwrap_or_default()
}

/// `GET /me/status`: describes the fullest budget in one line of text.
pub(crate) async fn status_line(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    headers: HeaderMap,
    uri: Uri,
) -> Response {
    let budgets = standings(&admin, &principal);
    let line = BudgetStanding::fullest(&budgets).map_or("No budget limit".to_owned(), |budget| {
        let owner = match budget.scope.team() {
            None => "",
            team if team == principal.caller.as_ref().and_then(|caller| caller.team()) => " team",
            Some(_) => " parent team",
        };
        let amounts = format!("{} of {}", money(budget.used), money(budget.limit));
        let line = format!("{amounts} {}{owner} budget used ({}%)", period(budget.kind), budget.percent());
        if budget.percent() < BudgetStanding::WARNING_PERCENT {
            return line;
        }
        let address = admin.app.public_url.for_request(&headers, &uri);
        format!("{line}. Request more: {}", budget_form_url(&address, budget.scope))
    });
    ([(CACHE_CONTROL, "no-store")], line + "\n").into_response()
}

/// `GET /api/oauth/usage`: the dollar amounts that Claude Code pairs with the budget headers of its responses.
pub(crate) async fn usage(State(admin): State<Admin>, principal: AdminPrincipal) -> Response {
    let budgets = standings(&admin, &principal);
    let fullest = BudgetStanding::fullest(&budgets);
    let row = |budget: &BudgetStanding| {
        let resets_at = budget.resets_at_s.and_then(|at| jiff::Timestamp::from_second(at.try_into().ok()?).ok());
        value!({
            "kind": "spend", "group": period(budget.kind), "percent": budget.percent(),
            "resets_at": resets_at.map(|at| format!("{at:.3}")), "is_active": Some(budget) == fullest,
            "severity": if budget.percent() < BudgetStanding::WARNING_PERCENT { "normal" } else { "warning" },
        })
    };
    let mut body = value!({ "limits": budgets.iter().map(row).collect::<Vec<_>>() });
    if let Some(budget) = fullest {
        let cents = |nano_usd: u64| nano_usd.saturating_add(CENT_NANO_USD / 2) / CENT_NANO_USD;
        body["extra_usage"] = value!({
            "is_enabled": true, "monthly_limit": cents(budget.limit), "used_credits": cents(budget.used),
            "utilization": budget.percent(), "currency": "USD",
        });
    }
    json(StatusCode::OK, &body)
}

/// Accepts and discards an OTLP export. Claude Code sends all telemetry to its gateway, and logs an error for a 404.
pub(crate) async fn discard_telemetry(headers: HeaderMap) -> Response {
    if headers.get(CONTENT_TYPE).is_some_and(|format| format.as_bytes().starts_with(b"application/json")) {
        return json(StatusCode::OK, &value!({}));
    }
    [(CONTENT_TYPE, "application/x-protobuf")].into_response()
}
