//! Decodes users and teams, and the columns that they share with keys.

use crate::db::sql::{Row, Value};
use crate::error::StoreError;
use crate::role::Role;
use gateway_config::AllowedIps;
use ledger::model::{Priority, Scope, ScopeKind};
use serde_json::Map;
use std::sync::LazyLock;
use tenants::admin_settings::AdminSettings;
use tenants::limits::Limits;
use tenants::limits::limit_table::{LIMITS, SOFT_INDEX, VALUE_COUNT, columns};
use tenants::limits::soft_quotas::SoftQuotas;
use tenants::limits::time_zone::ZoneName;
use tenants::model_quotas::{self, ModelQuotas};
use tenants::owner::{MemberKeys, Owner, OwnerSettings};
use tenants::profile::ProfileRules;
use tenants::source::Source;

/// The number of soft-quota flags stored in the `soft_quotas` column, one bit per quota. A soft quota only warns when
/// it is exceeded. The remaining flags are stored in `EXTRA_SOFT_COLUMN`.
pub(super) const BASE_SOFT_BITS: u64 = 4;
pub(super) const EXTRA_SOFT_COLUMN: &str = "more_soft_quotas";

/// The comma-separated list of limit columns for SQL statements.
pub(super) static LIMIT_COLUMNS: LazyLock<String> =
    LazyLock::new(|| format!("{}, time_zone, {EXTRA_SOFT_COLUMN}", columns().join(", ")));

/// The column for the name of the team of the user `u`.
pub(super) const TEAM_NAME_COLUMN: &str = "(SELECT name FROM teams WHERE id = u.team_id) AS team_name";

/// The columns for the parent of the team `t`.
pub(super) const PARENT_COLUMNS: &str = "\
    (SELECT ancestor_id FROM team_ancestors WHERE team_id = t.id AND level = 1 AND ended_at IS NULL) AS parent_id, \
    (SELECT p.name FROM team_ancestors AS a JOIN teams AS p ON p.id = a.ancestor_id \
    WHERE a.team_id = t.id AND a.level = 1 AND a.ended_at IS NULL) AS parent_name";

/// Returns the columns that [`profile_rules`] reads, for the profile that the SQL expression `name` gives.
pub(super) fn profile_columns(name: &str) -> String {
    format!(
        "(SELECT allowed_ips FROM limit_profiles WHERE name = {name}) AS profile_allowed_ips, \
         (SELECT subject FROM mcp_grants WHERE subject = 'profile:' || {name} LIMIT 1) AS profile_grant"
    )
}

pub(super) fn profile_rules(row: &Row) -> Result<ProfileRules, StoreError> {
    let has_mcp_grant = row.optional_text("profile_grant")?.is_some();
    Ok(ProfileRules { allowed_ips: allowed_ips(row, "profile_allowed_ips")?, has_mcp_grant })
}

pub(super) fn allowed_ips(row: &Row, column: &str) -> Result<AllowedIps, StoreError> {
    let Some(text) = row.optional_text(column)? else { return Ok(AllowedIps::default()) };
    AllowedIps::decode(&text).ok_or_else(|| StoreError::Corrupt(column.to_owned()))
}

pub(super) fn optional_role(row: &Row, column: &str) -> Result<Option<Role>, StoreError> {
    row.optional_text(column)?.map(|name| role(&name)).transpose()
}

pub(super) fn optional_priority(row: &Row, column: &str) -> Result<Option<Priority>, StoreError> {
    Ok(row.optional_unsigned(column)?.map(priority_number).transpose()?.map(Priority))
}

pub(super) fn source(row: &Row) -> Result<Option<Source>, StoreError> {
    let Some(origin) = row.optional_text("origin")? else { return Ok(None) };
    Ok(Some(Source { origin, imported_json: row.optional_text("origin_said")?.unwrap_or_default() }))
}

pub(super) fn model_quotas(row: &Row) -> Result<Vec<ModelQuotas>, StoreError> {
    let quotas = model_quotas::decode(&text_or_empty(row, "model_quotas")?);
    quotas.ok_or_else(|| StoreError::Corrupt("model_quotas".to_owned()))
}

pub(super) fn text_or_empty(row: &Row, column: &str) -> Result<String, StoreError> {
    Ok(row.optional_text(column)?.unwrap_or_default())
}

