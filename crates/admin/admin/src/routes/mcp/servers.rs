//! Creates, updates, tests and deletes MCP servers, and accepts their tool definitions.

use super::{find, view};
use crate::auth::principal::AdminPrincipal;
use crate::changes::authorize;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::mcp::catalog::{Catalog, ToolStatus};
use crate::mcp::checks::{self, CHECK_TIMEOUT};
use crate::mcp::definition::{Definition, check_name, invalid_connection};
use crate::mcp::entry::ServerEntry;
use crate::mcp::secrets::ServerCipher;
use crate::state::Admin;
use admin_api::Patch;
use admin_api::mcp::servers::{
    self, AcceptMcpChangesRequest, CreateMcpServerRequest, McpServerDeletion, McpServerDetails, McpServerList,
    UpdateMcpServerRequest,
};
use admin_api::mcp::settings::McpServerSettings;
use axum::extract::State;
use base::clock::wall_us;
use base::format::plural;
use http::StatusCode;
use mcp_client::{Cause, Context, Failure, Server};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::mcp::McpDefinition;

const SERVERS_MAX: usize = 1_000;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<McpServerList> {
    Ok(Reply::ok(&McpServerList { servers: view::summaries(&admin).await? }))
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<McpServerDetails> {
    Ok(Reply::ok(&view::details(&admin, &name, Vec::new()).await?))
}

pub(crate) async fn create(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<CreateMcpServerRequest>,
) -> Outcome<McpServerDetails> {
    Ok(Reply::with_status(StatusCode::CREATED, &create_server(&admin, &principal, input.body().await?).await?))
}

pub(crate) async fn create_server(
    admin: &Admin,
    principal: &AdminPrincipal,
    request: CreateMcpServerRequest,
) -> Result<McpServerDetails, AdminError> {
    authorize(principal, &servers::CREATE.operation)?;
    let CreateMcpServerRequest { name, settings, secrets, skip_test } = request;
    check_name(&name)?;
    let mut definition = Definition::default().resolve(&admin.app, settings, secrets, true).await?;
    admin.capacity.require_ledger_state()?;
    let entries = admin.settings.mcp.reload().await?;
    if entries.contains_key(&name) {
        return Err(conflict("name", format!("An MCP server named \"{name}\" already exists.")));
    }
    if entries.len() >= SERVERS_MAX {
        return Err(conflict("name", "The cluster has 1,000 MCP servers, which is the maximum. Delete one first."));
    }
    let catalog = test_connection(admin, &name, &mut definition, skip_test).await?;
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|_| AdminError::Internal)?;
    let stored = encode(admin, &McpDefinition { id, name: name.clone(), ..McpDefinition::default() }, &definition);
    admin.identity.create_mcp_server(&stored, &principal.actor, &json!(definition.settings)).await?;
    let notes = publish(admin, &stored, catalog).await?;
    view::details(admin, &name, notes).await
}

pub(crate) async fn update(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: UpdateMcpServerRequest,
) -> Result<McpServerDetails, AdminError> {
    authorize(principal, &servers::UPDATE.operation)?;
    let UpdateMcpServerRequest { settings, secrets, replace, skip_test } = request;
    let entry = find(admin, name).await?;
    let current = &entry.definition;
    // The response must not depend on whether a guessed secret equals the stored one.
    let has_secrets = secrets != Default::default() || settings.url.as_ref().is_some_and(|url| url != current.url());
    let require_root =
        || principal.require_root("Only a root_admin can change an MCP server's URL, networks or credentials.");
    // Any other caller could send a named secret to their own host.
    if has_secrets {
        require_root()?;
    }
    let mut definition = current.resolve(&admin.app, settings, secrets, replace).await?;
    let is_reconnected = has_secrets || !definition.has_same_connection(current);
    let mut catalog = None;
    if is_reconnected {
        require_root()?;
        catalog = test_connection(admin, name, &mut definition, skip_test).await?;
    }
    let notes = save(admin, principal, &entry, &definition, is_reconnected, catalog).await?;
    view::details(admin, name, notes).await
}

/// Stores the current values of a server's named secrets, if they differ from the stored values.
pub(crate) async fn rotate_secrets(
    admin: &Admin,
    principal: &AdminPrincipal,
    entry: &ServerEntry,
) -> Result<(), AdminError> {
    let current = &entry.definition.secrets;
    if current.url_reference.is_some() || current.references != Default::default() {
        let settings = McpServerSettings { url: current.url_reference.clone(), ..McpServerSettings::default() };
        let definition = entry.definition.resolve(&admin.app, settings, current.references.clone(), false).await?;
        if definition.secrets != *current {
            save(admin, principal, entry, &definition, true, None).await?;
        }
    }
    Ok(())
}

