//! `/api/v1/admin/caches`: the response caches of keys and teams.

use super::Admin;
use super::fields::{Fields, PathName};
use super::quotas::find;
use crate::cluster::cache_sync;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::cache_settings::TenantCacheSettings;
use store::format::{self, rfc3339};
use store::identity::{ModelPatterns, StoreError};

/// The default time for which a cached response is served. `DEFAULT_PRICE_PERCENT` is the default share of the price that a
/// cache hit costs.
const DEFAULT_TTL_S: u64 = 86_400;
const DEFAULT_PRICE_PERCENT: u64 = 0;

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let all = load_all(&admin).await?;
    let held = cache_sync::cluster_sizes(&admin.app, admin.capacity.leader()).await;
    let mut listed = Vec::new();
    for terms in &all {
        let name = find(&admin, &format::scope(terms.scope), None).await.map(|tenant| tenant.name);
        let mut one = to_json(terms, &name.unwrap_or_default());
        let (answers, bytes) = held.get(&hex::encode(terms.scope.id)).copied().unwrap_or_default();
        (one["answers"], one["bytes"]) = (answers.into(), bytes.into());
        listed.push(one);
    }
    Ok(json(StatusCode::OK, &value!({ "caches": listed })))
}

/// Enables or updates a response cache. The cache starts empty.
pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(scope): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let ttl_s = fields.limit("ttl_s")?;
    let percent = fields.unsigned("price_percent", 100)?;
    let models = if fields.has("models") { Some(ModelPatterns::new(fields.texts("models")?)) } else { None };
    fields.finish()?;
    admin.require_upgrade("response caching")?;
    let (scope, name, before) = lookup(&admin, &scope).await?;
    let lasts_s = admin.app.answers.store().map_or(DEFAULT_TTL_S, |store| store.retention_s());
    let ttl_s = ttl_s.or(before.as_ref().map(|before| before.ttl_s)).unwrap_or(DEFAULT_TTL_S.min(lasts_s));
    if !(1..=lasts_s).contains(&ttl_s) {
        let problem = format!(
            "The cache TTL must be between 1 and {lasts_s} seconds. To allow a longer TTL, raise \
             `idempotency.ttl_hours`."
        );
        return Err(AdminError::invalid("ttl_s", problem));
    }
    let percent =
        percent.or(before.as_ref().map(|before| before.price_percent.into())).unwrap_or(DEFAULT_PRICE_PERCENT);
    let terms = TenantCacheSettings {
        scope,
        ttl_s,
        price_percent: u8::try_from(percent).unwrap_or(100),
        begun_at: before.as_ref().map_or(0, |before| before.begun_at),
        models: models.or(before.map(|before| before.models)).unwrap_or_default(),
    };
    reset(&admin, terms, &name).await
}

pub(super) async fn clear(State(admin): State<Admin>, PathName(scope): PathName) -> Result<Response, AdminError> {
    let (_, name, terms) = lookup(&admin, &scope).await?;
    reset(&admin, terms.ok_or_else(|| not_enabled(&name))?, &name).await
}

pub(super) async fn remove(State(admin): State<Admin>, PathName(scope): PathName) -> Result<Response, AdminError> {
    let (scope, name, terms) = lookup(&admin, &scope).await?;
    terms.ok_or_else(|| not_enabled(&name))?;
    admin.identity.while_up(admin.identity.database().remove_cache(scope)).await.map_err(StoreError::from)?;
    cache_sync::broadcast_change(&admin.app, admin.capacity.leader(), scope).await;
    Ok(json(StatusCode::OK, &value!({ "scope": format::scope(scope), "name": name, "removed": true })))
}

/// Resets a cache, so that it uses entry names that none of its existing responses have.
async fn reset(admin: &Admin, terms: TenantCacheSettings, name: &str) -> Result<Response, AdminError> {
    let terms = TenantCacheSettings { begun_at: wall_us().max(terms.begun_at + 1), ..terms };
    admin.identity.while_up(admin.identity.database().set_cache(&terms)).await.map_err(StoreError::from)?;
    cache_sync::broadcast_change(&admin.app, admin.capacity.leader(), terms.scope).await;
    Ok(json(StatusCode::OK, &to_json(&terms, name)))
}

async fn load_all(admin: &Admin) -> Result<Vec<TenantCacheSettings>, AdminError> {
    Ok(admin.identity.while_up(admin.identity.database().caches()).await.map_err(StoreError::from)?)
}

/// Looks up a key or team, and returns its scope, its name and its cache settings, if any.
async fn lookup(admin: &Admin, scope: &str) -> Result<(Scope, String, Option<TenantCacheSettings>), AdminError> {
    let wrong = || {
        AdminError::invalid(
            "scope",
            "Specify the API key or team that owns the response cache, as `key:NAME` or `team:NAME`.",
        )
    };
    scope.contains(':').then_some(()).ok_or_else(wrong)?;
    let tenant = find(admin, scope, None).await?;
    if tenant.scope.kind == ScopeKind::User {
        return Err(wrong());
    }
    let terms = load_all(admin).await?.into_iter().find(|terms| terms.scope == tenant.scope);
    Ok((tenant.scope, tenant.name, terms))
}

fn not_enabled(name: &str) -> AdminError {
    AdminError::Unknown(format!(
        "Response caching is not enabled for \"{name}\". Run `gateway cache list` to see all caches."
    ))
}

fn to_json(terms: &TenantCacheSettings, name: &str) -> Value {
    value!({
        "scope": format::scope(terms.scope), "name": name, "ttl_s": terms.ttl_s, "price_percent": terms.price_percent,
        "models": terms.models.iter().collect::<Vec<_>>(), "begun_at": rfc3339(terms.begun_at), "answers": 0, "bytes": 0,
    })
}
