//! `GET /me`: shows the caller's usage, remaining quotas and their reset times, and the available models with their
//! prices. Agents can check this before they start.

use super::Admin;
use super::principal::AdminPrincipal;
use super::quotas::{model_quotas_json, usage_json};
use crate::error::{AdminError, json};
use crate::limits::quotas::QuotaUse;
use axum::extract::State;
use axum::response::Response;
use engine::price_lookup::first_target_price;
use http::{HeaderMap, StatusCode};
use ledger::model::{QuotaKind, Scope, ScopeKind};
use serde_json::{Map, Value, json as value};
use store::format::{kind, rfc3339};
use store::identity::{Caller, ReportSize};
use store::identity::{
    Dollars, KeyRef, LIMITS, Limits, ModelQuotas, OwnerRef, PayerError, Role, RouteGroup, TEAM_HEADER,
};
use store::usage::{GroupBy, Month, ReportFilter, usage_report};

pub(super) async fn me(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    headers: HeaderMap,
) -> Result<Response, AdminError> {
    let Some(caller) = who.caller else {
        let shown = value!({ "key": null, "admin": true, "limits": [], "models": models(&admin, |_| true) });
        return Ok(json(StatusCode::OK, &shown));
    };
    let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let paying = match (caller.end_user_source().and_then(text), caller.user.and_then(|_| text(TEAM_HEADER))) {
        (Some(person), _) => admin.identity.caller_for_end_user(&caller, &person).await,
        (None, Some(team)) => admin.identity.caller_for_team(&caller, &team).await,
        (None, None) => Ok(caller),
    };
    let caller = paying.map_err(|error| match error {
        PayerError::StoresDown => AdminError::Unavailable("the key store".to_owned()),
        other => AdminError::Forbidden(other.to_string()),
    })?;
    let id = caller.key_id;
    let key = admin.identity.key(&KeyRef::Id(id)).await?;
    let teams = match caller.user {
        Some(user) => admin.identity.user_teams(user).await?.into_iter().map(|(_, name)| name).collect(),
        None => Vec::new(),
    };
    let mut limits = limits_json(
        &admin,
        Scope { kind: ScopeKind::Key, id },
        &caller.key_name,
        (&key.limits, &key.model_quotas),
        key.version,
    );
    let mut user = None;
    let mut team = None;
    for (kind, id, name) in [(ScopeKind::User, caller.user, &mut user), (ScopeKind::Team, caller.team, &mut team)] {
        let Some(id) = id else { continue };
        let owner = admin.identity.owner(kind, &OwnerRef::Id(id)).await?;
        limits.extend(limits_json(
            &admin,
            owner.scope,
            &owner.name,
            (&owner.limits, &owner.model_quotas),
            owner.version,
        ));
        *name = Some(owner.name);
    }
    let shown = value!({
        "key": { "name": &*caller.key_name, "prefix": &*caller.key_prefix, "expires_at": caller.expires_at.map(rfc3339) },
        "user": user, "team": team, "teams": teams, "used": monthly_usage(&admin, &caller).await, "role": caller.role.map(Role::as_str),
        "opens_admin_routes": caller.scopes.allows(RouteGroup::Admin),
        "makes_keys": caller.user.is_some() && caller.scopes.allows(RouteGroup::Own), "limits": limits,
        "models": models(&admin, |model| caller.models.allows(model)),
    });
    Ok(json(StatusCode::OK, &shown))
}

/// Returns this month's usage of the user, or of the key if it has no user, whether or not a limit applies. Returns
/// null if the database query fails.
async fn monthly_usage(admin: &Admin, caller: &Caller) -> Value {
    let calendar = admin.quotas.calendar.clone();
    let Some(month) = Month::from_wall_us(base::clock::wall_us(), &calendar) else { return Value::Null };
    let only = ReportFilter {
        user: caller.user,
        key: caller.user.is_none().then_some(caller.key_id),
        ..ReportFilter::default()
    };
    let rows = admin.identity.report(ReportSize::Page, move |database| async move {
        usage_report(&database, &[GroupBy::Model], &only, month.period, &calendar)
            .await
            .map_err(super::usage_report::to_store_error)
    });
    let Ok(rows) = rows.await else { return Value::Null };
    value!({ "month": month.to_string(), "models": super::usage_report::as_json(&[GroupBy::Model], &rows) })
}

/// Returns every limit of a key, user or team, including the usage of each quota.
fn limits_json(
    admin: &Admin,
    scope: Scope,
    name: &str,
    (limits, groups): (&Limits, &[ModelQuotas]),
    version: u64,
) -> Vec<Value> {
    let known = admin.quotas.usage(scope);
    let ledger = limits.tenant(scope, version);
    let whose = value!({ "of": kind(scope.kind), "name": name });
    let with = |mut shown: Value| {
        shown["whose"] = whose.clone();
        shown
    };
    let quotas = QuotaKind::ALL.into_iter().filter(|&kind| limits.quota(kind) > 0).map(|kind| {
        let used = known.iter().find(|used| used.kind == kind).copied();
        let used = used.unwrap_or_else(|| admin.quotas.empty_usage(&ledger, kind));
        // Use the stored limit, because a change may not have reached the ledger yet.
        with(usage_json(&QuotaUse { most: limits.quota(kind), soft: limits.soft_quotas.has(kind), ..used }))
    });
    let rates = LIMITS.iter().filter(|row| row.quota().is_none() && row.get(limits) > 0);
    let rates = rates.map(|row| with(value!({ "limit_of": row.name, "limit": row.get(limits) })));
    quotas.chain(model_quotas_json(admin, &ledger, groups).into_iter().map(with)).chain(rates).collect()
}

/// Returns the models that the caller can use, with their prices if they have any.
fn models(admin: &Admin, may: impl Fn(&str) -> bool) -> Vec<Value> {
    let configured = admin.app.pools.served_config();
    let aliases = configured.served.aliases.iter().map(|(alias, model)| (alias.as_str(), model.as_str()));
    let models = configured.served.pools().map(|(name, _)| (name, name)).chain(aliases);
    let per_million = |nano_usd_per_1k: u64| Dollars(nano_usd_per_1k.saturating_mul(1_000)).to_string();
    let shown = models.filter(|(name, _)| may(name)).map(|(name, model)| {
        let mut shown = Map::from_iter([("name".to_owned(), Value::from(name))]);
        let price = admin.app.pools.find(model).and_then(|found| first_target_price(&*admin.app.prices, name, &found));
        if let Some(price) = price {
            shown.insert("input_usd_per_million".to_owned(), per_million(price.input_nano_usd_per_1k).into());
            shown.insert("output_usd_per_million".to_owned(), per_million(price.output_nano_usd_per_1k).into());
        }
        Value::Object(shown)
    });
    shown.collect()
}
