//! Runs a step that changes a profile, team, user or API key.

use super::limits::profile_limits;
use super::normalize::{EXPIRED_KEY_LIFETIME_US, normalize_capture};
use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::plans::entries::{Section, Settings, Step, compact, items, to_object};
use crate::plans::local_api::LocalApi;
use admin_api::access::{keys, profiles, teams, users};
use admin_api::cluster::marketplace;
use admin_api::limits::{caches, quotas};
use admin_api::{JsonObject, capture};
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, Priority};
use serde_json::{Value, json};
use store::format::parse_id;
use store::identity::{Delegation, KeyPatch, KeyRef, LIMITS};
use store::role::Role;

/// The settings that the endpoints which create and update a team, user or key do not accept.
const SEPARATE_FIELDS: [&str; 7] =
    ["model_quotas", "cache", "marketplace_suppliers", "expires_at", "bounds", "capture", "reads_captures"];

/// Runs `step`, and sets its ID if it creates an object. `wanted` contains the profiles that are in effect by now. If
/// `keep` is true, schedules do not override the changed limits.
pub(in crate::plans) async fn write(
    api: &LocalApi,
    step: &mut Step,
    wanted: &Settings,
    keep: bool,
) -> Result<(), AdminError> {
    let [create, update, delete] = match step.section {
        Section::Teams => [teams::CREATE.operation, teams::UPDATE.operation, teams::DELETE.operation],
        Section::Users => [users::CREATE.operation, users::UPDATE.operation, users::DELETE.operation],
        Section::Keys => [keys::CREATE.operation, keys::UPDATE.operation, keys::REVOKE.operation],
        _ => [profiles::SET.operation, profiles::SET.operation, profiles::DELETE.operation],
    };
    let reference = step.id.map_or_else(|| step.name.clone(), hex::encode);
    let Some(after) = &step.after else { return api.delete(delete, &reference).await };
    let mut body = changed_settings(step, after, wanted);
    let Some(kind) = step.section.tenant_kind() else { return api.send(update, &reference, body).await.map(drop) };
    if step.before.is_none() {
        body.insert("name".to_owned(), step.name.as_str().into());
        // Without an explicit null, a new key would get its team's `member_profile`.
        body.entry("profile").or_insert(Value::Null);
        let created = api.send(create, "", body).await.map_err(|error| explain_conflict(step, error))?;
        step.id = created["id"].as_str().and_then(parse_id);
    } else if !body.is_empty() {
        body.insert("keep".to_owned(), keep.into());
        api.send(update, &reference, body).await?;
    }
    let id = step.id.ok_or(AdminError::Internal)?;
    if step.section == Section::Keys {
        write_expiry_and_bounds(api, step, id).await?;
    }
    let scope = format!("{kind}:{}", hex::encode(id));
    write_attachments(api, step, &scope).await?;
    write_capture(api, step, &scope).await
}

/// Writes the capture policy of the key, user or team `scope`, and its permission to read captured content.
async fn write_capture(api: &LocalApi, step: &Step, scope: &str) -> Result<(), AdminError> {
    if step.changes("capture") {
        // A policy that a rollback restores may have expired.
        let policy = step.updated("capture").map(|policy| normalize_capture(&api.admin, policy)).transpose()?;
        match policy.filter(Value::is_object) {
            Some(policy) => _ = api.send(capture::SET_POLICY.operation, scope, compact(&policy)).await?,
            None => api.delete(capture::DELETE_POLICY.operation, scope).await?,
        }
    }
    // The database revokes the permission when a key's user or a user's email address changes.
    let is_changed = ["reads_captures", "user", "email"].iter().any(|field| step.changes(field));
    match step.updated("reads_captures") {
        Some(_) if is_changed => api.send(capture::GRANT.operation, scope, JsonObject::new()).await.map(drop),
        None if step.changes("reads_captures") => api.delete(capture::REVOKE.operation, scope).await,
        _ => Ok(()),
    }
}

/// Adds the cause to the error for a key name that is in use, although no exported key has it.
fn explain_conflict(step: &Step, error: AdminError) -> AdminError {
    match error {
        AdminError::Conflict { field, problem } if step.section == Section::Keys => {
            let hint = "If its user or team was deleted, revoke the key to free the name, or remove it from the file.";
            AdminError::Conflict { field, problem: format!("{problem} {hint}") }
        }
        other => other,
    }
}

