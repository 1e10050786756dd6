//! Reads, validates and writes the section `mcp_servers`. An entry has only references to secrets, and writing it
//! keeps the other stored secrets and the accepted tool definitions.

use super::author::{Author, ignore_missing};
use super::entries::{Section, Settings, Step, to_object};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::mcp::definition::{Definition, check_name};
use crate::mcp::references::given_secrets;
use crate::named_secrets::{self, is_reference};
use crate::routes::mcp::grants::{self, check_subject, normalize_tools};
use crate::routes::mcp::servers;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::mcp::grants::{GrantMcpAccessRequest, RevokeMcpAccessRequest};
use admin_api::mcp::servers::{CreateMcpServerRequest, McpSecrets, UpdateMcpServerRequest};
use admin_api::mcp::settings::McpServerSettings;
use admin_api::models::settings_document::McpServerEntry;
use futures_util::FutureExt;
use gateway_config::redact;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The settings that depend on stored secrets.
const CREDENTIAL_FIELDS: [&str; 5] = ["header_names", "headers", "client_secret", "oauth", "personal_token"];

/// Adds the current servers to `settings`. Their grants refer to keys, users and teams by ID.
pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    for (name, entry) in admin.settings.mcp.reload().await?.iter() {
        let grants = entry.server.grants.iter();
        let grants = grants.map(|(subject, tools)| (subject.to_string(), tools.iter().cloned().collect())).collect();
        let entry = to_entry(&entry.definition, grants);
        settings.set(Section::McpServers, name, Some(to_object(&entry)));
    }
    Ok(())
}

fn to_entry(definition: &Definition, grants: BTreeMap<String, Vec<String>>) -> McpServerEntry {
    let mut settings = definition.settings.clone();
    settings.url = definition.secrets.url_reference.clone().or(settings.url);
    McpServerEntry { settings, secrets: definition.secrets.references.clone(), grants }
}

/// Fails unless every secret is a reference that this node can resolve.
fn check_references(admin: &Admin, settings: &McpServerSettings, secrets: &McpSecrets) -> Result<(), AdminError> {
    let given = given_secrets(settings.url.as_ref(), secrets);
    given.iter().try_for_each(|(field, text)| named_secrets::find(&admin.app, field, text).map(drop))
}

/// Returns the normal form of a server's entry.
pub(super) fn normalize(admin: &Admin, name: &str, fields: JsonObject) -> Result<JsonObject, AdminError> {
    check_name(name)?;
    let McpServerEntry { settings, secrets, grants: requested } = parse(fields)?;
    check_references(admin, &settings, &secrets)?;
    let has_query_values = settings.url.as_ref().is_some_and(|url| !is_reference(url) && redact::url(url) != *url);
    let current = admin.settings.mcp.entries().get(name).map(|entry| entry.definition.clone()).unwrap_or_default();
    let wanted = current.preview(settings, secrets)?;
    // Accepting the stored URL would confirm a guess of its secret.
    if has_query_values {
        let problem = "The values in the query of `url` are secrets. Write the URL as `secret:NAME` for an entry of \
                       `[secrets]`, or write each value as `***` to keep the stored URL.";
        return Err(AdminError::invalid("url", problem));
    }
    if wanted.settings.oauth.value().is_some_and(|client| client.token_url.is_none()) {
        return Err(AdminError::invalid("token_url", "is required in a file"));
    }
    if wanted.settings.user_oauth().is_some_and(|client| client.client_id.is_some() && client.issuer.is_none()) {
        return Err(AdminError::invalid("issuer", "is required in a file"));
    }
    let mut grants = BTreeMap::new();
    for (subject, tools) in requested {
        check_subject(&subject)?;
        if tools.is_empty() {
            return Err(AdminError::invalid(
                "grants",
                "Each grant must list its tools, or \"*\" for the whole server.",
            ));
        }
        grants.insert(subject, normalize_tools(tools)?.into_iter().collect());
    }
    let entry = to_entry(&wanted, grants);
    // The references that the entry keeps are read again too.
    check_references(admin, &entry.settings, &entry.secrets)?;
    Ok(to_object(&entry))
}

/// Returns a warning for each server whose secrets the `steps` delete or still need.
pub(super) fn secret_notes(steps: &[Step]) -> impl Iterator<Item = String> {
    steps.iter().filter(|step| step.section == Section::McpServers).filter_map(|step| {
        let name = &step.name;
        let entry = |fields: &JsonObject| serde_json::from_value::<McpServerEntry>(fields.clone().into()).ok();
        let definition = |entry: McpServerEntry| Definition { settings: entry.settings, ..Definition::default() };
        let after = entry(step.after.as_ref()?)?;
        let Some(before) = step.before.as_ref().and_then(entry).map(definition) else {
            let missing = Definition::default().preview(after.settings, after.secrets).ok()?.missing_secret()?;
            return Some(format!(
                "MCP server \"{name}\" cannot be used yet, because {missing}. Run `gateway mcp update {name}`."
            ));
        };
        let after = definition(after);
        let has_secret_url = after.url().contains('?') || is_reference(after.url());
        let has_credentials = before.missing_secret().is_some() || step.old("personal_token").is_some();
        let is_changed = has_credentials && before.origin() != after.origin()
            || step.changes("url") && (has_secret_url || after.settings.user_oauth().is_some())
            || CREDENTIAL_FIELDS.iter().any(|field| step.changes(field));
        is_changed.then(|| {
            format!(
                "The address or credentials of MCP server \"{name}\" change. Secrets and personal tokens that no \
                 longer apply are deleted, and a rollback does not restore them. Run `gateway mcp test {name}` \
                 afterward."
            )
        })
    })
}

/// Creates, updates or deletes a server, and changes its grants.
pub(super) async fn write(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let name = &step.name;
    let Some(after) = &step.after else { return ignore_missing(servers::remove(admin, principal, name).await) };
    let McpServerEntry { settings, secrets, grants: new } = parse(after.clone())?;
    let old = step.old("grants").and_then(Value::as_object).cloned().unwrap_or_default();
    for subject in old.keys().filter(|subject| !new.contains_key(*subject)) {
        let request = RevokeMcpAccessRequest { subject: subject.clone(), tools: Vec::new() };
        ignore_missing(grants::revoke(admin, principal, name, request).boxed().await)?;
    }
    if step.before.is_none() {
        let request = CreateMcpServerRequest { name: name.clone(), settings, secrets, skip_test: true };
        servers::create_server(admin, principal, request).boxed().await?;
    } else if step.changed_fields().any(|field| field != "grants") {
        let request = UpdateMcpServerRequest { settings, secrets, replace: true, skip_test: true };
        servers::update(admin, principal, name, request).boxed().await?;
    }
    for (subject, tools) in new {
        if old.get(&subject) != Some(&json!(tools)) {
            let request = GrantMcpAccessRequest { subject, tools, replace: true };
            grants::grant(admin, principal, name, request).boxed().await?;
        }
    }
    Ok(())
}