pub(super) fn read_owner(kind: ScopeKind, row: &Row) -> Result<Owner, StoreError> {
    let is_user = kind == ScopeKind::User;
    let of_user = |column| if is_user { row.optional_text(column) } else { Ok(None) };
    let mut settings = OwnerSettings {
        limits: limits(row)?,
        tag: text_or_empty(row, "tag")?,
        profile: text_or_empty(row, "profile")?,
        suspended_at: row.optional_unsigned("suspended_at")?,
        ..OwnerSettings::named(kind, &row.text("name")?)
    };
    if is_user {
        settings.email = row.optional_text("email")?;
        settings.role = optional_role(row, "role")?.unwrap_or(Role::GatewayUser);
        settings.team = row.optional_id("team_id")?;
    } else {
        settings.parent = row.optional_id("parent_id")?;
        settings.members = members(row)?;
        settings.regions = strings(row, "regions")?;
        settings.allowed_ips = allowed_ips(row, "allowed_ips")?;
    }
    Ok(Owner {
        scope: Scope { kind, id: row.bytes("id")? },
        settings,
        team_name: of_user("team_name")?,
        parent_name: if is_user { None } else { row.optional_text("parent_name")? },
        version: row.unsigned("version")?,
        created_at: row.unsigned("created_at")?,
        updated_at: row.unsigned("updated_at")?,
        removed_at: row.optional_unsigned("disabled_at")?,
        source: source(row)?,
        model_quotas: model_quotas(row)?,
        signed_in_until: if is_user { row.optional_unsigned("signed_in_until")? } else { None },
        profile_rules: profile_rules(row)?,
        is_linked: of_user("sign_in")?.is_some(),
        email_set_by: if is_user { optional_role(row, "email_set_by")? } else { None },
        admin_settings: if is_user { admin_settings(row)? } else { AdminSettings::default() },
    })
}

pub(super) fn members(row: &Row) -> Result<MemberKeys, StoreError> {
    Ok(MemberKeys {
        profile: row.optional_text("member_profile")?.unwrap_or_default(),
        models: strings(row, "member_models")?,
        priority: optional_priority(row, "member_priority")?,
        max_keys: row.optional_unsigned("member_keys")?.unwrap_or(0),
    })
}

/// Returns the limits as bind values, in the order of [`LIMIT_COLUMNS`].
pub(super) fn limit_values(limits: &Limits) -> impl Iterator<Item = Value> {
    let mut values = limits.values();
    let soft = values[SOFT_INDEX];
    values[SOFT_INDEX] = soft & ((1 << BASE_SOFT_BITS) - 1);
    let others = [Value::from(limits.time_zone.name()), Value::from(soft >> BASE_SOFT_BITS)];
    values.into_iter().map(Value::from).chain(others)
}

pub(super) fn limits(row: &Row) -> Result<Limits, StoreError> {
    let mut values = [0; VALUE_COUNT];
    for (value, column) in values.iter_mut().zip(columns()) {
        *value = row.optional_unsigned(column)?.unwrap_or(0);
    }
    values[SOFT_INDEX] |= row.optional_unsigned(EXTRA_SOFT_COLUMN)?.unwrap_or(0) << BASE_SOFT_BITS;
    let zone = text_or_empty(row, "time_zone")?;
    let time_zone = ZoneName::parse(&zone).map_err(|_| StoreError::Corrupt(format!("time zone {zone}")))?;
    Ok(Limits { time_zone, ..Limits::from_values(values) })
}

fn role(name: &str) -> Result<Role, StoreError> {
    Role::parse(name).ok_or_else(|| StoreError::Corrupt(format!("role {name}")))
}

fn priority_number(value: u64) -> Result<u8, StoreError> {
    u8::try_from(value).map_err(|_| StoreError::Corrupt("priority".to_owned()))
}

/// Reads a JSON list of strings. NULL is the empty list.
pub(super) fn strings(row: &Row, column: &str) -> Result<Vec<String>, StoreError> {
    let Some(text) = row.optional_text(column)? else { return Ok(Vec::new()) };
    serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(column.to_owned()))
}

/// Reads the admin-imposed restrictions of a key or user from the columns `admin_settings` and `suspended_at`.
pub(super) fn admin_settings(row: &Row) -> Result<AdminSettings, StoreError> {
    let is_suspended = row.optional_unsigned("suspended_at")?.is_some();
    let settings = AdminSettings::decode(row.optional_text("admin_settings")?.as_deref(), is_suspended);
    settings.ok_or_else(|| StoreError::Corrupt("admin_settings".to_owned()))
}

/// Parses a profile's limits from the JSON in its database column. Returns `None` if the JSON is invalid or names an
/// unknown soft quota.
pub(super) fn parse_limits(text: &str) -> Option<Limits> {
    let values_by_name: Map<String, serde_json::Value> = serde_json::from_str(text).ok()?;
    let mut limits = Limits::default();
    for row in &LIMITS {
        row.set(&mut limits, values_by_name.get(row.name).and_then(serde_json::Value::as_u64).unwrap_or(0));
    }
    let soft = values_by_name.get("soft_quotas").and_then(serde_json::Value::as_array).cloned().unwrap_or_default();
    limits.soft_quotas = SoftQuotas::parse(soft.iter().filter_map(serde_json::Value::as_str)).ok()?;
    Some(limits)
}
