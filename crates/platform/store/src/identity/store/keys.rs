//! SQL storage for API keys.

use super::admin_settings::{self, Update};
use super::rows::{self, KeyMatch, LIMIT_COLUMNS};
use super::{
    IdempotentRequest, ListPage, PAGE_SIZE, Store, check_version, commit, idempotency, name_filter, new_id, outbox,
    owner_filter, page_cursor, profiles, team_filter,
};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, dynamic_sql, insert_sql, sql, sql_with_list};
use crate::error::StoreError;
use crate::identity::admin_settings::AdminSettings;
use crate::identity::delegation::Delegation;
use crate::identity::key::{Key, KeyChange, KeyRef, NewKey};
use crate::identity::limits::{Limits, LimitsChange};
use crate::identity::record::Record;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, Scope, ScopeKind, TenantLimits};
use serde_json::json;
use std::collections::{HashMap, HashSet};

impl Store {
    /// Looks up the API key for each of these secret hashes, in the same order, with `None` for an unknown hash.
    /// Revoked and expired keys are returned too.
    pub(in crate::identity) async fn find_keys(&self, hashes: &[KeyHash]) -> Result<Vec<Option<KeyMatch>>, StoreError> {
        let mut found = HashMap::with_capacity(hashes.len());
        let wanted: HashSet<&KeyHash> = hashes.iter().collect();
        let query = sql_with_list(
            "SELECT * FROM callers_with_parents WHERE key_hash IN ({}) UNION ALL \
             SELECT * FROM callers_with_parents WHERE previous_hash IN ({})",
            hashes.iter().map(|hash| hash.0),
        );
        for row in self.fetch_all(query).await? {
            let (hash, previous) = rows::hashes(&row)?;
            for hash in [Some(hash), previous].into_iter().flatten().filter(|hash| wanted.contains(hash)) {
                found.extend(ok_or_log(rows::match_secret(&row, &hash)).flatten().map(|key| (hash, key)));
            }
        }
        let missing: Vec<&KeyHash> = hashes.iter().filter(|hash| !found.contains_key(*hash)).collect();
        if !missing.is_empty() {
            found.extend(self.find_by_earlier_secrets(&missing).await?);
        }
        Ok(hashes.iter().map(|hash| found.get(hash).cloned()).collect())
    }

    /// Looks up `hashes` among the API key secrets that were replaced two or more rotations ago. Returns each matching
    /// hash with its key.
    async fn find_by_earlier_secrets(&self, hashes: &[&KeyHash]) -> Result<Vec<(KeyHash, KeyMatch)>, StoreError> {
        let text = "SELECT key_hash, key_id, ends_at FROM earlier_secrets WHERE key_hash IN ({})";
        let earlier = self.fetch_all(sql_with_list(text, hashes.iter().map(|hash| hash.0))).await?;
        if earlier.is_empty() {
            return Ok(Vec::new());
        }
        let earlier = earlier.iter().map(|row| {
            let id: KeyId = row.id("key_id")?;
            Ok((id, KeyHash(row.bytes("key_hash")?), row.unsigned("ends_at")?))
        });
        let earlier = earlier.collect::<Result<Vec<_>, StoreError>>()?;
        let ids = earlier.iter().map(|(id, ..)| *id);
        let rows = self.fetch_all(sql_with_list("SELECT * FROM callers_with_parents WHERE id IN ({})", ids)).await?;
        let mut found = Vec::new();
        for row in rows {
            let id: KeyId = row.id("id")?;
            for (_, hash, ends_at) in earlier.iter().filter(|(key_id, ..)| *key_id == id) {
                found.extend(ok_or_log(rows::match_with_expiry(&row, Some(*ends_at))).map(|key| (*hash, key)));
            }
        }
        Ok(found)
    }

