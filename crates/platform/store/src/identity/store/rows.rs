//! Decodes rows of the `callers_with_parents` view and of the user and team tables.

use crate::db::sql::{Row, Value};
use crate::error::StoreError;
use crate::identity::admin_settings::AdminSettings;
use crate::identity::delegation::{Delegation, OwnerState};
use crate::identity::key::Key;
use crate::identity::limits::Limits;
use crate::identity::limits::limit_table::{LIMITS, SOFT_INDEX, VALUE_COUNT, columns};
use crate::identity::limits::soft_quotas::SoftQuotas;
use crate::identity::limits::time_zone::ZoneName;
use crate::identity::model_quotas::{self, ModelQuotas};
use crate::identity::owners::{MemberKeys, Owner};
use crate::identity::record::{EndUserSettings, OwnerLimits, Record};
use crate::identity::scopes::Scopes;
use crate::identity::secret::KeyHash;
use crate::identity::source::Source;
use crate::identity::store::rows;
use crate::identity::tier::Tier;
use crate::role::Role;
use gateway_config::AllowedIps;
use ledger::model::{ANCESTORS_MAX, Priority, Scope, ScopeKind};
use serde_json::Map;
use std::sync::{Arc, LazyLock};
use subtle::ConstantTimeEq;

/// The number of soft-quota flags stored in the `soft_quotas` column, one bit per quota. A soft quota only warns when
/// it is exceeded. The remaining flags are stored in `EXTRA_SOFT_COLUMN`.
pub(super) const BASE_SOFT_BITS: u64 = 4;
pub(super) const EXTRA_SOFT_COLUMN: &str = "more_soft_quotas";

/// The prefixes of the columns for a team's ancestors, starting with its parent.
pub(super) const ANCESTOR_PREFIXES: [&str; ANCESTORS_MAX] = ["parent_", "grandparent_"];

/// The comma-separated list of limit columns for SQL statements.
pub(super) static LIMIT_COLUMNS: LazyLock<String> =
    LazyLock::new(|| format!("{}, time_zone, {EXTRA_SOFT_COLUMN}", columns().join(", ")));

/// The result of looking up an API key by the hash of one of its secrets: the key's record, and whether the key is
/// revoked.
#[derive(Clone, Debug)]
pub(in crate::identity) struct KeyMatch {
    pub(in crate::identity) record: Record,
    /// Whether the key was revoked, or its user or team was removed.
    pub(in crate::identity) revoked: bool,
}

/// Decodes a key's row if `hash` matches the key's current secret or its previous secret from before a rotation.
/// Returns `None` if it matches neither.
pub(super) fn match_secret(row: &Row, hash: &KeyHash) -> Result<Option<KeyMatch>, StoreError> {
    let matches_hash = |other: [u8; 32]| bool::from(other.ct_eq(&hash.0));
    if matches_hash(row.bytes("key_hash")?) {
        return match_with_expiry(row, None).map(Some);
    }
    if !row.optional_bytes("previous_hash")?.is_some_and(matches_hash) {
        return Ok(None);
    }
    match_with_expiry(row, Some(row.optional_unsigned("previous_until")?.unwrap_or(1).max(1))).map(Some)
}

/// Decodes an API key's row into a `KeyMatch`. `ends_at` is the expiration time of the matched secret, if it has one.
/// The returned record expires at `ends_at` or at the key's own expiration time, whichever is earlier.
pub(super) fn match_with_expiry(row: &Row, ends_at: Option<u64>) -> Result<KeyMatch, StoreError> {
    let mut record = effective_record(row)?;
    record.expires_at = record.expires_at.into_iter().chain(ends_at).min();
    let is_set = |column| row.optional_unsigned(column).map(|at| at.is_some());
    Ok(KeyMatch { record, revoked: is_set("revoked_at")? || is_set("disabled_at")? })
}

/// Returns the hashes of a key's current secret and of its previous secret. The second is `None` if the key has no
/// previous secret from a rotation.
pub(super) fn hashes(row: &Row) -> Result<(KeyHash, Option<KeyHash>), StoreError> {
    Ok((KeyHash(row.bytes("key_hash")?), row.optional_bytes("previous_hash")?.map(KeyHash)))
}

