//! Budget requests: a user asks for more, and a team lead or an admin grants a temporary increase.

use super::quota_increases::DURATION_US_MAX;
use super::quotas::{quota_status, quota_usage};
use crate::alerting::Alert;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::format::period;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::burn_rate::forecast;
use crate::limits::quota_history::QUARTER_HOUR_US;
use crate::limits::quotas::QuotaUse;
use crate::reports::to_store_error;
use crate::state::Admin;
use crate::tenants::{Tenant, find_tenant};
use admin_api::limits::budget_requests::{self as api, BudgetRequestList, BudgetSpend, RequestBudget};
use axum::extract::State;
use base::clock::{cluster_wall_us, wall_us};
use base::format::money;
use engine::error::reset_time_s;
use http::StatusCode;
use ledger::model::{KeyId, Scope, ScopeKind, TeamId};
use serde_json::json;
use std::time::Duration;
use store::format::{self, parse_id, rfc3339};
use store::identity::{
    BudgetRequest, BudgetRequestFilter, BudgetRequestStatus, Caller, KeyRef, LIMIT_MAX, OwnerRef, ReportSize,
    RouteGroup, quota_name,
};
use store::role::Role;
use store::usage::request_log::CallerIds;
use store::usage::{Bound, GroupBy, Period, ReportFilter, usage_report};

const REASON_CHARS_MAX: usize = 500;
const WEEK_US: u64 = 7 * 86_400_000_000;

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<RequestBudget>,
) -> Outcome<api::BudgetRequest> {
    let RequestBudget { scope, amount_nano_usd: amount, reason } = input.body().await?;
    let reason = reason.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let reason = reason.collect::<Vec<_>>().join(" ");
    if !(1..=REASON_CHARS_MAX).contains(&reason.chars().count()) {
        return Err(AdminError::invalid("reason", "Enter a reason of at most 500 characters."));
    }
    let caller = principal.caller.as_deref().ok_or_else(not_own_budget)?;
    let tenant = find_own_tenant(&admin, caller, &scope).await?;
    let budgets = budgets(&admin, &tenant).into_iter().filter(|budget| !budget.soft);
    let budget = budgets.min_by_key(|budget| budget.limit.saturating_sub(budget.used));
    let budget = budget.ok_or_else(|| AdminError::invalid("scope", "has no budget that rejects requests"))?;
    if amount > LIMIT_MAX.saturating_sub(budget.limit) {
        return Err(AdminError::invalid("amount_nano_usd", "The amount is too large. Request less."));
    }
    let approving_team = approving_team(&admin, caller, &tenant).await?;
    let now = cluster_wall_us();
    let resets_at = budget.resets_in_us.map(|wait_us| reset_time_s(Duration::from_micros(wait_us)) * 1_000_000);
    let new = BudgetRequest {
        id: [0; 16],
        scope: tenant.scope,
        quota: budget.kind,
        amount,
        reason,
        requester: requester(caller),
        team: tenant.team,
        needs_admin: approving_team.is_none(),
        status: BudgetRequestStatus::Pending,
        created_at: now,
        expires_at: resets_at.unwrap_or(now + DURATION_US_MAX),
    };
    let request = admin.identity.create_budget_request(new, &principal.actor).await?;
    let shown = views(&admin, std::slice::from_ref(&request)).await.remove(0);
    let alert = Alert { team: approving_team.or(request.team), ..alert(&admin, &request, &shown, budget.limit) };
    admin.alerts.publish_to_approver(alert, request.needs_admin).await;
    Ok(Reply::with_status(StatusCode::CREATED, &shown))
}

fn requester(caller: &Caller) -> Scope {
    caller.user().map_or(caller.key_id().scope(), |user| user.scope())
}

fn not_own_budget() -> AdminError {
    let problem = "You can request budget only for your own API key, user or team. Sign in with the account or the \
                   API key whose request was rejected.";
    AdminError::Forbidden(problem.to_owned())
}

/// Looks up a key, user or team whose budget applies to the caller. The error does not reveal whether another exists.
async fn find_own_tenant(admin: &Admin, caller: &Caller, scope: &str) -> Result<Tenant, AdminError> {
    let tenant = find_tenant(admin, scope, None).await.map_err(|error| match error {
        AdminError::NotFoundWithMessage(_) => not_own_budget(),
        other => other,
    })?;
    let is_own = match (caller.user(), tenant.scope.kind) {
        _ if caller.owners.scopes().any(|own| own == tenant.scope) => true,
        (Some(user), ScopeKind::Key) if caller.scopes.allows(RouteGroup::SelfService) => {
            let key = admin.identity.key(&KeyRef::Id(KeyId(tenant.scope.id))).await?;
            key.caller.user() == Some(user) && key.revoked_at.is_none()
        }
        (Some(user), ScopeKind::Team) => {
            admin.identity.user_teams(user).await?.iter().any(|(team, _)| team.scope() == tenant.scope)
        }
        _ => false,
    };
    is_own.then_some(tenant).ok_or_else(not_own_budget)
}

