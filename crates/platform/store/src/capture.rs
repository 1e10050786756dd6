//! The settings of content capture: which keys and teams are recorded, and who can read the recordings.
//!
//! The content itself is never stored in the database.

mod index;

pub use index::{CaptureFilter, CaptureIndex, CaptureRecord, first_request_at, request_time_us};

use crate::db::Database;
use crate::db::sql::{Row, decode_error, sql};
use crate::format;
use ledger::model::{Scope, ScopeKind};

/// The instruction to record the requests of one key or team.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CapturePolicy {
    /// The key or team whose requests are recorded.
    pub scope: Scope,
    /// The percentage of requests that are recorded, from 1 to 100.
    pub sample_percent: u8,
    /// The wall-clock time at which recording stops, in microseconds, or `None` if it continues permanently.
    pub until: Option<u64>,
}

impl CapturePolicy {
    /// Returns whether the policy is in effect at the wall-clock time `now_us`.
    pub fn is_active(&self, now_us: u64) -> bool {
        self.until.is_none_or(|until| now_us < until)
    }
}

impl Database {
    /// Returns all capture policies, including expired policies that have not been deleted yet.
    pub async fn capture_policies(&self) -> Result<Vec<CapturePolicy>, sqlx::Error> {
        let query = sql("SELECT scope_id, scope_kind, sample_percent, ends_at FROM capture_policies ORDER BY scope_id");
        let read = |row: &Row| {
            let sample_percent = u8::try_from(row.unsigned("sample_percent")?).unwrap_or(100);
            Ok(CapturePolicy { scope: read_scope(row)?, sample_percent, until: row.optional_unsigned("ends_at")? })
        };
        self.fetch_all(query).await?.iter().map(read).collect()
    }

    /// Creates or replaces the capture policy of a key or team.
    pub async fn set_capture_policy(&self, policy: CapturePolicy) -> Result<(), sqlx::Error> {
        let query = sql("INSERT INTO capture_policies (scope_id, scope_kind, sample_percent, ends_at) \
                         VALUES ($1, $2, $3, $4) ON CONFLICT (scope_id) \
                         DO UPDATE SET sample_percent = excluded.sample_percent, ends_at = excluded.ends_at");
        let query = query.bind(policy.scope.id).bind(format::kind(policy.scope.kind));
        self.run(query.bind(u64::from(policy.sample_percent)).bind(policy.until)).await.map(drop)
    }

    /// Deletes the capture policy of a key or team. Returns whether there was one.
    pub async fn delete_capture_policy(&self, scope: Scope) -> Result<bool, sqlx::Error> {
        Ok(self.run(sql("DELETE FROM capture_policies WHERE scope_id = $1").bind(scope.id)).await? > 0)
    }

    /// Deletes the capture policies that have expired by `now_us`.
    pub async fn delete_expired_capture_policies(&self, now_us: u64) -> Result<(), sqlx::Error> {
        self.run(sql("DELETE FROM capture_policies WHERE ends_at <= $1").bind(now_us)).await.map(drop)
    }

    /// Returns the keys and users that have permission to read captured content.
    pub async fn capture_readers(&self) -> Result<Vec<Scope>, sqlx::Error> {
        let query = sql("SELECT scope_id, scope_kind FROM capture_readers ORDER BY scope_id");
        self.fetch_all(query).await?.iter().map(read_scope).collect()
    }

    /// Permits a key or user to read captured content.
    pub async fn add_capture_reader(&self, scope: Scope) -> Result<(), sqlx::Error> {
        let query = sql("INSERT INTO capture_readers (scope_id, scope_kind) VALUES ($1, $2) ON CONFLICT DO NOTHING");
        self.run(query.bind(scope.id).bind(format::kind(scope.kind))).await.map(drop)
    }

    /// Revokes the permission of a key or user to read captured content. Returns whether it had the permission.
    pub async fn delete_capture_reader(&self, scope: Scope) -> Result<bool, sqlx::Error> {
        Ok(self.run(sql("DELETE FROM capture_readers WHERE scope_id = $1").bind(scope.id)).await? > 0)
    }
}

fn read_scope(row: &Row) -> Result<Scope, sqlx::Error> {
    let name = row.text("scope_kind")?;
    let kind = [ScopeKind::Key, ScopeKind::User, ScopeKind::Team].into_iter().find(|kind| format::kind(*kind) == name);
    Ok(Scope { kind: kind.ok_or_else(|| decode_error("scope_kind", "is unknown"))?, id: row.bytes("scope_id")? })
}