pub(super) fn key(row: &Row) -> Result<Key, StoreError> {
    let record = record(row)?;
    let owner = owner_state(row)?;
    Ok(Key {
        allowed_ips: allowed_ips(row, "allowed_ips")?,
        delegation: delegation(row)?,
        admin_settings: admin_settings(row, "own_suspended_at")?,
        team_members: owner.members,
        owner_is_member: owner.is_member,
        limits: record.limits,
        own_team: row.optional_id("own_team_id")?,
        user_name: row.optional_text("user_name")?,
        team_name: row.optional_text("team_name")?,
        tag: row.optional_text("tag")?,
        version: record.version,
        created_at: row.unsigned("created_at")?,
        updated_at: row.unsigned("updated_at")?,
        previous_until: row.optional_unsigned("previous_until")?,
        disabled: row.optional_unsigned("disabled_at")?.is_some(),
        revoked_at: row.optional_unsigned("revoked_at")?,
        profile: row.optional_text("profile")?,
        suspended_at: row.optional_unsigned("own_suspended_at")?,
        rejected_since: suspended_since(row, &record)?,
        source: source(row)?,
        end_user_profile: row.optional_text("people_profile")?,
        model_quotas: record.model_quotas.clone(),
        caller: Arc::new(record.to_caller(None)),
    })
}

/// Decodes a key's row into the record that authentication uses, including the restrictions of its team and profiles.
/// The record counts as expired while the key is suspended or its user's last sign-in is too old.
pub(super) fn effective_record(row: &Row) -> Result<Record, StoreError> {
    let mut record = record(row)?;
    let suspended_at = suspended_since(row, &record)?;
    // If sign-ins must be renewed, a user's keys stop working when the sign-in lapses. A token counts as a sign-in.
    let origin = row.optional_text("origin")?.unwrap_or_default();
    let has_token = origin.starts_with("issuer:");
    let signed_in_until = row.optional_unsigned("user_signed_in_until")?.filter(|_| !has_token);
    if let Some(team) = &mut record.team {
        team.member_models = member_models(row)?;
        team.regions = optional_strings(row, "team_regions")?;
        team.allowed_ips = allow_lists(row, &["team_allowed_ips", "team_profile_allowed_ips"])?;
    }
    for (team, prefix) in record.ancestors.iter_mut().zip(ANCESTOR_PREFIXES) {
        let column = |name: &str| format!("{prefix}{name}");
        team.member_models = optional_strings(row, &column("member_models"))?;
        team.member_priority = optional_priority(row, &column("member_priority"))?.unwrap_or_default().0;
        team.regions = optional_strings(row, &column("regions"))?;
        team.allowed_ips = allow_lists(row, &[&column("allowed_ips"), &column("profile_allowed_ips")])?;
    }
    record.allowed_ips = allow_lists(row, &["allowed_ips", "profile_allowed_ips", "user_profile_allowed_ips"])?;
    let is_sign_in = has_token || origin.starts_with("sign-in");
    let has_rights = delegation(row)?.apply(&mut record, &owner_state(row)?, is_sign_in);
    let lost_team_at = (!has_rights).then_some(1);
    record.expires_at = [record.expires_at, suspended_at, signed_in_until, lost_team_at].into_iter().flatten().min();
    Ok(record)
}

/// Returns the time at which the key or one of its owners was suspended.
fn suspended_since(row: &Row, record: &Record) -> Result<Option<u64>, StoreError> {
    let mut since = row.optional_unsigned("suspended_at")?;
    for prefix in ANCESTOR_PREFIXES.iter().take(record.ancestors.len()) {
        since = since.or(row.optional_unsigned(&format!("{prefix}suspended_at"))?);
    }
    Ok(since)
}

fn delegation(row: &Row) -> Result<Delegation, StoreError> {
    Ok(Delegation {
        creator: optional_role(row, "creator_role")?,
        role_limit: optional_role(row, "role_limit")?,
        team_fixed: row.optional_unsigned("team_fixed")?.is_some(),
        models_bounded: row.optional_unsigned("models_bounded")?.is_some(),
        fallback_priority: optional_priority(row, "fallback_priority")?,
        is_secret_shared: is_secret_shared(row)?,
    })
}

fn is_secret_shared(row: &Row) -> Result<bool, StoreError> {
    Ok(row.optional_unsigned("secret_private")?.is_none())
}

fn owner_state(row: &Row) -> Result<OwnerState, StoreError> {
    let is_primary_team = row.optional_bytes::<16>("team_id")? == row.optional_bytes("user_team_id")?;
    let has_user = row.optional_bytes::<16>("user_id")?.is_some();
    let priority = optional_priority(row, "member_priority")?;
    Ok(OwnerState {
        members: MemberKeys { models: member_models(row)?, priority, ..MemberKeys::default() },
        is_primary_team,
        is_member: !has_user || is_primary_team || row.unsigned("memberships")? > 0,
    })
}

