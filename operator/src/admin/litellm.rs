//! `GET /key/info` and `GET /spend/logs`, as scripts ask a LiteLLM proxy for them: what a key may spend, and what it has spent by the day. A key sees
//! itself, and a role sees what it sees in the admin API.
//!
//! Source of the shapes: `key_management_endpoints.py` and `spend_management_endpoints.py` of litellm 1.108.

use super::fields::{Fields, day};
use super::route::Access;
use super::who::{Action, Who};
use super::{Admin, quotas};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Map, Value, json as value};
use std::collections::BTreeMap;
use store::identity::{Key, KeyHash, KeyRef, Role, quota_rows};
use store::usage::costs_by_day;
use store::written::moment;

const NANO: f64 = 1e9;
/// A year and a month of days.
const DAYS_MAX: u64 = 400;
/// The roles of `GET /keys/{key}` and of `GET /usage/summary`.
const KEY_READERS: [Role; 4] = [Role::GatewayAdmin, Role::RootAdmin, Role::TeamLead, Role::Auditor];
const SPEND_READERS: [Role; 5] = [Role::GatewayAdmin, Role::RootAdmin, Role::TeamLead, Role::Auditor, Role::Finance];

/// Returns the key that the request names by its secret, hash or name. Without a name, returns the caller's own key if the caller has none
/// of these roles.
async fn requested_key(
    admin: &Admin,
    who: &Who,
    roles: &[Role],
    named: Option<&str>,
) -> Result<Option<Key>, AdminError> {
    let has_role = who.authorize(Action::Call(&Access::Roles(roles.to_vec()))).is_ok();
    let own = who.caller.as_ref().map(|caller| caller.key_id);
    let Some(named) = named else {
        return match own.filter(|_| !has_role) {
            Some(id) => Ok(Some(admin.identity.key(&KeyRef::Id(id)).await?)),
            None => Ok(None),
        };
    };
    let mut hash = [0; 32];
    let hash = hex::decode_to_slice(named, &mut hash).map_or_else(|_| KeyHash::of(named), |()| KeyHash(hash));
    let found = admin.identity.keys_with(&[hash]).await?.into_iter().next().map(|(_, key)| key);
    let key = match found {
        Some(key) => key,
        None if has_role && !named.starts_with("sk-") => admin.identity.key(&KeyRef::parse(named)?).await?,
        None => return Err(AdminError::NotFound("key".to_owned())),
    };
    if own != Some(key.caller.key_id) {
        if !has_role {
            return Err(AdminError::Forbidden("a key sees itself alone".to_owned()));
        }
        who.sees(key.caller.team)?;
    }
    Ok(Some(key))
}

pub(super) async fn key_info(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let shown = Fields::of_query(request.uri())?.text("key")?;
    let key = requested_key(&admin, &who, &KEY_READERS, shown.as_deref()).await?;
    let key = key.ok_or_else(|| AdminError::invalid("key", "is missing: an admin says which"))?;
    let scope = Scope { kind: ScopeKind::Key, id: key.caller.key_id };
    let known = admin.quotas.of(scope);
    // The budget that begins anew soonest is the one that people look at.
    let budget = quota_rows().filter(|row| row.is_money() && row.of(&key.limits) > 0).find_map(|row| {
        let kind = row.quota()?;
        let ledger = key.limits.tenant(scope, key.version);
        let used = known.iter().find(|used| used.kind == kind).copied();
        Some((row, quotas::shown_use(&used.unwrap_or_else(|| admin.quotas.unused(&ledger, kind)))))
    });
    let spent = match &budget {
        Some((_, used)) => used["used"].as_u64().unwrap_or(0),
        None => {
            let today = base::clock::wall_us() / 86_400_000_000;
            let days =
                costs_by_day(admin.identity.database(), Some(scope.id), None, [today.saturating_sub(DAYS_MAX), today]);
            let days = admin.identity.while_up(days).await.unwrap_or_default();
            days.iter().map(|(_, _, cost)| cost).sum()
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
        "key_name": &*key.caller.key_prefix, "key_alias": &*key.caller.key_name, "spend": spent as f64 / NANO,
        "max_budget": budget.as_ref().map(|(row, _)| row.of(&key.limits) as f64 / NANO), "budget_duration": duration,
        "budget_reset_at": budget.as_ref().map(|(_, used)| used["resets_at"].clone()),
        "expires": key.caller.expires_at.map(moment), "models": key.caller.models.iter().collect::<Vec<_>>(),
        "user_id": key.user_name, "team_id": key.team_name, "rpm_limit": limit(key.limits.rpm), "tpm_limit": limit(key.limits.tpm),
        "max_parallel_requests": limit(key.limits.concurrency), "blocked": key.refused_since.is_some() || key.revoked_at.is_some(),
        "created_at": moment(key.created_at), "updated_at": moment(key.updated_at), "metadata": {},
    });
    // What was asked with is not said back: it may be the key itself.
    let shown = shown.filter(|named| !named.starts_with("sk-") && !named.starts_with("tok_"));
    Ok(json(StatusCode::OK, &value!({ "key": shown.unwrap_or_else(|| hex::encode(scope.id)), "info": info })))
}

/// What each day cost, the last one included.
pub(super) async fn spend_logs(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let mut fields = Fields::of_query(request.uri())?;
    let (named, first, last) =
        (fields.text("api_key")?, day(&mut fields, "start_date")?, day(&mut fields, "end_date")?);
    let is_summed = fields.choice("summarize")?.unwrap_or(true);
    let (Some(first), Some(last), true) = (first, last, is_summed) else {
        let problem = "and end_date are needed: single calls are at GET /api/v1/admin/usage";
        return Err(AdminError::invalid("start_date", problem));
    };
    let key = requested_key(&admin, &who, &SPEND_READERS, named.as_deref()).await?;
    let scope = key.as_ref().map(|key| key.caller.key_id);
    // A key can have spent for other teams, which a lead does not see.
    let is_own = scope.is_some() && scope == who.caller.as_ref().map(|caller| caller.key_id);
    let team = if is_own { None } else { who.team()? };
    let number = |date: time::Date| u64::try_from(date.to_julian_day() - EPOCH).unwrap_or(0);
    let days = [number(first), number(last).min(number(first) + DAYS_MAX)];
    let costs = costs_by_day(admin.identity.database(), scope, team, days);
    let costs = admin.identity.while_up(costs).await.map_err(store::identity::StoreError::from)?;
    let mut by_day: BTreeMap<u64, Map<String, Value>> = BTreeMap::new();
    for (day, model, cost) in costs {
        by_day.entry(day).or_default().insert(model, (cost as f64 / NANO).into());
    }
    let user = key.and_then(|key| key.user_name);
    let shown = (days[0]..=days[1]).map(|day| {
        let models = by_day.remove(&day).unwrap_or_default();
        let spend: f64 = models.values().filter_map(Value::as_f64).sum();
        let users: Map<String, Value> =
            user.iter().filter(|_| spend > 0.0).map(|user| (user.clone(), spend.into())).collect();
        let date: String = moment(day * 86_400_000_000).chars().take(10).collect();
        value!({ "startTime": date, "spend": spend, "users": users, "models": models })
    });
    Ok(json(StatusCode::OK, &Value::from(shown.collect::<Vec<_>>())))
}

/// 1970-01-01 as a Julian day.
const EPOCH: i32 = 2_440_588;
