//! SQL storage for responses. Each row contains a response and its input items, and refers to the previous response of
//! the conversation.

mod space;

use crate::db::Database;
use crate::db::sql::{Query, Row, sql, sql_with_list};
use crate::identity::Identity;
use base::clock::HOUR_US;
use jobs::{Job, Jobs, Schedule};
use ledger::model::KeyId;
use serde_json::value::RawValue;
use space::{Owner, StorageUsage};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of responses in a conversation. A conversation that has reached this length cannot be continued.
pub const DEPTH_MAX: usize = 2_000;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of rows that one statement deletes.
const DELETE_BATCH_SIZE: u64 = 1_000;
/// The estimated storage overhead of one stored response, in bytes. It covers the row and its index entries, but not
/// the `input` and `response` text.
const ROW_BYTES: u64 = 300;
/// The time for which changes to the storage usage totals are buffered before they are written to the database.
/// Buffering avoids contention, because many responses update the same totals row.
const FLUSH_DELAY: Duration = Duration::from_secs(10);
/// The number of stored responses that one query examines when evicting responses to free space. `EVICTION_PAGES_MAX`
/// limits the number of such queries.
const EVICTION_PAGE_SIZE: u64 = 100;
const EVICTION_PAGES_MAX: usize = 20;
/// The number of complete responses that one query reads. It is small because a response can contain images.
const READ_PAGE_SIZE: u64 = 16;

/// A position in a key's stored responses.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    created_at: u64,
    id: String,
}

/// The store for Responses API responses, in the same database as the API keys. Operations fail immediately while the
/// database is down.
#[derive(Clone, Debug)]
pub struct Conversations {
    identity: Identity,
    space: Arc<StorageUsage>,
}

/// The identity of a stored response, with enough of its input to show whether it is encrypted.
#[derive(Clone, Debug)]
pub struct ResponseHeader {
    /// The client-visible ID of the response.
    pub id: String,
    /// The API key that owns the response.
    pub key_id: KeyId,
    /// The first characters of the input, in its stored form.
    pub input_start: String,
}

/// The stored responses that a read returns.
#[derive(Clone, Copy, Debug)]
pub enum Selection<'a> {
    /// The response that [`Conversations::get`] returns.
    One(&'a str),
    /// The responses that [`Conversations::conversation`] returns.
    WithPredecessors(&'a str),
    /// The responses that [`Conversations::with_prefix`] returns.
    WithPrefix(&'a str),
}

/// A stored response and its input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResponse {
    /// The client-visible ID of the response.
    pub id: String,
    /// The ID of the preceding response in the conversation, or `None` for the first response.
    pub previous: Option<String>,
    /// The input, as a JSON array of items.
    pub input: String,
    /// The response as the client received it.
    pub response: String,
}

impl StoredResponse {
    /// Returns the estimated space in bytes that the response uses in the database.
    fn bytes(&self) -> u64 {
        (self.input.len() + self.response.len()) as u64 + ROW_BYTES
    }

    /// Returns the JSON of each of the request's input items, followed by the JSON of each of the response's output
    /// items.
    pub fn items(&self) -> Vec<String> {
        let (mut all, output) = self.input_and_output();
        all.extend(output);
        all
    }

    /// Returns the JSON of the request's input items and of the response's output items, as separate lists.
    pub fn input_and_output(&self) -> (Vec<String>, Vec<String>) {
        #[derive(serde::Deserialize)]
        struct Response<'a> {
            #[serde(borrow)]
            output: Vec<&'a RawValue>,
        }
        let texts = |items: Vec<&RawValue>| items.iter().map(|item| item.get().to_owned()).collect();
        let output = serde_json::from_str::<Response<'_>>(&self.response).map(|response| response.output);
        (texts(serde_json::from_str(&self.input).unwrap_or_default()), texts(output.unwrap_or_default()))
    }
}

impl Conversations {
    /// Creates a store that uses the database of `identity`.
    pub fn new(identity: Identity) -> Self {
        Self { identity, space: Arc::default() }
    }

    async fn with_database<T: Send, A: Future<Output = Result<T, sqlx::Error>> + Send>(
        &self,
        operation: impl FnOnce(Database) -> A,
    ) -> Result<T, sqlx::Error> {
        self.identity.run_while_up(operation(self.identity.database().clone())).await
    }

