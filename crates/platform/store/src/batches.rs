//! SQL storage for batches, with one row per batch, per file, and per line of an unfinished batch. A line is one
//! request in a batch's input file.
//!
//! Changes to a batch or its lines lock the batch's row, so that only one node changes the batch at a time. The
//! `batches` crate runs the lines.

mod batch;
mod erasure;
mod files;
mod history;
mod lines;
#[cfg(test)]
mod tests;
mod uploads;

pub use batch::{
    Batch, BatchParams, Costs, Dialect, EndReason, Forecast, Problem, Progress, SAMPLE_LINES, Totals, Worker,
};
pub use files::File;
pub use history::HourlyUsage;
pub use lines::{Line, LineResult, NewLine, Report, StoredOutcome, StoredResult, WorkAssignment};
pub use uploads::{Upload, UploadToken};

use crate::db::sql::{Query, Row, decode_error, dynamic_sql, sql};
use crate::db::{Database, DbTransaction};
use crate::identity::Identity;
use futures_util::future::BoxFuture;
use gateway_config::encryption;
use ledger::model::{KeyId, UserId};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The ID of a file or a batch. IDs sort by creation time.
pub type Id = [u8; 16];

/// A future that resolves to the result of a database operation.
pub type DbFuture<'a, T> = BoxFuture<'a, Result<T, sqlx::Error>>;

const COLUMNS: &str = "id, owner, key_id, dialect, session_id, model, input_file, created_at, terms, progress";

/// The maximum number of database connections that batch processing uses concurrently. The limit leaves connections
/// free for writing usage records and for admin requests.
const CONNECTIONS: usize = 2;

/// Returns the owner ID of the files and batches that an API key creates for `end_user`, or for itself. End users who
/// share a key must not see each other's files and batches.
pub fn owner_id(key: KeyId, end_user: Option<UserId>) -> Id {
    end_user.map_or(key.0, |end_user| {
        let hash = Sha256::new().chain_update(key).chain_update(end_user).finalize();
        std::array::from_fn(|at| hash[at])
    })
}

/// The pagination parameters of a list query.
#[derive(Clone, Copy, Debug, Default)]
pub struct Page {
    /// The ID after which the page starts, or `None` for the first page.
    pub after: Option<Id>,
    /// Whether the oldest entries come first. Otherwise, the newest come first.
    pub is_ascending: bool,
    /// The maximum number of entries.
    pub limit: u64,
}

impl Page {
    /// Appends the cursor condition, ordering and limit to `query`, which must end in `WHERE` or `AND`. Binds `$1` to
    /// the ID after which the page starts, and `$2` to the page size.
    fn paginate(self, query: &str) -> Query {
        let (beyond, order, first) = if self.is_ascending { (">", "ASC", [0; 16]) } else { ("<", "DESC", [255; 16]) };
        let text = format!("{query} id {beyond} $1 ORDER BY id {order} LIMIT $2");
        dynamic_sql(text).bind(self.after.unwrap_or(first)).bind(self.limit)
    }
}

/// The SQL store for batch jobs, which uses the same database as the API keys. Operations fail immediately while the
/// database is down. Clones share one connection limit.
#[derive(Clone, Debug)]
pub struct BatchStore {
    identity: Identity,
    connections: Arc<Semaphore>,
}

impl BatchStore {
    /// Creates a store that uses the database of `identity`.
    pub fn new(identity: Identity) -> Self {
        Self { identity, connections: Arc::new(Semaphore::new(CONNECTIONS)) }
    }

