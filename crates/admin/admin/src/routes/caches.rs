//! `/api/v1/admin/caches`: keys and teams whose requests get stored answers.

use super::Admin;
use super::fields::{Fields, PathName};
use super::quotas::find;
use crate::caches;
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::cache_terms::CacheTerms;
use store::identity::{ModelPatterns, StoreError};
use store::written::{self, moment};

/// For how long an answer is given again, and at what part of its price, where nobody says.
const TTL_S: u64 = 86_400;
const PRICE_PERCENT: u64 = 0;

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let (all, held) = (all(&admin).await?, caches::held(&admin.app, admin.capacity.leader()).await);
    let mut listed = Vec::new();
    for terms in &all {
        let name = find(&admin, &written::scope(terms.scope), None).await.map(|tenant| tenant.name);
        let mut one = shown(terms, &name.unwrap_or_default());
        let (answers, bytes) = held.get(&hex::encode(terms.scope.id)).copied().unwrap_or_default();
        (one["answers"], one["bytes"]) = (answers.into(), bytes.into());
        listed.push(one);
    }
    Ok(json(StatusCode::OK, &value!({ "caches": listed })))
}

/// Turns one on, or changes it. It begins empty.
pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(scope): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::of_body(request.into_body()).await?;
    let (ttl_s, percent) = (fields.limit("ttl_s")?, fields.whole("price_percent", 100)?);
    let models = if fields.has("models") { Some(ModelPatterns::new(fields.texts("models")?)) } else { None };
    fields.done()?;
    admin.needs_upgrade("answer caches")?;
    let (scope, name, before) = one(&admin, &scope).await?;
    let lasts_s = admin.app.answers.store().map_or(TTL_S, |store| store.lasts_s());
    let ttl_s = ttl_s.or(before.as_ref().map(|before| before.ttl_s)).unwrap_or(TTL_S.min(lasts_s));
    if !(1..=lasts_s).contains(&ttl_s) {
        let problem = format!("must be 1 to {lasts_s} seconds: nodes keep answers for `idempotency.ttl_hours`");
        return Err(AdminError::invalid("ttl_s", problem));
    }
    let percent = percent.or(before.as_ref().map(|before| before.price_percent.into())).unwrap_or(PRICE_PERCENT);
    let terms = CacheTerms {
        scope,
        ttl_s,
        price_percent: u8::try_from(percent).unwrap_or(100),
        begun_at: before.as_ref().map_or(0, |before| before.begun_at),
        models: models.or(before.map(|before| before.models)).unwrap_or_default(),
    };
    begin(&admin, terms, &name).await
}

pub(super) async fn clear(State(admin): State<Admin>, PathName(scope): PathName) -> Result<Response, AdminError> {
    let (_, name, terms) = one(&admin, &scope).await?;
    begin(&admin, terms.ok_or_else(none)?, &name).await
}

pub(super) async fn remove(State(admin): State<Admin>, PathName(scope): PathName) -> Result<Response, AdminError> {
    let (scope, name, terms) = one(&admin, &scope).await?;
    terms.ok_or_else(none)?;
    admin.identity.while_up(admin.identity.database().remove_cache(scope)).await.map_err(StoreError::from)?;
    caches::changed(&admin.app, admin.capacity.leader(), scope).await;
    Ok(json(StatusCode::OK, &value!({ "scope": written::scope(scope), "name": name, "removed": true })))
}

/// Has a cache begin anew, under names that none of its answers has.
async fn begin(admin: &Admin, terms: CacheTerms, name: &str) -> Result<Response, AdminError> {
    let terms = CacheTerms { begun_at: wall_us().max(terms.begun_at + 1), ..terms };
    admin.identity.while_up(admin.identity.database().set_cache(&terms)).await.map_err(StoreError::from)?;
    caches::changed(&admin.app, admin.capacity.leader(), terms.scope).await;
    Ok(json(StatusCode::OK, &shown(&terms, name)))
}

async fn all(admin: &Admin) -> Result<Vec<CacheTerms>, AdminError> {
    Ok(admin.identity.while_up(admin.identity.database().caches()).await.map_err(StoreError::from)?)
}

/// A key or a team, its name, and its cache if it has one.
async fn one(admin: &Admin, scope: &str) -> Result<(Scope, String, Option<CacheTerms>), AdminError> {
    let wrong = || AdminError::invalid("scope", "must be key:NAME or team:NAME");
    scope.contains(':').then_some(()).ok_or_else(wrong)?;
    let tenant = find(admin, scope, None).await?;
    if tenant.scope.kind == ScopeKind::User {
        return Err(wrong());
    }
    let terms = all(admin).await?.into_iter().find(|terms| terms.scope == tenant.scope);
    Ok((tenant.scope, tenant.name, terms))
}

fn none() -> AdminError {
    AdminError::NotFound("cache".to_owned())
}

fn shown(terms: &CacheTerms, name: &str) -> Value {
    value!({
        "scope": written::scope(terms.scope), "name": name, "ttl_s": terms.ttl_s, "price_percent": terms.price_percent,
        "models": terms.models.iter().collect::<Vec<_>>(), "begun_at": moment(terms.begun_at), "answers": 0, "bytes": 0,
    })
}