    /// Stores a response for the API key `key_id`. `max_bytes` limits the total size of all keys' stored responses.
    /// Returns `false` if not enough space can be freed.
    ///
    /// To free space, this key's oldest responses are evicted first, and then the largest team's responses. The
    /// responses in `predecessors`, which precede the new response in its conversation, are never evicted.
    pub async fn store(
        &self,
        key_id: Owner,
        response: &StoredResponse,
        predecessors: &[String],
        max_bytes: u64,
    ) -> Result<bool, sqlx::Error> {
        let size = response.bytes();
        let now = base::clock::wall_us();
        let insert = sql("INSERT INTO responses (id, key_id, previous_id, created_at, input, response) \
                          VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (id) DO NOTHING")
        .bind(response.id.as_str())
        .bind(key_id)
        .bind(response.previous.as_deref())
        .bind(now)
        .bind(response.input.as_str())
        .bind(response.response.as_str());
        self.with_database(|database| async move {
            self.space.ensure_loaded(&database).await?;
            let Some(bytes_to_free) = self.space.bytes_to_free(key_id, size, max_bytes) else { return Ok(false) };
            if !self.evict(&database, key_id, bytes_to_free, predecessors).await?
                || !self.evict_from_largest(&database, size, max_bytes, predecessors).await?
            {
                return Ok(false);
            }
            let is_new = database.run(insert).await? > 0;
            if is_new && self.space.record_change(key_id, now, size.cast_signed()) {
                self.schedule_flush();
            }
            Ok(true)
        })
        .await
    }

    fn schedule_flush(&self) {
        let job = Job::new("response-totals").uses_database();
        let schedule = Schedule::until_success(FLUSH_DELAY).first_after(FLUSH_DELAY);
        self.identity.jobs().schedule(job, schedule, self.clone(), |store| {
            Box::pin(async move {
                let space = &store.space;
                store.with_database(|database| async move { space.flush(&database).await }).await?;
                Ok(())
            })
        });
    }

    /// Makes room for `size` bytes in a full store. Returns `false` if nothing can be freed. The largest team loses its
    /// responses, because any member can create keys and so obtain any number of shares.
    async fn evict_from_largest(
        &self,
        database: &Database,
        size: u64,
        max_bytes: u64,
        protected_ids: &[String],
    ) -> Result<bool, sqlx::Error> {
        if self.space.excess_bytes(size, max_bytes) == 0 {
            return Ok(true);
        }
        self.space.load_holders(database).await?;
        let mut tried = Vec::new();
        let mut has_freed = false;
        // If very many keys are affected, the rest is evicted when the next response is stored.
        while tried.len() < EVICTION_PAGES_MAX
            && let excess @ 1.. = self.space.excess_bytes(size, max_bytes)
            && let Some((key, held)) = self.space.largest_key(&tried)
        {
            has_freed |= self.evict(database, key, excess.min(held), protected_ids).await?;
            tried.push(key);
        }
        Ok(has_freed || self.space.excess_bytes(size, max_bytes) == 0)
    }

    /// Evicts the oldest responses of `key` until `bytes` are freed, skipping `protected_ids`. Returns `false` if not
    /// enough space can be freed.
    async fn evict(
        &self,
        database: &Database,
        key: Owner,
        bytes: u64,
        protected_ids: &[String],
    ) -> Result<bool, sqlx::Error> {
        if bytes == 0 {
            return Ok(true);
        }
        let mut freed = 0;
        let mut evicted = Vec::new();
        let mut cursor = (first_hour(database, key).await? * HOUR_US, String::new());
        for _ in 0..EVICTION_PAGES_MAX {
            let rows = database.fetch_all(oldest_query(key, &cursor)).await?;
            for row in &rows {
                cursor = (row.unsigned("created_at")?, row.text("id")?);
                if freed < bytes && !protected_ids.contains(&cursor.1) {
                    freed += row.unsigned("bytes")? + ROW_BYTES;
                    evicted.push(cursor.1.clone());
                }
            }
            if freed >= bytes || (rows.len() as u64) < EVICTION_PAGE_SIZE {
                break;
            }
        }
        // If very many responses must be evicted, the rest are evicted when the next response is stored.
        if freed < bytes && (evicted.len() as u64) < EVICTION_PAGE_SIZE {
            return Ok(false);
        }
        tracing::debug!(
            responses = evicted.len(),
            bytes = freed,
            "deleted the oldest stored responses to stay within the storage limit"
        );
        let text = "DELETE FROM responses WHERE id IN ({}) RETURNING key_id, created_at, \
                    CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) AS bytes";
        self.count_removed(&database.fetch_all(sql_with_list(text, evicted.iter().map(String::as_str))).await?)?;
        Ok(true)
    }

