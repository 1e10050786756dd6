//! Stores the encrypted personal tokens with which users call MCP servers.

use super::{McpDefinition, record_audit};
use crate::audit::Actor;
use crate::db::Database;
use crate::db::sql::{Row, sql};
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