/// Returns the team whose lead can decide, or `None` if the budget's owner is beyond every lead's reach.
async fn approving_team(admin: &Admin, caller: &Caller, tenant: &Tenant) -> Result<Option<TeamId>, AdminError> {
    if tenant.scope.kind == ScopeKind::Team {
        return Ok(admin.identity.owner(ScopeKind::Team, &OwnerRef::Id(tenant.scope.id)).await?.parent);
    }
    let Some(user) = caller.user() else { return Ok(tenant.team) };
    let has_role = admin.identity.owner(ScopeKind::User, &OwnerRef::Id(user.0)).await?.role != Role::GatewayUser;
    let needs_admin = has_role || admin.identity.user_memberships(user).await?.teams.len() > 1;
    Ok(tenant.team.filter(|_| !needs_admin))
}

fn budgets(admin: &Admin, tenant: &Tenant) -> Vec<QuotaUse> {
    let mut quotas = quota_usage(admin, &tenant.limits.to_tenant_limits(tenant.scope, tenant.version, wall_us()));
    quotas.retain(|quota| quota.kind.is_budget());
    quotas
}

fn alert(admin: &Admin, request: &BudgetRequest, shown: &api::BudgetRequest, limit: u64) -> Alert {
    let url = admin.app.public_url.configured().map(|address| format!("{address}/console/budget-requests"));
    let next = format!(
        "{} can decide at {} or run `gateway budget approve {}`.",
        if request.needs_admin { "An admin" } else { "A team lead" },
        url.as_deref().unwrap_or("\"Budget requests\" in the console,"),
        shown.id
    );
    let body = json!({
        "id": shown.id, "type": "budget_request", "scope": shown.scope, "name": shown.name, "quota": shown.quota,
        "budget": format!("{} budget ({})", period(request.quota), money(limit)), "amount": request.amount,
        "requester": shown.requester, "reason": shown.reason, "approver": shown.approver, "url": url, "next": next,
    });
    Alert { scope: Some(request.scope), team: request.team, body }
}

pub(crate) async fn list_own(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    _: Input,
) -> Outcome<BudgetRequestList> {
    let Some(caller) = &principal.caller else { return Ok(Reply::ok(&BudgetRequestList::default())) };
    let mut requests = admin.identity.budget_requests(BudgetRequestFilter::Requester(requester(caller))).await?;
    // A key without the scope `own` must not reveal what its user does in other teams.
    let is_own_team =
        |team: Option<TeamId>| team == caller.team() || team.is_some() && caller.ancestors().contains(&team);
    requests.retain(|request| caller.scopes.allows(RouteGroup::SelfService) || is_own_team(request.team));
    Ok(Reply::ok(&BudgetRequestList { requests: views(&admin, &requests).await }))
}

pub(crate) async fn list(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    _: Input,
) -> Outcome<BudgetRequestList> {
    let filter = principal.restricted_team()?.map_or(BudgetRequestFilter::All, BudgetRequestFilter::Team);
    let stored = admin.identity.budget_requests(filter).await?;
    let mut requests = views(&admin, &stored).await;
    for (request, shown) in stored.iter().zip(&mut requests) {
        if request.status == BudgetRequestStatus::Pending {
            shown.spend = spend(&admin, &principal, request).await?;
        }
    }
    Ok(Reply::ok(&BudgetRequestList { requests }))
}

