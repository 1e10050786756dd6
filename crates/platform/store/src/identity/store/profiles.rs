//! Profiles, which are sets of limits shared by keys, users and teams.
//!
//! Each key, user and team stores a copy of the values, so code that reads limits does not need to handle profiles.
//! Updating a profile updates all copies in one transaction.

use super::rows::{self, BASE_SOFT_BITS, EXTRA_SOFT_COLUMN, parse_limits};
use super::{Store, commit};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, Value, dynamic_sql, sql};
use crate::error::StoreError;
use base::clock::cluster_wall_us;
use gateway_config::AllowedIps;
use tenants::change::Change;
use tenants::fields::check_name;
use tenants::limits::limit_table::{LIMITS, LimitRow};
use tenants::limits::soft_quotas::SoftQuotas;
use tenants::limits::{Limits, LimitsChange};
use tenants::profile::{Profile, ProfileSettings, determines, subtract};

/// The maximum number of names of each kind that are listed when a profile cannot be deleted.
const LISTED_MAX: usize = 10;

/// The ways in which a profile can be in use: the query for the names of its users, the plural noun for them, and the CLI
/// option that changes the assignment. The keys of a deleted user or team can never be used again, so they are omitted.
const USES: [(&str, &str, &str); 5] = [
    (
        "SELECT name FROM api_keys AS k WHERE profile = $1 AND revoked_at IS NULL \
         AND NOT EXISTS (SELECT 1 FROM users WHERE id = k.user_id AND disabled_at IS NOT NULL) \
         AND NOT EXISTS (SELECT 1 FROM teams WHERE id = k.team_id AND disabled_at IS NOT NULL) ORDER BY name",
        "API keys",
        "--profile",
    ),
    ("SELECT name FROM users WHERE profile = $1 AND disabled_at IS NULL ORDER BY name", "users", "--profile"),
    ("SELECT name FROM teams WHERE profile = $1 AND disabled_at IS NULL ORDER BY name", "teams", "--profile"),
    (
        "SELECT name FROM teams WHERE member_profile = $1 AND disabled_at IS NULL ORDER BY name",
        "teams",
        "--member-profile",
    ),
    (
        "SELECT name FROM api_keys AS k WHERE people_profile = $1 AND revoked_at IS NULL \
         AND NOT EXISTS (SELECT 1 FROM users WHERE id = k.user_id AND disabled_at IS NOT NULL) \
         AND NOT EXISTS (SELECT 1 FROM teams WHERE id = k.team_id AND disabled_at IS NOT NULL) ORDER BY name",
        "API keys",
        "--end-user-profile",
    ),
];

/// The queries that count the keys, users and teams with a profile, in the order of [`Profile::use_counts`].
const USE_COUNT_SQL: [&str; 3] = [
    "SELECT count(*) AS n FROM api_keys WHERE profile = $1 AND revoked_at IS NULL",
    "SELECT count(*) AS n FROM users WHERE profile = $1 AND disabled_at IS NULL",
    "SELECT count(*) AS n FROM teams WHERE profile = $1 AND disabled_at IS NULL",
];

impl Store {
    /// Returns all profiles, ordered by name.
    pub(in crate::identity) async fn profiles(&self) -> Result<Vec<Profile>, StoreError> {
        let mut profiles = Vec::new();
        for row in
            self.fetch_all(sql("SELECT name, version, limits, allowed_ips FROM limit_profiles ORDER BY name")).await?
        {
            let name = row.text("name")?;
            let mut use_counts = [0; 3];
            for (count, text) in use_counts.iter_mut().zip(USE_COUNT_SQL) {
                let row = self.database.fetch_optional(sql(text).bind(name.as_str())).await?;
                *count = row.map_or(Ok(0), |row| row.unsigned("n"))?;
            }
            profiles.push(Profile { name, settings: read(&row)?, version: row.unsigned("version")?, use_counts });
        }
        Ok(profiles)
    }

    /// Creates or updates a profile, and applies the change to everything that uses the profile. Unspecified settings
    /// are unchanged.
    pub(in crate::identity) async fn set_profile(
        &self,
        name: &str,
        requested: &LimitsChange,
        allowed_ips: Option<&AllowedIps>,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        check_name(name)?;
        let mut tx = self.begin().await?;
        let row = tx.fetch_optional(sql("SELECT * FROM limit_profiles WHERE name = $1").bind(name)).await?;
        let old = row.as_ref().map(read).transpose()?;
        let mut new = old.clone().unwrap_or_default();
        new.limits = requested.apply_to(new.limits);
        new.allowed_ips = allowed_ips.cloned().unwrap_or(new.allowed_ips);
        new.check()?;
        let text = serde_json::json!(new.limits).to_string();
        let insert = sql("INSERT INTO limit_profiles (name, version, limits, allowed_ips) VALUES ($1, 1, $2, $3) \
                          ON CONFLICT (name) DO UPDATE SET version = limit_profiles.version + 1, limits = excluded.limits, \
                          allowed_ips = excluded.allowed_ips");
        tx.run(insert.bind(name).bind(text.as_str()).bind(new.allowed_ips.encode().as_deref())).await?;
        let detail = match old {
            Some(old) => {
                propagate_limits(&mut tx, name, &old.limits, &new.limits).await?;
                Change { old, new }.audit_detail()
            }
            None => serde_json::json!(new),
        };
        record_audit(&mut tx, actor, "profile.set", name, &detail).await?;
        commit(tx).await
    }

