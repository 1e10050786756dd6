//! SQL storage for API keys.

use super::admin_settings::{self, Update};
use super::key_query::{self, KeyRow, keys_in, keys_where};
use super::rows::{self, LIMIT_COLUMNS};
use super::{
    IdempotentRequest, ListPage, PAGE_SIZE, Store, check_version, commit, idempotency, invitation_rules, key_rows,
    name_filter, new_id, outbox, owner_filter, page_cursor, profiles, team_filter,
};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Query, dynamic_sql, insert_sql, sql, sql_with_list};
use crate::error::StoreError;
use crate::identity::secret::{KeyHash, Secret};
use crate::role::Role;
use crate::team_tree::KEY_TEAM;
use base::clock::{cluster_wall_us, wall_us};
use ledger::model::{KeyId, Scope, ScopeKind, TenantLimits};
use serde_json::json;
use std::collections::HashMap;
use tenants::change::Change;
use tenants::delegation::Delegation;
use tenants::fields::non_empty;
use tenants::key::{KeyPatch, KeyRef, KeySettings};
use tenants::limits::{Limits, LimitsChange};
use tenants::policy::Policy;
use tenants::resolve::Key;
use tenants::resolve::is_disabled;

/// The result of looking up an API key by the hash of one of its secrets.
#[derive(Clone, Debug)]
pub(in crate::identity) struct KeyMatch {
    pub(in crate::identity) record: Policy,
    /// Whether the key was revoked, or its user or team was removed.
    pub(in crate::identity) revoked: bool,
}

impl KeyMatch {
    fn new(key: &KeyRow, ends_at: Option<u64>) -> Self {
        Self { record: key.policy(ends_at), revoked: key.stored.revoked_at.is_some() || is_disabled(&key.owners) }
    }
}

impl Store {
    /// Looks up the API key for each of these secret hashes, in the same order, with `None` for an unknown hash.
    /// Revoked and expired keys are returned too.
    pub(in crate::identity) async fn find_keys(&self, hashes: &[KeyHash]) -> Result<Vec<Option<KeyMatch>>, StoreError> {
        let mut found = HashMap::with_capacity(hashes.len());
        let query = keys_in("key_hash IN ({}) OR previous_hash IN ({})", hashes.iter().map(|hash| hash.0));
        for key in self.readable_keys(query).await? {
            found.insert(key.hash, KeyMatch::new(&key, None));
            let previous_until = key.stored.previous_until.unwrap_or(1).max(1);
            found.extend(key.previous_hash.map(|hash| (hash, KeyMatch::new(&key, Some(previous_until)))));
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
        let mut found = Vec::new();
        for key in self.readable_keys(keys_in("id IN ({})", ids)).await? {
            let secrets = earlier.iter().filter(|(id, ..)| *id == key.stored.id);
            found.extend(secrets.map(|(_, hash, ends_at)| (*hash, KeyMatch::new(&key, Some(*ends_at)))));
        }
        Ok(found)
    }

    /// Returns the keys that `query` finds, and logs those that cannot be read.
    async fn readable_keys(&self, query: Query) -> Result<Vec<KeyRow>, StoreError> {
        let keys = key_query::read_each(&self.fetch_all(query).await?)?.into_iter();
        Ok(keys
            .filter_map(|key| key.inspect_err(|error| tracing::error!(%error, "failed to load an API key")).ok())
            .collect())
    }

    /// Creates a key, and returns it with its secret. The key's row, its limits and any pending notifications for the
    /// ledger are written in one transaction.
    pub(in crate::identity) async fn create_key(
        &self,
        new: &KeySettings,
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
            let keys = self.key_rows(keys_in("key_hash IN ({})", chunk.iter().map(|hash| hash.0))).await?;
            found.extend(keys.into_iter().map(|key| (key.hash, key.into_key())));
        }
        Ok(found)
    }

