//! Responses in SQL: a row for each, with the items that were said to it and the response itself; what came before it is the
//! row that it names.

mod space;

use crate::db::Database;
use crate::db::sql::{Query, Row, sql, sql_among};
use crate::identity::Identity;
use dialects::responses::items;
use jobs::{Job, Jobs, Schedule};
use space::{HOUR_US, Owner, Space};
use std::sync::Arc;
use std::time::Duration;

/// Responses that one conversation may have; the id of a later one cannot be gone on from.
pub const DEPTH_MAX: usize = 2_000;
const LOOK_EVERY: Duration = Duration::from_secs(600);
/// Most rows of one statement.
const REMOVED_MAX: u64 = 1_000;
/// What a row takes beside its two texts, with its indexes.
const ROW_BYTES: u64 = 300;
/// How long what was kept does not go to the database: it is one row for many responses.
const SETTLE_EVERY: Duration = Duration::from_secs(10);
/// Rows that are looked at together when room is made, and how often at the most.
const OLDEST: u64 = 100;
const LOOKS_MAX: usize = 20;

/// Where responses are kept: the database of keys, which nobody waits for while it is down.
#[derive(Clone, Debug)]
pub struct Conversations {
    identity: Identity,
    room: Arc<Space>,
}

/// A response as it is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredResponse {
    /// Its id, as clients name it.
    pub id: String,
    /// The response that it goes on from.
    pub previous: Option<String>,
    /// What was said to it: a JSON array of items.
    pub input: String,
    /// The response as the client got it.
    pub response: String,
}

impl StoredResponse {
    /// What it takes of the database.
    fn bytes(&self) -> u64 {
        (self.input.len() + self.response.len()) as u64 + ROW_BYTES
    }

    /// Its items, those that were said to it first.
    pub fn items(&self) -> Vec<String> {
        let mut all = items::split(&self.input).unwrap_or_default();
        all.extend(items::of_response(&self.response).unwrap_or_default());
        all
    }
}

impl Conversations {
    /// Keeps them in this database.
    pub fn new(identity: Identity) -> Self {
        Self { identity, room: Arc::default() }
    }

    async fn ask<T: Send, A: Future<Output = Result<T, sqlx::Error>> + Send>(
        &self,
        question: impl FnOnce(Database) -> A,
    ) -> Result<T, sqlx::Error> {
        self.identity.while_up(question(self.identity.database().clone())).await
    }

    /// Keeps a response of a key, of which all together take `most` bytes; false when there is no room for it. Its key's oldest go for it,
    /// and then the oldest of all, but for those `before` it in its conversation.
    pub async fn keep(
        &self,
        key_id: Owner,
        kept: &StoredResponse,
        before: &[String],
        most: u64,
    ) -> Result<bool, sqlx::Error> {
        let (size, now) = (kept.bytes(), base::clock::wall_us());
        let insert = sql("INSERT INTO responses (id, key_id, previous_id, created_at, input, response) \
                          VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (id) DO NOTHING")
        .bind(kept.id.as_str())
        .bind(key_id)
        .bind(kept.previous.as_deref())
        .bind(now)
        .bind(kept.input.as_str())
        .bind(kept.response.as_str());
        self.ask(|database| async move {
            self.room.learn(&database).await?;
            let Some(own) = self.room.to_free(key_id, size, most) else { return Ok(false) };
            if !self.free(&database, Some(key_id), own, before).await?
                || !self.free(&database, None, self.room.excess(size, most), before).await?
            {
                return Ok(false);
            }
            let is_new = database.run(insert).await? > 0;
            if is_new && self.room.count(key_id, now, size.cast_signed()) {
                self.settle_later();
            }
            Ok(true)
        })
        .await
    }

    fn settle_later(&self) {
        let job = Job::new("response-totals").uses_database();
        let schedule = Schedule::until_success(SETTLE_EVERY).first_after(SETTLE_EVERY);
        self.identity.jobs().schedule(job, schedule, self.clone(), |store| {
            Box::pin(async move {
                let room = &store.room;
                store.ask(|database| async move { room.settle(&database).await }).await?;
                Ok(())
            })
        });
    }

