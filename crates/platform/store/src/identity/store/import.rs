//! Imports users, teams and keys from an external source, such as a spreadsheet or another gateway. All entries are
//! created or updated in one transaction.

use super::keys::{insert_key, update_key};
use super::owners::{conflicting_field, insert, update};
use super::{Store, commit};
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::identity::secret::KeyHash;
use base::clock::{cluster_wall_us, wall_us};
use ledger::model::{KeyId, Scope, ScopeKind};
use tenants::key::{KeyPatch, KeyRef};
use tenants::owner::{OwnerPatch, OwnerRef, OwnerSettings};
use tenants::source::Source;

/// One entry of an import.
#[derive(Clone, Debug)]
pub enum ImportEntry {
    /// A user or a team.
    Owner(Box<ImportedOwner>),
    /// A key, which keeps its existing secret.
    Key(Box<ImportedKey>),
    /// The new source of a key, user or team whose settings do not change.
    Source(Scope, Source),
}

/// A user or team to create or update in an import.
#[derive(Clone, Debug)]
pub struct ImportedOwner {
    /// The kind of owner: a user or a team.
    pub kind: ScopeKind,
    /// The owner's ID. It is also set for a new owner, so that later entries can refer to the owner.
    pub id: [u8; 16],
    /// Whether the owner must be created.
    pub is_new: bool,
    /// The settings to apply to the imported user or team.
    pub change: OwnerPatch,
    /// The external system that the user or team comes from, and the values that were imported.
    pub source: Option<Source>,
}

/// A key to create or update in an import.
#[derive(Clone, Debug)]
pub struct ImportedKey {
    /// The key's ID. For a new key, this is the ID that it will be created with.
    pub id: KeyId,
    /// The `(hash, display prefix)` of the API key's secret, for a key that must be created. `None` if the key already
    /// exists.
    pub secret: Option<(KeyHash, String)>,
    /// The settings to apply to the imported API key. For a new key, they also provide the expiration time.
    pub change: KeyPatch,
    /// The hashes of the key's secrets from before a rotation, each with its expiration time in microseconds since the
    /// Unix epoch.
    pub earlier_secrets: Vec<(KeyHash, u64)>,
    /// The external system that the key comes from, and the values that were imported.
    pub source: Option<Source>,
}

impl Store {
    /// Returns the spend that was incurred outside this gateway and has already been counted against the budget of
    /// `scope` (a key, user or team), as `(budget period, amount in nano-USD)`. Returns `None` if no such spend was
    /// recorded.
    pub(in crate::identity) async fn external_spend(&self, scope: &str) -> Result<Option<(String, u64)>, StoreError> {
        let query = sql("SELECT period, nano_usd FROM spent_elsewhere WHERE scope = $1").bind(scope);
        let row = self.database.fetch_optional(query).await?;
        row.map(|row| Ok((row.text("period")?, row.unsigned("nano_usd")?))).transpose()
    }

    /// Records how much spend from outside this gateway has been counted against the quota of `scope` in `period`.
    /// Replaces any earlier record for `scope`.
    pub(in crate::identity) async fn record_external_spend(
        &self,
        scope: &str,
        period: &str,
        nano_usd: u64,
    ) -> Result<(), StoreError> {
        let note =
            sql("INSERT INTO spent_elsewhere (scope, period, nano_usd) VALUES ($1, $2, $3) ON CONFLICT (scope) \
                        DO UPDATE SET period = excluded.period, nano_usd = excluded.nano_usd");
        self.database.run(note.bind(scope).bind(period).bind(nano_usd)).await?;
        Ok(())
    }