    /// Returns the key that `which` refers to. A name refers to the active key with that name or, if there is none, to
    /// the last key that had the name.
    pub(in crate::identity) async fn get_key(&self, which: &KeyRef) -> Result<Key, StoreError> {
        Ok(single_row(self.key_rows(query_for(which)).await?)?.into_key())
    }

    /// Returns the keys with these IDs, in any order. `ids` must not be empty.
    pub(in crate::identity) async fn keys_by_id(&self, ids: &[KeyId]) -> Result<Vec<Key>, StoreError> {
        self.keys(keys_in("id IN ({})", ids.iter().copied())).await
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
            team_filter(KEY_TEAM, page, &mut values) + &owner_filter("user_id", page.user, &mut values);
        let query = keys_where(&format!(
            "(created_at, id) > ($1, $2) {active_condition}{name_condition}{team_condition}ORDER BY created_at, id LIMIT $3"
        ));
        let query = query.bind(created_at).bind(id).bind(u64::from(PAGE_SIZE)).bind_all(values);
        self.keys(query).await
    }

    /// Reads up to `limit` unrevoked keys whose IDs sort after `after`, for the key snapshot. Returns the hash and the
    /// policy of their current secrets, and of previous secrets that are valid at `wall_us`. Also returns the last ID.
    pub(in crate::identity) async fn active_secrets(
        &self,
        after: KeyId,
        limit: u64,
        wall_us: u64,
    ) -> Result<(Vec<(KeyHash, Policy)>, Option<KeyId>), StoreError> {
        let query = keys_where("id > $1 AND revoked_at IS NULL ORDER BY id LIMIT $2");
        let keys = self.key_rows(query.bind(after).bind(limit)).await?;
        let mut secrets = Vec::new();
        for key in keys.iter().filter(|key| !is_disabled(&key.owners)) {
            secrets.push((key.hash, key.policy(None)));
            let previous = key.previous_hash.zip(key.stored.previous_until.filter(|until| *until > wall_us));
            secrets.extend(previous.map(|(hash, until)| (hash, key.policy(Some(until)))));
        }
        Ok((secrets, keys.iter().map(|key| key.stored.id).max()))
    }