    /// Creates a key, and returns it with its secret. The key's row, its limits and any pending notifications for the
    /// ledger are written in one transaction.
    pub(in crate::identity) async fn create_key(
        &self,
        new: &NewKey,
        idempotency: Option<&IdempotentRequest>,
        actor: &Actor,
    ) -> Result<(Key, Secret), StoreError> {
        let now = cluster_wall_us();
        new.check(now)?;
        let secret = Secret::generate().map_err(StoreError::Random)?;
        let id = new_id()?;
        let mut tx = self.begin().await?;
        insert_key(&mut tx, KeyId(id), &secret.hash(), secret.prefix(), new, actor).await?;
        idempotency::record_result(&mut tx, idempotency, &hex::encode(id)).await?;
        commit(tx).await?;
        Ok((self.get_key(&KeyRef::Id(KeyId(id))).await?, secret))
    }

    /// Returns the keys whose current secrets have these hashes, including revoked keys.
    pub(in crate::identity) async fn keys_by_hash(
        &self,
        hashes: &[KeyHash],
    ) -> Result<Vec<(KeyHash, Key)>, StoreError> {
        let mut found = Vec::new();
        for chunk in hashes.chunks(PAGE_SIZE as usize) {
            let query = sql_with_list(
                "SELECT * FROM callers_with_parents WHERE key_hash IN ({})",
                chunk.iter().map(|hash| hash.0),
            );
            for row in self.fetch_all(query).await? {
                found.push((rows::hashes(&row)?.0, rows::key(&row)?));
            }
        }
        Ok(found)
    }

    /// Returns the key that `which` refers to. A name refers to the active key with that name or, if there is none, to
    /// the last key that had the name.
    pub(in crate::identity) async fn get_key(&self, which: &KeyRef) -> Result<Key, StoreError> {
        rows::key(&single_row(self.fetch_all(key_query(which)).await?)?)
    }

    /// Returns the keys with these IDs, in any order. `ids` must not be empty.
    pub(in crate::identity) async fn keys_by_id(&self, ids: &[KeyId]) -> Result<Vec<Key>, StoreError> {
        let query = sql_with_list("SELECT * FROM callers_with_parents WHERE id IN ({})", ids.iter().copied());
        self.fetch_all(query).await?.iter().map(rows::key).collect()
    }

    /// Returns the requested page of keys, in creation order.
    pub(in crate::identity) async fn list_keys(
        &self,
        with_revoked: bool,
        page: &ListPage,
    ) -> Result<Vec<Key>, StoreError> {
        let (created_at, id) = page_cursor(self, "SELECT created_at FROM api_keys WHERE id = $1", page.after).await?;
        let active_condition = if with_revoked { "" } else { "AND revoked_at IS NULL " };
        let (name_condition, mut values) = name_filter(&page.name_contains);
        let team_condition =
            team_filter("team_id", page, &mut values) + &owner_filter("user_id", page.user, &mut values);
        let query = keys_where(&format!(
            "(created_at, id) > ($1, $2) {active_condition}{name_condition}{team_condition}ORDER BY created_at, id LIMIT $3"
        ));
        let query = query.bind(created_at).bind(id).bind(u64::from(PAGE_SIZE)).bind_all(values);
        self.fetch_all(query).await?.iter().map(rows::key).collect()
    }

    /// Returns up to `limit` active keys whose hashes sort after `after`, for the key snapshot. Each item holds the
    /// key's hash, its record and, if the key was rotated, the hash and expiration time of its previous secret.
    pub(in crate::identity) async fn active_keys(
        &self,
        after: Option<&KeyHash>,
        limit: u64,
    ) -> Result<Vec<(KeyHash, Record, Option<(KeyHash, u64)>)>, StoreError> {
        let query = sql(
            "SELECT * FROM callers_with_parents WHERE key_hash > $1 AND revoked_at IS NULL AND disabled_at IS NULL \
                         ORDER BY key_hash LIMIT $2",
        )
        .bind(after.map_or(&[][..], |hash| &hash.0[..]))
        .bind(limit);
        let rows = self.fetch_all(query).await?;
        rows.iter()
            .map(|row| {
                let (hash, previous) = rows::hashes(row)?;
                let until = row.optional_unsigned("previous_until")?.unwrap_or(0);
                Ok((hash, rows::effective_record(row)?, previous.map(|previous| (previous, until))))
            })
            .collect()
    }

