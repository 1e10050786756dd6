//! Stores MCP servers with their tool catalogs, grants and personal tokens.
//!
//! Every change that affects requests increases the server's `version`, which is how nodes detect it. This module
//! does not interpret settings, secrets or catalogs.

mod grants;
#[cfg(test)]
mod tests;
mod tokens;

pub use grants::GrantChange;
pub use tokens::{McpTokenId, StoredMcpToken};

use super::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use crate::identity::store::commit;
use crate::mcp_cleanup::touch;
use crate::mcp_subject::McpSubject;
use base::clock::wall_us;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The part of an MCP server that admins set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct McpDefinition {
    /// A random ID, so that a new server with an old name inherits nothing.
    pub id: [u8; 16],
    /// The server's name.
    pub name: String,
    /// A number that increases with every change to `settings` or `secrets`.
    pub settings_version: u64,
    /// The settings, as JSON.
    pub settings: String,
    /// The encrypted header values and client secret.
    pub secrets: String,
}

/// An MCP server with everything that requests need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMcpServer {
    /// The settings and secrets.
    pub definition: McpDefinition,
    /// A number that increases with every change to this struct.
    pub version: u64,
    /// The catalog that has been accepted, or `None` before the first successful check.
    pub accepted: Option<String>,
    /// The catalog from the last successful check.
    pub latest: Option<String>,
    /// The granted tools, as pairs of a subject and a tool name.
    pub grants: Vec<(McpSubject, String)>,
    /// The personal tokens.
    pub tokens: Vec<StoredMcpToken>,
}

/// The version of an MCP server and the result of its last check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct McpServerStatus {
    /// The server's [`StoredMcpServer::version`].
    pub version: u64,
    /// The wall-clock time of the last check, in microseconds.
    pub checked_at: Option<u64>,
    /// The reason that the last check failed.
    pub error: Option<String>,
}

impl Identity {
    /// Returns the status of every MCP server, by name.
    pub async fn mcp_statuses(&self) -> Result<BTreeMap<String, McpServerStatus>, StoreError> {
        let query = sql("SELECT name, version, checked_at, last_error FROM mcp_servers");
        let read = |row: &Row| {
            let status = McpServerStatus {
                version: row.unsigned("version")?,
                checked_at: row.optional_unsigned("checked_at")?,
                error: row.optional_text("last_error")?,
            };
            Ok((row.text("name")?, status))
        };
        self.read(async { self.database().fetch_all(query).await?.iter().map(read).collect() }).await
    }

    /// Returns the MCP server `name`, if it exists.
    pub async fn mcp_server(&self, name: &str) -> Result<Option<StoredMcpServer>, StoreError> {
        self.read(async {
            // The version is read first, so that a concurrent change causes another read.
            let query = sql("SELECT * FROM mcp_servers WHERE name = $1").bind(name);
            let Some(row) = self.database().fetch_optional(query).await? else { return Ok(None) };
            let id = row.bytes("id")?;
            Ok(Some(StoredMcpServer {
                definition: McpDefinition {
                    id,
                    name: row.text("name")?,
                    settings_version: row.unsigned("settings_version")?,
                    settings: row.text("settings")?,
                    secrets: row.text("secrets")?,
                },
                version: row.unsigned("version")?,
                accepted: row.optional_text("accepted")?,
                latest: row.optional_text("latest")?,
                grants: grants::read(self.database(), id).await?,
                tokens: tokens::read(self.database(), id).await?,
            }))
        })
        .await
    }

    /// Adds an MCP server. `detail` describes it in the audit log.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the name is in use.
    pub async fn create_mcp_server(
        &self,
        new: &McpDefinition,
        actor: &Actor,
        detail: &Value,
    ) -> Result<(), StoreError> {
        self.write(async {
            let insert = sql("INSERT INTO mcp_servers (id, name, version, settings_version, settings, secrets) \
                              VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (name) DO NOTHING");
            let insert = insert.bind(new.id).bind(&*new.name).bind(wall_us()).bind(new.settings_version);
            let mut tx = self.store().begin().await?;
            if tx.run(insert.bind(&*new.settings).bind(&*new.secrets)).await? == 0 {
                let problem = format!("An MCP server named \"{}\" already exists.", new.name);
                return Err(StoreError::Conflict { field: "name", problem });
            }
            record_audit(&mut tx, new, actor, "create", detail).await?;
            commit(tx).await
        })
        .await
    }

    /// Replaces the definition `old` with `new`, and deletes all personal tokens unless `keeps_tokens` is true.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the server has changed since `old` was read.
    pub async fn update_mcp_server(
        &self,
        [old, new]: [&McpDefinition; 2],
        keeps_tokens: bool,
        actor: &Actor,
        detail: &Value,
    ) -> Result<(), StoreError> {
        self.write(async {
            let update = sql("UPDATE mcp_servers SET settings_version = $3, settings = $4, secrets = $5, \
                              checked_at = NULL, last_error = NULL WHERE id = $1 AND settings_version = $2");
            let update = update.bind(old.id).bind(old.settings_version).bind(new.settings_version);
            let mut tx = self.store().begin().await?;
            touch(&mut tx, old.id).await?;
            if tx.run(update.bind(&*new.settings).bind(&*new.secrets)).await? == 0 {
                return Err(concurrent_change(old));
            }
            if !keeps_tokens {
                tx.run(sql("DELETE FROM mcp_tokens WHERE server_id = $1").bind(old.id)).await?;
            }
            record_audit(&mut tx, new, actor, "update", detail).await?;
            commit(tx).await
        })
        .await
    }