pub(super) fn allowed_ips(row: &Row, column: &str) -> Result<AllowedIps, StoreError> {
    let Some(text) = row.optional_text(column)? else { return Ok(AllowedIps::default()) };
    AllowedIps::decode(&text).ok_or_else(|| StoreError::Corrupt(column.to_owned()))
}

/// Reads an IP allow-list from each of `columns` and returns the lists that are not empty.
fn allow_lists(row: &Row, columns: &[&str]) -> Result<Vec<AllowedIps>, StoreError> {
    let lists = columns.iter().map(|column| allowed_ips(row, column));
    lists.filter(|list| !list.as_ref().is_ok_and(AllowedIps::is_empty)).collect()
}

pub(super) fn optional_role(row: &Row, column: &str) -> Result<Option<Role>, StoreError> {
    row.optional_text(column)?.map(|name| role(&name)).transpose()
}

pub(super) fn optional_priority(row: &Row, column: &str) -> Result<Option<Priority>, StoreError> {
    Ok(row.optional_unsigned(column)?.map(priority_number).transpose()?.map(Priority))
}

fn source(row: &Row) -> Result<Option<Source>, StoreError> {
    let Some(origin) = row.optional_text("origin")? else { return Ok(None) };
    Ok(Some(Source { origin, imported_json: row.optional_text("origin_said")?.unwrap_or_default() }))
}

fn record(row: &Row) -> Result<Record, StoreError> {
    let role = optional_role(row, "user_role")?;
    let user = owner_limits(row, "user_id", "user_")?;
    let ancestors = [owner_limits(row, "parent_id", "parent_")?, owner_limits(row, "grandparent_id", "grandparent_")?];
    // A shared secret needs the newest record format, and matters only for a key that can act as a user.
    let has_user = user.is_some() || row.optional_text("people_by")?.is_some();
    Ok(Record {
        id: row.id("id")?,
        name: row.text("name")?,
        prefix: row.text("key_prefix")?,
        tier: tier(&row.text("tier")?)?,
        priority: priority_number(row.unsigned("priority")?)?,
        ceiling: priority_number(row.unsigned("priority_ceiling")?)?,
        version: row.unsigned("version")?,
        limits: limits(row, "")?,
        user,
        team: owner_limits(row, "team_id", "team_")?,
        ancestors: ancestors.into_iter().flatten().collect(),
        role,
        scopes: Scopes::parse(strings(row, "scopes")?).map_err(|_| StoreError::Corrupt("scopes".to_owned()))?,
        models: strings(row, "models")?,
        expires_at: row.optional_unsigned("expires_at")?,
        model_quotas: model_quotas(row, "")?,
        end_users: end_user_settings(row)?,
        mcp_profile: row.optional_text("mcp_profile")?,
        is_secret_shared: has_user && is_secret_shared(row)?,
        allowed_ips: Vec::new(),
    })
}

fn end_user_settings(row: &Row) -> Result<Option<EndUserSettings>, StoreError> {
    let Some(by) = row.optional_text("people_by")? else { return Ok(None) };
    let limits = row.optional_text("people_limits")?.map_or(Some(Limits::default()), |text| rows::parse_limits(&text));
    Ok(Some(EndUserSettings {
        source: by,
        limits: limits.ok_or_else(|| StoreError::Corrupt("people_profile".to_owned()))?,
    }))
}

pub(super) fn model_quotas(row: &Row, prefix: &str) -> Result<Vec<ModelQuotas>, StoreError> {
    let text = row.optional_text(&format!("{prefix}model_quotas"))?.unwrap_or_default();
    model_quotas::decode(&text).ok_or_else(|| StoreError::Corrupt("model_quotas".to_owned()))
}

fn member_models(row: &Row) -> Result<Vec<String>, StoreError> {
    optional_strings(row, "member_models")
}

fn optional_strings(row: &Row, column: &str) -> Result<Vec<String>, StoreError> {
    if row.optional_text(column)?.is_some() { strings(row, column) } else { Ok(Vec::new()) }
}

