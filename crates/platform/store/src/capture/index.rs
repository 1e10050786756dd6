//! The index of captured requests: one row per request, with its owners and the location of its content.
//!
//! A row is inserted before its content is written, and deleted after its content is deleted. Content therefore never
//! exists without a row through which retention and erasure can find it.

use crate::db::sql::{Query, Row, Value, dynamic_sql, sql, sql_with_list};
use crate::identity::Identity;
use crate::team_history::TeamHistory;
use crate::usage::RequestId;
use ledger::model::{KeyId, TeamId, UserId};
use std::ops::Range;

const COLUMNS: &str = "request_id, node, in_bucket, key_id, user_id, team_id, model, http_status, bytes";

/// The metadata of one captured request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaptureRecord {
    /// The request's ID, which starts with its arrival time.
    pub request: RequestId,
    /// The node that served the request and wrote its content.
    pub node: u64,
    /// Whether the content is in the bucket instead of on the node's disk.
    pub in_bucket: bool,
    /// The API key that sent the request.
    pub key: KeyId,
    /// The user or end user who sent the request.
    pub user: Option<UserId>,
    /// The team that was billed.
    pub team: Option<TeamId>,
    /// The model of the last attempt.
    pub model: String,
    /// The HTTP status of the response, or `None` if the client disconnected before the response started.
    pub http_status: Option<u16>,
    /// The storage space that the content counts as.
    pub bytes: u64,
}

/// The conditions that a listed request must meet.
#[derive(Clone, Debug)]
pub struct CaptureFilter {
    /// The range of request IDs.
    pub requests: Range<RequestId>,
    /// The API key, or `None` for all keys.
    pub key: Option<KeyId>,
    /// The user, or `None` for all users.
    pub user: Option<UserId>,
    /// The teams, or `None` for all requests.
    pub teams: Option<TeamHistory>,
}

/// Returns the lowest ID that a request which arrives at the wall-clock time `wall_us` can have.
pub fn first_request_at(wall_us: u64) -> RequestId {
    RequestId((u128::from((wall_us / 1_000).min((1 << 48) - 1)) << 80).to_be_bytes())
}

/// Returns the wall-clock time at which a request arrived, in microseconds.
pub fn request_time_us(request: RequestId) -> u64 {
    request.0[..6].iter().fold(0, |millis, byte| millis << 8 | u64::from(*byte)) * 1_000
}

/// The table of captured requests. Every method fails if the database rejects the operation or is unavailable.
#[derive(Clone)]
pub struct CaptureIndex(Identity);

impl CaptureIndex {
    /// Returns the index in the database of `identity`.
    pub fn new(identity: Identity) -> Self {
        Self(identity)
    }

    /// Inserts rows for content that is about to be written. They are not listed until [`Self::mark_stored`] is called.
    pub async fn insert(&self, records: &[&CaptureRecord], now_us: u64) -> Result<(), sqlx::Error> {
        const WIDTH: usize = 10;
        let row =
            |index: usize| (1..=WIDTH).map(|at| format!("${}", index * WIDTH + at)).collect::<Vec<_>>().join(", ");
        let rows: Vec<String> = (0..records.len()).map(row).collect();
        let text = format!("INSERT INTO capture_records ({COLUMNS}, created_at) VALUES ({})", rows.join("), ("));
        let values = records.iter().flat_map(|record| -> [Value; WIDTH] {
            [
                record.request.0.into(),
                record.node.into(),
                u64::from(record.in_bucket).into(),
                record.key.into(),
                record.user.into(),
                record.team.into(),
                record.model.as_str().into(),
                record.http_status.map(u64::from).into(),
                record.bytes.into(),
                now_us.into(),
            ]
        });
        let query = dynamic_sql(text).bind_all(values);
        self.run(query).await
    }

    /// Makes requests readable after their content has been written.
    pub async fn mark_stored(&self, requests: &[RequestId]) -> Result<(), sqlx::Error> {
        self.run_for("UPDATE capture_records SET is_stored = 1 WHERE request_id IN ({})", requests).await
    }

    /// Schedules the deletion of requests whose content was not written, or only in part.
    pub async fn discard(&self, requests: &[RequestId]) -> Result<(), sqlx::Error> {
        self.run_for("UPDATE capture_records SET erased_at = created_at WHERE request_id IN ({})", requests).await
    }

    /// Makes all requests of a user unreadable, and schedules the deletion of their content.
    pub async fn erase_user(&self, user: UserId, now_us: u64) -> Result<(), sqlx::Error> {
        let query = sql("UPDATE capture_records SET erased_at = $2 WHERE user_id = $1 AND erased_at IS NULL");
        self.run(query.bind(user).bind(now_us)).await
    }

    /// Deletes the rows of requests whose content has been deleted.
    pub async fn delete(&self, requests: &[RequestId]) -> Result<(), sqlx::Error> {
        self.run_for("DELETE FROM capture_records WHERE request_id IN ({})", requests).await
    }

