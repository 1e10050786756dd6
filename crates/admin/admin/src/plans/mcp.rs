//! Reads, validates and writes the section `mcp_servers`. An entry has no secrets, and writing it keeps the stored
//! secrets and the accepted tool definitions.

use super::entries::{Section, Settings, Step, to_object};
use super::local_api::{LocalApi, ignore_missing};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::mcp::definition::{Definition, check_name};
use crate::routes::mcp::grants::{check_subject, normalize_tools};
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::mcp::servers::McpSecrets;
use admin_api::mcp::{grants, servers};
use admin_api::models::settings_document::McpServerEntry;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The settings that depend on stored secrets.
const CREDENTIAL_FIELDS: [&str; 3] = ["header_names", "oauth", "personal_token"];

/// Adds the current servers to `settings`. Their grants refer to keys, users and teams by ID.
pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    for (name, entry) in admin.settings.mcp.reload().await?.iter() {
        let grants = entry.server.grants.iter();
        let grants = grants.map(|(subject, tools)| (subject.to_string(), tools.iter().cloned().collect())).collect();
        let entry = McpServerEntry { settings: entry.definition.settings.clone(), grants };
        settings.set(Section::McpServers, name, Some(to_object(&entry)));
    }
    Ok(())
}

/// Returns the normal form of a server's entry.
pub(super) fn normalize(admin: &Admin, name: &str, fields: JsonObject) -> Result<JsonObject, AdminError> {
    check_name(name)?;
    let is_secret = |field| {
        AdminError::invalid(field, "is a secret and cannot be applied from a file. Set it with `gateway mcp update`")
    };
    if let Some(field) = ["headers", "client_secret"].into_iter().find(|field| fields.contains_key(*field)) {
        return Err(is_secret(field));
    }
    let McpServerEntry { settings, grants: requested } = parse(fields)?;
    let current = admin.settings.mcp.entries().get(name).map(|entry| entry.definition.clone()).unwrap_or_default();
    let wanted = current.apply(settings, McpSecrets::default(), true)?;
    if wanted.secrets.url.is_some() && wanted.secrets.url != current.secrets.url {
        let problem = "The values in the query of `url` are stored as secrets. Write each value as `***`, and set the \
                       complete URL with `gateway mcp update`.";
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
    Ok(to_object(&McpServerEntry { settings: wanted.settings, grants }))
}

/// Returns a warning for each server whose secrets the `steps` delete or still need.
pub(super) fn secret_notes(steps: &[Step]) -> impl Iterator<Item = String> {
    steps.iter().filter(|step| step.section == Section::McpServers).filter_map(|step| {
        let name = &step.name;
        let definition = |fields: &JsonObject| {
            Some(Definition { settings: serde_json::from_value(fields.clone().into()).ok()?, ..Definition::default() })
        };
        let after = definition(step.after.as_ref()?)?;
        let Some(before) = step.before.as_ref().and_then(definition) else {
            let missing = after.missing_secret()?;
            return Some(format!(
                "MCP server \"{name}\" cannot be used yet, because {missing}. Run `gateway mcp update {name}`."
            ));
        };
        let has_credentials = before.missing_secret().is_some() || step.old("personal_token").is_some();
        let is_changed = has_credentials && before.origin() != after.origin()
            || step.changes("url") && (after.url().contains('?') || after.settings.user_oauth().is_some())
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
pub(super) async fn write(api: &LocalApi, step: &Step) -> Result<(), AdminError> {
    let Some(after) = &step.after else { return api.delete(servers::DELETE.operation, &step.name).await };
    let mut body = after.clone();
    body.remove("grants");
    body.insert("skip_test".to_owned(), true.into());
    let empty = JsonObject::new();
    let [old, new] =
        [step.old("grants"), step.updated("grants")].map(|grants| grants.and_then(Value::as_object).unwrap_or(&empty));
    for subject in old.keys().filter(|subject| !new.contains_key(*subject)) {
        let body = to_object(&json!({ "subject": subject }));
        ignore_missing(api.send(grants::REVOKE.operation, &step.name, body).await)?;
    }
    if step.before.is_none() {
        body.insert("name".to_owned(), step.name.as_str().into());
        api.send(servers::CREATE.operation, "", body).await?;
    } else if step.changed_fields().any(|field| field != "grants") {
        body.insert("replace".to_owned(), true.into());
        api.send(servers::UPDATE.operation, &step.name, body).await?;
    }
    for (subject, tools) in new.iter().filter(|(subject, tools)| old.get(*subject) != Some(tools)) {
        let body = json!({ "subject": subject, "tools": tools, "replace": true });
        api.send(grants::GRANT.operation, &step.name, to_object(&body)).await?;
    }
    Ok(())
}
