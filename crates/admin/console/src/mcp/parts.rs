//! Small pieces that several of the MCP pages use.

use crate::admin::url_segment;
use crate::ui::{Cell, Tone, badge, icon};
use crate::view::View;
use admin_api::mcp::servers::McpServer;
use icondata_lu::LuPlug;
use maud::{Markup, html};

/// Returns whether the user's role can read every server's settings and grants.
pub(super) fn sees_all_servers(view: &View) -> bool {
    view.offers_page("models")
}

pub(super) fn name_cell(name: &str, details: Option<&str>) -> Cell {
    Cell::text(name).display(html! { div.cell-with-icon {
        span.cell-icon { (icon(LuPlug)) }
        div {
            a href={ "/console/mcp/" (url_segment(name)) } { (name) }
            @if let Some(details) = details { div.small { (details) } }
        }
    } })
}

pub(super) fn status_badge(server: &McpServer) -> Markup {
    match server.status.as_str() {
        "ok" => badge(Tone::Success, "Healthy"),
        "disabled" => badge(Tone::Neutral, "Disabled"),
        "unchecked" => badge(Tone::Neutral, "Not checked"),
        "needs_secret" => badge(Tone::Warning, "Needs a secret"),
        _ => badge(Tone::Danger, "Failing"),
    }
}

/// Renders a secondary button that opens the dialog `name`, if the user `is_allowed` to submit that dialog.
pub(super) fn dialog_button(view: &View, is_allowed: bool, name: &str, label: &str) -> Markup {
    html! { @if is_allowed { (crate::ui::dialog_button(view, name, label)) } }
}

pub(super) fn heading(title: &str, actions: &Markup) -> Markup {
    html! { div.table-title { h2 { (title) } (actions) } }
}
