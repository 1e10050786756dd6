//! LiteLLM-compatible `GET /key/info` and `GET /spend/logs` for scripts: a key's budget and its daily spend.
//!
//! A key can see only itself. A caller with a role sees the same data as in the admin API.
//!
//! Source of the response formats: `key_management_endpoints.py` and `spend_management_endpoints.py` of litellm 1.108.

use crate::auth::access_rule::AccessRule;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::auth::viewer::Viewer;
use crate::error::{AdminError, json};
use crate::input::handler::Input;
use crate::input::period;
use crate::reports::to_store_error;
use crate::routes::limits::quotas;
use crate::state::Admin;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use ledger::model::KeyId;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json as value};
use std::collections::BTreeMap;
use store::error::StoreError;
use store::format::rfc3339;
use store::identity::{Key, KeyHash, KeyRef, ReportSize, quota_rows};
use store::role::Role;
use store::usage::{Bound, GroupBy, Period, ReportFilter, ReportRow, date_from_day, day_from_date, usage_report};

const NANO_PER_USD: f64 = 1e9;
/// The number of days after its start at which a report stops listing future days, which have no spend.
const DAYS_MAX: u64 = 400;
/// The roles that can view other API keys through `GET /key/info`. They match the roles of the admin endpoint `GET
/// /keys/{key}`.
const KEY_READERS: [Role; 4] = [Role::GatewayAdmin, Role::RootAdmin, Role::TeamLead, Role::Auditor];
const SPEND_READERS: [Role; 5] = [Role::GatewayAdmin, Role::RootAdmin, Role::TeamLead, Role::Auditor, Role::Finance];

/// The query of `GET /key/info`. Other parameters are ignored, as they are in LiteLLM.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("additionalProperties" = true))]
pub(crate) struct KeyInfoQuery {
    key: Option<String>,
}

/// The query of `GET /spend/logs`. Other parameters are ignored, as they are in LiteLLM.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("additionalProperties" = true))]
pub(crate) struct SpendLogsQuery {
    api_key: Option<String>,
    start_date: Option<String>,
    end_date: Option<String>,
    summarize: Option<bool>,
    user_id: Option<String>,
    request_id: Option<String>,
}

/// Looks up the API key whose secret, hash or name is `named`. Only a caller with one of `roles` can look up keys other
/// than their own.
///
/// If `named` is `None`, returns `None` for a caller with one of `roles`, and the caller's own key otherwise.
async fn requested_key(
    admin: &Admin,
    principal: &AdminPrincipal,
    roles: &[Role],
    named: Option<&str>,
) -> Result<Option<Key>, AdminError> {
    let has_role = principal.authorize(Action::Call(&AccessRule::Roles(roles.to_vec()))).is_ok();
    let own_key_id = principal.caller.as_ref().map(|caller| caller.key_id());
    let Some(named) = named else {
        return match own_key_id.filter(|_| !has_role) {
            Some(id) => Ok(Some(admin.identity.key(&KeyRef::Id(id)).await?)),
            None => Ok(None),
        };
    };
    let mut hash = [0; 32];
    let hash = hex::decode_to_slice(named, &mut hash).map_or_else(|_| KeyHash::from_secret(named), |()| KeyHash(hash));
    let found = admin.identity.keys_by_hash(&[hash]).await?.into_iter().next().map(|(_, key)| key);
    let key = match found {
        Some(key) => key,
        None if has_role && !named.starts_with("sk-") => admin.identity.key(&KeyRef::parse(named)?).await?,
        None => return Err(AdminError::NotFound("key".to_owned())),
    };
    if own_key_id != Some(key.caller.key_id()) {
        if !has_role {
            return Err(AdminError::Forbidden("This API key can only view its own details.".to_owned()));
        }
        principal.require_view(key.caller.team())?;
    }
    Ok(Some(key))
}

pub(crate) async fn key_info(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<KeyInfoQuery>,
) -> Result<Response, AdminError> {
    let KeyInfoQuery { key: reference } = input.query()?;
    let key = requested_key(&admin, &principal, &KEY_READERS, reference.as_deref()).await?;
    let key =
        key.ok_or_else(|| AdminError::invalid("key", "Specify the API key to look up in the `key` parameter."))?;
    let scope = key.caller.key_id().scope();
    let known = admin.quotas.usage(scope);
    let ledger = admin.quotas.effective_limits(&key.limits.to_tenant_limits(scope, key.version, wall_us()));
    let limits = key.limits.with_scheduled(&ledger);
    // Report the budget that resets soonest, because that is the budget that users watch.
    let budget = quota_rows().filter(|row| row.is_money() && row.get(&limits) > 0).find_map(|row| {
        let kind = row.quota()?;
        let used = known.iter().find(|used| used.kind == kind).copied();
        Some((row, quotas::quota_status(&used.unwrap_or_else(|| admin.quotas.empty_usage(&ledger, kind)))))
    });
    let spent = match &budget {
        Some((_, used)) => i64::try_from(used.used).unwrap_or(0),
        None => {
            let only = visible_spend(&principal, Some(KeyId(scope.id)))?;
            let rows = query_report(&admin, ReportSize::Page, &[GroupBy::Key], only, Period::default()).await?;
            rows.iter().map(|row| row.sum.cost_nano_usd).sum()
        }
    };
    let limit = |value: u64| (value > 0).then_some(value);
    let duration = budget.as_ref().and_then(|(row, _)| match row.name {
        "budget_hour_nano_usd" => Some("1h"),
        "budget_day_nano_usd" => Some("1d"),
        "budget_week_nano_usd" => Some("7d"),
        "budget_nano_usd" => Some("30d"),
        _ => None,
    });
    let info = value!({
        "key_name": &*key.caller.key_prefix, "key_alias": &*key.caller.key_name, "spend": spent as f64 / NANO_PER_USD,
        "max_budget": budget.as_ref().map(|(row, _)| row.get(&limits) as f64 / NANO_PER_USD), "budget_duration": duration,
        "budget_reset_at": budget.as_ref().map(|(_, used)| &used.resets_at),
        "expires": key.expires_at.map(rfc3339), "models": key.models,
        "user_id": key.user_name(), "team_id": key.team_name(), "rpm_limit": limit(limits.rpm), "tpm_limit": limit(limits.tpm),
        "max_parallel_requests": limit(limits.concurrency), "blocked": key.is_suspended() || key.revoked_at.is_some(),
        "created_at": rfc3339(key.created_at), "updated_at": rfc3339(key.updated_at), "metadata": {},
    });
    // Do not echo the `key` parameter if it may be the secret itself.
    let reference = reference.filter(|named| !named.starts_with("sk-") && !named.starts_with("tok_"));
    Ok(json(StatusCode::OK, &value!({ "key": reference.unwrap_or_else(|| hex::encode(scope.id)), "info": info })))
}

