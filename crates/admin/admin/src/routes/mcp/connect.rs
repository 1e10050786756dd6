//! Connects a user's account at an MCP server with OAuth.
//!
//! An unfinished connection is stored under its user and server. No other user can finish it, and a user has at most one
//! for each server.

use super::find;
use super::tokens::{find_own, view};
use crate::auth::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::mcp::checks;
use crate::mcp::definition::check_name;
use crate::mcp::entry::ServerEntry;
use crate::mcp::shared_value::{Purpose, SharedValue};
use crate::state::Admin;
use admin_api::mcp::connections::{FinishMcpConnectionRequest, McpConnectionStart};
use admin_api::mcp::settings::McpUserOAuth;
use admin_api::mcp::tokens::OwnMcpServer;
use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, StatusCode, Uri};
use mcp_client::{Cause, ClientOptions, Failure, PendingAuthorization, Server};
use serde_json::json as value;

/// Serves the gateway's client ID metadata document. It does not reveal whether the server exists.
pub(crate) async fn client_metadata(
    State(admin): State<Admin>,
    PathName(name): PathName,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, AdminError> {
    check_name(&name)?;
    let address = admin.app.public_url.for_request(&headers, &uri);
    let mut document = mcp_client::client_metadata(&redirect_uri(&address, &name));
    document["client_id"] = metadata_url(&address, &name).into();
    Ok(json(StatusCode::OK, &document))
}

pub(crate) async fn start(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    input: Input,
) -> Outcome<McpConnectionStart> {
    let (_, user, entry) = find_own(&admin, &principal, &name).await?;
    let (server, settings) = oauth_server(&entry)?;
    let shared = |purpose| SharedValue::new(&admin.identity, purpose, entry.server.id, user);
    let cipher = entry.cipher(admin.settings.mcp.key());
    let address = admin.app.public_url.for_request(&input.head.headers, &input.head.uri);
    let earlier = entry.stored_token(user).and_then(|stored| cipher.decrypt_connection(user, &stored.token));
    let mut more_scopes = earlier.map(|tokens| tokens.scopes).unwrap_or_default();
    let demanded = shared(Purpose::MissingScopes).get().await?.unwrap_or_default();
    more_scopes.extend(demanded.split_whitespace().map(str::to_owned));
    let McpUserOAuth { client_id, issuer, scopes } = settings.clone();
    let options = ClientOptions {
        redirect_uri: redirect_uri(&address, &name),
        metadata_url: metadata_url(&address, &name),
        client_id,
        issuer,
        scopes,
        more_scopes,
    };
    let started = admin.app.client.mcp.start_authorization(server, options).await;
    let (pending, authorization_url) = started.map_err(|cause| failed(&name, cause))?;
    let text = value!([entry.server.settings_version, pending]).to_string();
    shared(Purpose::PendingConnection).replace(&cipher.encrypt_token(user, &text)).await?;
    Ok(Reply::ok(&McpConnectionStart { authorization_url }))
}

pub(crate) async fn finish(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<FinishMcpConnectionRequest>,
) -> Outcome<OwnMcpServer> {
    let FinishMcpConnectionRequest { query } = input.body().await?;
    let (caller, user, entry) = find_own(&admin, &principal, &name).await?;
    let (server, _) = oauth_server(&entry)?;
    let registry = &admin.settings.mcp;
    let cipher = entry.cipher(registry.key());
    let shared = SharedValue::new(&admin.identity, Purpose::PendingConnection, entry.server.id, user);
    let stored = shared.get().await?.unwrap_or_default();
    // After a change to the settings, the client secret could belong to another authorization server.
    let is_current = |(version, pending): &(u64, PendingAuthorization)| {
        *version == entry.server.settings_version
            && base::query::get(&query, "state").is_some_and(|it| it == pending.state)
    };
    let pending = cipher.decrypt_token(user, &stored).and_then(|text| serde_json::from_str(&text).ok());
    let problem = "This connection has expired or was started by another user. Start it again.";
    let (_, pending) = pending.filter(is_current).ok_or_else(|| AdminError::invalid("query", problem))?;
    shared.remove(&stored).await?;
    let secret = entry.definition.secrets.client_secret.as_deref();
    let tokens = admin.app.client.mcp.finish_authorization(server, pending, &query, secret).await;
    let encrypted = cipher.encrypt_connection(user, &tokens.map_err(|cause| failed(&name, cause))?);
    admin.identity.set_mcp_token(&entry.stored.definition, user, Some(&encrypted), &principal.actor).await?;
    let mut notes = registry.announce().await;
    if entry.comparison.is_none() {
        notes.extend(checks::check(registry, &*find(&admin, &name).await?).await?);
    }
    Ok(Reply::ok(&view(&*find(&admin, &name).await?, &caller, notes)))
}

fn oauth_server(entry: &ServerEntry) -> Result<(&Server, &McpUserOAuth), AdminError> {
    let unusable = |reason: &str| failed(entry.name(), Cause::Authorization(reason.to_owned()));
    let settings = entry.definition.settings.user_oauth().ok_or_else(|| unusable("it is not set up for OAuth"))?;
    let server = entry.client.as_ref().filter(|_| !entry.definition.is_disabled());
    Ok((server.ok_or_else(|| unusable("it is disabled or lacks a secret"))?, settings))
}

fn failed(name: &str, cause: Cause) -> AdminError {
    let cause = checks::describe(&Failure::NotRun(cause), false);
    AdminError::invalid("server", format!("MCP server \"{name}\" was not connected: {}.", cause.trim_end_matches('.')))
}

fn redirect_uri(address: &str, server: &str) -> String {
    format!("{address}/console/connect/{server}")
}

fn metadata_url(address: &str, server: &str) -> String {
    format!("{address}/oauth/clients/{server}")
}
