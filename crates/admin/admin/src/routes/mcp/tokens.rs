//! `/api/v1/me/mcp-servers`: users list their MCP servers, and store or delete their personal tokens.

use super::find;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::mcp::checks::{self, CHECK_TIMEOUT};
use crate::mcp::definition::secret;
use crate::mcp::entry::ServerEntry;
use crate::state::Admin;
use admin_api::mcp::tokens::{OwnMcpServer, OwnMcpServerList, SetMcpTokenRequest};
use axum::extract::State;
use engine::mcp::servers::CredentialError;
use ledger::model::UserId;
use mcp_client::Context;
use std::sync::Arc;
use store::format::rfc3339;
use store::identity::Caller;
use store::mcp::McpTokenId;

pub(crate) async fn list(State(admin): State<Admin>, principal: AdminPrincipal, _: Input) -> Outcome<OwnMcpServerList> {
    let caller = principal.caller.as_ref().filter(|caller| !caller.scopes.is_program());
    let Some(caller) = caller else { return Ok(Reply::ok(&OwnMcpServerList::default())) };
    let entries = admin.settings.mcp.entries();
    let visible = entries.values().filter(|entry| is_visible(entry, caller));
    Ok(Reply::ok(&OwnMcpServerList { servers: visible.map(|entry| view(entry, caller, Vec::new())).collect() }))
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<SetMcpTokenRequest>,
) -> Outcome<OwnMcpServer> {
    let SetMcpTokenRequest { token } = input.body().await?;
    let (caller, user, entry) = find_own(&admin, &principal, &name).await?;
    let Some(settings) = entry.definition.settings.personal_token.value() else {
        return Err(AdminError::invalid("token", format!("MCP server \"{name}\" does not use personal tokens.")));
    };
    if settings.oauth.is_some() {
        let address = admin.app.public_url.for_request(&input.head.headers, &input.head.uri);
        let problem =
            format!("MCP server \"{name}\" uses OAuth. Connect at {address}{} instead.", entry.server.token_page());
        return Err(AdminError::invalid("token", problem));
    }
    let token = secret("token", &token)?;
    let scheme = format!("{} ", settings.scheme.as_deref().unwrap_or_default());
    let token = token.strip_prefix(&scheme).unwrap_or(&token).trim_start();
    let stored = entry.cipher(admin.settings.mcp.key()).encrypt_token(user, token);
    admin.identity.set_mcp_token(&entry.stored.definition, user, Some(&stored), &principal.actor).await?;
    let (mut notes, warning) = tokio::join!(admin.settings.mcp.announce(), test_token(&admin, &entry, user, token));
    notes.extend(warning);
    Ok(Reply::ok(&view(&*find(&admin, &name).await?, &caller, notes)))
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<OwnMcpServer> {
    let (caller, user, entry) = find_own(&admin, &principal, &name).await?;
    let stored_at = entry.token_stored_at(user).unwrap_or(0);
    let latest = admin.identity.mcp_token(McpTokenId { server: entry.server.id, user, stored_at }).await?;
    if !admin.identity.set_mcp_token(&entry.stored.definition, user, None, &principal.actor).await? {
        let problem = format!("You have not stored a personal token for MCP server \"{name}\".");
        return Err(AdminError::NotFoundWithMessage(problem));
    }
    let (mut notes, warning) =
        tokio::join!(admin.settings.mcp.announce(), revoke_connection(&admin, &entry, user, latest));
    notes.extend(warning);
    Ok(Reply::ok(&view(&*find(&admin, &name).await?, &caller, notes)))
}

/// Revokes a deleted OAuth connection at its authorization server, and returns a warning if that fails.
async fn revoke_connection(admin: &Admin, entry: &ServerEntry, user: UserId, stored: Option<String>) -> Option<String> {
    let server = entry.client.as_ref().filter(|_| entry.server.uses_oauth())?;
    let tokens = entry.cipher(admin.settings.mcp.key()).decrypt_connection(user, &stored?)?;
    let secret = entry.definition.secrets.client_secret.as_deref();
    let cause = admin.app.client.mcp.revoke_tokens(server, &tokens, secret).await.err()?;
    Some(format!("The token was deleted but not revoked, because {cause}. Revoke it in your account at the server."))
}

/// Returns the caller, its user and the server `name`. A server that the caller cannot use is reported as missing.
pub(super) async fn find_own(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
) -> Result<(Arc<Caller>, UserId, Arc<ServerEntry>), AdminError> {
    principal.authorize(Action::ManageMcpToken)?;
    let caller = principal.caller.clone().ok_or(AdminError::Unauthorized)?;
    let user = caller.mcp_user().ok_or(AdminError::Unauthorized)?;
    let entries = admin.settings.mcp.reload().await?;
    let Some(entry) = entries.get(name).filter(|entry| is_visible(entry, &caller)).cloned() else {
        // The name is not repeated, because it could be a token that was passed by mistake.
        let problem = "The MCP server does not exist, or you do not have access to it. Run `gateway mcp token list` to \
                       see your servers.";
        return Err(AdminError::NotFoundWithMessage(problem.to_owned()));
    };
    Ok((caller, user, entry))
}

/// Returns whether the caller can use the server, or has a token to delete.
fn is_visible(entry: &ServerEntry, caller: &Caller) -> bool {
    let has_access = !entry.definition.is_disabled() && !entry.server.access(caller).is_none();
    has_access || caller.mcp_user().is_some_and(|user| entry.token_stored_at(user).is_some())
}

/// Lists the server's tools with a new token, and returns a warning if that fails.
async fn test_token(admin: &Admin, entry: &ServerEntry, user: UserId, token: &str) -> Option<String> {
    let client = entry.client.as_ref().filter(|_| !entry.definition.is_disabled())?;
    let mut context = Context::gateway(entry.server.timeout.min(CHECK_TIMEOUT));
    context.caller = format!("token test {}", hex::encode(user));
    context.personal_token = entry.definition.token_header(token);
    let failure = checks::fetch(&admin.app, client, &context).await.err()?;
    Some(format!("The token was stored, but a test with it failed: {}.", checks::describe(&failure, false)))
}

pub(super) fn view(entry: &ServerEntry, caller: &Caller, mut notes: Vec<String>) -> OwnMcpServer {
    let server = &entry.server;
    let access = server.access(caller);
    let tools = server.tools.iter().filter(|tool| !entry.definition.is_disabled() && access.allows(tool.name()));
    let token_status = match server.personal_token(caller) {
        Ok(None) => "not_needed",
        Ok(Some(_)) => "stored",
        Err(CredentialError::MissingToken) => "missing",
        Err(error) => {
            notes.push(error.to_string());
            "unavailable"
        }
    };
    let settings = &entry.definition.settings;
    OwnMcpServer {
        name: entry.name().to_owned(),
        description: settings.description.clone(),
        tools: tools.map(|tool| tool.name().to_owned()).collect(),
        token_status: token_status.to_owned(),
        uses_oauth: server.uses_oauth(),
        token_stored_at: caller.mcp_user().and_then(|user| entry.token_stored_at(user)).map(rfc3339),
        token_help_url: settings.personal_token.value().and_then(|personal| personal.help_url.clone()),
        notes,
    }
}