    /// Updates a key. Returns the key and the hashes of its secrets, so that caches can evict them.
    pub(in crate::identity) async fn update_key_settings(
        &self,
        which: &KeyRef,
        requested: &KeyChange,
        actor: &Actor,
    ) -> Result<(Key, Vec<KeyHash>), StoreError> {
        let mut tx = self.begin().await?;
        let (id, hashes) = update_key(&mut tx, which, requested, actor).await?;
        commit(tx).await?;
        Ok((self.get_key(&KeyRef::Id(id)).await?, hashes))
    }

    /// Gives a key a new secret. The previous secret stays valid until `until_wall_us`, in microseconds since the Unix
    /// epoch.
    ///
    /// Secrets from earlier rotations keep their own expiration times. This lets a user who has lost a new secret
    /// rotate again without breaking clients that still use an older one. However, if the previous secret expires
    /// immediately, all older secrets do too.
    pub(in crate::identity) async fn rotate_key(
        &self,
        which: &KeyRef,
        until_wall_us: u64,
        idempotency: Option<&IdempotentRequest>,
        actor: &Actor,
    ) -> Result<(Key, Secret, Vec<KeyHash>), StoreError> {
        let now = cluster_wall_us();
        let secret = Secret::generate().map_err(StoreError::Random)?;
        let mut tx = self.begin().await?;
        let row = lock_row(&mut tx, which).await?;
        let old = rows::key(&row)?;
        let (hash, before) = rows::hashes(&row)?;
        if old.revoked_at.is_some() {
            return Err(StoreError::Conflict {
                field: "id",
                problem: "This key has been revoked and cannot be rotated. Create a new key instead.".to_owned(),
            });
        }
        let id = old.caller.key_id();
        let version = old.version + 1;
        let before = before.map(|before| Ok::<_, StoreError>((before, row.optional_unsigned("previous_until")?)));
        let mut hashes = vec![hash];
        if let Some((before, ends_at)) = before.transpose()? {
            hashes.push(before);
            match ends_at.filter(|ends_at| *ends_at > now && until_wall_us > now) {
                Some(ends_at) => {
                    let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3)");
                    tx.run(keep.bind(before.0).bind(id).bind(ends_at)).await?;
                }
                None => outbox::schedule_revocation(&mut tx, id, &before, now).await?,
            }
        }
        if until_wall_us <= now {
            let earlier = sql("SELECT key_hash FROM earlier_secrets WHERE key_id = $1").bind(id);
            for row in tx.fetch_all(earlier).await? {
                let earlier = KeyHash(row.bytes("key_hash")?);
                outbox::schedule_revocation(&mut tx, id, &earlier, now).await?;
                hashes.push(earlier);
            }
            tx.run(sql("DELETE FROM earlier_secrets WHERE key_id = $1").bind(id)).await?;
        }
        outbox::schedule_revocation(&mut tx, id, &hash, until_wall_us).await?;
        tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(hash.0)).await?;
        let update =
            sql("UPDATE api_keys SET key_hash = $2, key_prefix = $3, previous_hash = $4, previous_until = $5 \
                          WHERE id = $1")
            .bind(id)
            .bind(secret.hash().0)
            .bind(secret.prefix())
            .bind(hash.0)
            .bind(until_wall_us);
        tx.run(update).await?;
        let same = KeyChange::default().apply_to(&old, now);
        tx.run(metadata_insert_query(&secret.hash(), &same, version, old.created_at, now)).await?;
        idempotency::record_result(&mut tx, idempotency, &hex::encode(id)).await?;
        let overlap = json!({ "previous_until": until_wall_us });
        record_audit(&mut tx, actor, "key.rotate", id, &old.caller.key_name, &overlap).await?;
        commit(tx).await?;
        Ok((self.get_key(&KeyRef::Id(id)).await?, secret, hashes))
    }

    /// Returns an API key and the hashes of its current and previous secret. Revoking a key requires these hashes and
    /// the key's expiration time, because the revocation is written to the ledger before the database row is updated.
    pub(in crate::identity) async fn key_with_hashes(&self, which: &KeyRef) -> Result<(Key, Vec<KeyHash>), StoreError> {
        let row = single_row(self.fetch_all(key_query(which)).await?)?;
        let (hash, previous) = rows::hashes(&row)?;
        Ok((rows::key(&row)?, [Some(hash), previous].into_iter().flatten().collect()))
    }

    /// Permanently revokes a key. The operation is idempotent.
    pub(in crate::identity) async fn revoke_key(&self, id: KeyId, actor: &Actor) -> Result<Key, StoreError> {
        let mut tx = self.begin().await?;
        let update = sql("UPDATE api_keys SET revoked_at = $2 WHERE id = $1 AND revoked_at IS NULL");
        if tx.run(update.bind(id).bind(cluster_wall_us())).await? > 0 {
            let row = single_row(tx.fetch_all(key_query(&KeyRef::Id(id))).await?)?;
            record_audit(&mut tx, actor, "key.revoke", id, &row.text("name")?, &json!({})).await?;
        }
        commit(tx).await?;
        self.get_key(&KeyRef::Id(id)).await
    }

    /// Returns the current limits of a key, user or team. Returns `None` if it does not exist or if `tenant` is a
    /// session.
    pub(in crate::identity) async fn tenant_limits(&self, tenant: Scope) -> Result<Option<TenantLimits>, StoreError> {
        match tenant.kind {
            ScopeKind::Key => match self.get_key(&KeyRef::Id(KeyId(tenant.id))).await {
                Ok(key) => Ok(Some(key.limits.to_tenant_limits(tenant, key.version))),
                Err(StoreError::NotFound(_)) => Ok(None),
                Err(error) => Err(error),
            },
            ScopeKind::User | ScopeKind::Team => {
                Ok(self.find_owner(tenant).await?.map(|owner| owner.limits.to_tenant_limits(tenant, owner.version)))
            }
            ScopeKind::Session => Ok(None),
        }
    }
}

