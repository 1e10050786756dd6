//! SQL storage for the metadata of files for batches and prompts, including their owner and expiration time.

use super::{BatchStore, DbFuture, Id, Page};
use crate::db::encrypted_text::{read_text, stored_text};
use crate::db::sql::{Query, Row, dynamic_sql, sql, sql_with_list};
use ledger::model::KeyId;

pub(super) const COLUMNS: &str = "id, owner, key_id, purpose, filename, bytes, created_at, expires_at, media_type";

/// The maximum number of expired files that one query returns for deletion.
const PURGE_BATCH_SIZE: u64 = 100;

/// The metadata of a batch's input or result file, or of a file for prompts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// The ID of the file.
    pub id: Id,
    /// The ID of the owner, which is an API key, combined with its end user if there is one. Only the owner can access
    /// the file.
    pub owner: Id,
    /// The ID of the API key whose storage quota the file counts against.
    pub key_id: KeyId,
    /// The file's `purpose` in the Files API, e.g. `batch` for an input file or `batch_output` for a result file.
    pub purpose: String,
    /// The file name that the owner sees.
    pub filename: String,
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// The creation time, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The time at which the file expires, in microseconds since the Unix epoch.
    pub expires_at: u64,
    /// The media type of a file for prompts, e.g. `application/pdf`. It is empty for the files of batches.
    pub media_type: String,
}

impl File {
    /// The maximum size of an uploaded file, in bytes.
    pub const BYTES_MAX: u64 = 200 << 20;

    pub(super) fn stored_filename(&self) -> String {
        stored_text(&hex::encode(self.id), &self.filename)
    }
}

