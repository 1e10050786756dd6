//! Tracks which usage records the usage feed has yet to deliver.
//!
//! Triggers queue every record that is inserted or updated, in the writer's transaction. A cursor would not work,
//! because records arrive late, change in place, and in PostgreSQL do not commit in the order of their IDs. Only the
//! history, which is the records that are older than the feed, is read with a cursor.
//!
//! A batch contains the current state of its records and has a revision. Of two batches, the one with the higher
//! revision was read later, so a warehouse can load them in any order and any number of times.

use super::rows::{self, COLUMNS, UsageCursor, UsageRow};
use crate::db::sql::{Row, dynamic_sql, sql};
use crate::db::{Database, Lane};
use std::collections::BTreeMap;

/// The maximum number of records that a batch takes from the queue, and also from the history.
const PAGE_SIZE: usize = 5_000;

/// The SQL expression for the earliest start time of an undelivered record. It is NULL if there is no such record.
pub(super) const OLDEST_UNDELIVERED: &str = "(SELECT min(at) FROM (SELECT history_at AS at FROM usage_feed \
                                             UNION ALL SELECT min(started_at) FROM usage_feed_queue) AS waiting)";

/// The stored state of the feed. Times are in microseconds since the Unix epoch.
#[derive(Clone, Debug)]
pub struct FeedState {
    /// The folder or bucket that the state applies to.
    pub destination: String,
    /// The last time at which nothing was left to deliver, or else the start of the feed.
    pub caught_up_us: u64,
    /// The earliest start time of an undelivered record.
    pub oldest_undelivered_us: Option<u64>,
    revision: u64,
    /// The position in the history, or `None` if all of the history was delivered.
    history: Option<UsageCursor>,
    history_until_us: u64,
}

/// The content of one file.
#[derive(Debug)]
pub struct Batch {
    /// The records, each of which occurs once.
    pub records: Vec<UsageRow>,
    /// The number of queued records that no longer exist. The retention job of release 0.2.0 ignores the queue.
    pub deleted: u64,
    /// The revision of the records.
    pub revision: u64,
    /// The progress to store once the file is written.
    pub receipt: Receipt,
}

/// The progress that the delivery of a batch makes.
#[derive(Debug)]
pub struct Receipt {
    revision: u64,
    /// The IDs of the batch's queue entries, in ascending order.
    queue_ids: Vec<u64>,
    history: Option<UsageCursor>,
}

/// Starts the feed, or restarts it if its destination differs. All existing records become its history.
pub async fn start(database: &Database, destination: &str, now_us: u64) -> sqlx::Result<()> {
    let mut tx = database.begin().await?;
    if database.is_postgres() {
        // A record that was written before the start and committed after it would be in neither the queue nor the
        // history, so wait for open writes. The lock timeout limits how long new writes wait in turn.
        tx.run(sql("LOCK TABLE usage_entries IN SHARE MODE")).await?;
    }
    let upsert = sql("INSERT INTO usage_feed AS f \
         (id, destination, revision, attempted_at, caught_up_at, history_at, history_id, history_until) \
         VALUES (1, $1, $2, $2, $2, (SELECT min(started_at) FROM usage_entries), '', \
         (SELECT coalesce(max(started_at), 0) FROM usage_entries)) \
         ON CONFLICT (id) DO UPDATE SET destination = $1, revision = f.revision + 1, history_id = '', \
         history_at = excluded.history_at, history_until = excluded.history_until WHERE f.destination <> $1");
    tx.run(upsert.bind(destination).bind(now_us)).await?;
    tx.commit().await
}

/// Stops the feed and empties its queue, unless a node has attempted a delivery after `since_us`.
pub async fn stop_if_unused(database: &Database, since_us: u64) -> sqlx::Result<()> {
    if database.run(sql("DELETE FROM usage_feed WHERE attempted_at < $1").bind(since_us)).await? > 0 {
        tracing::info!("stopped the usage feed, because `[usage_feed]` is no longer configured");
    }
    let delete = sql("DELETE FROM usage_feed_queue WHERE NOT EXISTS (SELECT 1 FROM usage_feed) \
                      AND id IN (SELECT id FROM usage_feed_queue LIMIT $1)");
    while database.run(delete.clone().bind(PAGE_SIZE as u64)).await? > 0 {}
    Ok(())
}