/// Inserts the key `new` with the ID `id`. The secret is not needed, because only its `hash` and its display `prefix`
/// are stored.
pub(super) async fn insert_key(
    tx: &mut DbTransaction,
    id: KeyId,
    hash: &KeyHash,
    prefix: &str,
    new: &NewKey,
    actor: &Actor,
) -> Result<(), StoreError> {
    let now = cluster_wall_us();
    check_owners_exist(tx, new).await?;
    let profile = non_empty(&new.profile);
    let limits = profiles::apply_profile(tx, [None, profile], &LimitsChange::default(), new.limits).await?;
    let settings = admin_settings::initial(&new.restrictions(), actor);
    // A key that the node creates for its operator, such as the dev key, has the same standing as a root admin's.
    let creator = new.delegation.creator.or(actor.role()).unwrap_or(Role::RootAdmin);
    let is_secret_shared =
        new.delegation.is_secret_shared || new.delegation.creator.is_none() && creator == Role::TeamLead;
    let delegation = Delegation { creator: Some(creator), is_secret_shared, ..new.delegation };
    let new = NewKey { limits, delegation, ..new.clone() };
    let insert = sql("INSERT INTO api_keys (id, key_hash, key_prefix, name, user_id, team_id, scopes, models, \
                      created_at, expires_at, tag, profile, suspended_at, people_by, people_profile, \
                      allowed_ips, admin_settings, creator_role, role_limit, team_fixed, \
                      secret_private, models_bounded, fallback_priority) \
                      VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, \
                      $18, $19, $20, $21, $22, $23)")
    .bind(id)
    .bind(hash.0)
    .bind(prefix)
    .bind(new.name.as_str())
    .bind(new.user)
    .bind(new.team)
    .bind(list(new.scopes.names()).as_str())
    .bind(list(new.models.iter().map(String::as_str)).as_str())
    .bind(now)
    .bind(new.expires_at)
    .bind(non_empty(&new.tag))
    .bind(profile)
    .bind(new.suspended_at)
    .bind(non_empty(&new.end_user_source))
    .bind(non_empty(&new.end_user_profile));
    let inserted = tx.run(bind_access(insert, &new, &settings)).await;
    inserted.map_err(|error| StoreError::for_write(error, ScopeKind::Key, &new.name))?;
    tx.run(metadata_insert_query(hash, &new, 1, now, now)).await?;
    outbox::enqueue_limits_change(tx, key_scope(id), 1).await?;
    record_audit(tx, actor, "key.create", id, &new.name, &audit_detail(&new)).await
}