/// Replaces the definition of `entry` unless the server has changed since, and returns the notes for the caller.
async fn save(
    admin: &Admin,
    principal: &AdminPrincipal,
    entry: &ServerEntry,
    definition: &Definition,
    is_reconnected: bool,
    catalog: Option<Catalog>,
) -> Result<Vec<String>, AdminError> {
    let current = &entry.definition;
    let old = &entry.stored.definition;
    let mut stored = encode(admin, old, definition);
    if !is_reconnected {
        // This node may be unable to decrypt the secrets.
        stored.secrets.clone_from(&old.secrets);
    }
    let keeps_tokens = definition.keeps_tokens(current);
    let mut detail = json!(definition.settings);
    detail["before"] = json!(current.settings);
    detail["secrets_changed"] = (definition.secrets != current.secrets).into();
    admin.identity.update_mcp_server([old, &stored], keeps_tokens, &principal.actor, &detail).await?;
    let mut notes = publish(admin, &stored, catalog).await?;
    if !keeps_tokens && !entry.stored.tokens.is_empty() {
        notes.push(format!("Deleted {}.", plural(entry.stored.tokens.len() as u64, "personal token")));
    }
    Ok(notes)
}

pub(crate) async fn remove(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
) -> Result<McpServerDeletion, AdminError> {
    authorize(principal, &servers::DELETE.operation)?;
    // A server that this release cannot parse can be deleted too.
    let stored = admin.identity.mcp_server(name).await?.ok_or_else(|| AdminError::not_found(super::NOUN, name))?;
    admin.identity.remove_mcp_server(&stored.definition, &principal.actor).await?;
    let notes = admin.settings.mcp.announce().await;
    admin.app.admission.remove_tool_pool(name).await;
    Ok(McpServerDeletion { name: name.to_owned(), removed: true, notes })
}