    /// Creates or updates all entries in one transaction, which is committed only if `should_commit` is set and no
    /// entry is rejected. Returns the index and the error of each rejected entry.
    pub(in crate::identity) async fn import(
        &self,
        all: &[ImportEntry],
        should_commit: bool,
        actor: &Actor,
    ) -> Result<Vec<(usize, StoreError)>, StoreError> {
        let mut tx = self.begin().await?;
        let mut rejected = Vec::new();
        for (at, entry) in all.iter().enumerate() {
            let done = match entry {
                ImportEntry::Owner(owner) => import_owner(&mut tx, owner, actor).await,
                ImportEntry::Key(key) => import_key(&mut tx, key, actor).await,
                ImportEntry::Source(scope, source) => store_source(&mut tx, *scope, Some(source)).await,
            };
            match done {
                Ok(()) => {}
                Err(error @ (StoreError::Invalid { .. } | StoreError::Conflict { .. })) => rejected.push((at, error)),
                Err(error) => return Err(error),
            }
        }
        if should_commit && rejected.is_empty() {
            commit(tx).await?;
        }
        Ok(rejected)
    }
}

async fn import_owner(tx: &mut DbTransaction, owner: &ImportedOwner, actor: &Actor) -> Result<(), StoreError> {
    let kind = owner.kind;
    let id = owner.id;
    // Check for conflicts before writing, because PostgreSQL aborts the transaction when it rejects a row.
    let new = owner.change.apply_to(OwnerSettings::named(kind, ""), wall_us());
    if owner.is_new {
        let new = new.validate()?;
        check_no_conflict(conflicting_field(tx, None, &new).await?, kind, &new.name)?;
        insert(tx, id, &new, actor).await?;
    } else {
        let sets_name_or_email = owner.change.name.is_some() || owner.change.email.is_some();
        check_no_conflict(
            if sets_name_or_email { conflicting_field(tx, Some(id), &new).await? } else { None },
            kind,
            &new.name,
        )?;
        update(tx, kind, &OwnerRef::Id(id), &owner.change, actor).await?;
    }
    store_source(tx, Scope { kind, id }, owner.source.as_ref()).await
}

async fn store_source(tx: &mut DbTransaction, scope: Scope, source: Option<&Source>) -> Result<(), StoreError> {
    let Some(source) = source else { return Ok(()) };
    let update = sql(match scope.kind {
        ScopeKind::Key => "UPDATE api_keys SET origin = $2, origin_said = $3 WHERE id = $1",
        ScopeKind::Team => "UPDATE teams SET origin = $2, origin_said = $3 WHERE id = $1",
        _ => "UPDATE users SET origin = $2, origin_said = $3 WHERE id = $1",
    });
    tx.run(update.bind(scope.id).bind(source.origin.as_str()).bind(source.imported_json.as_str())).await?;
    Ok(())
}

async fn import_key(tx: &mut DbTransaction, key: &ImportedKey, actor: &Actor) -> Result<(), StoreError> {
    if let Some(name) = &key.change.name {
        let name_query = sql("SELECT id FROM api_keys WHERE name = $1 AND revoked_at IS NULL").bind(name.as_str());
        let other = tx.fetch_optional(name_query).await?.map(|row| row.bytes::<16>("id")).transpose()?;
        check_no_conflict(other.filter(|other| KeyId(*other) != key.id).map(|_| "name"), ScopeKind::Key, name)?;
    }
    if let Some((hash, shown)) = &key.secret {
        let new = key.change.create("", cluster_wall_us());
        new.check_ignoring_expiry()?;
        insert_key(tx, key.id, hash, shown, &new, actor).await?;
    } else {
        update_key(tx, &KeyRef::Id(key.id), &key.change, actor).await?;
    }
    for (hash, ends_at) in &key.earlier_secrets {
        let keep = sql("INSERT INTO earlier_secrets (key_hash, key_id, ends_at) VALUES ($1, $2, $3) \
                        ON CONFLICT (key_hash) DO UPDATE SET ends_at = excluded.ends_at");
        tx.run(keep.bind(hash.0).bind(key.id).bind(*ends_at)).await?;
    }
    store_source(tx, key.id.scope(), key.source.as_ref()).await
}

fn check_no_conflict(conflict: Option<&'static str>, kind: ScopeKind, name: &str) -> Result<(), StoreError> {
    conflict.map_or(Ok(()), |field| Err(StoreError::duplicate(field, kind, name)))
}