/// Applies the `requested` change to an API key. Returns the key's ID and the hashes of its current and previous
/// secret.
pub(super) async fn update_key(
    tx: &mut DbTransaction,
    which: &KeyRef,
    requested: &KeyChange,
    actor: &Actor,
) -> Result<(KeyId, Vec<KeyHash>), StoreError> {
    let now = cluster_wall_us();
    let row = lock_row(tx, which).await?;
    let old = rows::key(&row)?;
    let hashes = rows::hashes(&row)?;
    check_version(requested.version, old.version)?;
    let mut new = requested.apply_to(&old, now);
    let profile = non_empty(&new.profile).map(str::to_owned);
    new.limits =
        profiles::apply_profile(tx, [old.profile.as_deref(), profile.as_deref()], &requested.limits, old.limits)
            .await?;
    match requested.expires_at {
        Some(Some(_)) => new.check(now)?,
        _ => new.check_ignoring_expiry()?,
    }
    // A temporary quota increase must expire even if the key's user or team has been deleted.
    if !requested.limits.beyond_profile {
        check_owners_exist(tx, &new).await?;
    }
    let id = old.caller.key_id();
    if let Some(user) = old.caller.user().filter(|user| new.user != Some(*user)) {
        admin_settings::check_key_leaves_user(tx, user, actor).await?;
    }
    let previous = KeyChange::default().apply_to(&old, now);
    let restrictions = Update {
        settings: &old.admin_settings,
        old: previous.restrictions(),
        new: new.restrictions(),
        user_role: None,
    };
    let settings = restrictions.apply(tx, actor, |name| requested.sets(name)).await?;
    let update = sql("UPDATE api_keys SET name = $2, user_id = $3, team_id = $4, scopes = $5, models = $6, \
                      expires_at = $7, tag = $8, profile = $9, suspended_at = $10, people_by = $11, people_profile = $12, \
                      allowed_ips = $13, admin_settings = $14, creator_role = $15, role_limit = $16, team_fixed = $17, \
                      secret_private = $18, models_bounded = $19, fallback_priority = $20 WHERE id = $1")
    .bind(id)
    .bind(new.name.as_str())
    .bind(new.user)
    .bind(new.team)
    .bind(list(new.scopes.names()).as_str())
    .bind(list(new.models.iter().map(String::as_str)).as_str())
    .bind(new.expires_at)
    .bind(non_empty(&new.tag))
    .bind(profile.as_deref())
    .bind(new.suspended_at)
    .bind(non_empty(&new.end_user_source))
    .bind(non_empty(&new.end_user_profile));
    let updated = tx.run(bind_access(update, &new, &settings)).await;
    updated.map_err(|error| StoreError::for_write(error, ScopeKind::Key, &new.name))?;
    if old.is_sign_in() && actor.is_admin() {
        // Tokens that were issued before this change must not undo it.
        tx.run(sql("UPDATE api_keys SET claims_after = $2 WHERE id = $1").bind(id).bind(now / 1_000_000 + 1)).await?;
    }
    let version = old.version + 1;
    tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(hashes.0.0)).await?;
    tx.run(metadata_insert_query(&hashes.0, &new, version, old.created_at, now)).await?;
    outbox::enqueue_limits_change(tx, key_scope(id), version).await?;
    if !requested.limits.beyond_profile {
        record_audit(
            tx,
            actor,
            "key.update",
            id,
            &new.name,
            &audit::with_before(audit_detail(&new), &audit_detail(&previous)),
        )
        .await?;
    }
    Ok((id, [Some(hashes.0), hashes.1].into_iter().flatten().collect()))
}