pub(super) fn read_owner(kind: ScopeKind, row: &Row) -> Result<Owner, StoreError> {
    let is_user = kind == ScopeKind::User;
    let of_user = |column| if is_user { row.optional_text(column) } else { Ok(None) };
    Ok(Owner {
        scope: Scope { kind, id: row.bytes("id")? },
        name: row.text("name")?,
        email: of_user("email")?,
        role: of_user("role")?.map_or(Ok(Role::GatewayUser), |name| role(&name))?,
        team: if is_user { row.optional_id("team_id")? } else { None },
        team_name: of_user("team_name")?,
        parent: if is_user { None } else { row.optional_id("parent_id")? },
        parent_name: if is_user { None } else { row.optional_text("parent_name")? },
        limits: limits(row, "")?,
        version: row.unsigned("version")?,
        created_at: row.unsigned("created_at")?,
        updated_at: row.unsigned("updated_at")?,
        removed_at: row.optional_unsigned("disabled_at")?,
        tag: row.optional_text("tag")?,
        profile: row.optional_text("profile")?,
        suspended_at: row.optional_unsigned("suspended_at")?,
        source: source(row)?,
        model_quotas: model_quotas(row, "")?,
        members: if is_user { MemberKeys::default() } else { members(row)? },
        regions: if is_user { Vec::new() } else { optional_strings(row, "regions")? },
        signed_in_until: if is_user { row.optional_unsigned("signed_in_until")? } else { None },
        allowed_ips: if is_user { AllowedIps::default() } else { allowed_ips(row, "allowed_ips")? },
        profile_allowed_ips: if is_user { AllowedIps::default() } else { allowed_ips(row, "profile_allowed_ips")? },
        is_linked: of_user("sign_in")?.is_some(),
        email_set_by: if is_user { optional_role(row, "email_set_by")? } else { None },
        admin_settings: if is_user { admin_settings(row, "suspended_at")? } else { AdminSettings::default() },
    })
}

pub(super) fn members(row: &Row) -> Result<MemberKeys, StoreError> {
    Ok(MemberKeys {
        profile: row.optional_text("member_profile")?.unwrap_or_default(),
        models: member_models(row)?,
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

fn owner_limits(row: &Row, id: &str, prefix: &str) -> Result<Option<OwnerLimits>, StoreError> {
    let Some(id) = row.optional_bytes(id)? else { return Ok(None) };
    // If the ID has no matching row, the owner has version 0 and no limits.
    let version = row.optional_unsigned(&format!("{prefix}version"))?.unwrap_or(0);
    Ok(Some(OwnerLimits {
        id,
        name: row.optional_text(&format!("{prefix}name"))?.map(Arc::from),
        version,
        limits: limits(row, prefix)?,
        model_quotas: model_quotas(row, prefix)?,
        mcp_profile: row.optional_text(&format!("{prefix}mcp_profile"))?,
        ..OwnerLimits::default()
    }))
}

fn limits(row: &Row, prefix: &str) -> Result<Limits, StoreError> {
    let mut values = [0; VALUE_COUNT];
    for (value, column) in values.iter_mut().zip(columns()) {
        *value = row.optional_unsigned(&format!("{prefix}{column}"))?.unwrap_or(0);
    }
    values[SOFT_INDEX] |=
        row.optional_unsigned(&format!("{prefix}{EXTRA_SOFT_COLUMN}"))?.unwrap_or(0) << BASE_SOFT_BITS;
    let zone = row.optional_text(&format!("{prefix}time_zone"))?.unwrap_or_default();
    let time_zone = ZoneName::parse(&zone).map_err(|_| StoreError::Corrupt(format!("time zone {zone}")))?;
    Ok(Limits { time_zone, ..Limits::from_values(values) })
}

fn tier(name: &str) -> Result<Tier, StoreError> {
    Tier::parse(name).ok_or_else(|| StoreError::Corrupt(format!("tier {name}")))
}

fn role(name: &str) -> Result<Role, StoreError> {
    Role::parse(name).ok_or_else(|| StoreError::Corrupt(format!("role {name}")))
}

fn priority_number(value: u64) -> Result<u8, StoreError> {
    u8::try_from(value).map_err(|_| StoreError::Corrupt("priority".to_owned()))
}

fn strings(row: &Row, column: &str) -> Result<Vec<String>, StoreError> {
    serde_json::from_str(&row.text(column)?).map_err(|_| StoreError::Corrupt(column.to_owned()))
}

/// Reads the admin-imposed restrictions of a key or user from the row's `admin_settings` column. `suspended_column` is
/// the name of the column that holds the suspension time.
pub(super) fn admin_settings(row: &Row, suspended_column: &str) -> Result<AdminSettings, StoreError> {
    let is_suspended = row.optional_unsigned(suspended_column)?.is_some();
    AdminSettings::decode(row.optional_text("admin_settings")?.as_deref(), is_suspended)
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