    /// Deletes a profile that is not in use.
    pub(in crate::identity) async fn remove_profile(&self, name: &str, actor: &Actor) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let mut uses = Vec::new();
        for (text, label, option) in USES {
            let rows = tx.fetch_all(sql(text).bind(name)).await?;
            let mut names = Vec::new();
            for row in rows.iter().take(LISTED_MAX) {
                names.push(format!("\"{}\"", row.text("name")?));
            }
            names.extend((rows.len() > LISTED_MAX).then(|| format!("and {} more", rows.len() - LISTED_MAX)));
            uses.extend(
                (!names.is_empty()).then(|| format!("These {label} use it as their `{option}`: {}.", names.join(", "))),
            );
        }
        if !uses.is_empty() {
            let problem = format!(
                "Profile \"{name}\" cannot be deleted, because it is in use. {} Assign another profile or `none` \
                 first.",
                uses.join(" ")
            );
            return Err(StoreError::Conflict { field: "profile", problem });
        }
        if tx.run(sql("DELETE FROM limit_profiles WHERE name = $1").bind(name)).await? == 0 {
            return Err(StoreError::NotFound("profile"));
        }
        crate::mcp_cleanup::remove_profile_grants(&mut tx, name).await?;
        record_audit(&mut tx, actor, "profile.remove", name, &serde_json::json!({})).await?;
        commit(tx).await
    }
}

/// Computes the limits of a key, user or team after an update. `before` and `after` are the names of its old and new
/// limit profile. Each limit comes from the new profile if that profile sets it, and otherwise from `current` with the
/// `requested` changes applied.
pub(super) async fn apply_profile(
    tx: &mut DbTransaction,
    [before, after]: [Option<&str>; 2],
    requested: &LimitsChange,
    current: Limits,
) -> Result<Limits, StoreError> {
    if requested.beyond_profile {
        return Ok(requested.apply_to(current));
    }
    let mut own = current;
    if let Some(before) = before.filter(|before| Some(*before) != after)
        && let Some(profile) = find(tx, before).await?
    {
        own = subtract(&profile, own);
    }
    let Some(name) = after else { return Ok(requested.apply_to(own)) };
    let unknown = || {
        StoreError::invalid(
            "profile",
            format!("Profile \"{name}\" does not exist. Run `gateway profile list` to see all profiles."),
        )
    };
    let profile = find(tx, name).await?.ok_or_else(unknown)?;
    // If the profile is unchanged, keep the current values, which may include a temporary increase.
    Ok(tenants::profile::apply(name, &profile, if before == after { &current } else { &profile }, requested, own)?)
}

pub(super) async fn find(tx: &mut DbTransaction, name: &str) -> Result<Option<Limits>, StoreError> {
    let query = sql("SELECT * FROM limit_profiles WHERE name = $1").bind(name);
    tx.fetch_optional(query).await?.map(|row| Ok(read(&row)?.limits)).transpose()
}

fn read(row: &Row) -> Result<ProfileSettings, StoreError> {
    let limits = parse_limits(&row.text("limits")?).ok_or_else(|| StoreError::Corrupt("profile".to_owned()))?;
    Ok(ProfileSettings { limits, allowed_ips: rows::allowed_ips(row, "allowed_ips")? })
}

/// Checks that the profile `name` exists, and otherwise returns a validation error for `field`. An empty name means no
/// profile and is valid.
pub(super) async fn check_exists(tx: &mut DbTransaction, field: &'static str, name: &str) -> Result<(), StoreError> {
    if name.is_empty() || find(tx, name).await?.is_some() {
        return Ok(());
    }
    Err(StoreError::invalid(
        field,
        format!("Profile \"{name}\" does not exist. Run `gateway profile list` to see all profiles."),
    ))
}