    fn with_database<'a, T: Send + 'a, A: Future<Output = Result<T, sqlx::Error>> + Send + 'a>(
        &'a self,
        operation: impl FnOnce(&'a Database) -> A + Send + 'a,
    ) -> DbFuture<'a, T> {
        Box::pin(async move {
            let _connection = self.connections.acquire().await;
            let work: DbFuture<'a, T> = Box::pin(operation(self.identity.database()));
            self.identity.run_while_up(work).await
        })
    }

    fn fetch_all<'a, T: Send + 'a>(
        &'a self,
        query: Query,
        read: fn(&Row) -> Result<T, sqlx::Error>,
    ) -> DbFuture<'a, Vec<T>> {
        self.with_database(move |database| async move { database.fetch_all(query).await?.iter().map(read).collect() })
    }

    fn execute(&self, query: Query) -> DbFuture<'_, u64> {
        self.with_database(|database| database.run(query))
    }

    /// Atomically stores a new batch with all of its lines (requests). `kept_until` is set only for a batch that has
    /// already ended, and is the end of its retention period in microseconds since the Unix epoch.
    pub fn create<'a>(&'a self, batch: &'a Batch, lines: &'a [NewLine], kept_until: Option<u64>) -> DbFuture<'a, ()> {
        self.with_database(move |database| async move {
            let terms = encrypt_params(batch);
            let text = format!(
                "INSERT INTO batches ({COLUMNS}, kept_until) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)"
            );
            let insert =
                dynamic_sql(text).bind(batch.id).bind(batch.owner).bind(batch.key_id).bind(batch.dialect.name());
            let insert = insert.bind(batch.session).bind(batch.model.as_str()).bind(batch.input_file);
            let insert = insert.bind(batch.created_at).bind(&terms[..]).bind(self::to_json(&batch.progress).as_str());
            let mut tx = database.begin().await?;
            tx.run(insert.bind(kept_until)).await?;
            lines::insert(&mut tx, batch.id, lines).await?;
            tx.commit().await
        })
    }

    /// Returns the batch with this ID, or `None` if it does not exist or its retention period ended before `now`.
    pub fn batch(&self, id: Id, now: u64) -> DbFuture<'_, Option<Batch>> {
        let text = format!("SELECT {COLUMNS} FROM batches WHERE id = $1 AND coalesce(kept_until, $2) >= $2");
        Box::pin(async move { Ok(self.fetch_all(dynamic_sql(text).bind(id).bind(now), read_batch).await?.pop()) })
    }

    /// Returns a page of the batches whose retention period has not ended before `now`. If `filter` is set, it gives
    /// the `(owner ID, API format)` that batches must have.
    pub fn batches(&self, filter: Option<(Id, Dialect)>, page: Page, now: u64) -> DbFuture<'_, Vec<Batch>> {
        let select = format!("SELECT {COLUMNS} FROM batches WHERE coalesce(kept_until, $3) >= $3 AND");
        let query = match filter {
            Some((owner, dialect)) => page
                .paginate(&format!("{select} owner = $4 AND dialect = $5 AND"))
                .bind(now)
                .bind(owner)
                .bind(dialect.name()),
            None => page.paginate(&select).bind(now),
        };
        self.fetch_all(query, read_batch)
    }

    /// Returns the number of a key's batches that have not ended.
    pub fn count_open(&self, key_id: KeyId) -> DbFuture<'_, u64> {
        let query =
            sql("SELECT count(*) AS batches FROM batches WHERE kept_until IS NULL AND key_id = $1").bind(key_id);
        Box::pin(async move { Ok(self.fetch_all(query, |row| row.unsigned("batches")).await?.pop().unwrap_or(0)) })
    }

    /// Returns up to `limit` unfinished batches to process next, with at most `per_key` for each API key. For fairness,
    /// every key's oldest batch is selected before any key's second batch.
    pub fn next_batches(&self, per_key: u64, limit: u64) -> DbFuture<'_, Vec<Batch>> {
        let text = format!(
            "SELECT {COLUMNS} FROM batches WHERE id IN (SELECT id FROM (SELECT id, \
             ROW_NUMBER() OVER (PARTITION BY key_id ORDER BY id) AS place FROM batches WHERE kept_until IS NULL) ranked \
             WHERE place <= $1 ORDER BY place, id LIMIT $2) ORDER BY id"
        );
        let query = dynamic_sql(text).bind(per_key).bind(limit);
        Box::pin(async move {
            Ok(self.fetch_all(query, read_if_readable).await?.into_iter().filter_map(|(_, batch)| batch).collect())
        })
    }

    /// Returns a page of up to `limit` unfinished batches with IDs above `after`. The second value is the `after`
    /// cursor for the next page, or `None` if this is the last page.
    pub fn open_batches(&self, after: Id, limit: u64) -> DbFuture<'_, (Vec<Batch>, Option<Id>)> {
        let text = format!("SELECT {COLUMNS} FROM batches WHERE kept_until IS NULL AND id > $1 ORDER BY id LIMIT $2");
        let query = dynamic_sql(text).bind(after).bind(limit);
        Box::pin(async move {
            let rows = self.fetch_all(query, read_if_readable).await?;
            let next = rows.last().map(|(id, _)| *id).filter(|_| rows.len() as u64 == limit);
            Ok((rows.into_iter().filter_map(|(_, batch)| batch).collect(), next))
        })
    }

    /// Applies `update` to the progress of a batch, and returns the updated batch. Returns `None` if the batch does not
    /// exist.
    pub fn update_progress<'a>(
        &'a self,
        id: Id,
        update: impl FnOnce(&mut Progress) + Send + 'a,
    ) -> DbFuture<'a, Option<Batch>> {
        self.with_database(move |database| async move {
            let Some((change, mut batch)) = lock(database, id).await? else { return Ok(None) };
            update(&mut batch.progress);
            commit(change, &batch).await?;
            Ok(Some(batch))
        })
    }

    /// Marks a batch as ended and makes its result files available to the owner. `files` is `[output file, error
    /// file]`. Returns `false` if another node ended the batch first.
    pub fn end<'a>(&'a self, id: Id, files: &'a [Option<File>; 2], now: u64, kept_until: u64) -> DbFuture<'a, bool> {
        self.with_database(move |database| async move {
            let locked = lock(database, id).await?.filter(|(_, batch)| batch.progress.ended_at.is_none());
            let Some((mut tx, mut batch)) = locked else { return Ok(false) };
            if batch.params.is_erased {
                return erasure::delete_with_results(tx, id, files).await.map(|()| true);
            }
            let progress = &mut batch.progress;
            [progress.output_file, progress.error_file] =
                files.each_ref().map(|file| file.as_ref().map(|file| file.id));
            (progress.ended_at, progress.paused, progress.forecast) = (Some(now), None, None);
            progress.workers.clear();
            for file in files.iter().flatten() {
                tx.run(files::completion_query(file)).await?;
            }
            tx.run(sql("UPDATE batches SET kept_until = $2 WHERE id = $1").bind(id).bind(kept_until)).await?;
            tx.run(sql("DELETE FROM batch_lines WHERE batch_id = $1").bind(id)).await?;
            commit(tx, &batch).await?;
            Ok(true)
        })
    }

    /// Marks an ended batch for deletion by expiring its retention period. Returns the number of updated rows, which is
    /// 0 if the batch does not exist or has not ended.
    pub fn mark_expired(&self, id: Id) -> DbFuture<'_, u64> {
        self.execute(sql("UPDATE batches SET kept_until = 0 WHERE id = $1 AND kept_until IS NOT NULL").bind(id))
    }

    /// Deletes the batches whose retention period ended before `now`, and returns how many were deleted.
    pub fn delete_expired(&self, now: u64) -> DbFuture<'_, u64> {
        self.execute(sql("DELETE FROM batches WHERE kept_until < $1").bind(now))
    }
}

