//! The MCP servers page: all servers for admins and auditors, and the user's own servers for other roles.

mod connect;
pub(crate) mod connections;
mod credentials;
mod detail;
mod form;
mod grants;
mod limits;
pub(crate) mod oauth;
mod own_servers;
mod parts;
mod settings;
mod tools;

pub(crate) use detail::page as detail_page;
pub(crate) use form::to_api_body;

use crate::form_action::FormAction;
use crate::formatting::{count, time_or_dash};
use crate::layout::{Page, items};
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tabs, Tone, badge, dialog_link};
use crate::view::View;
use admin_api::mcp::servers::{self, McpServer};
use icondata_lu::{LuPlug, LuPlus};
use maud::html;

const TITLE: &str = "MCP servers";
const DESCRIPTION: &str = "The tools that agents can call through the gateway.";
const COLUMNS: [Column; 5] = [
    Column::text("Server").sortable("name"),
    Column::text("Status").sortable("status"),
    Column::number("Tools").sortable("tools"),
    Column::number("Grants").sortable("grants"),
    Column::text("Last check"),
];

pub(crate) async fn page(view: &View) -> Page {
    if !parts::sees_all_servers(view) {
        return own_servers::list_page(view, TITLE).await;
    }
    let tabs = Tabs::new(view, &[("servers", "Servers"), ("connections", "Connections")]);
    if tabs.selected() == "connections" {
        let (all, own) = tokio::join!(connections::all(view), connections::own_clients(view));
        return Page::new(TITLE, html! { (tabs) (all) (own) }).with_description(DESCRIPTION).refresh_every(0);
    }
    let list = view.admin.fetch_optional(servers::LIST.request()).await;
    let all = items(list.as_ref(), |list| &list.servers);
    let advice = if view.is_root() {
        "Add a server to give agents its tools, with your limits, budgets and guardrails."
    } else {
        "A root admin can add a server."
    };
    let table = Table::new(view, TITLE, &COLUMNS, list.as_ref().map(|_| all.iter().map(row).collect()))
        .searchable("Search by name")
        .empty(EmptyState::new(LuPlug, "No MCP servers yet", advice));
    Page::new(TITLE, html! { (tabs) (table) @if !all.is_empty() { (connect::render(view, None)) } })
        .with_description(DESCRIPTION)
        .with_actions(html! { @if view.is_root() { (dialog_link(view, "create", LuPlus, "Add server")) } })
        .with_dialog((view.is_root() && view.is_dialog_open("create")).then(|| add_dialog(view)))
        .refresh_every(0)
}

fn row(server: &McpServer) -> Vec<Cell> {
    vec![
        parts::name_cell(&server.name, server.settings.description.as_deref().or(server.settings.url.as_deref())),
        Cell::text(&server.status).display(html! {
            (parts::status_badge(server))
            @if server.pending_count > 0 { " " (badge(Tone::Warning, &format!("{} to review", server.pending_count))) }
        }),
        Cell::number(server.tool_count, &count(server.tool_count)),
        Cell::number(server.grant_count, &count(server.grant_count)),
        Cell::markup(time_or_dash(server.checked_at.as_ref())),
    ]
}

fn add_dialog(view: &View) -> Dialog<'_> {
    let fields = html! {
        (Field::input("Name", "name").required()
            .hint("Up to 24 lowercase letters, digits and hyphens. It becomes the prefix of the tool names."))
        (Field::input("URL", "url").required().hint("The server's Streamable HTTP endpoint."))
        (credentials::choices())
    };
    Dialog::new(view, "Add MCP server", &FormAction::new(&servers::CREATE), fields)
        .description("Nobody can use the server until you grant access.")
        .submit_label("Test and add server")
}