    fn count_removed(&self, rows: &[Row]) -> Result<(), sqlx::Error> {
        for row in rows {
            let bytes = (row.unsigned("bytes")? + ROW_BYTES).cast_signed();
            if self.space.record_change(row.id("key_id")?, row.unsigned("created_at")?, -bytes) {
                self.schedule_flush();
            }
        }
        Ok(())
    }

    /// Returns the total size in bytes of the key's responses in `selection`, without reading their content.
    pub async fn stored_bytes(&self, key_id: Owner, selection: Selection<'_>) -> Result<u64, sqlx::Error> {
        let query = size_query(key_id, selection);
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        rows.iter().map(|row| row.unsigned("bytes")).sum()
    }

    /// Returns the response with this ID if it belongs to the key.
    pub async fn get(&self, key_id: KeyId, id: &str) -> Result<Option<StoredResponse>, sqlx::Error> {
        let query = sql("SELECT id, previous_id, input, response FROM responses WHERE id = $1 AND key_id = $2");
        let query = query.bind(id).bind(key_id);
        let row = self.with_database(|database| async move { database.fetch_optional(query).await }).await?;
        row.as_ref().map(read).transpose()
    }

    /// Returns a key's response and all its predecessors, oldest first. The list is empty if part of the conversation
    /// is missing.
    pub async fn conversation(&self, key_id: KeyId, id: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let query = conversation_query(key_id, id);
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        let found = rows.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let is_complete = found.first().is_some_and(|first| first.previous.is_none());
        Ok(if is_complete { found } else { Vec::new() })
    }

    /// Returns the key's responses whose ID is `prefix`, or `prefix` followed by a digit or a letter before `z`. The
    /// responses are ordered by ID.
    pub async fn with_prefix(&self, key_id: Owner, prefix: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let query = sql("SELECT id, previous_id, input, response FROM responses \
                         WHERE id >= $1 AND id < $2 AND key_id = $3");
        let query = query.bind(prefix).bind(format!("{prefix}z").as_str()).bind(key_id);
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        let mut found = rows.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        found.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(found)
    }

    /// Deletes the responses that [`Self::with_prefix`] returns.
    pub async fn remove_with_prefix(&self, key_id: Owner, prefix: &str) -> Result<(), sqlx::Error> {
        let query = sql("DELETE FROM responses WHERE id >= $1 AND id < $2 AND key_id = $3 RETURNING key_id, \
                         created_at, CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) \
                         AS bytes");
        let query = query.bind(prefix).bind(format!("{prefix}z").as_str()).bind(key_id);
        self.count_removed(&self.with_database(|database| async move { database.fetch_all(query).await }).await?)
    }

    /// Replaces the content of the key's response `old` with the content of `new`. Returns `false` if the response has
    /// changed or been deleted since it was read.
    pub async fn replace(
        &self,
        key_id: Owner,
        old: &StoredResponse,
        new: &StoredResponse,
    ) -> Result<bool, sqlx::Error> {
        let query = sql("UPDATE responses SET input = $1, response = $2 \
                         WHERE id = $3 AND key_id = $4 AND input = $5 AND response = $6 RETURNING created_at");
        let query = query.bind(new.input.as_str()).bind(new.response.as_str()).bind(old.id.as_str()).bind(key_id);
        let query = query.bind(old.input.as_str()).bind(old.response.as_str());
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        let Some(row) = rows.first() else { return Ok(false) };
        let growth = new.bytes().cast_signed() - old.bytes().cast_signed();
        if self.space.record_change(key_id, row.unsigned("created_at")?, growth) {
            self.schedule_flush();
        }
        Ok(true)
    }

