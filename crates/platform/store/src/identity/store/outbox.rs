//! What the ledger is still to get: written beside each change, taken out by the leader once the ledger has it.

use super::{Store, StoreError};
use crate::db::Change;
use crate::db::sql::sql;
use crate::identity::secret::KeyHash;
use crate::written;
use base::clock::agreed_us;
use ledger::model::{Scope, ScopeKind};

/// Rows of each kind that the leader takes at once.
const BATCH: u64 = 200;

/// Something that the ledger is to get.
#[derive(Clone, Debug)]
pub struct OutboxRow {
    /// Its number.
    pub id: u64,
    /// What it is.
    pub what: LedgerChange,
}

/// What the ledger gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerChange {
    /// The limits of a tenant have changed.
    Limits(Scope),
    /// A secret of a key ends.
    Ended(KeyHash),
}

pub(super) async fn limits_changed(change: &mut Change, scope: Scope, version: u64) -> Result<(), StoreError> {
    if version == 1 {
        // Nobody can know older ones.
        return Ok(());
    }
    let insert =
        sql("INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at) VALUES ('limits', $1, $2, $3, $4)")
            .bind(written::kind(scope.kind))
            .bind(scope.id)
            .bind(version)
            .bind(agreed_us());
    change.run(insert).await?;
    Ok(())
}

/// Has every node read a key, a user or a team anew.
pub(super) async fn raise_version(change: &mut Change, scope: Scope) -> Result<(), StoreError> {
    let raise = sql(match scope.kind {
        ScopeKind::Team => "UPDATE teams SET version = version + 1 WHERE id = $1 RETURNING version",
        ScopeKind::User => "UPDATE users SET version = version + 1 WHERE id = $1 RETURNING version",
        ScopeKind::Key | ScopeKind::Session => {
            "UPDATE token_metadata SET version = version + 1 WHERE token_hash = (SELECT key_hash FROM api_keys WHERE id = $1) \
             RETURNING version"
        }
    });
    let row = change.first(raise.bind(scope.id)).await?.ok_or(StoreError::NotFound(written::kind(scope.kind)))?;
    limits_changed(change, scope, row.whole("version")?).await
}

/// Has the ledger refuse a secret from `due_wall_us` on.
pub(super) async fn ends(
    change: &mut Change,
    key: [u8; 16],
    hash: &KeyHash,
    due_wall_us: u64,
) -> Result<(), StoreError> {
    let insert = sql("INSERT INTO outbox (kind, scope_kind, scope_id, version, created_at, key_hash, due_at) \
                      VALUES ('revoke', 'key', $1, 0, $2, $3, $4)")
    .bind(key)
    .bind(agreed_us())
    .bind(hash.0)
    .bind(due_wall_us);
    change.run(insert).await?;
    Ok(())
}

impl Store {
    /// What is due, the oldest first, and secrets that end before limits that change.
    pub(in crate::identity) async fn outbox(&self) -> Result<Vec<OutboxRow>, StoreError> {
        // Each half is read in the order of an index: what is due later, which may be much, is not looked at.
        let query = sql("SELECT * FROM (SELECT id, kind, scope_kind, scope_id, key_hash FROM outbox \
                         WHERE due_at > 0 AND due_at <= $1 ORDER BY due_at, id LIMIT $2) AS ended UNION ALL \
                         SELECT * FROM (SELECT id, kind, scope_kind, scope_id, key_hash FROM outbox \
                         WHERE due_at = 0 ORDER BY id LIMIT $2) AS changed")
        .bind(agreed_us())
        .bind(BATCH);
        let rows = self.all(query).await?;
        rows.iter()
            .map(|row| {
                let what = match row.optional_bytes("key_hash")? {
                    Some(hash) => LedgerChange::Ended(KeyHash(hash)),
                    None => LedgerChange::Limits(Scope {
                        kind: parse_kind(&row.text("scope_kind")?)?,
                        id: row.bytes("scope_id")?,
                    }),
                };
                Ok(OutboxRow { id: row.whole("id")?, what })
            })
            .collect()
    }

    /// Takes out what the ledger has.
    pub(in crate::identity) async fn remove_outbox_row(&self, id: u64) -> Result<(), StoreError> {
        self.database.run(sql("DELETE FROM outbox WHERE id = $1").bind(id)).await?;
        Ok(())
    }
}

fn parse_kind(name: &str) -> Result<ScopeKind, StoreError> {
    match name {
        "key" => Ok(ScopeKind::Key),
        "user" => Ok(ScopeKind::User),
        "team" => Ok(ScopeKind::Team),
        other => Err(StoreError::Corrupt(format!("scope_kind {other}"))),
    }
}
