//! Converts MCP servers to their admin API representation.

use super::find;
use crate::error::AdminError;
use crate::mcp::catalog::{Comparison, ToolStatus, to_tree};
use crate::mcp::entry::ServerEntry;
use crate::state::Admin;
use admin_api::mcp::grants::{McpGrant, WHOLE_SERVER};
use admin_api::mcp::servers::{McpServer, McpServerDetails, McpTool};
use std::collections::BTreeSet;
use store::format::{self, rfc3339};
use store::mcp::McpServerStatus;
use store::mcp_subject::McpSubject;

/// The maximum number of notes about unknown tool names or invalid definitions.
const NOTES_MAX: usize = 10;

/// Returns all servers with their status.
pub(super) async fn summaries(admin: &Admin) -> Result<Vec<McpServer>, AdminError> {
    let entries = admin.settings.mcp.reload().await?;
    let mut statuses = admin.identity.mcp_statuses().await?;
    Ok(entries.iter().map(|(name, entry)| summary(entry, statuses.remove(name).unwrap_or_default())).collect())
}

fn summary(entry: &ServerEntry, McpServerStatus { checked_at, error, .. }: McpServerStatus) -> McpServer {
    // No check runs without a connection, so the last result is out of date.
    let checked_at = checked_at.filter(|_| !needs_first_user(entry));
    let error = error.filter(|_| !needs_first_user(entry));
    let status = match (&entry.secret_error, &error, checked_at) {
        _ if entry.definition.is_disabled() => "disabled",
        (Some(_), ..) => "needs_secret",
        (None, Some(_), _) => "failing",
        (None, None, None) => "unchecked",
        (None, None, Some(_)) => "ok",
    };
    let comparison = entry.comparison.as_ref();
    McpServer {
        name: entry.name().to_owned(),
        settings: entry.definition.settings.clone(),
        status: status.to_owned(),
        error: entry.secret_error.clone().or(error),
        checked_at: checked_at.map(rfc3339),
        protocol_version: comparison.map(|known| known.latest.description.revision.as_str().to_owned()),
        tool_count: entry.server.tools.len() as u64,
        pending_count: comparison.map_or(0, Comparison::pending_count) as u64,
        grant_count: entry.server.grants.iter().count() as u64,
        token_count: entry.stored.tokens.len() as u64,
    }
}

fn needs_first_user(entry: &ServerEntry) -> bool {
    entry.definition.is_checked_as_user() && entry.stored.tokens.is_empty()
}

/// Returns the server `name` with its tools and grants. `notes` come before the notes about the server's state.
pub(super) async fn details(admin: &Admin, name: &str, mut notes: Vec<String>) -> Result<McpServerDetails, AdminError> {
    let entry = find(admin, name).await?;
    let status = admin.identity.mcp_statuses().await?.remove(name).unwrap_or_default();
    let comparison = entry.comparison.as_ref();
    notes.extend(comparison.into_iter().flat_map(|comparison| tool_notes(&entry, comparison)));
    if needs_first_user(&entry) {
        notes.push(
            "The gateway cannot list this server's tools until a user connects. Grant your user access, and connect \
             on the server's page in the console."
                .to_owned(),
        );
    }
    Ok(McpServerDetails {
        server: summary(&entry, status),
        tools: comparison.map(|comparison| tools(name, comparison)).unwrap_or_default(),
        instruction_changes: comparison.map(Comparison::instruction_changes).unwrap_or_default(),
        digest: comparison.map(|comparison| comparison.digest.clone()).unwrap_or_default(),
        grants: grants(admin, &entry).await?,
        notes,
    })
}

fn tools(server: &str, comparison: &Comparison) -> Vec<McpTool> {
    let tool = |(name, status): (&String, &ToolStatus)| McpTool {
        name: name.clone(),
        qualified_name: mcp_protocol::aggregate_name(server, name),
        status: status.as_str().to_owned(),
        definition: comparison.latest.tools.get(name).or(comparison.accepted.tools.get(name)).map(to_tree).into(),
        changes: comparison.tool_changes(name),
    };
    comparison.statuses.iter().map(tool).collect()
}

async fn grants(admin: &Admin, entry: &ServerEntry) -> Result<Vec<McpGrant>, AdminError> {
    let scopes: Vec<_> = entry.server.grants.iter().filter_map(|(subject, _)| subject.scope()).collect();
    let names = admin.identity.try_names(&scopes).await?;
    let label = |subject: &McpSubject| {
        let scope = subject.scope()?;
        Some(format!("{}:{}", format::kind(scope.kind), names.get(&scope)?))
    };
    let grant = |(subject, tools): (&McpSubject, &BTreeSet<String>)| McpGrant {
        subject: label(subject).unwrap_or_else(|| subject.to_string()),
        tools: tools.iter().cloned().collect(),
    };
    let mut grants: Vec<McpGrant> = entry.server.grants.iter().map(grant).collect();
    grants.sort_by(|a, b| a.subject.cmp(&b.subject));
    Ok(grants)
}

/// Returns notes about invalid definitions, and about grants and limits for tools that the server does not have.
fn tool_notes(entry: &ServerEntry, comparison: &Comparison) -> Vec<String> {
    let known = &comparison.latest.tools;
    let granted = entry.stored.grants.iter().map(|(_, tool)| tool).filter(|tool| *tool != WHOLE_SERVER);
    let unknown: BTreeSet<_> =
        granted.chain(entry.server.tool_limits.keys()).filter(|tool| !known.contains_key(*tool)).collect();
    let unknown = unknown.into_iter().take(NOTES_MAX).map(|tool| {
        let near = gateway_config::nearest(tool, known.keys().map(String::as_str));
        let near = near.map(|near| format!(" Did you mean \"{near}\"?")).unwrap_or_default();
        format!("A grant or limit refers to tool \"{tool}\", which the server does not have.{near}")
    });
    let invalid = comparison.latest.invalid.iter().take(NOTES_MAX);
    unknown.chain(invalid.map(|invalid| format!("A tool is hidden, because {invalid}."))).collect()
}
