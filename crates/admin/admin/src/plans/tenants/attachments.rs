//! Writes profiles and the settings that are stored separately from a team, user or API key, and deletes all four.

use super::normalize::normalize_capture;
use super::requests::{changed_settings, default_value};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::plans::author::{Author, ignore_missing};
use crate::plans::entries::{Section, Step, compact, items, to_object};
use crate::routes::access::{keys, owners, profiles};
use crate::routes::capture::settings as capture;
use crate::routes::cluster::marketplace;
use crate::routes::limits::{caches, quotas};
use crate::tenants::find_tenant;
use futures_util::FutureExt;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json};
use store::format;
use store::identity::Limits;

/// Creates, updates or deletes a profile.
pub(in crate::plans) async fn write_profile(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    if step.after.is_none() {
        return ignore_missing(profiles::remove(admin, principal, &step.name).boxed().await);
    }
    let request = parse(changed_settings(step, &Limits::default()))?;
    profiles::set(admin, principal, &step.name, request).boxed().await.map(drop)
}

/// Deletes a team or user, or revokes an API key. Succeeds if the object no longer exists.
pub(in crate::plans) async fn delete_tenant(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let id = step.id.map_or_else(|| step.name.clone(), hex::encode);
    let kind = match step.section {
        Section::Teams => ScopeKind::Team,
        Section::Users => ScopeKind::User,
        _ => return ignore_missing(keys::revoke_key(admin, principal, &id).boxed().await),
    };
    ignore_missing(owners::remove_owner(admin, principal, kind, &id).boxed().await)
}

/// Writes the per-model quotas, response cache, marketplace access and capture settings that `step` changes.
pub(in crate::plans) async fn write_attachments(author: &Author, step: &Step, scope: Scope) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let scope = &format::scope(scope);
    let old = items(step.old("model_quotas"));
    let new = items(step.updated("model_quotas"));
    let find = |groups: &[Value], models: &Value| groups.iter().find(|group| group["models"] == *models).map(to_object);
    let removed = old.iter().filter(|group| find(new, &group["models"]).is_none());
    let changed: Vec<&Value> = removed.chain(new.iter().filter(|group| !old.contains(group))).collect();
    for group in changed {
        let models = &group["models"];
        let mut body = find(new, models).unwrap_or_else(|| to_object(&json!({ "models": models })));
        for (field, _) in find(old, models).unwrap_or_default() {
            let value = default_value(&field);
            body.entry(field).or_insert(value);
        }
        let tenant = find_tenant(admin, scope, Some(principal)).boxed().await?;
        quotas::set_quotas(admin, principal, &tenant, parse(body)?).boxed().await?;
    }
    if step.changes("cache") {
        match step.updated("cache").map(to_object) {
            None => ignore_missing(caches::remove(admin, principal, scope).boxed().await)?,
            Some(mut body) => {
                body.entry("models").or_insert(Value::Null);
                caches::set(admin, principal, scope, parse(body)?).boxed().await?;
            }
        }
    }
    if step.changes("marketplace_suppliers") {
        let body = json!({ "external_suppliers": items(step.updated("marketplace_suppliers")) });
        marketplace::set_access(admin, principal, scope, parse(to_object(&body))?).boxed().await?;
    }
    write_capture(author, step, scope).await
}

/// Writes the capture policy of the key, user or team `scope`, and its permission to read captured content.
async fn write_capture(author: &Author, step: &Step, scope: &str) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    if step.changes("capture") {
        // A policy that a rollback restores may have expired.
        let policy = step.updated("capture").map(|policy| normalize_capture(admin, policy)).transpose()?;
        match policy.filter(Value::is_object) {
            Some(policy) => _ = capture::set_policy(admin, principal, scope, parse(compact(&policy))?).boxed().await?,
            None => ignore_missing(capture::delete_policy(admin, principal, scope).boxed().await)?,
        }
    }
    // The database revokes the permission when a key's user or a user's email address changes.
    let is_changed = ["reads_captures", "user", "email"].iter().any(|field| step.changes(field));
    match step.updated("reads_captures") {
        Some(_) if is_changed => capture::grant(admin, principal, scope).boxed().await.map(drop),
        None if step.changes("reads_captures") => {
            ignore_missing(capture::revoke(admin, principal, scope).boxed().await)
        }
        _ => Ok(()),
    }
}