    /// Returns the next page of a key's responses, oldest first, and advances `cursor`. Start with the default cursor.
    /// An empty page is the last.
    pub async fn next_page(&self, key_id: Owner, cursor: &mut Cursor) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let query = sql("SELECT id, previous_id, created_at, input, response FROM responses \
                         WHERE (created_at, id) > ($1, $2) AND key_id = $3 ORDER BY created_at, id LIMIT $4");
        let query = query.bind(cursor.created_at).bind(cursor.id.as_str()).bind(key_id).bind(READ_PAGE_SIZE);
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        if let Some(last) = rows.last() {
            *cursor = Cursor { created_at: last.unsigned("created_at")?, id: last.text("id")? };
        }
        rows.iter().map(read).collect()
    }

    /// Returns the next page of all keys' responses after the ID `after`, ordered by ID. An empty page is the last.
    pub async fn headers_after(&self, after: &str) -> Result<Vec<ResponseHeader>, sqlx::Error> {
        let query = sql("SELECT id, key_id, substr(input, 1, 16) AS start FROM responses \
                         WHERE id > $1 ORDER BY id LIMIT $2");
        let query = query.bind(after).bind(EVICTION_PAGE_SIZE);
        let rows = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        let header = |row: &Row| {
            Ok(ResponseHeader { id: row.text("id")?, key_id: row.id("key_id")?, input_start: row.text("start")? })
        };
        rows.iter().map(header).collect()
    }

    /// Deletes a key's response, and returns whether the response existed.
    pub async fn remove(&self, key_id: KeyId, id: &str) -> Result<bool, sqlx::Error> {
        let query = sql("DELETE FROM responses WHERE id = $1 AND key_id = $2 RETURNING key_id, created_at, \
                         CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) AS bytes");
        let query = query.bind(id).bind(key_id);
        let removed = self.with_database(|database| async move { database.fetch_all(query).await }).await?;
        self.count_removed(&removed)?;
        Ok(!removed.is_empty())
    }
}

fn read(row: &Row) -> Result<StoredResponse, sqlx::Error> {
    let id = row.text("id")?;
    let previous = row.optional_text("previous_id")?;
    Ok(StoredResponse { id, previous, input: row.text("input")?, response: row.text("response")? })
}

fn conversation_query(key_id: KeyId, id: &str) -> Query {
    sql("WITH RECURSIVE talk (id, previous_id, input, response, depth) AS ( \
             SELECT id, previous_id, input, response, 1 FROM responses WHERE id = $1 AND key_id = $2 \
             UNION ALL \
             SELECT r.id, r.previous_id, r.input, r.response, talk.depth + 1 FROM responses AS r \
             JOIN talk ON r.id = talk.previous_id WHERE r.key_id = $2 AND talk.depth < $3) \
         SELECT id, previous_id, input, response FROM talk ORDER BY depth DESC")
    .bind(id)
    .bind(key_id)
    .bind(DEPTH_MAX as u64)
}

/// Builds the query for the size of each response in `selection`.
fn size_query(key_id: Owner, selection: Selection<'_>) -> Query {
    match selection {
        Selection::One(id) => {
            let text = "SELECT CAST(octet_length(input) AS BIGINT) + octet_length(response) AS bytes FROM responses \
                        WHERE id = $1 AND key_id = $2";
            sql(text).bind(id).bind(key_id)
        }
        Selection::WithPredecessors(id) => {
            let text = "WITH RECURSIVE chain (previous_id, bytes, depth) AS ( \
                            SELECT previous_id, CAST(octet_length(input) AS BIGINT) + octet_length(response), 1 \
                            FROM responses WHERE id = $1 AND key_id = $2 \
                            UNION ALL \
                            SELECT r.previous_id, CAST(octet_length(r.input) AS BIGINT) + octet_length(r.response), \
                            chain.depth + 1 FROM responses AS r JOIN chain ON r.id = chain.previous_id \
                            WHERE r.key_id = $2 AND chain.depth < $3) \
                        SELECT bytes FROM chain";
            sql(text).bind(id).bind(key_id).bind(DEPTH_MAX as u64)
        }
        Selection::WithPrefix(prefix) => {
            let text = "SELECT CAST(octet_length(input) AS BIGINT) + octet_length(response) AS bytes FROM responses \
                        WHERE id >= $1 AND id < $2 AND key_id = $3";
            sql(text).bind(prefix).bind(format!("{prefix}z").as_str()).bind(key_id)
        }
    }
}

/// Returns a lower bound on the creation time of an API key's oldest stored response, in hours since the Unix epoch, so
/// that the search for responses to evict can start there.
async fn first_hour(database: &Database, owner: Owner) -> Result<u64, sqlx::Error> {
    // Sizes that are not in the database yet belong to very recent responses.
    let last = base::clock::wall_us() / HOUR_US - 1;
    let query = sql("SELECT coalesce(min(hour), $2) AS hour FROM responses_held WHERE key_id = $1");
    database
        .fetch_optional(query.bind(owner).bind(last))
        .await?
        .map_or(Ok(last), |row| Ok(row.unsigned("hour")?.min(last)))
}