impl BatchStore {
    /// Inserts a file's metadata before any content is written, so that the file is cleaned up even if its writer dies.
    /// The file stays hidden from clients until `complete_file` is called.
    pub fn register_file(&self, file: &File) -> DbFuture<'_, u64> {
        let insert =
            dynamic_sql(format!("INSERT INTO batch_files ({COLUMNS}) VALUES ($1, $2, $3, '', '', NULL, $4, $5, '')"));
        self.execute(
            insert.bind(file.id).bind(file.owner).bind(file.key_id).bind(file.created_at).bind(file.expires_at),
        )
    }

    /// Marks a file as completely written, which makes it visible to clients. Returns the number of updated rows.
    pub fn complete_file(&self, file: &File) -> DbFuture<'_, u64> {
        self.execute(completion_query(file))
    }

    /// Returns the file with this ID if it belongs to `owner`, is complete and has not expired.
    pub fn file(&self, owner: Id, id: Id, now: u64) -> DbFuture<'_, Option<File>> {
        let text = format!(
            "SELECT {COLUMNS} FROM batch_files WHERE id = $1 AND owner = $2 AND expires_at > $3 AND bytes IS NOT NULL"
        );
        Box::pin(async move {
            Ok(self.fetch_all(dynamic_sql(text).bind(id).bind(owner).bind(now), read_file_row).await?.pop())
        })
    }

    /// Returns a page of the owner's complete, unexpired files whose purpose is one of `purposes`.
    /// `purposes` must not be empty.
    pub fn files(&self, owner: Id, purposes: &[&str], page: Page, now: u64) -> DbFuture<'_, Vec<File>> {
        let placeholders: Vec<String> = (0..purposes.len()).map(|at| format!("${}", at + 5)).collect();
        let text = format!(
            "SELECT {COLUMNS} FROM batch_files WHERE owner = $3 AND expires_at > $4 AND purpose IN ({}) \
             AND bytes IS NOT NULL AND",
            placeholders.join(", ")
        );
        let query = page.paginate(&text).bind(owner).bind(now);
        self.fetch_all(query.bind_all(purposes.iter().map(|&purpose| purpose.into())), read_file_row)
    }

    /// Returns the files in `ids` that belong to `owner`, are complete and have not expired. `ids` must not be
    /// empty.
    pub fn files_among(&self, owner: Id, ids: &[Id], now: u64) -> DbFuture<'_, Vec<File>> {
        let query = sql_with_list(
            "SELECT id, owner, key_id, purpose, filename, bytes, created_at, expires_at, media_type \
             FROM batch_files WHERE id IN ({}) AND bytes IS NOT NULL",
            ids.iter().copied(),
        );
        let rows = self.fetch_all(query, read_file_row);
        Box::pin(async move {
            Ok(rows.await?.into_iter().filter(|file| file.owner == owner && file.expires_at > now).collect())
        })
    }

    /// Returns the storage in bytes that an API key's files use, including expired files that a batch still reads.
    ///
    /// Each file counts as at least 64 KiB. A file that is still being written counts as its declared size, or as the
    /// maximum file size if it has none.
    pub fn bytes_used_by(&self, key_id: KeyId, now: u64) -> DbFuture<'_, u64> {
        let query = sql("SELECT CAST(coalesce(sum(CASE WHEN coalesce(bytes, upload_size) < 65536 THEN 65536 \
             ELSE coalesce(bytes, upload_size, $3) END), 0) AS BIGINT) AS bytes \
             FROM batch_files WHERE key_id = $1 \
             AND (expires_at > $2 OR id IN (SELECT input_file FROM batches WHERE kept_until IS NULL))");
        let sums = self.fetch_all(query.bind(key_id).bind(now).bind(File::BYTES_MAX), |row| row.unsigned("bytes"));
        Box::pin(async move { Ok(sums.await?.into_iter().sum()) })
    }

    /// Expires a file immediately, so that it is hidden and later deleted. Returns the number of updated rows.
    pub fn expire_file(&self, id: Id) -> DbFuture<'_, u64> {
        self.execute(sql("UPDATE batch_files SET expires_at = 0 WHERE id = $1").bind(id))
    }

    /// Returns up to `PURGE_BATCH_SIZE` expired files that no unfinished batch uses as input, as `(file ID, size in
    /// bytes)`. The size is `None` if the file was never completely written.
    pub fn files_to_purge(&self, now: u64) -> DbFuture<'_, Vec<(Id, Option<u64>)>> {
        let query = sql("SELECT id, bytes FROM batch_files WHERE purged_at IS NULL AND expires_at <= $1 \
                         AND id NOT IN (SELECT input_file FROM batches WHERE kept_until IS NULL) LIMIT $2");
        self.fetch_all(query.bind(now).bind(PURGE_BATCH_SIZE), |row| {
            Ok((row.bytes("id")?, row.optional_unsigned("bytes")?))
        })
    }

    /// Records that a file's content was deleted at `now`, and clears the file name. Returns the number of updated
    /// rows.
    pub fn mark_purged(&self, id: Id, now: u64) -> DbFuture<'_, u64> {
        self.execute(sql("UPDATE batch_files SET purged_at = $2, filename = '' WHERE id = $1").bind(id).bind(now))
    }

    /// Returns the IDs in `ids` whose file content has been deleted (purged).
    pub fn purged_among(&self, ids: &[Id]) -> DbFuture<'_, Vec<Id>> {
        let query =
            sql_with_list("SELECT id FROM batch_files WHERE id IN ({}) AND purged_at + 0 > 0", ids.iter().copied());
        self.fetch_all(query, |row| row.bytes("id"))
    }

    /// Deletes the database rows of files whose content was deleted before the time `before`, and returns how many rows
    /// were deleted.
    pub fn delete_purged_files(&self, before: u64) -> DbFuture<'_, u64> {
        self.execute(sql("DELETE FROM batch_files WHERE purged_at < $1").bind(before))
    }
}

pub(super) fn completion_query(file: &File) -> Query {
    let update =
        sql("UPDATE batch_files SET purpose = $2, filename = $3, bytes = $4, expires_at = $5, media_type = $6 \
         WHERE id = $1");
    let update = update.bind(file.id).bind(file.purpose.as_str()).bind(file.stored_filename().as_str());
    update.bind(file.bytes).bind(file.expires_at).bind(file.media_type.as_str())
}

pub(super) fn read_file_row(row: &Row) -> Result<File, sqlx::Error> {
    let id: Id = row.bytes("id")?;
    Ok(File {
        id,
        owner: row.bytes("owner")?,
        key_id: row.id("key_id")?,
        purpose: row.text("purpose")?,
        filename: read_text(row, "filename", &hex::encode(id))?,
        bytes: row.unsigned("bytes")?,
        created_at: row.unsigned("created_at")?,
        expires_at: row.unsigned("expires_at")?,
        media_type: row.text("media_type")?,
    })
}