impl FeedState {
    /// Reads the state. Returns `None` if the feed has not been started.
    pub async fn load(database: &Database) -> sqlx::Result<Option<Self>> {
        let query = dynamic_sql(format!(
            "SELECT destination, revision, caught_up_at, history_at, history_id, history_until, \
             {OLDEST_UNDELIVERED} AS oldest FROM usage_feed"
        ));
        let Some(row) = database.fetch_optional(query).await? else { return Ok(None) };
        let request_id = row.text("history_id")?;
        Ok(Some(Self {
            destination: row.text("destination")?,
            caught_up_us: row.unsigned("caught_up_at")?,
            oldest_undelivered_us: row.optional_unsigned("oldest")?,
            revision: row.unsigned("revision")?,
            history: row.optional_unsigned("history_at")?.map(|started_at| UsageCursor { started_at, request_id }),
            history_until_us: row.unsigned("history_until")?,
        }))
    }

    /// Reads the next batch. Returns `None` if another node has read a batch since this state was loaded.
    pub async fn next_batch(self, database: &Database, now_us: u64) -> sqlx::Result<Option<Batch>> {
        let reader = database.with_lane(Lane::Reports);
        let queued = dynamic_sql(format!(
            "SELECT queue_id, {COLUMNS} FROM (SELECT id AS queue_id, request_id AS queued FROM usage_feed_queue \
             ORDER BY id LIMIT {PAGE_SIZE}) AS q LEFT JOIN usage_entries ON request_id = queued"
        ));
        let queued = reader.fetch_all(queued).await?;
        let history = self.read_history(&reader).await?;
        // The clock keeps revisions increasing after the database is restored to an earlier state.
        let revision = now_us.max(self.revision + 1);
        // The swap proves that the records were read after those of every batch with a lower revision.
        let swap = sql("UPDATE usage_feed SET revision = $2, attempted_at = $3 WHERE revision = $1");
        if database.run(swap.bind(self.revision).bind(revision).bind(now_us)).await? == 0 {
            return Ok(None);
        }
        jobs::blocking::run(move || Batch::from_rows(revision, &queued, &history).map(Some)).await
    }

    async fn read_history(&self, database: &Database) -> sqlx::Result<Vec<Row>> {
        let Some(after) = &self.history else { return Ok(Vec::new()) };
        let query = dynamic_sql(format!(
            "SELECT {COLUMNS} FROM usage_entries WHERE (started_at, request_id) > ($1, $2) AND started_at <= $3 \
             ORDER BY started_at, request_id LIMIT {PAGE_SIZE}"
        ));
        database
            .fetch_all(query.bind(after.started_at).bind(after.request_id.as_str()).bind(self.history_until_us))
            .await
    }
}

impl Batch {
    fn from_rows(revision: u64, queued: &[Row], history: &[Row]) -> sqlx::Result<Self> {
        let mut records = BTreeMap::new();
        let mut deleted = 0;
        // The history was read last, so its copy of a record replaces the queue's copy.
        for row in queued.iter().chain(history) {
            match row.optional_text("request_id")? {
                Some(id) => _ = records.insert(id, rows::read(row)?),
                None => deleted += 1,
            }
        }
        let mut queue_ids = queued.iter().map(|row| row.unsigned("queue_id")).collect::<sqlx::Result<Vec<_>>>()?;
        queue_ids.sort_unstable();
        let end_of_full_page = history.get(PAGE_SIZE - 1).map(rows::read).transpose()?;
        let receipt = Receipt { revision, queue_ids, history: end_of_full_page.as_ref().map(UsageCursor::from) };
        Ok(Self { records: records.into_values().collect(), deleted, revision, receipt })
    }
}

impl Receipt {
    /// Marks the batch as delivered, and returns whether this node should continue with another batch.
    ///
    /// Does nothing if the stored revision has changed. In that case, another node is delivering the same records, or
    /// the database was restored and the queue IDs can belong to other records.
    pub async fn commit(self, database: &Database) -> sqlx::Result<bool> {
        let has_more = self.queue_ids.len() == PAGE_SIZE || self.history.is_some();
        // Each statement stands alone, so that a node that stalls keeps no lock that the next leader needs.
        // A gap between IDs can belong to a transaction that committed after the batch was read.
        for range in self.queue_ids.chunk_by(|id, next| id + 1 == *next) {
            let delete = sql("DELETE FROM usage_feed_queue WHERE id >= $2 AND id < $2 + $3 \
                              AND EXISTS (SELECT 1 FROM usage_feed WHERE revision = $1)");
            database.run(delete.bind(self.revision).bind(range[0]).bind(range.len() as u64)).await?;
        }
        let advance = sql("UPDATE usage_feed SET history_at = $2, history_id = $3, \
                           caught_up_at = CASE WHEN $4 = 0 THEN attempted_at ELSE caught_up_at END WHERE revision = $1")
        .bind(self.revision)
        .bind(self.history.as_ref().map(|cursor| cursor.started_at))
        .bind(self.history.as_ref().map_or("", |cursor| cursor.request_id.as_str()))
        .bind(u64::from(has_more));
        Ok(database.run(advance).await? > 0 && has_more)
    }
}
