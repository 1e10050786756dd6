//! Lists who is connected, and lets users disconnect their MCP clients and device logins.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::oauth::tokens::revoke_grants;
use crate::state::Admin;
use admin_api::mcp::connections::{DEVICE_LOGIN_PERMISSIONS, MCP_CLIENT_PERMISSIONS, McpConnection, McpConnectionList};
use axum::extract::State;
use ledger::model::UserId;
use std::collections::BTreeSet;
use store::format::rfc3339;
use store::identity::{ConnectedClient, GrantRef};

pub(crate) async fn list_all(State(admin): State<Admin>, _: Input) -> Outcome<McpConnectionList> {
    let clients = admin.identity.mcp_clients(None).await?;
    let entries = admin.settings.mcp.reload().await?;
    let mut users: BTreeSet<_> = clients.iter().map(|client| client.user.scope()).collect();
    users.extend(entries.values().flat_map(|entry| &entry.stored.tokens).map(|token| token.user.scope()));
    let names = admin.identity.try_names(&Vec::from_iter(users)).await?;
    let name = |user: UserId| names.get(&user.scope()).map(ToString::to_string).unwrap_or_default();
    let mut connections: Vec<_> = clients.iter().map(|client| view(client, &name(client.user))).collect();
    for (server, entry) in entries.iter() {
        connections.extend(entry.stored.tokens.iter().map(|token| McpConnection {
            user: name(token.user),
            server: Some(server.clone()),
            connected_at: rfc3339(token.stored_at),
            ..McpConnection::default()
        }));
    }
    connections.sort_by(|a, b| a.user.cmp(&b.user));
    Ok(Reply::ok(&McpConnectionList { connections }))
}

pub(crate) async fn list_own(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    _: Input,
) -> Outcome<McpConnectionList> {
    let (user, name) = own_user(&principal)?;
    let clients = admin.identity.mcp_clients(Some(user)).await?;
    Ok(Reply::ok(&McpConnectionList { connections: clients.iter().map(|client| view(client, name)).collect() }))
}

pub(crate) async fn disconnect(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<McpConnection> {
    let (user, name) = own_user(&principal)?;
    let clients = admin.identity.mcp_clients(Some(user)).await?;
    let missing = || AdminError::NotFoundWithMessage("You have no connected MCP client with this ID.".to_owned());
    let client = clients.iter().find(|client| hex::encode(client.id) == id).ok_or_else(missing)?;
    revoke_grants(&admin, GrantRef::Id(user, client.id), &principal.actor, "disconnected").await?;
    Ok(Reply::ok(&view(client, name)))
}

/// Returns the ID and the name of the caller's user. A key that a team lead can know does not act as its user.
fn own_user(principal: &AdminPrincipal) -> Result<(UserId, &str), AdminError> {
    let key = principal.own_key()?;
    let user = if key.is_session() { key.caller.user() } else { key.caller.mcp_user() };
    let denied = || AdminError::Forbidden("This API key cannot manage MCP clients. Sign in instead.".to_owned());
    Ok((user.ok_or_else(denied)?, key.owners.user.as_ref().map_or("", |user| &user.name)))
}

fn view(client: &ConnectedClient, user: &str) -> McpConnection {
    let permissions = if client.is_device_login { DEVICE_LOGIN_PERMISSIONS } else { MCP_CLIENT_PERMISSIONS };
    McpConnection {
        id: Some(hex::encode(client.id)),
        user: user.to_owned(),
        client: Some(client.name.clone()),
        server: client.server.clone(),
        permissions: permissions.iter().map(ToString::to_string).collect(),
        connected_at: rfc3339(client.created_at),
    }
}