/// Returns the body of a request that makes the step's changes, and no others.
fn changed_settings(step: &Step, after: &JsonObject, wanted: &Settings) -> JsonObject {
    let profile = profile_limits(wanted, after);
    let mut body = JsonObject::new();
    for field in step.changed_fields().filter(|field| !SEPARATE_FIELDS.contains(&field.as_str())) {
        let value = match (after.get(field), LIMITS.iter().find(|row| row.name == field)) {
            (Some(value), _) => value.clone(),
            (None, Some(row)) if tenants::profile::determines(&profile, row) => continue,
            (None, _) => default_value(field),
        };
        body.insert(field.clone(), value);
    }
    // Each of these settings changes the default of the next.
    if ["tier", "priority", "priority_ceiling"].iter().any(|field| step.changes(field)) {
        let priority = after.get("priority").cloned().unwrap_or_default();
        body.insert("priority_ceiling".to_owned(), after.get("priority_ceiling").unwrap_or(&priority).clone());
        body.insert("priority".to_owned(), priority);
    }
    body
}

/// Returns the value that resets a setting in an update.
fn default_value(field: &str) -> Value {
    match field {
        "suspended" => false.into(),
        "role" => "gateway_user".into(),
        "tier" => "standard".into(),
        _ if field == "member_keys" || admin_api::Limits::NAMES.contains(&field) => 0.into(),
        _ => Value::Null,
    }
}

async fn write_expiry_and_bounds(api: &LocalApi, step: &Step, id: [u8; 16]) -> Result<(), AdminError> {
    if !step.changes("expires_at") && step.old("bounds").or(step.updated("bounds")).is_none() {
        return Ok(());
    }
    let identity = &api.admin.identity;
    let key = identity.key(&KeyRef::Id(KeyId(id))).await?;
    let bounds = step.updated("bounds").unwrap_or(&Value::Null);
    let delegation = Delegation {
        creator: key.delegation.creator,
        is_secret_shared: key.delegation.is_secret_shared,
        role_limit: bounds["role"].as_str().and_then(Role::parse),
        team_fixed: bounds["team"] == true,
        models_bounded: bounds["models"] == true,
        fallback_priority: bounds["priority"].as_u64().and_then(|priority| u8::try_from(priority).ok()).map(Priority),
    };
    let at = parse_instant(step.updated("expires_at").and_then(Value::as_str), "expires_at", api.admin.calendar())?;
    let at = at.map(|at| at.max(cluster_wall_us() + EXPIRED_KEY_LIFETIME_US));
    let change = KeyPatch {
        expires_at: step.changes("expires_at").then_some(at),
        delegation: (delegation != key.delegation).then_some(delegation),
        ..KeyPatch::default()
    };
    if change.expires_at.is_some() || change.delegation.is_some() {
        identity.update_key(&KeyRef::Id(KeyId(id)), &change, &api.principal.actor).await?;
    }
    Ok(())
}

/// Writes the per-model quotas, the response cache and the marketplace access of the key, user or team `scope`.
async fn write_attachments(api: &LocalApi, step: &Step, scope: &str) -> Result<(), AdminError> {
    let old = items(step.old("model_quotas"));
    let new = items(step.updated("model_quotas"));
    let find = |groups: &[Value], models: &Value| groups.iter().find(|group| group["models"] == *models).map(to_object);
    let removed = old.iter().filter(|group| find(new, &group["models"]).is_none());
    for models in removed.chain(new.iter().filter(|group| !old.contains(group))).map(|group| &group["models"]) {
        let mut body = find(new, models).unwrap_or_else(|| to_object(&json!({ "models": models })));
        for (field, _) in find(old, models).unwrap_or_default() {
            let value = default_value(&field);
            body.entry(field).or_insert(value);
        }
        api.send(quotas::SET.operation, scope, body).await?;
    }
    match step.updated("cache").map(to_object) {
        _ if !step.changes("cache") => {}
        None => api.delete(caches::DELETE.operation, scope).await?,
        Some(mut body) => {
            body.entry("models").or_insert(Value::Null);
            api.send(caches::SET.operation, scope, body).await?;
        }
    }
    if step.changes("marketplace_suppliers") {
        let body = json!({ "external_suppliers": items(step.updated("marketplace_suppliers")) });
        api.send(marketplace::SET_ACCESS.operation, scope, to_object(&body)).await?;
    }
    Ok(())
}
