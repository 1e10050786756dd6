//! The tables of the user's own clients and of all users' connections, and the wording of their permissions.

use super::parts::heading;
use crate::form_action::FormAction;
use crate::formatting::time;
use crate::layout::{button, table};
use crate::ui::{Cell, Column, EmptyState, Table};
use crate::view::View;
use admin_api::mcp::connections::{self, McpConnection};
use icondata_lu::LuPlug;
use maud::{Markup, html};

const COLUMNS: [Column; 4] = [
    Column::text("User").sortable("user"),
    Column::text("Connection").sortable("client"),
    Column::text("Access").sortable("server"),
    Column::text("Connected"),
];

/// Describes a permission of a sign-in, which can be restricted to one `server`.
fn permission_label(permission: &str, server: Option<&str>) -> String {
    match permission {
        "models" => "Models and their web search".to_owned(),
        "tools" => server.map_or_else(|| "All granted MCP servers".to_owned(), |name| format!("MCP server {name}")),
        "accounts" => "Connected accounts and personal tokens".to_owned(),
        other => other.to_owned(),
    }
}

/// Renders the permissions on a consent page.
pub(crate) fn permission_list(permissions: &[impl AsRef<str>], server: Option<&str>) -> Markup {
    html! { ul { @for permission in permissions { li { (permission_label(permission.as_ref(), server)) } } } }
}

/// Returns a client's permissions, or the server of a connected account.
fn access(connection: &McpConnection) -> String {
    let server = connection.server.as_deref();
    let labels: Vec<_> = connection.permissions.iter().map(|permission| permission_label(permission, server)).collect();
    if labels.is_empty() { server.unwrap_or_default().to_owned() } else { labels.join(", ") }
}

/// Renders the user's clients, unless there are none or the session's key cannot manage them.
pub(super) async fn own_clients(view: &View) -> Markup {
    let clients = match view.admin.call(connections::LIST_CLIENTS.request()).await {
        Ok(list) if !list.connections.is_empty() => Some(list.connections),
        Err(error) if error.status.is_server_error() => None,
        _ => return html! {},
    };
    let row = |client: &McpConnection| {
        let action = FormAction::at(&connections::DISCONNECT_CLIENT, client.id.as_deref().unwrap_or_default());
        vec![
            html! { (client.client.as_deref().unwrap_or_default()) },
            html! { (access(client)) },
            html! { (time(&client.connected_at)) },
            button(view, &action, &[], "Disconnect client"),
        ]
    };
    let rows: Vec<_> = clients.iter().flatten().map(row).collect();
    html! {
        (heading("My clients", &html! {}))
        (table(&["Client", "Access", "Connected", "Actions"], clients.is_some(), &rows, &html! {}))
    }
}

pub(super) async fn all(view: &View) -> Markup {
    let list = view.admin.fetch_optional(connections::LIST.request()).await;
    let row = |connection: &McpConnection| {
        let client = connection.client.as_ref().map(|name| format!("Client: {name}"));
        vec![
            Cell::text(&connection.user),
            Cell::text(client.as_deref().unwrap_or("Account at the server")),
            Cell::text(&access(connection)),
            Cell::markup(html! { (time(&connection.connected_at)) }),
        ]
    };
    let advice = "Users appear here after they sign in from an MCP client or connect an account.";
    let table = Table::new(view, "Connections", &COLUMNS, list.map(|list| list.connections.iter().map(row).collect()));
    html! { (table.searchable("Search by user").empty(EmptyState::new(LuPlug, "No connections", advice))) }
}