/// Builds the query for the next page of eviction candidates, which are the key's oldest responses after the cursor
/// `(created_at, id)`.
fn oldest_query(owner: Owner, (created_at, id): &(u64, String)) -> Query {
    let query =
        sql("SELECT id, created_at, CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) \
                     AS bytes FROM responses WHERE (created_at, id) > ($1, $2) AND key_id = $4 \
                     ORDER BY created_at, id LIMIT $3");
    query.bind(*created_at).bind(id.as_str()).bind(EVICTION_PAGE_SIZE).bind(owner)
}

/// Starts the job that deletes stored responses once they are older than `hours` hours.
pub fn start_response_cleanup(jobs: &Jobs, database: Database, hours: u64) {
    let schedule = Schedule::every(CLEANUP_INTERVAL).first_after(Duration::ZERO);
    jobs.schedule(Job::new("response-retention").needs_database(), schedule, database, move |database| {
        Box::pin(async move {
            let before = base::clock::wall_us().saturating_sub(hours.saturating_mul(HOUR_US));
            remove_before(database, before).await?;
            Ok(())
        })
    });
}

async fn remove_before(database: &Database, wall_us: u64) -> Result<(), sqlx::Error> {
    loop {
        let delete = sql("DELETE FROM responses WHERE id IN (SELECT id FROM responses WHERE created_at < $1 LIMIT $2)");
        if database.run(delete.bind(wall_us).bind(DELETE_BATCH_SIZE)).await? < DELETE_BATCH_SIZE {
            break;
        }
    }
    database.run(sql("DELETE FROM responses_held WHERE hour < $1").bind(wall_us / HOUR_US)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(id: &str, previous: Option<&str>) -> StoredResponse {
        StoredResponse {
            id: id.into(),
            previous: previous.map(Into::into),
            input: format!(r#"[{{"said":"{id}"}}]"#),
            response: format!(r#"{{"output":[{{"told":"{id}"}}]}}"#),
        }
    }

    #[tokio::test]
    async fn a_conversation_loads_completely_or_not_at_all_and_only_for_its_key() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("id.db").display())).await.unwrap();
        let store = Conversations::new(identity.clone());
        let mine = [1; 16];
        let other = [2; 16];
        for (id, previous) in [("a", None), ("b", Some("a")), ("c", Some("b")), ("d", Some("b"))] {
            assert!(store.store(KeyId(mine), &kept(id, previous), &[], 1 << 30).await.unwrap());
        }
        let ids = |talk: Vec<StoredResponse>| talk.into_iter().map(|kept| kept.id).collect::<Vec<_>>();
        assert_eq!(ids(store.conversation(KeyId(mine), "d").await.unwrap()), ["a", "b", "d"]);
        assert_eq!(store.conversation(KeyId(other), "d").await.unwrap(), []);
        assert_eq!(store.get(KeyId(other), "a").await.unwrap(), None);
        let one = store.get(KeyId(mine), "b").await.unwrap().unwrap();
        assert_eq!(one.items(), [r#"{"said":"b"}"#, r#"{"told":"b"}"#]);
        assert!(!store.remove(KeyId(other), "a").await.unwrap());
        assert!(store.remove(KeyId(mine), "a").await.unwrap());
        assert_eq!(store.conversation(KeyId(mine), "d").await.unwrap(), []);
        remove_before(identity.database(), base::clock::wall_us() + 1).await.unwrap();
        assert_eq!(store.get(KeyId(mine), "d").await.unwrap(), None);
    }

    /// Returns the actual total size of the stored responses, and the total recorded in `responses_held`.
    async fn held(store: &Conversations) -> (u64, u64) {
        // The leading space excludes these queries from the query plan check below.
        let rows = " SELECT CAST(coalesce(sum(octet_length(input) + octet_length(response) + 300), 0) AS BIGINT) AS bytes FROM responses";
        let counted = " SELECT CAST(coalesce(sum(bytes), 0) AS BIGINT) AS bytes FROM responses_held";
        let database = store.identity.database();
        let sum = async |text| database.fetch_optional(sql(text)).await.unwrap().unwrap().unsigned("bytes").unwrap();
        (sum(rows).await, sum(counted).await)
    }

    /// Stores, changes and deletes a group of responses, which leaves the store as it was.
    async fn check_prefixes_and_replacement(store: &Conversations) {
        let key = [3; 16];
        for id in ["conv_ai1", "conv_a", "conv_b"] {
            assert!(store.store(KeyId(key), &kept(id, None), &[], 1 << 30).await.unwrap());
        }
        let old = kept("conv_ai1", None);
        let new = StoredResponse { input: "[]".into(), ..old.clone() };
        assert!(!store.replace(KeyId([4; 16]), &old, &new).await.unwrap());
        assert!(store.replace(KeyId(key), &old, &new).await.unwrap());
        assert!(!store.replace(KeyId(key), &old, &old).await.unwrap());
        assert_eq!(store.with_prefix(KeyId(key), "conv_a").await.unwrap(), [kept("conv_a", None), new]);
        assert_eq!(store.with_prefix(KeyId([4; 16]), "conv_a").await.unwrap(), []);
        store.remove_with_prefix(KeyId(key), "conv_a").await.unwrap();
        assert!(store.remove(KeyId(key), "conv_b").await.unwrap());
    }

    #[tokio::test]
    #[ignore = "long"]
    async fn responses_stay_within_capacity_and_no_key_takes_all_on_both_databases() {
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        // PostgreSQL would otherwise use sequential scans for small tables.
        let postgres = format!("{}?options[enable_seqscan]=off", server.create_database("room").unwrap());
        for url in [format!("sqlite:{}", dir.path().join("id.db").display()), postgres] {
            let identity = Identity::open(&url).await.unwrap();
            let store = Conversations::new(identity.clone());
            let of = |id: String| StoredResponse {
                response: "x".repeat(1_000 - 300 - 2),
                input: "[]".into(),
                ..kept(&id, None)
            };
            let greedy = [1; 16];
            let other = [2; 16];
            let most = 100_000;
            let first = "0".to_owned();
            for number in 0..80 {
                // Each response continues the first response, which must therefore survive eviction.
                assert!(
                    store
                        .store(KeyId(greedy), &of(number.to_string()), std::slice::from_ref(&first), most)
                        .await
                        .unwrap()
                );
            }
            assert_eq!(held(&store).await.0, most / 2, "alone it has half");
            let is_there = async |number: u32| store.get(KeyId(greedy), &number.to_string()).await.unwrap().is_some();
            assert_eq!([is_there(0).await, is_there(1).await, is_there(79).await], [true, false, true]);
            // Other keys still have space, and a new node reads the current sizes from the database.
            store.space.flush(identity.database()).await.unwrap();
            assert_eq!(held(&store).await, (50_000, 50_000));
            let store = Conversations::new(identity.clone());
            for number in 0..40 {
                assert!(store.store(KeyId(other), &of(format!("other {number}")), &[], most).await.unwrap());
            }
            assert_eq!(held(&store).await.0, 50_000 + 25_000);
            assert!(
                !store
                    .store(
                        KeyId(other),
                        &StoredResponse { response: "x".repeat(60_000), ..of("large".into()) },
                        &[],
                        most
                    )
                    .await
                    .unwrap()
            );
            // Many new keys also get space, because the largest key loses its oldest responses.
            for number in 0..40u8 {
                assert!(store.store(KeyId([100 + number; 16]), &of(format!("new {number}")), &[], most).await.unwrap());
            }
            assert_eq!(held(&store).await.0, most - most / 10);
            assert!(
                store.remove(KeyId(other), "other 39").await.unwrap()
                    && !store.remove(KeyId(other), "other 39").await.unwrap()
            );
            check_prefixes_and_replacement(&store).await;
            store.space.flush(identity.database()).await.unwrap();
            let (rows, counted) = held(&store).await;
            assert_eq!((rows, counted), (most - most / 10 - 1_000, rows));
            store.conversation(KeyId(other), "other 38").await.unwrap();
            for select in [Selection::One, Selection::WithPredecessors, Selection::WithPrefix] {
                assert_eq!(store.stored_bytes(KeyId(other), select("other 38")).await.unwrap(), 700);
                assert_eq!(store.stored_bytes(KeyId(greedy), select("other 38")).await.unwrap(), 0);
            }
            remove_before(identity.database(), 1).await.unwrap();
            crate::db::query_plans::assert_no_scans(identity.database()).await;
            identity.database().close().await;
        }
    }
}
