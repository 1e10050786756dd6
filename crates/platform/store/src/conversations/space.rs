//! Tracks the space that each key's responses use: the last totals read from the database, plus this node's changes
//! since then.
//!
//! The database has one row per key and hour. Nodes update the rows periodically, so that responses do not contend for
//! them.

use crate::db::Database;
use crate::db::sql::{Query, sql};
use crate::disk_share::{bytes_to_free, reserved_bytes};
use base::clock::HOUR_US;
use ledger::model::KeyId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};

/// The ID of the API key that owns a stored response.
pub(super) type Owner = KeyId;

/// The change in the size of stored responses, in bytes, keyed by `(API key ID, hour in which the responses were
/// created)`.
type Changes = BTreeMap<(Owner, u64), i64>;

/// This node's view of the space used by stored responses.
#[derive(Debug, Default)]
pub(super) struct StorageUsage {
    sizes: Mutex<StoredSizes>,
    /// A lock that is held while the sizes are written to the database and read back.
    flush_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct StoredSizes {
    is_loaded: bool,
    bytes_by_key: HashMap<Owner, u64>,
    /// The ID of each key's holder: its team, or else its user, or else the key itself. Revoked keys are included.
    holders: HashMap<Owner, [u8; 16]>,
    total: u64,
    /// The changes in the size of stored responses that have not been written to the database yet.
    unwritten: Changes,
}

impl StorageUsage {
    /// Returns how many bytes of its own stored responses the API key `owner` must evict to store a new response of
    /// `size` bytes. `max_bytes` is the limit for all keys together. Returns `None` if the response cannot fit.
    pub(super) fn bytes_to_free(&self, owner: Owner, size: u64, max_bytes: u64) -> Option<u64> {
        let sizes = self.sizes.lock();
        bytes_to_free(sizes.bytes_by_key.get(&owner).copied().unwrap_or(0), sizes.total, size, max_bytes)
    }

    /// Returns how many bytes of stored responses must be evicted, across all API keys, to make room for a response of
    /// `size` bytes. A part of the `max_bytes` limit is always kept free for keys that have stored nothing yet.
    pub(super) fn excess_bytes(&self, size: u64, max_bytes: u64) -> u64 {
        (self.sizes.lock().total + size).saturating_sub(max_bytes - reserved_bytes(max_bytes))
    }

    /// Loads the holders if a key has stored its first response since they were last read.
    pub(super) async fn load_holders(&self, database: &Database) -> Result<(), sqlx::Error> {
        let is_complete = |sizes: &StoredSizes| sizes.bytes_by_key.keys().all(|key| sizes.holders.contains_key(key));
        if is_complete(&self.sizes.lock()) { Ok(()) } else { self.flush(database).await }
    }

    /// Returns the largest key of the largest holder, and its size in bytes. The keys in `skipped` are not returned.
    pub(super) fn largest_key(&self, skipped: &[Owner]) -> Option<(Owner, u64)> {
        let sizes = self.sizes.lock();
        let holder = |key: &Owner| sizes.holders.get(key).copied().unwrap_or(key.0);
        let mut by_holder: HashMap<[u8; 16], u64> = HashMap::new();
        sizes.bytes_by_key.iter().for_each(|(key, bytes)| *by_holder.entry(holder(key)).or_default() += bytes);
        let (largest, _) = by_holder.into_iter().max_by_key(|(id, bytes)| (*bytes, *id))?;
        let keys = sizes.bytes_by_key.iter().filter(|(key, _)| holder(key) == largest && !skipped.contains(key));
        keys.map(|(key, bytes)| (*key, *bytes)).max_by_key(|(_, bytes)| *bytes)
    }

    /// Adds `bytes`, which can be negative, to the space used by `owner`, for a response created at `created_wall_us`.
    /// Returns `true` if no other changes were waiting to be written, in which case the caller must schedule a flush.
    pub(super) fn record_change(&self, owner: Owner, created_wall_us: u64, bytes: i64) -> bool {
        let mut sizes = self.sizes.lock();
        let is_first = sizes.unwritten.is_empty();
        *sizes.unwritten.entry((owner, created_wall_us / HOUR_US)).or_default() += bytes;
        sizes.change(owner, bytes);
        is_first
    }