/// Binds a key's IP allow-list, its admin-imposed restrictions and the five fields of its `Delegation` as the next
/// parameters of `query`.
fn bind_access(query: Query, key: &NewKey, settings: &AdminSettings) -> Query {
    let Delegation { creator, role_limit, team_fixed, models_bounded, fallback_priority, is_secret_shared } =
        key.delegation;
    query
        .bind(key.allowed_ips.encode().as_deref())
        .bind(settings.encode().as_str())
        .bind(creator.map(Role::as_str))
        .bind(role_limit.map(Role::as_str))
        .bind(team_fixed.then_some(1_u64))
        .bind((!is_secret_shared).then_some(1_u64))
        .bind(models_bounded.then_some(1_u64))
        .bind(fallback_priority.map(|priority| u64::from(priority.0)))
}

/// Replaces the lookup hash of the key `id`, without a grace period for the old hash, and writes an audit event with
/// `action`.
pub(super) async fn replace_hash(
    tx: &mut DbTransaction,
    id: KeyId,
    hash: &KeyHash,
    actor: &Actor,
    action: &'static str,
) -> Result<(), StoreError> {
    let now = cluster_wall_us();
    let row = lock_row(tx, &KeyRef::Id(id)).await?;
    let key = rows::key(&row)?;
    tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(rows::hashes(&row)?.0.0)).await?;
    tx.run(sql("UPDATE api_keys SET key_hash = $2 WHERE id = $1").bind(id).bind(hash.0)).await?;
    tx.run(metadata_insert_query(
        hash,
        &KeyChange::default().apply_to(&key, now),
        key.version + 1,
        key.created_at,
        now,
    ))
    .await?;
    record_audit(tx, actor, action, id, &key.caller.key_name, &json!({})).await?;
    outbox::enqueue_limits_change(tx, key_scope(id), key.version + 1).await
}

/// Locks a key's row and returns the key's limits.
pub(super) async fn load_limits(tx: &mut DbTransaction, id: KeyId) -> Result<Limits, StoreError> {
    Ok(rows::key(&lock_row(tx, &KeyRef::Id(id)).await?)?.limits)
}

fn key_query(which: &KeyRef) -> Query {
    match which {
        KeyRef::Id(id) => keys_where("id = $1").bind(*id),
        KeyRef::Prefix(prefix) => keys_where("key_prefix = $1 LIMIT 2").bind(prefix.as_str()),
        // Each of the two subqueries uses a separate index.
        KeyRef::Name(name) => keys_where("id = coalesce( \
                 (SELECT id FROM api_keys WHERE name = $1 AND revoked_at IS NULL), \
                 (SELECT id FROM api_keys WHERE name = $1 AND revoked_at IS NOT NULL ORDER BY created_at DESC LIMIT 1))")
        .bind(name.as_str()),
    }
}

/// Returns a query for the keys that match a condition. The condition must be built from constants only.
pub(super) fn keys_where(condition: &str) -> Query {
    dynamic_sql(format!("SELECT * FROM callers_with_parents WHERE {condition}"))
}

