//! The rows of files: whose each is, and until when.

use super::{Asked, BatchStore, Id, Page};
use crate::db::sql::{Query, Row, sql, sql_among, sql_of};

const COLUMNS: &str = "id, owner, key_id, purpose, filename, bytes, created_at, expires_at";

/// Files that are purged in one go.
const PURGED_MAX: u64 = 100;

/// A file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// Its id.
    pub id: Id,
    /// Who alone sees it.
    pub owner: Id,
    /// The key whose room it takes.
    pub key_id: Id,
    /// What it is for.
    pub purpose: String,
    /// What its owner calls it.
    pub filename: String,
    /// Its length.
    pub bytes: u64,
    /// When it was made, in microseconds since 1970.
    pub created_at: u64,
    /// When it ends.
    pub expires_at: u64,
}

impl File {
    /// The largest that is uploaded.
    pub const BYTES_MAX: u64 = 200 << 20;
}

impl BatchStore {
    /// Notes a file before anything of it is written, so that it is purged even where its writer dies. Nobody sees it yet.
    pub fn begin_file(&self, file: &File) -> Asked<'_, u64> {
        let insert = sql_of(format!("INSERT INTO batch_files ({COLUMNS}) VALUES ($1, $2, $3, '', '', NULL, $4, $5)"));
        self.run(insert.bind(file.id).bind(file.owner).bind(file.key_id).bind(file.created_at).bind(file.expires_at))
    }

    /// Has a file be there.
    pub fn complete_file(&self, file: &File) -> Asked<'_, u64> {
        self.run(completion(file))
    }

    /// A file of an owner.
    pub fn file(&self, owner: Id, id: Id, now: u64) -> Asked<'_, Option<File>> {
        let text = format!(
            "SELECT {COLUMNS} FROM batch_files WHERE id = $1 AND owner = $2 AND expires_at > $3 AND bytes IS NOT NULL"
        );
        Box::pin(async move { Ok(self.all(sql_of(text).bind(id).bind(owner).bind(now), read).await?.pop()) })
    }

    /// The files of an owner that have one of two purposes.
    pub fn files(&self, owner: Id, purposes: [&str; 2], page: Page, now: u64) -> Asked<'_, Vec<File>> {
        let text = format!(
            "SELECT {COLUMNS} FROM batch_files WHERE owner = $3 AND expires_at > $4 AND purpose IN ($5, $6) AND bytes IS NOT NULL AND"
        );
        self.all(page.of(&text).bind(owner).bind(now).bind(purposes[0]).bind(purposes[1]), read)
    }

    /// What the files of a key take, with those that a batch still reads, in bytes; the shortest one counts as 64 KiB, and one that is being written as the largest.
    pub fn bytes_of_key(&self, key_id: Id, now: u64) -> Asked<'_, u64> {
        let query = sql(
            "SELECT CAST(coalesce(sum(CASE WHEN bytes < 65536 THEN 65536 ELSE coalesce(bytes, $3) END), 0) AS BIGINT) AS bytes \
                         FROM batch_files WHERE key_id = $1 \
                         AND (expires_at > $2 OR id IN (SELECT input_file FROM batches WHERE kept_until IS NULL))",
        );
        let sums = self.all(query.bind(key_id).bind(now).bind(File::BYTES_MAX), |row| row.whole("bytes"));
        Box::pin(async move { Ok(sums.await?.into_iter().sum()) })
    }

    /// Ends a file now.
    pub fn expire_file(&self, id: Id) -> Asked<'_, u64> {
        self.run(sql("UPDATE batch_files SET expires_at = 0 WHERE id = $1").bind(id))
    }

    /// Some files that have ended and that no batch reads any more, each with its length where it was written to its end.
    pub fn files_to_purge(&self, now: u64) -> Asked<'_, Vec<(Id, Option<u64>)>> {
        let query = sql("SELECT id, bytes FROM batch_files WHERE purged_at IS NULL AND expires_at <= $1 \
                         AND id NOT IN (SELECT input_file FROM batches WHERE kept_until IS NULL) LIMIT $2");
        self.all(query.bind(now).bind(PURGED_MAX), |row| Ok((row.bytes("id")?, row.optional_whole("bytes")?)))
    }

    /// Notes that what a file held is gone, and forgets its name.
    pub fn note_purged(&self, id: Id, now: u64) -> Asked<'_, u64> {
        self.run(sql("UPDATE batch_files SET purged_at = $2, filename = '' WHERE id = $1").bind(id).bind(now))
    }

    /// Those of these files that were purged.
    pub fn purged_among(&self, ids: &[Id]) -> Asked<'_, Vec<Id>> {
        let query = sql_among("SELECT id FROM batch_files WHERE id IN ({}) AND purged_at + 0 > 0", ids.iter().copied());
        self.all(query, |row| row.bytes("id"))
    }

    /// Removes the rows of files that were purged before then.
    pub fn forget_files(&self, before: u64) -> Asked<'_, u64> {
        self.run(sql("DELETE FROM batch_files WHERE purged_at < $1").bind(before))
    }
}

pub(super) fn completion(file: &File) -> Query {
    let update = sql("UPDATE batch_files SET purpose = $2, filename = $3, bytes = $4, expires_at = $5 WHERE id = $1");
    update.bind(file.id).bind(file.purpose.as_str()).bind(file.filename.as_str()).bind(file.bytes).bind(file.expires_at)
}

fn read(row: &Row) -> Result<File, sqlx::Error> {
    Ok(File {
        id: row.bytes("id")?,
        owner: row.bytes("owner")?,
        key_id: row.bytes("key_id")?,
        purpose: row.text("purpose")?,
        filename: row.text("filename")?,
        bytes: row.whole("bytes")?,
        created_at: row.whole("created_at")?,
        expires_at: row.whole("expires_at")?,
    })
}