/// Keeps the profile `name` from being deleted until `tx` commits. Fails if the profile does not exist.
pub(crate) async fn lock(tx: &mut DbTransaction, name: &str) -> Result<(), StoreError> {
    if tx.run(sql("UPDATE limit_profiles SET version = version WHERE name = $1").bind(name)).await? == 0 {
        let problem = format!("Profile \"{name}\" does not exist. Run `gateway profile list` to see all profiles.");
        return Err(StoreError::invalid("subject", problem));
    }
    Ok(())
}

/// Makes all nodes reload the keys, users and teams that use the profile `name`, without changing their limits.
pub(crate) async fn reload_holders(tx: &mut DbTransaction, name: &str, actor: &Actor) -> Result<(), StoreError> {
    propagate_limits(tx, name, &Limits::default(), &Limits::default()).await?;
    record_audit(tx, actor, "profile.enable_mcp", name, &serde_json::json!({})).await
}

/// Copies a profile's updated limits to all keys, users and teams that use the profile `name`. Every limit that the
/// `old` or the `new` version of the profile sets is overwritten with its value in `new`.
async fn propagate_limits(tx: &mut DbTransaction, name: &str, old: &Limits, new: &Limits) -> Result<(), StoreError> {
    let rows: Vec<&LimitRow> = LIMITS.iter().filter(|row| determines(old, row) || determines(new, row)).collect();
    let kinds: Vec<_> = rows.iter().filter_map(|row| row.quota()).collect();
    let others = i64::MAX as u64 & !SoftQuotas::from_kinds(kinds.iter().copied()).bits();
    let soft = SoftQuotas::from_kinds(kinds.into_iter().filter(|&kind| new.soft_quotas.has(kind))).bits();
    // $1 is the profile, $2 is the time, $3 to $6 are the soft quota masks, and the limit values follow.
    let columns: Vec<String> =
        rows.iter().zip(7..).map(|(row, place)| format!(", {} = ${place}", row.column)).collect();
    let columns = format!(
        "soft_quotas = (soft_quotas & $3) | $4, {EXTRA_SOFT_COLUMN} = ({EXTRA_SOFT_COLUMN} & $5) | $6{}",
        columns.concat()
    );
    let first = (1 << BASE_SOFT_BITS) - 1;
    let bound = |query: Query| {
        let values =
            [others, soft & first, others >> BASE_SOFT_BITS, soft >> BASE_SOFT_BITS].map(Value::from).into_iter();
        query
            .bind(name)
            .bind(cluster_wall_us())
            .bind_all(values.chain(rows.iter().map(|row| Value::from(row.get(new)))))
    };
    // Only keys store a timestamp with their limits. Every statement still binds the time, so that all use the same
    // parameter positions.
    for text in [
        format!(
            "UPDATE token_metadata SET updated_at = $2, version = version + 1, {columns} \
             WHERE token_hash IN (SELECT key_hash FROM api_keys WHERE profile = $1 AND revoked_at IS NULL)"
        ),
        format!(
            "UPDATE tenant_limits SET {columns} WHERE scope_kind = 'user' AND $2 > 0 \
             AND scope_id IN (SELECT id FROM users WHERE profile = $1 AND disabled_at IS NULL)"
        ),
        format!(
            "UPDATE tenant_limits SET {columns} WHERE scope_kind = 'team' AND $2 > 0 \
             AND scope_id IN (SELECT id FROM teams WHERE profile = $1 AND disabled_at IS NULL)"
        ),
    ] {
        tx.run(bound(dynamic_sql(text))).await?;
    }
    // A key can have 100,000 end users, so they get no outbox entries. Nodes reload each end user within
    // `identity.cache_ttl_ms` and pass the new limits to the ledger.
    for text in [
        "UPDATE users SET version = version + 1, updated_at = $2 WHERE profile = $1 AND disabled_at IS NULL",
        "UPDATE teams SET version = version + 1, updated_at = $2 WHERE profile = $1 AND disabled_at IS NULL",
        "INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at) SELECT 'limits', 'key', k.id, m.version, $2 \
         FROM api_keys AS k JOIN token_metadata AS m ON m.token_hash = k.key_hash WHERE k.profile = $1 AND k.revoked_at IS NULL",
        "INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at) SELECT 'limits', 'user', id, version, $2 \
         FROM users WHERE profile = $1 AND disabled_at IS NULL AND coalesce(origin, '') NOT LIKE 'key:%'",
        "INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at) SELECT 'limits', 'team', id, version, $2 \
         FROM teams WHERE profile = $1 AND disabled_at IS NULL",
    ] {
        tx.run(sql(text).bind(name).bind(cluster_wall_us())).await?;
    }
    Ok(())
}

async fn record_audit(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &str,
    name: &str,
    detail: &serde_json::Value,
) -> Result<(), StoreError> {
    audit::record_event(tx, actor, action, Target { kind: "profile", id: name, name }, detail).await
}
