//! The MCP servers that the signed-in user can call, and the user's personal tokens.

use super::parts::{dialog_button, heading, name_cell};
use super::{connect, connections};
use crate::admin::{ConsoleError, url_segment};
use crate::form_action::FormAction;
use crate::formatting::{count, time, with_code_spans};
use crate::layout::{Page, items};
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tone, badge};
use crate::view::View;
use admin_api::mcp::tokens::{self, OwnMcpServer};
use icondata_lu::{LuLock, LuPlug};
use maud::{Markup, html};

const COLUMNS: [Column; 3] =
    [Column::text("Server").sortable("name"), Column::number("Tools").sortable("tools"), Column::text("My token")];

fn token_badge(server: &OwnMcpServer) -> Markup {
    match server.token_status.as_str() {
        "stored" if server.uses_oauth => badge(Tone::Success, "Connected"),
        "missing" if server.uses_oauth => badge(Tone::Warning, "Not connected"),
        "stored" => badge(Tone::Success, "Stored"),
        "missing" => badge(Tone::Warning, "Missing"),
        "not_needed" => badge(Tone::Neutral, "Not needed"),
        _ => badge(Tone::Neutral, "Unavailable"),
    }
}

pub(super) async fn list_page(view: &View, title: &str) -> Page {
    let clients = connections::own_clients(view).await;
    let list = view.admin.fetch_optional(tokens::LIST.request()).await;
    let all = items(list.as_ref(), |list| &list.servers);
    let row = |server: &OwnMcpServer| {
        let tools = server.tools.len() as u64;
        let name = name_cell(&server.name, server.description.as_deref());
        vec![name, Cell::number(tools, &count(tools)), Cell::markup(token_badge(server))]
    };
    let table = Table::new(view, title, &COLUMNS, list.as_ref().map(|_| all.iter().map(row).collect()))
        .empty(EmptyState::new(LuPlug, "You have no MCP servers", "Ask an admin for access to a server."));
    Page::new(title, html! { (table) (clients) @if !all.is_empty() { (connect::render(view, None)) } })
        .with_description("The tools that your agents can call through the gateway.")
        .refresh_every(0)
}

async fn find(view: &View, name: &str) -> Result<OwnMcpServer, ConsoleError> {
    let servers = view.admin.fetch(tokens::LIST.request()).await?.servers;
    let missing = || ConsoleError::not_found(&format!("You have no access to an MCP server named \"{name}\"."));
    servers.into_iter().find(|server| server.name == name).ok_or_else(missing)
}

pub(super) async fn detail_page(view: &View, name: &str) -> Result<Page, ConsoleError> {
    let server = find(view, name).await?;
    let content = html! {
        @if server.token_status != "not_needed" { (token_card(view, &server)) }
        (heading("Tools", &html! {}))
        p.mcp-tool-names {
            @for tool in &server.tools { (badge(Tone::Neutral, tool)) }
            @if server.tools.is_empty() { "None" }
        }
        (connect::render(view, Some(&server.name)))
    };
    let page = Page::new(&server.name, content).with_dialog(token_dialog(view, &server)).refresh_every(0);
    Ok(match &server.description {
        Some(description) => page.with_description(description),
        None => page,
    })
}

/// Returns the content and the open dialog of the tab in which an admin manages their own token.
pub(super) async fn token_tab<'a>(view: &'a View, name: &str) -> (Markup, Option<Dialog<'a>>) {
    let advice = match view.account.role {
        None => "The admin key belongs to no user. Sign in as a user to store a token.".to_owned(),
        Some(_) => match find(view, name).await {
            Ok(server) => return (token_card(view, &server), token_dialog(view, &server)),
            Err(error) => error.message,
        },
    };
    (html! { div.data-table { (EmptyState::new(LuLock, "You cannot store a token", &advice)) } }, None)
}

fn token_card(view: &View, server: &OwnMcpServer) -> Markup {
    let is_stored = server.token_status == "stored";
    let actions = html! {
        @if server.uses_oauth {
            (dialog_button(view, is_stored, "delete-token", "Disconnect account"))
            @if server.token_status != "unavailable" {
                form method="post" action={ "/console/connect/" (url_segment(&server.name)) } data-plain {
                    button.primary[!is_stored] { @if is_stored { "Reconnect account" } @else { "Connect account" } }
                }
            }
        } @else {
            (dialog_button(view, is_stored, "delete-token", "Delete token"))
            (dialog_button(view, is_stored, "token", "Replace token"))
            (dialog_button(view, server.token_status == "missing", "token", "Add token"))
        }
    };
    let help_url =
        server.token_help_url.as_ref().filter(|url| url.starts_with("https://") || url.starts_with("http://"));
    html! {
        (heading("My token", &actions))
        @for note in &server.notes { p.notice { (with_code_spans(note)) } }
        dl.property-card {
            dt { "Status" } dd { (token_badge(server)) }
            @if let Some(at) = &server.token_stored_at { dt { "Stored" } dd { (time(at)) } }
            @if let Some(url) = help_url { dt { "Create a token" } dd { a href=(url) rel="noreferrer" { (url) } } }
        }
        @if server.uses_oauth { p.hint { "The gateway uses your connection for your tool calls, and can use it to list the server's tools." } }
    }
}

fn token_dialog<'a>(view: &'a View, server: &OwnMcpServer) -> Option<Dialog<'a>> {
    if view.is_dialog_open("delete-token") {
        let (title, remedy, label) = match server.uses_oauth {
            true => ("Disconnect your account?", "connect again", "Disconnect account"),
            false => ("Delete your token?", "add a token", "Delete token"),
        };
        let effect = html! { p { "Your calls to " (server.name) " will be rejected until you " (remedy) "." } };
        return Some(
            Dialog::new(view, title, &FormAction::at(&tokens::DELETE, &server.name), effect).submit_label(label),
        );
    }
    view.is_dialog_open("token").then(|| {
        let field = Field::secret("Token", "token").required().hint("The token is stored encrypted and never shown.");
        Dialog::new(
            view,
            &format!("Your token for {}", server.name),
            &FormAction::at(&tokens::SET, &server.name),
            html! { (field) },
        )
        .description("The gateway sends it with your tool calls, so that you act as yourself.")
    })
}
