//! Grants and revokes access to the tools of an MCP server.

use super::{find, view};
use crate::auth::principal::AdminPrincipal;
use crate::changes::authorize;
use crate::dependents;
use crate::error::AdminError;
use crate::mcp::definition::check_tool_name;
use crate::mcp::entry::ServerEntry;
use crate::state::Admin;
use crate::tenants::find_tenant;
use admin_api::mcp::grants::{self, GrantMcpAccessRequest, RevokeMcpAccessRequest, WHOLE_SERVER};
use admin_api::mcp::servers::McpServerDetails;
use ledger::model::{KeyId, ScopeKind};
use std::collections::BTreeSet;
use store::format;
use store::identity::KeyRef;
use store::mcp::GrantChange;
use store::mcp_subject::McpSubject;

/// The kinds of subject, with which the name of a subject starts.
const KINDS: [&str; 4] = ["key", "user", "team", "profile"];

pub(crate) async fn grant(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: GrantMcpAccessRequest,
) -> Result<McpServerDetails, AdminError> {
    authorize(principal, &grants::GRANT.operation)?;
    let GrantMcpAccessRequest { subject, tools, replace } = request;
    let requested = normalize_tools(tools)?;
    let entry = find(admin, name).await?;
    let (subject, label) = find_subject(admin, &subject).await?;
    check_recipient(admin, &subject).await?;
    let before = entry.server.grants.tools(&subject).cloned().unwrap_or_default();
    let after = normalize_tools(requested.iter().chain(before.iter().filter(|_| !replace)).cloned().collect())?;
    let change = GrantChange { subject: &subject, label: &label, verb: "grant", before: &before, after: &after };
    let mut notes = apply(admin, principal, &entry, change).await?;
    if after.contains(WHOLE_SERVER) && !requested.contains(WHOLE_SERVER) {
        notes.push(format!(
            "{label} already has access to the whole server. To limit it to these tools, use --replace."
        ));
    }
    view::details(admin, name, notes).await
}

pub(crate) async fn revoke(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: RevokeMcpAccessRequest,
) -> Result<McpServerDetails, AdminError> {
    authorize(principal, &grants::REVOKE.operation)?;
    let RevokeMcpAccessRequest { subject, tools } = request;
    let revoked = normalize_tools(tools)?;
    let entry = find(admin, name).await?;
    let (subject, label) = find_subject(admin, &subject).await?;
    let not_found = |what: &str| {
        AdminError::NotFoundWithMessage(format!(
            "{label} has no grant for {what}MCP server \"{name}\". Run `gateway mcp show {name}` to see all grants."
        ))
    };
    let before = entry.server.grants.tools(&subject).ok_or_else(|| not_found(""))?;
    let after = if revoked.contains(WHOLE_SERVER) {
        BTreeSet::new()
    } else if before.contains(WHOLE_SERVER) {
        let problem = format!(
            "{label} has access to the whole server, so single tools cannot be revoked. Grant the tools to keep with \
             `gateway mcp grant {name} {label} --replace --tool TOOL`."
        );
        return Err(AdminError::Conflict { field: "tools".to_owned(), problem });
    } else if let Some(tool) = revoked.difference(before).next() {
        return Err(not_found(&format!("tool \"{tool}\" of ")));
    } else {
        before - &revoked
    };
    let change = GrantChange { subject: &subject, label: &label, verb: "revoke", before, after: &after };
    let notes = apply(admin, principal, &entry, change).await?;
    view::details(admin, name, notes).await
}

async fn apply(
    admin: &Admin,
    principal: &AdminPrincipal,
    entry: &ServerEntry,
    change: GrantChange<'_>,
) -> Result<Vec<String>, AdminError> {
    admin.identity.change_mcp_grant(&entry.stored.definition, change, &principal.actor).await?;
    Ok(admin.settings.mcp.announce().await)
}

/// Returns the normal form of a grant's tools. No tools means the whole server, which includes every tool.
pub(crate) fn normalize_tools(tools: Vec<String>) -> Result<BTreeSet<String>, AdminError> {
    tools.iter().try_for_each(|tool| check_tool_name("tools", tool))?;
    let is_whole_server = tools.is_empty() || tools.iter().any(|tool| tool == WHOLE_SERVER);
    Ok(if is_whole_server { [WHOLE_SERVER.to_owned()].into() } else { tools.into_iter().collect() })
}

/// Validates the form of a subject.
pub(crate) fn check_subject(subject: &str) -> Result<(), AdminError> {
    if subject.split_once(':').is_some_and(|(kind, name)| KINDS.contains(&kind) && !name.is_empty()) {
        return Ok(());
    }
    Err(AdminError::invalid("subject", "must be `key:NAME`, `user:NAME`, `team:NAME` or `profile:NAME`"))
}

/// Returns the subject that `text` refers to, and its name with its type, e.g. `team:search`.
async fn find_subject(admin: &Admin, text: &str) -> Result<(McpSubject, String), AdminError> {
    check_subject(text)?;
    if let Some(profile) = text.strip_prefix("profile:") {
        return Ok((McpSubject::Profile(profile.to_owned()), text.to_owned()));
    }
    let tenant = find_tenant(admin, text, None).await?;
    let subject = McpSubject::Tenant(tenant.scope);
    Ok((subject, format!("{}:{}", format::kind(tenant.scope.kind), tenant.name)))
}

/// Rejects deleted subjects, and those that the gateway creates and deletes automatically.
async fn check_recipient(admin: &Admin, subject: &McpSubject) -> Result<(), AdminError> {
    let Some(scope) = subject.scope() else { return Ok(()) };
    dependents::reject_deleted(admin, "subject", scope).await?;
    let problem = match scope.kind {
        ScopeKind::Key if admin.identity.key(&KeyRef::Id(KeyId(scope.id))).await?.is_sign_in() => {
            "This key represents SSO sessions or tokens. Grant access to `user:NAME` instead."
        }
        ScopeKind::User if scope.is_end_user() => {
            "This user is an end user of an API key. Grant access to the key or to the user's profile instead."
        }
        _ => return Ok(()),
    };
    Err(AdminError::invalid("subject", problem))
}