/// Returns the filter for the spend of `key`, or of all keys. A key can have spent for other teams, which a lead does
/// not see.
fn visible_spend(principal: &AdminPrincipal, key: Option<KeyId>) -> Result<ReportFilter, AdminError> {
    let is_own = key.is_some() && key == principal.caller.as_ref().map(|caller| caller.key_id());
    let teams = if is_own { None } else { Viewer::with_role(principal)?.history().cloned() };
    Ok(ReportFilter { key, teams, ..ReportFilter::default() })
}

async fn query_report(
    admin: &Admin,
    size: ReportSize,
    by: &'static [GroupBy],
    only: ReportFilter,
    period: Period,
) -> Result<Vec<ReportRow>, StoreError> {
    let calendar = admin.calendar().clone();
    let rows = admin.identity.run_report(size, move |database| async move {
        usage_report(&database, by, &only, period, &calendar).await.map_err(to_store_error)
    });
    rows.await
}

/// Parses the optional date in the query parameter `field`, and returns it as the number of days since 1970-01-01.
fn parse_day_number(admin: &Admin, text: Option<String>, field: &str) -> Result<Option<u64>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let day = period::parse_bound(&text, admin.calendar()).and_then(|bound| bound.day);
    day.map(Some).ok_or_else(|| AdminError::invalid(field, "must be a date, e.g. 2027-01-31"))
}

/// Handles LiteLLM's `GET /spend/logs`. Returns the spend for each day from `start_date` through `end_date` inclusive,
/// with days in the `quotas.time_zone` time zone.
pub(crate) async fn spend_logs(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    input: Input<SpendLogsQuery>,
) -> Result<Response, AdminError> {
    let SpendLogsQuery { api_key, start_date, end_date, summarize, user_id, request_id } = input.query()?;
    let first = parse_day_number(&admin, start_date, "start_date")?;
    let last = parse_day_number(&admin, end_date, "end_date")?;
    let (Some(first), Some(last), true) = (first, last, summarize.unwrap_or(true)) else {
        let problem = "Both `start_date` and `end_date` are required, and `summarize` must be true. For individual \
            requests, use `GET /api/v1/admin/usage`.";
        return Err(AdminError::invalid("start_date", problem));
    };
    for (filter, value) in [("user_id", user_id), ("request_id", request_id)] {
        if value.is_some_and(|value| !value.is_empty()) {
            let problem = "is not supported by this endpoint. Use `GET /api/v1/admin/usage/summary` or `GET \
                /api/v1/admin/usage/{request}` instead";
            return Err(AdminError::invalid(filter, problem));
        }
    }
    let key = requested_key(&admin, &principal, &SPEND_READERS, api_key.as_deref()).await?;
    let scope = key.as_ref().map(|key| key.caller.key_id());
    let today = day_from_date(admin.calendar().date(base::clock::wall_us())).unwrap_or_default();
    let last = last.min(today.max(first + DAYS_MAX));
    let start = |day: u64| {
        let wall_us = date_from_day(day).and_then(|date| admin.calendar().wall_us(date.at(0, 0, 0, 0)));
        let wall_us = wall_us.ok_or_else(|| AdminError::invalid("end_date", "is out of range"))?;
        Ok::<_, AdminError>(Bound { wall_us, day: Some(day) })
    };
    let period = Period { from: start(first)?, to: start(first.max(last + 1))? };
    let only = visible_spend(&principal, scope)?;
    let rows = query_report(&admin, ReportSize::Aggregation, &[GroupBy::Day, GroupBy::Model], only, period).await?;
    let mut by_day: BTreeMap<&str, (i64, Map<String, Value>)> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.sum.has_usage()) {
        let [date, model] = &row.group[..] else { continue };
        let (total, models) = by_day.entry(date).or_default();
        *total = total.saturating_add(row.sum.cost_nano_usd);
        models.insert(model.clone(), (row.sum.cost_nano_usd as f64 / NANO_PER_USD).into());
    }
    let user = key.and_then(|key| key.user_name());
    let days = (first..=last).filter_map(date_from_day).map(|date| {
        let date = date.to_string();
        let (total, models) = by_day.get(date.as_str()).cloned().unwrap_or_default();
        let spend = total as f64 / NANO_PER_USD;
        let users: Map<String, Value> =
            user.iter().filter(|_| total != 0).map(|user| (user.clone(), spend.into())).collect();
        value!({ "startTime": date, "spend": spend, "users": users, "models": models })
    });
    Ok(json(StatusCode::OK, &Value::from(days.collect::<Vec<_>>())))
}