    /// Returns up to `limit` readable requests, newest first.
    pub async fn list(&self, filter: &CaptureFilter, limit: u64) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        let mut condition = "request_id >= $1 AND request_id < $2 AND is_stored = 1 AND erased_at IS NULL".to_owned();
        let mut values = vec![filter.requests.start.0.into(), filter.requests.end.0.into(), limit.into()];
        let mut bind = |value: Value| {
            values.push(value);
            format!("${}", values.len())
        };
        for (column, id) in [("key_id", filter.key.map(Value::from)), ("user_id", filter.user.map(Value::from))] {
            if let Some(id) = id {
                condition = format!("{column} = {} AND {condition}", bind(id));
            }
        }
        if let Some(teams) = &filter.teams {
            condition = format!("{} AND {condition}", teams.request_id_sql("request_id", bind));
        }
        self.fetch(select(&format!("{condition} ORDER BY request_id DESC LIMIT $3")).bind_all(values)).await
    }

    /// Returns the oldest `limit` requests of `node` whose ID is lower than `before`.
    pub async fn oldest(&self, node: u64, before: RequestId, limit: u64) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        let query = select("node = $1 AND request_id < $2 ORDER BY request_id LIMIT $3");
        self.fetch(query.bind(node).bind(before.0).bind(limit)).await
    }

    /// Returns up to `limit` requests of `node` that are scheduled for deletion. Content on disk comes first, so that
    /// an unavailable bucket does not delay its deletion.
    pub async fn erased(&self, node: u64, limit: u64) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        let query = select("node = $1 AND erased_at IS NOT NULL ORDER BY in_bucket LIMIT $2");
        self.fetch(query.bind(node).bind(limit)).await
    }

    /// Returns up to `limit` requests of nodes other than `node` whose ID is lower than `before`.
    pub async fn expired_elsewhere(
        &self,
        node: u64,
        before: RequestId,
        limit: u64,
    ) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        let query = select("node <> $1 AND request_id < $2 ORDER BY request_id LIMIT $3");
        self.fetch(query.bind(node).bind(before.0).bind(limit)).await
    }

    /// Returns up to `limit` requests of nodes other than `node` that are in the bucket and were scheduled for deletion
    /// before `before_us`.
    pub async fn erased_elsewhere(
        &self,
        node: u64,
        before_us: u64,
        limit: u64,
    ) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        let query = select("node <> $1 AND erased_at IS NOT NULL AND erased_at < $2 AND in_bucket = 1 LIMIT $3");
        self.fetch(query.bind(node).bind(before_us).bind(limit)).await
    }

    /// Returns the storage space that the requests of `node` count as, in bytes.
    pub async fn total_bytes(&self, node: u64) -> Result<u64, sqlx::Error> {
        let query = sql("SELECT CAST(coalesce(sum(bytes), 0) AS BIGINT) AS total FROM capture_records WHERE node = $1");
        let row = self.0.run_while_up(self.0.database().fetch_optional(query.bind(node))).await?;
        row.map_or(Ok(0), |row| row.unsigned("total"))
    }

    async fn run_for(&self, text: &'static str, requests: &[RequestId]) -> Result<(), sqlx::Error> {
        if requests.is_empty() {
            return Ok(());
        }
        let query = sql_with_list(text, requests.iter().map(|request| request.0));
        self.run(query).await
    }

    async fn run(&self, query: Query) -> Result<(), sqlx::Error> {
        self.0.run_while_up(self.0.database().run(query)).await.map(drop)
    }

    async fn fetch(&self, query: Query) -> Result<Vec<CaptureRecord>, sqlx::Error> {
        self.0.run_while_up(self.0.database().fetch_all(query)).await?.iter().map(read).collect()
    }
}

fn select(condition: &str) -> Query {
    dynamic_sql(format!("SELECT {COLUMNS} FROM capture_records WHERE {condition}"))
}

fn read(row: &Row) -> Result<CaptureRecord, sqlx::Error> {
    Ok(CaptureRecord {
        request: RequestId(row.bytes("request_id")?),
        node: row.unsigned("node")?,
        in_bucket: row.unsigned("in_bucket")? > 0,
        key: row.id("key_id")?,
        user: row.optional_id("user_id")?,
        team: row.optional_id("team_id")?,
        model: row.text("model")?,
        http_status: row.optional_unsigned("http_status")?.and_then(|status| u16::try_from(status).ok()),
        bytes: row.unsigned("bytes")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::RequestIds;

    #[test]
    fn a_request_id_lies_between_the_first_ids_of_its_millisecond_and_the_next() {
        let before_us = base::clock::wall_us() / 1_000 * 1_000;
        let request = RequestIds::new().unwrap().next();
        let at_us = request_time_us(request);
        assert!((before_us..=base::clock::wall_us()).contains(&at_us));
        assert!((first_request_at(at_us).0..first_request_at(at_us + 1_000).0).contains(&request.0));
        assert!(first_request_at(u64::MAX).0 > request.0);
    }
}
