//! Stores the upstream sessions of stateful MCP servers, so that a caller uses the same session through every node.
//! The table also holds the short-lived state of users' OAuth connections, under keys that no session can have.

use crate::db::Database;
use crate::db::sql::sql;

impl Database {
    /// Returns the session that is stored under `key`, unless it has expired at the wall-clock time `now_us`.
    pub async fn mcp_session(&self, key: &str, now_us: u64) -> Result<Option<String>, sqlx::Error> {
        let query = sql("SELECT session FROM mcp_sessions WHERE id = $1 AND expires_at > $2").bind(key).bind(now_us);
        self.fetch_optional(query).await?.map(|row| row.text("session")).transpose()
    }

    /// Stores `session` unless `key` already has a session that has not expired, and returns the stored session.
    pub async fn insert_mcp_session(
        &self,
        key: &str,
        session: &str,
        now_us: u64,
        expires_at_us: u64,
    ) -> Result<String, sqlx::Error> {
        self.claim_mcp_session(key, session, now_us, expires_at_us).await?;
        Ok(self.mcp_session(key, now_us).await?.unwrap_or_else(|| session.to_owned()))
    }

    /// Stores `session` as [`Self::insert_mcp_session`] does, and returns whether this call stored it.
    pub async fn claim_mcp_session(
        &self,
        key: &str,
        session: &str,
        now_us: u64,
        expires_at_us: u64,
    ) -> Result<bool, sqlx::Error> {
        let upsert = sql("INSERT INTO mcp_sessions (id, session, expires_at) VALUES ($1, $2, $3) ON CONFLICT (id) \
                          DO UPDATE SET session = excluded.session, expires_at = excluded.expires_at \
                          WHERE mcp_sessions.expires_at <= $4");
        Ok(self.run(upsert.bind(key).bind(session).bind(expires_at_us).bind(now_us)).await? > 0)
    }

    /// Deletes the session under `key` if it still equals `session`.
    pub async fn delete_mcp_session(&self, key: &str, session: &str) -> Result<(), sqlx::Error> {
        self.run(sql("DELETE FROM mcp_sessions WHERE id = $1 AND session = $2").bind(key).bind(session)).await.map(drop)
    }

    /// Deletes the sessions that have expired at the wall-clock time `now_us`.
    pub async fn purge_mcp_sessions(&self, now_us: u64) -> Result<(), sqlx::Error> {
        self.run(sql("DELETE FROM mcp_sessions WHERE expires_at <= $1").bind(now_us)).await.map(drop)
    }
}