    /// Loads the sizes from the database, unless they are already loaded.
    pub(super) async fn ensure_loaded(&self, database: &Database) -> Result<(), sqlx::Error> {
        if self.sizes.lock().is_loaded {
            return Ok(());
        }
        let _only_one = self.flush_lock.lock().await;
        if self.sizes.lock().is_loaded { Ok(()) } else { self.write_and_read(database).await }
    }

    /// Writes this node's changes to the database and reads the totals of all nodes.
    pub(super) async fn flush(&self, database: &Database) -> Result<(), sqlx::Error> {
        let _only_one = self.flush_lock.lock().await;
        self.write_and_read(database).await
    }

    async fn write_and_read(&self, database: &Database) -> Result<(), sqlx::Error> {
        let unwritten = std::mem::take(&mut self.sizes.lock().unwritten);
        if let Err(error) = write_sizes(database, &unwritten).await {
            let mut sizes = self.sizes.lock();
            for (key_and_hour, bytes) in unwritten {
                *sizes.unwritten.entry(key_and_hour).or_default() += bytes;
            }
            return Err(error);
        }
        let sums = sql("SELECT h.key_id, h.bytes, coalesce(k.team_id, u.team_id, k.user_id, h.key_id) AS holder \
                        FROM (SELECT key_id, CAST(sum(bytes) AS BIGINT) AS bytes FROM responses_held GROUP BY key_id) AS h \
                        LEFT JOIN api_keys AS k ON k.id = h.key_id LEFT JOIN users AS u ON u.id = k.user_id");
        let sums = database.fetch_all(sums).await?;
        let holders = sums.iter().map(|row| Ok((row.id("key_id")?, row.bytes("holder")?)));
        let holders = holders.collect::<Result<_, sqlx::Error>>()?;
        let sums = sums.iter().map(|row| Ok((row.id("key_id")?, row.unsigned("bytes")?)));
        let held = sums.collect::<Result<HashMap<Owner, u64>, sqlx::Error>>()?;
        let mut sizes = self.sizes.lock();
        let unwritten = std::mem::take(&mut sizes.unwritten);
        let total = held.values().sum();
        *sizes = StoredSizes { is_loaded: true, total, bytes_by_key: held, holders, unwritten: Changes::new() };
        // Reapply the changes that were made during the database operations.
        unwritten.iter().for_each(|((owner, _), bytes)| sizes.change(*owner, *bytes));
        sizes.unwritten = unwritten;
        Ok(())
    }
}

impl StoredSizes {
    fn change(&mut self, owner: Owner, bytes: i64) {
        let held = self.bytes_by_key.entry(owner).or_default();
        let before = *held;
        *held = held.saturating_add_signed(bytes);
        self.total = (self.total + *held).saturating_sub(before);
        if *held == 0 {
            self.bytes_by_key.remove(&owner);
        }
    }
}

async fn write_sizes(database: &Database, changes: &Changes) -> Result<(), sqlx::Error> {
    if changes.is_empty() {
        return Ok(());
    }
    let mut tx = database.begin().await?;
    for (&(owner, hour), &bytes) in changes {
        tx.run(size_update(bytes).bind(owner).bind(hour).bind(bytes.unsigned_abs())).await?;
    }
    tx.commit().await
}

fn size_update(bytes: i64) -> Query {
    if bytes >= 0 {
        sql("INSERT INTO responses_held (key_id, hour, bytes) VALUES ($1, $2, $3) \
             ON CONFLICT (key_id, hour) DO UPDATE SET bytes = responses_held.bytes + excluded.bytes")
    } else {
        // Responses stored by earlier releases were never counted, so the total is clamped at zero.
        sql("UPDATE responses_held SET bytes = CASE WHEN bytes > $3 THEN bytes - $3 ELSE 0 END \
             WHERE key_id = $1 AND hour = $2")
    }
}
