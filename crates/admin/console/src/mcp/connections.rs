//! The tables of the user's own MCP clients, and of all users' connections.

use super::parts::heading;
use crate::form_action::FormAction;
use crate::formatting::time;
use crate::layout::{button, table};
use crate::ui::{Cell, Column, EmptyState, Table};
use crate::view::View;
use admin_api::mcp::connections::{self, McpConnection};
use icondata_lu::LuPlug;
use maud::{Markup, html};

const ALL_SERVERS: &str = "All servers";
const COLUMNS: [Column; 4] = [
    Column::text("User").sortable("user"),
    Column::text("Connection").sortable("client"),
    Column::text("Server").sortable("server"),
    Column::text("Connected"),
];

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
            html! { (client.server.as_deref().unwrap_or(ALL_SERVERS)) },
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
            Cell::text(connection.server.as_deref().unwrap_or(ALL_SERVERS)),
            Cell::markup(html! { (time(&connection.connected_at)) }),
        ]
    };
    let advice = "Users appear here after they sign in from an MCP client or connect an account.";
    let table = Table::new(view, "Connections", &COLUMNS, list.map(|list| list.connections.iter().map(row).collect()));
    html! { (table.searchable("Search by user").empty(EmptyState::new(LuPlug, "No connections", advice))) }
}
