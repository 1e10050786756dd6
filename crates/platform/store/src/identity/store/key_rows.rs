//! The columns that store a key's settings, in both directions.

use super::rows;
use crate::db::sql::{Row, Value};
use crate::error::StoreError;
use crate::role::Role;
use tenants::admin_settings::AdminSettings;
use tenants::delegation::Delegation;
use tenants::fields::non_empty;
use tenants::key::{KeySettings, StoredKey};
use tenants::limits::Limits;
use tenants::scopes::Scopes;
use tenants::tier::Tier;

/// Returns the columns of `api_keys` that creating and updating a key write, with their values. The tier, the priorities
/// and the limits are in `token_metadata`.
pub(super) fn columns(key: &KeySettings, admin_settings: &AdminSettings) -> Vec<(&'static str, Value)> {
    let list = |items: Vec<&str>| Value::from(serde_json::Value::from(items).to_string().as_str());
    let flag = |is_set: bool| Value::from(is_set.then_some(1_u64));
    let delegation = key.delegation;
    vec![
        ("name", key.name.as_str().into()),
        ("user_id", key.user.into()),
        ("team_id", key.team.into()),
        ("scopes", list(key.scopes.names().collect())),
        ("models", list(key.models.iter().map(String::as_str).collect())),
        ("expires_at", key.expires_at.into()),
        ("tag", non_empty(&key.tag).into()),
        ("profile", non_empty(&key.profile).into()),
        ("suspended_at", key.suspended_at.into()),
        ("people_by", non_empty(&key.end_user_source).into()),
        ("people_profile", non_empty(&key.end_user_profile).into()),
        ("allowed_ips", key.allowed_ips.encode().as_deref().into()),
        ("admin_settings", admin_settings.encode().as_str().into()),
        ("creator_role", delegation.creator.map(Role::as_str).into()),
        ("role_limit", delegation.role_limit.map(Role::as_str).into()),
        ("team_fixed", flag(delegation.team_fixed)),
        ("secret_private", flag(!delegation.is_secret_shared)),
        ("models_bounded", flag(delegation.models_bounded)),
        ("fallback_priority", delegation.fallback_priority.map(|priority| u64::from(priority.0)).into()),
    ]
}

fn read_settings(row: &Row) -> Result<KeySettings, StoreError> {
    let corrupt = |column: &str| StoreError::Corrupt(column.to_owned());
    let priority = |column| rows::optional_priority(row, column)?.ok_or_else(|| corrupt(column));
    let is_set = |column| row.optional_unsigned(column).map(|value| value.is_some());
    Ok(KeySettings {
        name: row.text("name")?,
        tier: Tier::parse(&row.text("tier")?).ok_or_else(|| corrupt("tier"))?,
        priority: priority("priority")?,
        ceiling: priority("priority_ceiling")?,
        limits: rows::limits(row)?,
        user: row.optional_id("user_id")?,
        team: row.optional_id("team_id")?,
        scopes: Scopes::parse(rows::strings(row, "scopes")?).map_err(|_| corrupt("scopes"))?,
        models: rows::strings(row, "models")?,
        tag: rows::text_or_empty(row, "tag")?,
        expires_at: row.optional_unsigned("expires_at")?,
        profile: rows::text_or_empty(row, "profile")?,
        suspended_at: row.optional_unsigned("suspended_at")?,
        end_user_source: rows::text_or_empty(row, "people_by")?,
        end_user_profile: rows::text_or_empty(row, "people_profile")?,
        allowed_ips: rows::allowed_ips(row, "allowed_ips")?,
        delegation: Delegation {
            creator: rows::optional_role(row, "creator_role")?,
            role_limit: rows::optional_role(row, "role_limit")?,
            team_fixed: is_set("team_fixed")?,
            models_bounded: is_set("models_bounded")?,
            fallback_priority: rows::optional_priority(row, "fallback_priority")?,
            is_secret_shared: !is_set("secret_private")?,
        },
    })
}

/// Decodes a key's row from the query in [`super::key_query`].
pub(super) fn read(row: &Row) -> Result<StoredKey, StoreError> {
    let end_user_limits =
        row.optional_text("people_limits")?.map_or(Some(Limits::default()), |it| rows::parse_limits(&it));
    let settings = read_settings(row)?;
    let mut admin_settings = rows::admin_settings(row)?;
    admin_settings.include_grants(&settings.restrictions(), settings.delegation);
    Ok(StoredKey {
        id: row.id("id")?,
        prefix: row.text("key_prefix")?,
        settings,
        model_quotas: rows::model_quotas(row)?,
        profile_rules: rows::profile_rules(row)?,
        end_user_limits: end_user_limits.ok_or_else(|| StoreError::Corrupt("people_profile".to_owned()))?,
        admin_settings,
        is_in_further_team: row.unsigned("memberships")? > 0,
        version: row.unsigned("version")?,
        created_at: row.unsigned("created_at")?,
        updated_at: row.unsigned("updated_at")?,
        previous_until: row.optional_unsigned("previous_until")?,
        revoked_at: row.optional_unsigned("revoked_at")?,
        source: rows::source(row)?,
    })
}