/// Starts a transaction and locks the batch `id`, waiting for any other node that is changing the batch. Returns the
/// transaction and the batch, or `None` if the batch does not exist.
async fn lock(database: &Database, id: Id) -> Result<Option<(DbTransaction, Batch)>, sqlx::Error> {
    let mut tx = database.begin().await?;
    let lock_clause = if database.is_postgres() { " FOR UPDATE" } else { "" };
    let row = tx
        .fetch_optional(dynamic_sql(format!("SELECT {COLUMNS} FROM batches WHERE id = $1{lock_clause}")).bind(id))
        .await?;
    Ok(row.as_ref().map(read_batch).transpose()?.map(|batch| (tx, batch)))
}

async fn commit(mut tx: DbTransaction, batch: &Batch) -> Result<(), sqlx::Error> {
    let update = sql("UPDATE batches SET progress = $2 WHERE id = $1");
    tx.run(update.bind(batch.id).bind(to_json(&batch.progress).as_str())).await?;
    tx.commit().await
}

fn encrypt_params(batch: &Batch) -> Vec<u8> {
    encryption::encrypt(&hex::encode(batch.id), to_json(&batch.params).as_bytes())
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("what is kept of a batch is plain structs")
}

/// Parses a database row into `(batch ID, batch)`. If this node cannot decrypt or parse the batch, the error is logged
/// and the batch is `None`, so that callers skip it and another node can process it.
fn read_if_readable(row: &Row) -> Result<(Id, Option<Batch>), sqlx::Error> {
    let batch = read_batch(row).inspect_err(|cause| tracing::error!(%cause, "failed to read a batch"));
    Ok((row.bytes("id")?, batch.ok()))
}

fn read_batch(row: &Row) -> Result<Batch, sqlx::Error> {
    let id = row.bytes("id")?;
    let terms = encryption::decrypt(&hex::encode(id), row.optional_blob("terms")?.unwrap_or_default());
    let terms = terms.map_err(|_| decode_error("terms", "is encrypted with a key that this node does not have"))?;
    Ok(Batch {
        id,
        owner: row.bytes("owner")?,
        key_id: row.id("key_id")?,
        dialect: if row.text("dialect")? == Dialect::Anthropic.name() { Dialect::Anthropic } else { Dialect::Openai },
        session: row.optional_bytes("session_id")?,
        model: row.text("model")?,
        input_file: row.bytes("input_file")?,
        created_at: row.unsigned("created_at")?,
        params: serde_json::from_slice(&terms).map_err(|_| decode_error("terms", "is corrupt"))?,
        progress: serde_json::from_str(&row.text("progress")?).map_err(|_| decode_error("progress", "is corrupt"))?,
    })
}