    /// Updates a key. Returns the key and the hashes of its secrets, so that caches can evict them.
    pub(in crate::identity) async fn update_key_settings(
        &self,
        which: &KeyRef,
        requested: &KeyPatch,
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
        let KeyRow { stored: old, hash, previous_hash, .. } = lock_row(&mut tx, which).await?;
        if old.revoked_at.is_some() {
            return Err(StoreError::Conflict {
                field: "id",
                problem: "This key has been revoked and cannot be rotated. Create a new key instead.".to_owned(),
            });
        }
        let id = old.id;
        let version = old.version + 1;
        let mut hashes = vec![hash];
        if let Some(before) = previous_hash {
            hashes.push(before);
            match old.previous_until.filter(|ends_at| *ends_at > now && until_wall_us > now) {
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
        tx.run(metadata_insert_query(&secret.hash(), &old, version, old.created_at, now)).await?;
        idempotency::record_result(&mut tx, idempotency, &hex::encode(id)).await?;
        let overlap = json!({ "previous_until": until_wall_us });
        record_audit(&mut tx, actor, "key.rotate", id, &old.name, &overlap).await?;
        commit(tx).await?;
        Ok((self.get_key(&KeyRef::Id(id)).await?, secret, hashes))
    }

    /// Returns an API key and the hashes of its current and previous secret. Revoking a key requires these hashes and
    /// the key's expiration time, because the revocation is written to the ledger before the database row is updated.
    pub(in crate::identity) async fn key_with_hashes(&self, which: &KeyRef) -> Result<(Key, Vec<KeyHash>), StoreError> {
        let row = single_row(self.key_rows(query_for(which)).await?)?;
        let hashes = row.hashes();
        Ok((row.into_key(), hashes))
    }

    /// Permanently revokes a key. The operation is idempotent.
    pub(in crate::identity) async fn revoke_key(&self, id: KeyId, actor: &Actor) -> Result<Key, StoreError> {
        let mut tx = self.begin().await?;
        let update = sql("UPDATE api_keys SET revoked_at = $2 WHERE id = $1 AND revoked_at IS NULL");
        if tx.run(update.bind(id).bind(cluster_wall_us())).await? > 0 {
            let row = single_row(tx.fetch_all(sql("SELECT name FROM api_keys WHERE id = $1").bind(id)).await?)?;
            record_audit(&mut tx, actor, "key.revoke", id, &row.text("name")?, &json!({})).await?;
            invitation_rules::delete_from_key(&mut tx, id).await?;
            let decline = "UPDATE budget_requests SET status = 'declined' WHERE scope_id = $1 AND status = 'pending'";
            tx.run(sql(decline).bind(id)).await?;
        }
        commit(tx).await?;
        self.get_key(&KeyRef::Id(id)).await
    }

    /// Returns the current limits of a key, user or team. Returns `None` if it does not exist or if `tenant` is a
    /// session.
    pub(in crate::identity) async fn tenant_limits(&self, tenant: Scope) -> Result<Option<TenantLimits>, StoreError> {
        match tenant.kind {
            ScopeKind::Key => match self.get_key(&KeyRef::Id(KeyId(tenant.id))).await {
                Ok(key) => Ok(Some(key.limits.to_tenant_limits(tenant, key.version, wall_us()))),
                Err(StoreError::NotFound(_)) => Ok(None),
                Err(error) => Err(error),
            },
            ScopeKind::User | ScopeKind::Team => Ok(self
                .find_owner(tenant)
                .await?
                .map(|owner| owner.limits.to_tenant_limits(tenant, owner.version, wall_us()))),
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
    new: &KeySettings,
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
    let new = KeySettings { limits, delegation, ..new.clone() };
    let (names, values): (Vec<_>, Vec<_>) = key_rows::columns(&new, &settings).into_iter().unzip();
    let insert = insert_sql("api_keys", &format!("id, key_hash, key_prefix, created_at, {}", names.join(", ")));
    let inserted = tx.run(insert.bind(id).bind(hash.0).bind(prefix).bind(now).bind_all(values)).await;
    inserted.map_err(|error| StoreError::for_write(error, ScopeKind::Key, &new.name))?;
    tx.run(metadata_insert_query(hash, &new, 1, now, now)).await?;
    outbox::enqueue_limits_change(tx, id.scope(), 1).await?;
    record_audit(tx, actor, "key.create", id, &new.name, &json!(new)).await
}

/// Applies the `requested` change to an API key. Returns the key's ID and the hashes of its current and previous
/// secret.
pub(super) async fn update_key(
    tx: &mut DbTransaction,
    which: &KeyRef,
    requested: &KeyPatch,
    actor: &Actor,
) -> Result<(KeyId, Vec<KeyHash>), StoreError> {
    let now = cluster_wall_us();
    let row = lock_row(tx, which).await?;
    let old = &row.stored;
    check_version(requested.version, old.version)?;
    let mut new = requested.apply_to(old.settings.clone(), now);
    let profile = non_empty(&new.profile).map(str::to_owned);
    new.limits =
        profiles::apply_profile(tx, [non_empty(&old.profile), profile.as_deref()], &requested.limits, old.limits)
            .await?;
    match requested.expires_at {
        Some(Some(_)) => new.check(now)?,
        _ => new.check_ignoring_expiry()?,
    }
    // A temporary quota increase must expire even if the key's user or team has been deleted.
    if !requested.limits.beyond_profile {
        check_owners_exist(tx, &new).await?;
    }
    let id = old.id;
    if let Some(user) = old.user.filter(|user| new.user != Some(*user)) {
        admin_settings::check_key_leaves_user(tx, user, actor).await?;
    }
    let restrictions =
        Update { settings: &old.admin_settings, old: old.restrictions(), new: new.restrictions(), user_role: None };
    let settings = restrictions.apply(tx, actor, |name| requested.sets(name)).await?;
    let (names, values): (Vec<_>, Vec<_>) = key_rows::columns(&new, &settings).into_iter().unzip();
    let assignments: Vec<String> = names.iter().zip(2..).map(|(name, place)| format!("{name} = ${place}")).collect();
    let update = dynamic_sql(format!("UPDATE api_keys SET {} WHERE id = $1", assignments.join(", ")));
    let updated = tx.run(update.bind(id).bind_all(values)).await;
    updated.map_err(|error| StoreError::for_write(error, ScopeKind::Key, &new.name))?;
    if old.is_sign_in() && actor.is_admin() {
        // Tokens that were issued before this change must not undo it.
        tx.run(sql("UPDATE api_keys SET claims_after = $2 WHERE id = $1").bind(id).bind(now / 1_000_000 + 1)).await?;
    }
    let version = old.version + 1;
    tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(row.hash.0)).await?;
    tx.run(metadata_insert_query(&row.hash, &new, version, old.created_at, now)).await?;
    outbox::enqueue_limits_change(tx, id.scope(), version).await?;
    if !requested.limits.beyond_profile {
        let change = Change { old: old.settings.clone(), new };
        record_audit(tx, actor, "key.update", id, &change.new.name, &change.audit_detail()).await?;
    }
    Ok((id, row.hashes()))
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
    let KeyRow { stored: key, hash: old_hash, .. } = lock_row(tx, &KeyRef::Id(id)).await?;
    tx.run(sql("DELETE FROM token_metadata WHERE token_hash = $1").bind(old_hash.0)).await?;
    tx.run(sql("UPDATE api_keys SET key_hash = $2 WHERE id = $1").bind(id).bind(hash.0)).await?;
    tx.run(metadata_insert_query(hash, &key, key.version + 1, key.created_at, now)).await?;
    record_audit(tx, actor, action, id, &key.name, &json!({})).await?;
    outbox::enqueue_limits_change(tx, id.scope(), key.version + 1).await
}

/// Locks a key's row and returns the key's limits.
pub(super) async fn load_limits(tx: &mut DbTransaction, id: KeyId) -> Result<Limits, StoreError> {
    Ok(lock_row(tx, &KeyRef::Id(id)).await?.stored.limits)
}

fn query_for(which: &KeyRef) -> Query {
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

fn single_row<T>(mut rows: Vec<T>) -> Result<T, StoreError> {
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
pub(super) async fn lock_row(tx: &mut DbTransaction, which: &KeyRef) -> Result<KeyRow, StoreError> {
    let id = match which {
        KeyRef::Id(id) => *id,
        _ => single_row(key_query::fetch(tx, query_for(which)).await?)?.stored.id,
    };
    // A no-op update locks the row in PostgreSQL. In SQLite, the transaction already holds the write lock.
    tx.run(sql("UPDATE api_keys SET name = name WHERE id = $1").bind(id)).await?;
    single_row(key_query::fetch(tx, query_for(&KeyRef::Id(id))).await?)
}

/// Checks that the key's user, team and end-user profile exist.
async fn check_owners_exist(tx: &mut DbTransaction, key: &KeySettings) -> Result<(), StoreError> {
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
    key: &KeySettings,
    version: u64,
    created_at: u64,
    updated_at: u64,
) -> Query {
    let columns = "token_hash, tier, priority, priority_ceiling, version, created_at, updated_at";
    insert_sql("token_metadata", &[columns, &LIMIT_COLUMNS].join(", "))
        .bind(hash.0)
        .bind(key.tier.as_str())
        .bind(u64::from(key.priority.0))
        .bind(u64::from(key.ceiling.0))
        .bind(version)
        .bind(created_at)
        .bind(updated_at)
        .bind_all(rows::limit_values(&key.limits))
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
