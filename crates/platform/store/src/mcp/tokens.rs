//! Stores the encrypted personal tokens with which users call MCP servers.

use super::{McpDefinition, record_audit};
use crate::audit::Actor;
use crate::db::Database;
use crate::db::sql::{Query, Row, dynamic_sql, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use crate::identity::store::commit;
use crate::mcp_cleanup::touch;
use base::clock::wall_us;
use ledger::model::UserId;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A user's token for one MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMcpToken {
    /// The user's ID.
    pub user: UserId,
    /// The encrypted token.
    pub token: String,
    /// The wall-clock time at which the user stored the token, in microseconds.
    pub stored_at: u64,
}

/// Identifies a stored token across its OAuth refreshes.
#[derive(Clone, Copy, Debug)]
pub struct McpTokenId {
    /// The server's ID.
    pub server: [u8; 16],
    /// The user's ID.
    pub user: UserId,
    /// The token's [`StoredMcpToken::stored_at`], which changes when the user connects again.
    pub stored_at: u64,
}

impl McpTokenId {
    fn select(self, start: &'static str) -> Query {
        let query = dynamic_sql(format!("{start} WHERE server_id = $1 AND user_id = $2 AND stored_at = $3"));
        query.bind(self.server).bind(self.user).bind(self.stored_at)
    }
}

impl Identity {
    /// Stores a user's encrypted token, or deletes it if `token` is `None`. Returns whether anything changed.
    ///
    /// # Errors
    /// Returns [`StoreError::NotFound`] if the server or the user has been deleted.
    pub async fn set_mcp_token(
        &self,
        server: &McpDefinition,
        user: UserId,
        token: Option<&str>,
        actor: &Actor,
    ) -> Result<bool, StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            // The lock keeps a concurrent deletion of the user from leaving the token behind.
            let lock = sql("UPDATE users SET version = version WHERE id = $1 AND disabled_at IS NULL");
            if tx.run(lock.bind(user)).await? == 0 {
                return Err(StoreError::NotFound("user"));
            }
            touch(&mut tx, server.id).await?;
            let upsert = sql("INSERT INTO mcp_tokens (server_id, user_id, token, stored_at) VALUES ($1, $2, $3, $4) \
                              ON CONFLICT (server_id, user_id) DO UPDATE SET token = excluded.token, \
                              stored_at = excluded.stored_at");
            let delete = sql("DELETE FROM mcp_tokens WHERE server_id = $1 AND user_id = $2");
            let (verb, statement) = match token {
                Some(token) => ("set_token", upsert.bind(server.id).bind(user).bind(token).bind(wall_us())),
                None => ("delete_token", delete.bind(server.id).bind(user)),
            };
            if tx.run(statement).await? == 0 {
                return Ok(false);
            }
            record_audit(&mut tx, server, actor, verb, &json!({ "user_id": hex::encode(user) })).await?;
            commit(tx).await.map(|()| true)
        })
        .await
    }

    /// Returns the encrypted token that is stored for `id`, unless the user has replaced or deleted it.
    pub async fn mcp_token(&self, id: McpTokenId) -> Result<Option<String>, StoreError> {
        let query = id.select("SELECT token FROM mcp_tokens");
        self.read(async { Ok(self.database().fetch_optional(query).await?.map(|row| row.text("token")).transpose()?) })
            .await
    }

    /// Stores the result of an OAuth refresh. The server keeps its version, because every node would otherwise load all
    /// users' tokens after each refresh.
    pub async fn renew_mcp_token(&self, id: McpTokenId, token: &str) -> Result<(), StoreError> {
        let update = id.select("UPDATE mcp_tokens SET token = $4").bind(token);
        self.write(async { Ok(self.database().run(update).await.map(drop)?) }).await
    }

    /// Deletes a token that can no longer be refreshed.
    pub async fn expire_mcp_token(&self, server: &McpDefinition, id: McpTokenId) -> Result<(), StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            touch(&mut tx, server.id).await?;
            if tx.run(id.select("DELETE FROM mcp_tokens")).await? == 0 {
                return Ok(());
            }
            let detail = json!({ "user_id": hex::encode(id.user) });
            record_audit(&mut tx, server, &Actor::node(), "expire_token", &detail).await?;
            commit(tx).await
        })
        .await
    }

    /// Returns up to three active users who have a token for `server`: admins first, and then by the token's age.
    pub async fn first_mcp_users(&self, server: [u8; 16]) -> Result<Vec<UserId>, StoreError> {
        let query = sql("SELECT t.user_id FROM mcp_tokens AS t JOIN users AS u ON u.id = t.user_id \
                         WHERE t.server_id = $1 AND u.suspended_at IS NULL AND coalesce(u.signed_in_until, $2) >= $2 \
                         ORDER BY CASE WHEN u.role IN ('root_admin', 'gateway_admin') THEN 0 ELSE 1 END, t.stored_at \
                         LIMIT 3");
        let query = query.bind(server).bind(wall_us());
        self.read(async { self.database().fetch_all(query).await?.iter().map(|row| Ok(row.id("user_id")?)).collect() })
            .await
    }
}

pub(super) async fn read(database: &Database, server: [u8; 16]) -> Result<Vec<StoredMcpToken>, StoreError> {
    let query = sql("SELECT user_id, token, stored_at FROM mcp_tokens WHERE server_id = $1 ORDER BY user_id");
    let read = |row: &Row| {
        Ok(StoredMcpToken {
            user: row.id("user_id")?,
            token: row.text("token")?,
            stored_at: row.unsigned("stored_at")?,
        })
    };
    database.fetch_all(query.bind(server)).await?.iter().map(read).collect()
}
