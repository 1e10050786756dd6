//! The transactional outbox for changes that must be delivered to the ledger (the replicated cluster state). An entry
//! is written in the same transaction as each change, and the leader deletes it once the ledger has the change.

use super::{Store, invitation_rules};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format;
use crate::identity::secret::KeyHash;
use base::clock::cluster_wall_us;
use ledger::model::{KeyId, Scope, ScopeKind};

/// The maximum number of revocations, and separately of limit changes, in one batch that is read from the outbox. The
/// outbox is the table of changes that must still be delivered to the ledger.
const BATCH_SIZE: u64 = 200;

/// A row of the outbox table, which holds the changes that are committed in the database but not yet delivered to the
/// ledger.
#[derive(Clone, Debug)]
pub struct OutboxRow {
    /// The ID of the outbox row.
    pub id: u64,
    /// The change to deliver.
    pub change: LedgerChange,
}

/// A change to keys or limits that was committed to the database and must be delivered to the ledger, the cluster's
/// replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerChange {
    /// The limits of the given key, user or team have changed.
    Limits(Scope),
    /// The API key secret with this hash is no longer valid.
    SecretRevoked(KeyHash),
}

pub(super) async fn enqueue_limits_change(
    tx: &mut DbTransaction,
    scope: Scope,
    version: u64,
) -> Result<(), StoreError> {
    if version == 1 {
        // A new tenant has no older limits that could be cached.
        return Ok(());
    }
    // Every change of a user or team passes here, whether it comes from a route, a sign-in or a directory.
    invitation_rules::delete_void(tx, scope).await?;
    let insert =
        sql("INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at) VALUES ('limits', $1, $2, $3, $4)")
            .bind(format::kind(scope.kind))
            .bind(scope.id)
            .bind(version)
            .bind(cluster_wall_us());
    tx.run(insert).await?;
    Ok(())
}

/// Increments the version of a key, user or team, and queues the change for the ledger, so that every node reloads the
/// object.
pub(super) async fn increment_version(tx: &mut DbTransaction, scope: Scope) -> Result<(), StoreError> {
    let raise = sql(match scope.kind {
        ScopeKind::Team => "UPDATE teams SET version = version + 1 WHERE id = $1 RETURNING version",
        ScopeKind::User => "UPDATE users SET version = version + 1 WHERE id = $1 RETURNING version",
        ScopeKind::Key | ScopeKind::Session => {
            "UPDATE token_metadata SET version = version + 1 WHERE token_hash = (SELECT key_hash FROM api_keys WHERE id = $1) \
             RETURNING version"
        }
    });
    let row = tx.fetch_optional(raise.bind(scope.id)).await?.ok_or(StoreError::NotFound(format::kind(scope.kind)))?;
    enqueue_limits_change(tx, scope, row.unsigned("version")?).await
}

/// Queues the revocation of the secret `hash` of the API key `key`, to be delivered to the ledger at `due_wall_us`, in
/// microseconds since the Unix epoch.
pub(super) async fn schedule_revocation(
    tx: &mut DbTransaction,
    key: KeyId,
    hash: &KeyHash,
    due_wall_us: u64,
) -> Result<(), StoreError> {
    let insert = sql("INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at, key_hash, due_at) \
                      VALUES ('revoke', 'key', $1, 0, $2, $3, $4)")
    .bind(key)
    .bind(cluster_wall_us())
    .bind(hash.0)
    .bind(due_wall_us);
    tx.run(insert).await?;
    Ok(())
}

impl Store {
    /// Returns the next batch of outbox entries that are due for delivery to the ledger. Revocations come before limit
    /// changes, and each group is ordered oldest first.
    pub(in crate::identity) async fn outbox_rows(&self) -> Result<Vec<OutboxRow>, StoreError> {
        // Each subquery follows an index, so it does not scan the potentially many entries that are due later.
        let query = sql("SELECT * FROM (SELECT id, kind, scope_kind, scope_id, key_hash FROM outbox \
                         WHERE due_at > 0 AND due_at <= $1 ORDER BY due_at, id LIMIT $2) AS ended UNION ALL \
                         SELECT * FROM (SELECT id, kind, scope_kind, scope_id, key_hash FROM outbox \
                         WHERE due_at = 0 ORDER BY id LIMIT $2) AS changed")
        .bind(cluster_wall_us())
        .bind(BATCH_SIZE);
        let rows = self.fetch_all(query).await?;
        rows.iter()
            .map(|row| {
                let ledger_change = match row.optional_bytes("key_hash")? {
                    Some(hash) => LedgerChange::SecretRevoked(KeyHash(hash)),
                    None => LedgerChange::Limits(Scope {
                        kind: parse_kind(&row.text("scope_kind")?)?,
                        id: row.bytes("scope_id")?,
                    }),
                };
                Ok(OutboxRow { id: row.unsigned("id")?, change: ledger_change })
            })
            .collect()
    }

    /// Deletes the outbox entry `id`, after the ledger has received its change.
    pub(in crate::identity) async fn remove_outbox_row(&self, id: u64) -> Result<(), StoreError> {
        self.database.run(sql("DELETE FROM outbox WHERE id = $1").bind(id)).await?;
        Ok(())
    }
}

pub(super) fn parse_kind(name: &str) -> Result<ScopeKind, StoreError> {
    match name {
        "key" => Ok(ScopeKind::Key),
        "user" => Ok(ScopeKind::User),
        "team" => Ok(ScopeKind::Team),
        other => Err(StoreError::Corrupt(format!("scope_kind {other}"))),
    }
}
