//! Stores who can use the tools of an MCP server. A grant refers to a key, user or team by ID, so it follows a rename
//! and never passes to a new object with the same name.

use super::{McpDefinition, record_audit};
use crate::audit::Actor;
use crate::db::Database;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::format;
use crate::identity::Identity;
use crate::identity::store::{commit, profiles};
use crate::mcp_cleanup::{remove_grants, touch};
use crate::mcp_subject::McpSubject;
use ledger::model::Scope;
use serde_json::json;
use std::collections::BTreeSet;

/// A change to one subject's access to a server.
#[derive(Clone, Copy, Debug)]
pub struct GrantChange<'a> {
    /// The holder of the grant.
    pub subject: &'a McpSubject,
    /// The subject as the audit log shows it, e.g. `team:search`.
    pub label: &'a str,
    /// `grant` or `revoke`, for the audit log.
    pub verb: &'static str,
    /// The tools that the subject had when the change was computed.
    pub before: &'a BTreeSet<String>,
    /// The tools that the subject gets.
    pub after: &'a BTreeSet<String>,
}

impl Identity {
    /// Applies a change to a grant. Only the difference is written, so concurrent changes to other tools are kept.
    pub async fn change_mcp_grant(
        &self,
        server: &McpDefinition,
        change: GrantChange<'_>,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        let GrantChange { subject, label, verb, before, after } = change;
        self.write(async {
            let mut tx = self.store().begin().await?;
            let text = subject.to_string();
            if let McpSubject::Profile(name) = subject
                && !after.is_empty()
            {
                profiles::lock(&mut tx, name).await?;
                // A key's record contains its profile only if the profile has a grant.
                let granted = sql("SELECT tool FROM mcp_grants WHERE subject = $1 LIMIT 1").bind(&*text);
                if tx.fetch_optional(granted).await?.is_none() {
                    profiles::reload_holders(&mut tx, name, actor).await?;
                }
            }
            touch(&mut tx, server.id).await?;
            let delete = "DELETE FROM mcp_grants WHERE server_id = $1 AND subject = $2 AND tool = $3";
            let insert = "INSERT INTO mcp_grants (server_id, subject, tool) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
            for (statement, tools) in [(delete, before - after), (insert, after - before)] {
                for tool in tools {
                    tx.run(sql(statement).bind(server.id).bind(&*text).bind(&*tool)).await?;
                }
            }
            let detail = json!({ "subject": label, "tools": after, "before": { "tools": before } });
            record_audit(&mut tx, server, actor, verb, &detail).await?;
            commit(tx).await
        })
        .await
    }

    /// Deletes all grants of a key, user or team that has been deleted.
    pub async fn remove_mcp_grants(&self, scope: Scope) -> Result<(), StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            remove_grants(&mut tx, &format::scope(scope)).await?;
            commit(tx).await
        })
        .await
    }
}

pub(super) async fn read(database: &Database, server: [u8; 16]) -> Result<Vec<(McpSubject, String)>, StoreError> {
    let query = sql("SELECT subject, tool FROM mcp_grants WHERE server_id = $1 ORDER BY subject, tool").bind(server);
    let read = |row: &Row| {
        let subject = McpSubject::parse(&row.text("subject")?);
        Ok((subject.ok_or_else(|| StoreError::Corrupt("mcp_grants".to_owned()))?, row.text("tool")?))
    };
    database.fetch_all(query).await?.iter().map(read).collect()
}
