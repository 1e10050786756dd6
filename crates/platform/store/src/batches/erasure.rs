//! Deletes the batches and files of a user whose personal data is erased.

use super::{BatchStore, DbFuture, EndReason, File, Id, commit, encrypt_params, lock, owner_id};
use crate::db::sql::{dynamic_sql, sql};
use crate::db::{Database, DbTransaction};
use crate::identity::Owner;
use ledger::model::KeyId;

/// Matches the rows of the API keys of user `$1`, and the rows whose owner ID is `$2`.
const BELONGS_TO_USER: &str = "(key_id IN (SELECT id FROM api_keys WHERE user_id = $1) OR owner = $2)";

impl BatchStore {
    /// Deletes a user's finished batches and expires the user's files, which the cleanup job then purges. Running
    /// batches are canceled, and are deleted when they end. Returns the number of running batches.
    pub fn erase_user<'a>(&'a self, user: &'a Owner, now: u64) -> DbFuture<'a, usize> {
        let owner = user.end_user_key().map(|key| owner_id(key, user.scope.user()));
        let query =
            move |start: &str| dynamic_sql(format!("{start} {BELONGS_TO_USER}")).bind(user.scope.id).bind(owner);
        self.with_database(move |database| async move {
            // Running batches come first, so that the later statements cover a batch that ends in the meantime.
            let running = database.fetch_all(query("SELECT id FROM batches WHERE kept_until IS NULL AND")).await?;
            for row in &running {
                cancel_for_erasure(database, row.bytes("id")?, now).await?;
            }
            database.run(query("DELETE FROM batches WHERE kept_until IS NOT NULL AND")).await?;
            let expire = query(
                "UPDATE batch_files SET expires_at = 0, filename = '' \
                 WHERE (bytes IS NOT NULL OR upload_token IS NOT NULL) AND",
            );
            database.run(expire).await?;
            Ok(running.len())
        })
    }

    /// Returns the number of an API key's files that were stored without an end user. Erasing an end user keeps them.
    pub fn count_unattributed_files(&self, key_id: KeyId, now: u64) -> DbFuture<'_, u64> {
        let query = sql("SELECT count(*) AS files FROM batch_files WHERE owner = $1 AND expires_at > $2");
        let counts = self.fetch_all(query.bind(owner_id(key_id, None)).bind(now), |row| row.unsigned("files"));
        Box::pin(async move { Ok(counts.await?.into_iter().sum()) })
    }
}

async fn cancel_for_erasure(database: &Database, id: Id, now: u64) -> Result<(), sqlx::Error> {
    let Some((mut tx, mut batch)) = lock(database, id).await? else { return Ok(()) };
    batch.progress.stop_new_lines(EndReason::Cancelled, now);
    batch.params.is_erased = true;
    batch.params.metadata = None;
    tx.run(sql("UPDATE batches SET terms = $2 WHERE id = $1").bind(id).bind(&encrypt_params(&batch)[..])).await?;
    commit(tx, &batch).await
}

/// Deletes a batch that has just ended, expires its result files, and commits `tx`.
pub(super) async fn delete_with_results(
    mut tx: DbTransaction,
    id: Id,
    results: &[Option<File>],
) -> Result<(), sqlx::Error> {
    for file in results.iter().flatten() {
        tx.run(sql("UPDATE batch_files SET bytes = $2, expires_at = 0 WHERE id = $1").bind(file.id).bind(file.bytes))
            .await?;
    }
    tx.run(sql("DELETE FROM batch_lines WHERE batch_id = $1").bind(id)).await?;
    tx.run(sql("DELETE FROM batches WHERE id = $1").bind(id)).await?;
    tx.commit().await
}
