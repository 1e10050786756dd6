//! SQL storage for resumable uploads. A file arrives in several requests, and any node can serve each of them.

use super::files::{COLUMNS, read_file_row};
use super::{BatchStore, DbFuture, File, Id};
use crate::db::sql::{Row, dynamic_sql, sql};
use sha2::{Digest, Sha256};

/// The secret in an upload URL, which authorizes requests for one upload. Only its hash is stored.
pub type UploadToken = [u8; 16];

/// A resumable upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The file. Its `bytes` field is the number of bytes that have been stored so far.
    pub file: File,
    /// The size that the client declared for the file, in bytes. It is set before any content is stored.
    pub size: Option<u64>,
    /// Whether the upload has been finalized, which makes the file visible.
    pub is_complete: bool,
}

impl Upload {
    /// Generates the token for a new upload.
    pub fn generate_token() -> std::io::Result<UploadToken> {
        let mut token = UploadToken::default();
        getrandom::fill(&mut token).map_err(|error| std::io::Error::other(error.to_string()))?;
        Ok(token)
    }
}

impl BatchStore {
    /// Registers the upload of a file of `size` bytes. The size counts toward the API key's storage from now on.
    pub fn start_upload(&self, file: &File, size: Option<u64>, token: UploadToken) -> DbFuture<'_, u64> {
        let insert = dynamic_sql(format!(
            "INSERT INTO batch_files ({COLUMNS}, upload_size, upload_token, upload_received) \
             VALUES ($1, $2, $3, $4, $5, NULL, $6, $7, $8, $9, $10, 0)"
        ));
        let insert = insert.bind(file.id).bind(file.owner).bind(file.key_id).bind(file.purpose.as_str());
        let insert = insert.bind(file.stored_filename().as_str()).bind(file.created_at).bind(file.expires_at);
        self.execute(insert.bind(file.media_type.as_str()).bind(size).bind(hash(token)))
    }

    /// Sets the size of an upload that started without a size. Returns 0 instead of 1 if the upload already has a size.
    pub fn declare_upload_size(&self, id: Id, size: u64) -> DbFuture<'_, u64> {
        let update = sql("UPDATE batch_files SET upload_size = $2 WHERE id = $1 AND upload_size IS NULL");
        self.execute(update.bind(id).bind(size))
    }

    /// Returns the upload of the file `id`, if `token` belongs to it, it has not expired, and its key is not revoked.
    pub fn upload(&self, id: Id, token: UploadToken, now: u64) -> DbFuture<'_, Option<Upload>> {
        let query =
            sql("SELECT id, owner, key_id, purpose, filename, created_at, expires_at, media_type, upload_size, \
                         upload_received AS bytes, bytes AS final_bytes \
                         FROM batch_files WHERE id = $1 AND upload_token = $2 AND expires_at > $3 \
                         AND NOT EXISTS (SELECT 1 FROM api_keys WHERE id = key_id AND revoked_at IS NOT NULL)");
        let rows = self.fetch_all(query.bind(id).bind(hash(token)).bind(now), read_upload_row);
        Box::pin(async move { Ok(rows.await?.pop()) })
    }

    /// Stores the progress of an upload. Returns 0 instead of 1 if the stored upload is complete or has expired.
    pub fn update_upload(&self, upload: &Upload, now: u64) -> DbFuture<'_, u64> {
        let file = &upload.file;
        let update = sql("UPDATE batch_files SET upload_received = $2, bytes = $3, media_type = $4, expires_at = $5 \
                          WHERE id = $1 AND bytes IS NULL AND expires_at > $6");
        let update = update.bind(file.id).bind(file.bytes).bind(upload.is_complete.then_some(file.bytes));
        self.execute(update.bind(file.media_type.as_str()).bind(file.expires_at).bind(now))
    }
}

fn hash(token: UploadToken) -> [u8; 32] {
    Sha256::digest(token).into()
}

fn read_upload_row(row: &Row) -> Result<Upload, sqlx::Error> {
    let is_complete = row.optional_unsigned("final_bytes")?.is_some();
    Ok(Upload { file: read_file_row(row)?, size: row.optional_unsigned("upload_size")?, is_complete })
}