/// Trims a string for storage. Returns `None` if the result is empty.
pub(super) fn non_empty(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

/// Converts the result of decoding an API key row to an `Option`, and logs any error. This way, one unreadable row does
/// not fail the lookup of other keys.
fn ok_or_log<T>(found: Result<T, StoreError>) -> Option<T> {
    found.inspect_err(|error| tracing::error!(%error, "failed to load an API key")).ok()
}

fn single_row(mut rows: Vec<Row>) -> Result<Row, StoreError> {
    match rows.len() {
        0 => Err(StoreError::NotFound("key")),
        1 => Ok(rows.remove(0)),
        _ => Err(StoreError::Conflict {
            field: "id",
            problem: "More than one key starts with this prefix. Specify the key by its ID.".to_owned(),
        }),
    }
}

/// Returns a key's row and locks it until the transaction ends.
pub(super) async fn lock_row(tx: &mut DbTransaction, which: &KeyRef) -> Result<Row, StoreError> {
    let row = single_row(tx.fetch_all(key_query(which)).await?)?;
    let id: KeyId = row.id("id")?;
    // A no-op update locks the row in PostgreSQL. In SQLite, the transaction already holds the write lock.
    tx.run(sql("UPDATE api_keys SET name = name WHERE id = $1").bind(id)).await?;
    single_row(tx.fetch_all(key_query(&KeyRef::Id(id))).await?)
}

/// Checks that the key's user, team and end-user profile exist.
async fn check_owners_exist(tx: &mut DbTransaction, key: &NewKey) -> Result<(), StoreError> {
    profiles::check_exists(tx, "people_profile", &key.end_user_profile).await?;
    if let Some(user) = key.user {
        let query = sql("SELECT id FROM users WHERE id = $1 AND disabled_at IS NULL").bind(user);
        tx.fetch_optional(query).await?.ok_or_else(|| {
            StoreError::invalid("user", "The specified user does not exist. Run `gateway user list` to see all users.")
        })?;
    }
    if let Some(team) = key.team {
        let query = sql("SELECT id FROM teams WHERE id = $1 AND disabled_at IS NULL").bind(team);
        tx.fetch_optional(query).await?.ok_or_else(|| {
            StoreError::invalid("team", "The specified team does not exist. Create it with `gateway team create NAME`.")
        })?;
    }
    Ok(())
}

pub(super) fn metadata_insert_query(
    hash: &KeyHash,
    key: &NewKey,
    version: u64,
    created_at: u64,
    updated_at: u64,
) -> Query {
    let columns = "token_hash, tier, priority, priority_ceiling, version, created_at, updated_at";
    insert_sql("token_metadata", &[columns, &LIMIT_COLUMNS].join(", "))
        .bind(hash.0)
        .bind(key.tier.as_str())
        .bind(u64::from(key.priority().0))
        .bind(u64::from(key.ceiling().0))
        .bind(version)
        .bind(created_at)
        .bind(updated_at)
        .bind_all(rows::limit_values(&key.limits))
}

fn key_scope(id: KeyId) -> Scope {
    id.scope()
}

async fn record_audit(
    tx: &mut DbTransaction,
    actor: &Actor,
    action: &'static str,
    id: KeyId,
    name: &str,
    detail: &serde_json::Value,
) -> Result<(), StoreError> {
    audit::record_event(tx, actor, action, Target { kind: "key", id: &hex::encode(id), name }, detail).await
}

fn audit_detail(key: &NewKey) -> serde_json::Value {
    json!({
        "tier": key.tier, "priority": key.priority().0, "priority_ceiling": key.ceiling().0, "limits": key.limits,
        "user": key.user.map(hex::encode), "team": key.team.map(hex::encode),
        "scopes": key.scopes.names().collect::<Vec<_>>(), "models": key.models, "tag": non_empty(&key.tag),
        "expires_at": key.expires_at, "profile": non_empty(&key.profile), "suspended_at": key.suspended_at,
        "people_by": non_empty(&key.end_user_source), "people_profile": non_empty(&key.end_user_profile),
        "allowed_ips": key.allowed_ips,
    })
}

fn list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    serde_json::Value::from(items.map(str::to_owned).collect::<Vec<_>>()).to_string()
}