    /// Removes the oldest responses of a key, or of all, until so many bytes are free; false when there are not so many.
    async fn free(
        &self,
        database: &Database,
        of: Option<Owner>,
        bytes: u64,
        but: &[String],
    ) -> Result<bool, sqlx::Error> {
        if bytes == 0 {
            return Ok(true);
        }
        let (mut freed, mut gone) = (0, Vec::new());
        let mut place = (first_hour(database, of).await? * HOUR_US, String::new());
        for _ in 0..LOOKS_MAX {
            let rows = database.all(oldest(of, &place)).await?;
            for row in &rows {
                place = (row.whole("created_at")?, row.text("id")?);
                if freed < bytes && !but.contains(&place.1) {
                    freed += row.whole("bytes")? + ROW_BYTES;
                    gone.push(place.1.clone());
                }
            }
            if freed >= bytes || (rows.len() as u64) < OLDEST {
                break;
            }
        }
        // Of very many the rest goes with the next response.
        if freed < bytes && (gone.len() as u64) < OLDEST {
            return Ok(false);
        }
        tracing::debug!(responses = gone.len(), bytes = freed, "the oldest responses go: there is no room for more");
        let text = "DELETE FROM responses WHERE id IN ({}) RETURNING key_id, created_at, \
                    CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) AS bytes";
        self.count_removed(&database.all(sql_among(text, gone.iter().map(String::as_str))).await?)?;
        Ok(true)
    }

    fn count_removed(&self, rows: &[Row]) -> Result<(), sqlx::Error> {
        for row in rows {
            let bytes = (row.whole("bytes")? + ROW_BYTES).cast_signed();
            if self.room.count(row.bytes("key_id")?, row.whole("created_at")?, -bytes) {
                self.settle_later();
            }
        }
        Ok(())
    }

    /// A response of a key.
    pub async fn one(&self, key_id: [u8; 16], id: &str) -> Result<Option<StoredResponse>, sqlx::Error> {
        let query = sql("SELECT id, previous_id, input, response FROM responses WHERE id = $1 AND key_id = $2");
        let query = query.bind(id).bind(key_id);
        let row = self.ask(|database| async move { database.first(query).await }).await?;
        row.as_ref().map(read).transpose()
    }

    /// A response of a key and all that came before it, the first one first; empty where a part of it is gone.
    pub async fn conversation(&self, key_id: [u8; 16], id: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let query = conversation(key_id, id);
        let rows = self.ask(|database| async move { database.all(query).await }).await?;
        let found = rows.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        let is_whole = found.first().is_some_and(|first| first.previous.is_none());
        Ok(if is_whole { found } else { Vec::new() })
    }

    /// Removes a response of a key; says whether there was one.
    pub async fn remove(&self, key_id: [u8; 16], id: &str) -> Result<bool, sqlx::Error> {
        let query = sql("DELETE FROM responses WHERE id = $1 AND key_id = $2 RETURNING key_id, created_at, \
                         CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) AS bytes");
        let query = query.bind(id).bind(key_id);
        let removed = self.ask(|database| async move { database.all(query).await }).await?;
        self.count_removed(&removed)?;
        Ok(!removed.is_empty())
    }
}

fn read(row: &Row) -> Result<StoredResponse, sqlx::Error> {
    let (id, previous) = (row.text("id")?, row.optional_text("previous_id")?);
    Ok(StoredResponse { id, previous, input: row.text("input")?, response: row.text("response")? })
}

