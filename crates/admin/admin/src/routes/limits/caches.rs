//! `/api/v1/admin/caches`: the response caches of keys and teams.

use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::cluster::cache_sync;
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::limits::caches::{self, CacheDeletion, CacheList, ResponseCache, SetCacheRequest};
use axum::extract::State;
use base::clock::wall_us;
use ledger::model::{Scope, ScopeKind};
use serde_json::json;
use store::cache_settings::TenantCacheSettings;
use store::error::StoreError;
use store::format::{self, rfc3339};
use store::model_patterns::ModelPatterns;

/// The default time to live (TTL) of a cached response, in seconds. The related `DEFAULT_PRICE_PERCENT` is the default
/// cost of a cache hit, as a percentage of the normal price.
pub(crate) const DEFAULT_TTL_S: u64 = 86_400;
const DEFAULT_PRICE_PERCENT: u8 = 0;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<CacheList> {
    let all = load_all(&admin).await?;
    let sizes = cache_sync::cluster_sizes(&admin.app, admin.capacity.leader()).await;
    let mut caches = Vec::new();
    for settings in &all {
        let name = find_tenant(&admin, &format::scope(settings.scope), None).await.map(|tenant| tenant.name);
        let (responses, bytes) = sizes.get(&hex::encode(settings.scope.id)).copied().unwrap_or_default();
        caches.push(ResponseCache { answers: responses, bytes, ..empty_cache(settings, &name.unwrap_or_default()) });
    }
    Ok(Reply::ok(&CacheList { caches }))
}

/// Enables response caching for a key or team, or updates its cache settings. In both cases, the cache starts empty.
pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
    request: SetCacheRequest,
) -> Result<ResponseCache, AdminError> {
    authorize(principal, &caches::SET.operation)?;
    let detail = json!(request);
    let SetCacheRequest { ttl_s, price_percent, models } = request;
    let models = models.into_value_or_empty().map(ModelPatterns::new);
    let (scope, name, before) = lookup(admin, target).await?;
    dependents::reject_deleted(admin, "scope", scope).await?;
    let ttl_max_s = admin.app.response_store.store().map_or(DEFAULT_TTL_S, |store| store.retention_s());
    let ttl_s = ttl_s.or(before.as_ref().map(|before| before.ttl_s)).unwrap_or(DEFAULT_TTL_S.min(ttl_max_s));
    if !(1..=ttl_max_s).contains(&ttl_s) {
        let problem = format!(
            "The cache TTL must be between 1 and {ttl_max_s} seconds. To allow a longer TTL, raise \
             `idempotency.ttl_hours` in the gateway's configuration."
        );
        return Err(AdminError::invalid("ttl_s", problem));
    }
    let price_percent = price_percent.or(before.as_ref().map(|before| before.price_percent));
    let settings = TenantCacheSettings {
        scope,
        ttl_s,
        price_percent: price_percent.unwrap_or(DEFAULT_PRICE_PERCENT),
        reset_at: before.as_ref().map_or(0, |before| before.reset_at),
        models: models.or(before.map(|before| before.models)).unwrap_or_default(),
    };
    let cache = save_and_clear(admin, settings, &name).await?;
    audit(admin, principal, "cache.set", "cache", target, detail).await;
    Ok(cache)
}

pub(crate) async fn clear(State(admin): State<Admin>, PathName(scope): PathName, _: Input) -> Outcome<ResponseCache> {
    let (_, name, settings) = lookup(&admin, &scope).await?;
    Ok(Reply::ok(&save_and_clear(&admin, settings.ok_or_else(|| not_enabled_error(&name))?, &name).await?))
}

pub(crate) async fn remove(
    admin: &Admin,
    principal: &AdminPrincipal,
    target: &str,
) -> Result<CacheDeletion, AdminError> {
    authorize(principal, &caches::DELETE.operation)?;
    let (scope, name, settings) = lookup(admin, target).await?;
    settings.ok_or_else(|| not_enabled_error(&name))?;
    admin
        .identity
        .run_while_up(admin.identity.database().remove_cache_settings(scope))
        .await
        .map_err(StoreError::from)?;
    cache_sync::broadcast_change(&admin.app, admin.capacity.leader(), scope).await;
    audit(admin, principal, "cache.remove", "cache", target, json!({})).await;
    Ok(CacheDeletion { scope: format::scope(scope), name, removed: true })
}

/// Saves a response cache's settings and empties the cache by advancing its `reset_at` time. That time is part of every
/// cache key, so the existing entries are no longer found.
async fn save_and_clear(admin: &Admin, settings: TenantCacheSettings, name: &str) -> Result<ResponseCache, AdminError> {
    let settings = TenantCacheSettings { reset_at: wall_us().max(settings.reset_at + 1), ..settings };
    admin
        .identity
        .run_while_up(admin.identity.database().set_cache_settings(&settings))
        .await
        .map_err(StoreError::from)?;
    cache_sync::broadcast_change(&admin.app, admin.capacity.leader(), settings.scope).await;
    Ok(empty_cache(&settings, name))
}

async fn load_all(admin: &Admin) -> Result<Vec<TenantCacheSettings>, AdminError> {
    Ok(admin.identity.run_while_up(admin.identity.database().cache_settings()).await.map_err(StoreError::from)?)
}

/// Looks up the API key or team that `scope` names, e.g. `team:search`. Returns its `Scope`, its name, and its response
/// cache settings, which are `None` if caching is disabled.
async fn lookup(admin: &Admin, scope: &str) -> Result<(Scope, String, Option<TenantCacheSettings>), AdminError> {
    let invalid_scope = || {
        AdminError::invalid(
            "scope",
            "Response caching can be set only for an API key or a team. Use `key:NAME` or `team:NAME`.",
        )
    };
    scope.contains(':').then_some(()).ok_or_else(invalid_scope)?;
    let tenant = find_tenant(admin, scope, None).await?;
    if tenant.scope.kind == ScopeKind::User {
        return Err(invalid_scope());
    }
    let settings = load_all(admin).await?.into_iter().find(|settings| settings.scope == tenant.scope);
    Ok((tenant.scope, tenant.name, settings))
}

fn not_enabled_error(name: &str) -> AdminError {
    AdminError::NotFoundWithMessage(format!(
        "Response caching is not enabled for \"{name}\". Run `gateway cache list` to see all caches."
    ))
}

/// Builds the API representation of a response cache from its settings, with an entry count and a size of zero.
fn empty_cache(settings: &TenantCacheSettings, name: &str) -> ResponseCache {
    ResponseCache {
        scope: format::scope(settings.scope),
        name: name.to_owned(),
        ttl_s: settings.ttl_s,
        price_percent: settings.price_percent,
        models: settings.models.iter().map(str::to_owned).collect(),
        begun_at: rfc3339(settings.reset_at),
        answers: 0,
        bytes: 0,
    }
}