pub(crate) async fn test(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<McpServerDetails> {
    let notes = checks::check(&admin.settings.mcp, &*find(&admin, &name).await?).await?;
    Ok(Reply::ok(&view::details(&admin, &name, notes).await?))
}

pub(crate) async fn accept(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<AcceptMcpChangesRequest>,
) -> Outcome<McpServerDetails> {
    let AcceptMcpChangesRequest { digest, tools } = input.body().await?;
    let entry = find(&admin, &name).await?;
    let Some(comparison) = entry.comparison.as_ref().filter(|comparison| comparison.digest == digest) else {
        let problem = format!(
            "Nothing was accepted, because the definitions of MCP server \"{name}\" differ from the ones that you \
             reviewed. Review them again."
        );
        return Err(conflict("digest", problem));
    };
    let mut accepted = BTreeMap::new();
    for tool in if tools.is_empty() { comparison.statuses.keys().collect() } else { Vec::from_iter(&tools) } {
        let Some(status) = comparison.statuses.get(tool) else {
            let problem = format!("Tool \"{tool}\" was not found. Run `gateway mcp show {name}` to see all tools.");
            return Err(AdminError::invalid("tools", problem));
        };
        accepted.extend((*status != ToolStatus::Accepted).then(|| (tool, status.as_str())));
    }
    let instructions = tools.is_empty() && comparison.has_pending_instructions();
    let mut notes = vec!["There were no changes to accept.".to_owned()];
    if instructions || !accepted.is_empty() {
        let detail = json!({ "digest": digest, "tools": accepted, "instructions": instructions });
        let catalog = comparison.accept(&tools).to_json();
        admin.identity.accept_mcp_catalog(&entry.stored, &catalog, &principal.actor, &detail).await?;
        notes = admin.settings.mcp.announce().await;
    }
    Ok(Reply::ok(&view::details(&admin, &name, notes).await?))
}

fn conflict(field: &str, problem: impl Into<String>) -> AdminError {
    AdminError::Conflict { field: field.to_owned(), problem: problem.into() }
}

/// Returns the stored form of `definition`, as the successor of `previous`.
fn encode(admin: &Admin, previous: &McpDefinition, definition: &Definition) -> McpDefinition {
    let cipher = ServerCipher::new(admin.settings.mcp.key(), previous.id, &definition.origin());
    McpDefinition {
        id: previous.id,
        name: previous.name.clone(),
        // The version follows the clock, so that it also increases after the database is restored.
        settings_version: (previous.settings_version + 1).max(wall_us() / 1_000_000),
        settings: json!(definition.settings).to_string(),
        secrets: cipher.encrypt_secrets(&definition.secrets),
    }
}

/// Puts a stored change into effect on all nodes, with the `catalog` that its test returned.
async fn publish(admin: &Admin, stored: &McpDefinition, catalog: Option<Catalog>) -> Result<Vec<String>, AdminError> {
    if let Some(catalog) = catalog {
        let entry = find(admin, &stored.name).await?;
        if entry.server.id == stored.id && entry.server.settings_version == stored.settings_version {
            checks::record(&admin.settings.mcp, &entry, Ok(catalog)).await?;
        }
    }
    Ok(admin.settings.mcp.announce().await)
}

/// Completes a definition with the token URL and scopes from the server's metadata, and returns the server's catalog
/// unless `skip_test` is true. Both are stored, so that the server cannot redirect the client secret or widen its
/// tokens later.
async fn test_connection(
    admin: &Admin,
    name: &str,
    definition: &mut Definition,
    skip_test: bool,
) -> Result<Option<Catalog>, AdminError> {
    let failed = |cause: String| {
        let problem = format!(
            "MCP server \"{name}\" was not saved, because its test failed: {cause}. Correct the settings, or save the \
             server without a test (--skip-test)."
        );
        AdminError::invalid("url", problem)
    };
    let connect = |definition: &Definition| {
        Server::new(definition.client_settings(name)).map(Arc::new).map_err(|error| invalid_connection(&error))
    };
    let timeout = definition.timeout().min(CHECK_TIMEOUT);
    let mut has_advertised_scopes = false;
    if definition.settings.oauth.value().is_some_and(|client| client.token_url.is_none()) {
        let found = admin.app.client.mcp.discover(&connect(definition)?, timeout).await;
        let found = found.map_err(|failure| {
            let cause = checks::describe(&failure, false);
            let is_blocked = matches!(failure.cause(), Cause::AddressNotAllowed { .. });
            let advice = if is_blocked { "" } else { " Set --token-url." };
            let problem = format!("The token endpoint of MCP server \"{name}\" was not found: {cause}.{advice}");
            AdminError::invalid("token_url", problem)
        })?;
        if let Patch::Set(client) = &mut definition.settings.oauth {
            client.token_url = Some(found.token_url);
            if client.scopes.is_empty() {
                has_advertised_scopes = !found.scopes.is_empty();
                client.scopes = found.scopes;
            }
        }
    }
    if let Some(client) = definition.settings.user_oauth()
        && (!skip_test || client.client_id.is_some() && client.issuer.is_none())
    {
        let found = admin.app.client.mcp.discover(&connect(definition)?, timeout).await;
        let issuer = found.map_err(|failure| failed(checks::describe(&failure, false)))?.issuer;
        if let Some(client) = definition.user_oauth_mut().filter(|client| client.client_id.is_some()) {
            client.issuer.get_or_insert(issuer);
        }
    }
    if skip_test || definition.is_checked_as_user() {
        return Ok(None);
    }
    if let Some(missing) = definition.missing_secret() {
        return Err(failed(missing));
    }
    let context = Context::gateway(timeout);
    let mut catalog = checks::fetch(&admin.app, &connect(definition)?, &context).await;
    // A server can advertise more scopes than this client may request.
    if has_advertised_scopes
        && catalog.as_ref().is_err_and(|failure| matches!(failure.cause(), Cause::Token(_)))
        && let Patch::Set(client) = &mut definition.settings.oauth
    {
        client.scopes.clear();
        catalog = checks::fetch(&admin.app, &connect(definition)?, &context).await.or(catalog);
    }
    catalog.map(Some).map_err(|failure| failed(describe_failure(definition, &failure)))
}

fn describe_failure(definition: &Definition, failure: &Failure) -> String {
    let settings = &definition.settings;
    let hint = match failure.cause() {
        Cause::Unauthorized { .. } if settings.oauth.value().is_some() => {
            ". The access token may lack a scope (--scopes)"
        }
        Cause::Unauthorized { .. } if settings.header_names.is_none() => {
            ". If users sign in with OAuth, use --user-oauth"
        }
        _ => "",
    };
    checks::describe(failure, settings.personal_token.value().is_some()) + hint
}