    /// Replaces the ciphertext of a server's secrets, unless it has changed since `old` was read.
    pub async fn reencrypt_mcp_server(&self, old: &StoredMcpServer, new: &StoredMcpServer) -> Result<(), StoreError> {
        self.write(async {
            let id = old.definition.id;
            let mut tx = self.store().begin().await?;
            touch(&mut tx, id).await?;
            let update = sql("UPDATE mcp_servers SET secrets = $3 WHERE id = $1 AND secrets = $2").bind(id);
            tx.run(update.bind(&*old.definition.secrets).bind(&*new.definition.secrets)).await?;
            for (old, new) in old.tokens.iter().zip(&new.tokens) {
                let update =
                    sql("UPDATE mcp_tokens SET token = $4 WHERE server_id = $1 AND user_id = $2 AND token = $3");
                tx.run(update.bind(id).bind(old.user).bind(&*old.token).bind(&*new.token)).await?;
            }
            commit(tx).await
        })
        .await
    }

    /// Deletes an MCP server with its grants and personal tokens.
    pub async fn remove_mcp_server(&self, server: &McpDefinition, actor: &Actor) -> Result<(), StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            touch(&mut tx, server.id).await?;
            tx.run(sql("DELETE FROM mcp_grants WHERE server_id = $1").bind(server.id)).await?;
            let tokens = tx.run(sql("DELETE FROM mcp_tokens WHERE server_id = $1").bind(server.id)).await?;
            tx.run(sql("DELETE FROM mcp_servers WHERE id = $1").bind(server.id)).await?;
            record_audit(&mut tx, server, actor, "delete", &json!({ "personal_tokens": tokens })).await?;
            commit(tx).await
        })
        .await
    }

    /// Records the result of a check, which is a catalog or an error, unless the server's settings have changed since.
    /// The first catalog is also accepted. Returns whether the catalog differs from the previous one.
    pub async fn record_mcp_check(
        &self,
        server: &McpDefinition,
        catalog: Option<&str>,
        error: Option<&str>,
    ) -> Result<bool, StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            let status =
                sql("UPDATE mcp_servers SET checked_at = $3, last_error = $4 WHERE id = $1 AND settings_version = $2");
            let is_current = tx.run(status.bind(server.id).bind(server.settings_version).bind(wall_us()).bind(error));
            let is_current = is_current.await? > 0;
            let mut is_changed = false;
            if let Some(catalog) = catalog.filter(|_| is_current) {
                let update = sql("UPDATE mcp_servers SET latest = $2, accepted = coalesce(accepted, $2) \
                                  WHERE id = $1 AND coalesce(latest, '') <> $2");
                is_changed = tx.run(update.bind(server.id).bind(catalog)).await? > 0;
            }
            if is_changed {
                touch(&mut tx, server.id).await?;
            }
            commit(tx).await.map(|()| is_changed)
        })
        .await
    }

    /// Replaces the accepted catalog of `server` with `accepted`.
    ///
    /// # Errors
    /// Returns [`StoreError::Conflict`] if the accepted catalog has changed since `server` was read.
    pub async fn accept_mcp_catalog(
        &self,
        server: &StoredMcpServer,
        accepted: &str,
        actor: &Actor,
        detail: &Value,
    ) -> Result<(), StoreError> {
        self.write(async {
            let definition = &server.definition;
            let mut tx = self.store().begin().await?;
            touch(&mut tx, definition.id).await?;
            let update = sql("UPDATE mcp_servers SET accepted = $3 WHERE id = $1 AND accepted = $2");
            if tx.run(update.bind(definition.id).bind(server.accepted.as_deref()).bind(accepted)).await? == 0 {
                return Err(concurrent_change(definition));
            }
            record_audit(&mut tx, definition, actor, "accept", detail).await?;
            commit(tx).await
        })
        .await
    }
}

fn concurrent_change(server: &McpDefinition) -> StoreError {
    let problem = format!(
        "Your change was not saved, because another request changed MCP server \"{}\" first. Try again.",
        server.name
    );
    StoreError::Conflict { field: "name", problem }
}

async fn record_audit(
    tx: &mut DbTransaction,
    server: &McpDefinition,
    actor: &Actor,
    verb: &str,
    detail: &Value,
) -> Result<(), StoreError> {
    let target = Target { kind: "mcp-server", id: &server.name, name: &server.name };
    audit::record_event(tx, actor, &format!("mcp_server.{verb}"), target, detail).await
}