fn conversation(key_id: [u8; 16], id: &str) -> Query {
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

/// The hour of the first response of a key, or of all, that is counted.
async fn first_hour(database: &Database, of: Option<Owner>) -> Result<u64, sqlx::Error> {
    let Some(owner) = of else { return Ok(0) };
    // What the database does not have yet is of the last moments.
    let last = base::clock::wall_us() / HOUR_US - 1;
    let query = sql("SELECT coalesce(min(hour), $2) AS hour FROM responses_held WHERE key_id = $1");
    database.first(query.bind(owner).bind(last)).await?.map_or(Ok(last), |row| Ok(row.whole("hour")?.min(last)))
}

/// The next responses in the order of their making.
fn oldest(of: Option<Owner>, (created_at, id): &(u64, String)) -> Query {
    let query = match of {
        Some(_) => {
            sql("SELECT id, created_at, CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) \
                        AS bytes FROM responses WHERE (created_at, id) > ($1, $2) AND key_id = $4 \
                        ORDER BY created_at, id LIMIT $3")
        }
        None => {
            sql("SELECT id, created_at, CAST(octet_length(input) AS BIGINT) + CAST(octet_length(response) AS BIGINT) \
                     AS bytes FROM responses WHERE (created_at, id) > ($1, $2) ORDER BY created_at, id LIMIT $3")
        }
    };
    let query = query.bind(*created_at).bind(id.as_str()).bind(OLDEST);
    if let Some(owner) = of { query.bind(owner) } else { query }
}

/// Starts the job that deletes stored responses after this many hours.
pub fn keep_responses_for(jobs: &Jobs, database: Database, hours: u64) {
    let schedule = Schedule::every(LOOK_EVERY).first_after(Duration::ZERO);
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
        let some = sql("DELETE FROM responses WHERE id IN (SELECT id FROM responses WHERE created_at < $1 LIMIT $2)");
        if database.run(some.bind(wall_us).bind(REMOVED_MAX)).await? < REMOVED_MAX {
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
    async fn a_conversation_is_whole_or_none_and_its_keys_own() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("id.db").display())).await.unwrap();
        let store = Conversations::new(identity.clone());
        let (mine, other) = ([1; 16], [2; 16]);
        for (id, previous) in [("a", None), ("b", Some("a")), ("c", Some("b")), ("d", Some("b"))] {
            assert!(store.keep(mine, &kept(id, previous), &[], 1 << 30).await.unwrap());
        }
        let ids = |talk: Vec<StoredResponse>| talk.into_iter().map(|kept| kept.id).collect::<Vec<_>>();
        assert_eq!(ids(store.conversation(mine, "d").await.unwrap()), ["a", "b", "d"]);
        assert_eq!(store.conversation(other, "d").await.unwrap(), []);
        assert_eq!(store.one(other, "a").await.unwrap(), None);
        let one = store.one(mine, "b").await.unwrap().unwrap();
        assert_eq!(one.items(), [r#"{"said":"b"}"#, r#"{"told":"b"}"#]);
        assert!(!store.remove(other, "a").await.unwrap());
        assert!(store.remove(mine, "a").await.unwrap());
        assert_eq!(store.conversation(mine, "d").await.unwrap(), []);
        remove_before(identity.database(), base::clock::wall_us() + 1).await.unwrap();
        assert_eq!(store.one(mine, "d").await.unwrap(), None);
    }

    /// What the database holds in all, as it counts it itself.
    async fn held(store: &Conversations) -> (u64, u64) {
        // The space before them keeps them out of what is judged below.
        let (rows, counted) = (
            " SELECT CAST(coalesce(sum(octet_length(input) + octet_length(response) + 300), 0) AS BIGINT) AS bytes FROM responses",
            " SELECT CAST(coalesce(sum(bytes), 0) AS BIGINT) AS bytes FROM responses_held",
        );
        let database = store.identity.database();
        let sum = async |text| database.first(sql(text)).await.unwrap().unwrap().whole("bytes").unwrap();
        (sum(rows).await, sum(counted).await)
    }

    #[tokio::test]
    async fn responses_keep_to_their_room_and_no_key_takes_all_on_both_databases() {
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        // Small tables would be read whole otherwise.
        let postgres = format!("{}?options[enable_seqscan]=off", server.create("room").unwrap());
        for url in [format!("sqlite:{}", dir.path().join("id.db").display()), postgres] {
            let identity = Identity::open(&url).await.unwrap();
            let store = Conversations::new(identity.clone());
            let of = |id: String| StoredResponse {
                response: "x".repeat(1_000 - 300 - 2),
                input: "[]".into(),
                ..kept(&id, None)
            };
            let (greedy, other, most) = ([1; 16], [2; 16], 100_000);
            let first = "0".to_owned();
            for number in 0..80 {
                // The second goes on from the first, over all that comes after it.
                assert!(store.keep(greedy, &of(number.to_string()), std::slice::from_ref(&first), most).await.unwrap());
            }
            assert_eq!(held(&store).await.0, most / 2, "alone it has half");
            let is_there = async |number: u32| store.one(greedy, &number.to_string()).await.unwrap().is_some();
            assert_eq!([is_there(0).await, is_there(1).await, is_there(79).await], [true, false, true]);
            // Others have room; a node that comes new knows what is held.
            store.room.settle(identity.database()).await.unwrap();
            assert_eq!(held(&store).await, (50_000, 50_000));
            let store = Conversations::new(identity.clone());
            for number in 0..40 {
                assert!(store.keep(other, &of(format!("other {number}")), &[], most).await.unwrap());
            }
            assert_eq!(held(&store).await.0, 50_000 + 25_000);
            assert!(
                !store
                    .keep(other, &StoredResponse { response: "x".repeat(60_000), ..of("large".into()) }, &[], most)
                    .await
                    .unwrap()
            );
            // Many newcomers have room, too: the oldest of all go.
            for number in 0..40u8 {
                assert!(store.keep([100 + number; 16], &of(format!("new {number}")), &[], most).await.unwrap());
            }
            assert_eq!(held(&store).await.0, most - most / 10);
            assert!(store.remove(other, "other 39").await.unwrap() && !store.remove(other, "other 39").await.unwrap());
            store.room.settle(identity.database()).await.unwrap();
            let (rows, counted) = held(&store).await;
            assert_eq!((rows, counted), (most - most / 10 - 1_000, rows));
            store.conversation(other, "other 38").await.unwrap();
            remove_before(identity.database(), 1).await.unwrap();
            crate::db::plans::none_scans(identity.database()).await;
            identity.database().close().await;
        }
    }
}