/// Returns the figures for a decision, or `None` if the budget is gone or has moved to another team.
async fn spend(
    admin: &Admin,
    principal: &AdminPrincipal,
    request: &BudgetRequest,
) -> Result<Option<BudgetSpend>, AdminError> {
    let tenant = find_tenant(admin, &format::scope(request.scope), None).await?;
    let budget = budgets(admin, &tenant).into_iter().find(|budget| budget.kind == request.quota);
    let Some(budget) = budget.filter(|_| principal.require_view(tenant.team).is_ok()) else { return Ok(None) };
    let scope = request.scope;
    let callers = CallerIds { key: scope.key(), user: scope.user(), team: scope.team() };
    let only = ReportFilter::from(Viewer::with_role(principal)?.filter(admin, callers).await?);
    // Totals are stored by quarter hour.
    let from = Bound::at(wall_us().saturating_sub(WEEK_US) / QUARTER_HOUR_US * QUARTER_HOUR_US);
    let calendar = admin.quotas.calendar.clone();
    let rows = admin.identity.run_report(ReportSize::Page, move |database| async move {
        let week = Period { from, ..Period::default() };
        usage_report(&database, &[GroupBy::Model], &only, week, &calendar).await.map_err(to_store_error)
    });
    let last_week: i64 = rows.await?.iter().map(|row| row.sum.cost_nano_usd).sum();
    Ok(Some(BudgetSpend {
        budget: quota_status(&budget),
        last_7_days_nano_usd: last_week.try_into().unwrap_or(0),
        forecast_nano_usd: forecast(&budget, wall_us()),
    }))
}

pub(crate) async fn approve(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<api::BudgetRequest> {
    decide(&admin, &principal, &id, BudgetRequestStatus::Approved).await
}

pub(crate) async fn decline(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<api::BudgetRequest> {
    decide(&admin, &principal, &id, BudgetRequestStatus::Declined).await
}

async fn decide(
    admin: &Admin,
    principal: &AdminPrincipal,
    id: &str,
    status: BudgetRequestStatus,
) -> Outcome<api::BudgetRequest> {
    let request = find(admin, id).await?;
    principal.authorize(Action::DecideBudgetRequest(&request))?;
    find_tenant(admin, &format::scope(request.scope), Some(principal)).await?;
    if status == BudgetRequestStatus::Approved
        && request.status == BudgetRequestStatus::Pending
        && request.scope.kind == ScopeKind::Key
        && admin.identity.key(&KeyRef::Id(KeyId(request.scope.id))).await?.revoked_at.is_some()
    {
        let problem = "This request is for an API key that has been revoked. Decline the request.".to_owned();
        return Err(AdminError::Conflict { field: "request".to_owned(), problem });
    }
    if !admin.identity.decide_budget_request(&request, status, &principal.actor).await? {
        let current = find(admin, id).await?.status;
        if current != status {
            let problem = format!("This request is no longer pending. Its status is \"{}\".", current.as_str());
            return Err(AdminError::Conflict { field: "request".to_owned(), problem });
        }
    }
    if status == BudgetRequestStatus::Approved {
        // The outbox would deliver the change too, but possibly after the requester's next request.
        admin.keys.publish_limits(&admin.identity, request.scope).await.map_err(|error| {
            tracing::warn!(%error, "failed to publish an approved budget increase");
            AdminError::Indeterminate(
                "The approval is saved, and takes effect when the cluster has a leader.".to_owned(),
            )
        })?;
    }
    Ok(Reply::ok(&views(admin, &[BudgetRequest { status, ..request }]).await.remove(0)))
}

async fn find(admin: &Admin, id: &str) -> Result<BudgetRequest, AdminError> {
    let unknown = || {
        let message = "The budget request was not found. Run `gateway budget requests` to see all requests.";
        AdminError::NotFoundWithMessage(message.to_owned())
    };
    let filter = BudgetRequestFilter::Id(parse_id(id).ok_or_else(unknown)?);
    admin.identity.budget_requests(filter).await?.pop().ok_or_else(unknown)
}

async fn views(admin: &Admin, requests: &[BudgetRequest]) -> Vec<api::BudgetRequest> {
    let scopes: Vec<Scope> = requests.iter().flat_map(|request| [request.scope, request.requester]).collect();
    let names = admin.identity.names(&scopes).await;
    let name = |scope: Scope| names.get(&scope).cloned().unwrap_or_else(|| hex::encode(scope.id));
    let view = |request: &BudgetRequest| api::BudgetRequest {
        id: hex::encode(request.id),
        status: request.status.as_str().to_owned(),
        requester: name(request.requester),
        scope: format::scope(request.scope),
        name: name(request.scope),
        quota: quota_name(request.quota).to_owned(),
        amount_nano_usd: request.amount,
        reason: request.reason.clone(),
        approver: if request.needs_admin { Role::GatewayAdmin } else { Role::TeamLead }.as_str().to_owned(),
        created_at: rfc3339(request.created_at),
        expires_at: rfc3339(request.expires_at),
        spend: None,
    };
    requests.iter().map(view).collect()
}
