//! The Tools tab of an MCP server: the definitions that wait for a review, followed by all tools.

use super::limits;
use super::parts::{dialog_button, heading};
use crate::form_action::FormAction;
use crate::layout::button;
use crate::ui::{Cell, Column, Dialog, EmptyState, Table, Tone, badge};
use crate::view::View;
use admin_api::mcp::servers;
use admin_api::mcp::servers::{McpDefinitionChange, McpServerDetails, McpTool};
use icondata_lu::LuWrench;
use maud::{Markup, html};

const COLUMNS: [Column; 5] = [
    Column::text("Tool").sortable("name"),
    Column::text("Status").sortable("status"),
    Column::text("Price"),
    Column::text("Limits"),
    Column::number("Actions"),
];
/// The number of characters of a description that the table shows.
const SUMMARY_CHARS_MAX: usize = 140;

fn status_badge(tool: &McpTool) -> Markup {
    match tool.status.as_str() {
        "accepted" => badge(Tone::Success, "Active"),
        "new" => badge(Tone::Warning, "New"),
        "changed" => badge(Tone::Warning, "Changed"),
        _ => badge(Tone::Neutral, "Removed"),
    }
}

pub(super) fn tab(view: &View, details: &McpServerDetails) -> Markup {
    let settings = &details.server.settings;
    let row = |tool: &McpTool| {
        let own = settings.tool_limits.get(&tool.name);
        let price = limits::price(own).or_else(|| limits::price(settings.limits.as_ref()));
        let mut description = tool.definition["description"].as_str().unwrap_or_default().chars();
        let summary: String = description.by_ref().take(SUMMARY_CHARS_MAX).collect();
        vec![
            Cell::text(&tool.name).display(html! { div.alert-text {
                (tool.name) div.small { (summary) @if description.next().is_some() { "…" } }
            } }),
            Cell::text(&tool.status).display(status_badge(tool)),
            Cell::text(price.as_deref().unwrap_or("Free")),
            Cell::optional(limits::describe(own).as_deref()),
            Cell::markup(html! { div.cell-actions {
                (dialog_button(view, true, &format!("limits:{}", tool.name), "Edit limits"))
            } }),
        ]
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(view.is_read_only())];
    html! {
        (review(view, details))
        (Table::new(view, "Tools", columns, Some(details.tools.iter().map(row).collect()))
            .searchable("Search by name")
            .empty(EmptyState::new(LuWrench, "No tools", "The server has not listed any tools.")))
    }
}

pub(super) fn dialog<'a>(view: &'a View, details: &McpServerDetails) -> Option<Dialog<'a>> {
    let tool = details.tools.iter().find(|tool| view.is_dialog_open(&format!("limits:{}", tool.name)))?;
    let server = &details.server;
    Some(limits::dialog(view, &server.name, Some(&tool.name), server.settings.tool_limits.get(&tool.name)))
}

/// Renders the complete text of everything that is hidden until an admin accepts it.
fn review(view: &View, details: &McpServerDetails) -> Markup {
    let pending: Vec<_> = details.tools.iter().filter(|tool| matches!(&*tool.status, "new" | "changed")).collect();
    let call = FormAction::at(&servers::ACCEPT, &details.server.name);
    let digest = ("digest", details.digest.as_str());
    html! { @if !pending.is_empty() || !details.instruction_changes.is_empty() {
        (heading("Changes to review", &button(view, &call, &[digest], "Accept all changes")))
        p.hint { "Models follow this text, so it is hidden from callers until you accept it." }
        @if !details.instruction_changes.is_empty() { div.mcp-change {
            div.table-title { h3 { "Server instructions" } }
            (diff("the server instructions", &details.instruction_changes))
        } }
        @for tool in pending { div.mcp-change {
            div.table-title {
                h3 { (tool.name) " " (status_badge(tool)) }
                (button(view, &call, &[digest, ("tools:items", &tool.name)], "Accept tool"))
            }
            (diff(&tool.name, &tool.changes))
        } }
        (heading("All tools", &html! {}))
    } }
}

fn diff(subject: &str, changes: &[McpDefinitionChange]) -> Markup {
    html! { table.diff aria-label={ "Changes to " (subject) } {
        thead { tr { @for title in ["Field", "Accepted", "Latest"] { th scope="col" { (title) } } } }
        tbody { @for change in changes { tr {
            td { (change.path) }
            td { @if let Some(before) = &change.before { del { (before) } } @else { "None" } }
            td { @if let Some(after) = &change.after { ins { (after) } } @else { "None" } }
        } } }
    } }
}
