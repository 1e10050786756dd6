//! The Settings tab of an MCP server.

use super::parts::{dialog_button, heading};
use super::{credentials, limits};
use crate::form_action::FormAction;
use crate::formatting::or_dash;
use crate::layout::button;
use crate::ui::{DangerZone, Dialog, Field};
use crate::view::View;
use admin_api::mcp::servers;
use admin_api::mcp::servers::McpServer;
use maud::{Markup, html};

const TIMEOUT_DEFAULT_S: u64 = 300;
const CHECK_INTERVAL_DEFAULT_S: u64 = 60;
const SESSIONS: [(&str, &str); 2] = [("false", "Stateless"), ("true", "Stateful, shared by all nodes")];
const DELETION: &str = "Deletes the server with its grants, credentials and personal tokens.";

pub(super) fn tab(view: &View, server: &McpServer) -> Markup {
    let settings = &server.settings;
    let can_edit = !view.is_read_only();
    let networks = settings.allowed_networks.as_deref().unwrap_or_default();
    let switch = |value, label| {
        button(view, &FormAction::at(&servers::UPDATE, &server.name), &[("disabled:json", value)], label)
    };
    let zone = if settings.disabled == Some(true) {
        DangerZone::default().action(
            "Enable this server",
            "Callers with access see its tools.",
            switch("false", "Enable"),
        )
    } else {
        DangerZone::default().action("Disable this server", "Hides it from all callers.", switch("true", "Disable"))
    };
    let delete = html! { @if view.is_root() {
        a.button.danger href=(view.url_with(&[("dialog", "delete")])) data-opens="delete" { "Delete server" }
    } };
    html! {
        (heading("General", &dialog_button(view, can_edit, "edit", "Edit server")))
        dl.property-card {
            dt { "URL" } dd { (or_dash(settings.url.as_ref())) }
            dt { "Region" } dd { (or_dash(settings.region.as_ref())) }
            dt { "Sessions" } dd { (SESSIONS[usize::from(settings.stateful == Some(true))].1) }
            dt { "Timeout" } dd { (settings.timeout_s.unwrap_or(TIMEOUT_DEFAULT_S)) " s" }
            dt { "Check interval" } dd { (settings.check_interval_s.unwrap_or(CHECK_INTERVAL_DEFAULT_S)) " s" }
            dt { "Allowed internal networks" } dd { @if networks.is_empty() { "None" } @else { (networks.join(", ")) } }
        }
        (heading("Price and limits", &dialog_button(view, can_edit, "limits", "Edit limits")))
        dl.property-card {
            dt { "Price per call" } dd { (limits::price(settings.limits.as_ref()).as_deref().unwrap_or("Free")) }
            dt { "Limits" } dd { (limits::describe(settings.limits.as_ref()).as_deref().unwrap_or("None")) }
        }
        (credentials::section(view, server))
        (zone.action("Delete this server", DELETION, delete))
    }
}

pub(super) fn dialog<'a>(view: &'a View, server: &McpServer) -> Option<Dialog<'a>> {
    let name = &server.name;
    if view.is_dialog_open("edit") {
        Some(Dialog::new(
            view,
            &format!("Edit server {name}"),
            &FormAction::at(&servers::UPDATE, name),
            fields(view, server),
        ))
    } else if view.is_dialog_open("limits") {
        Some(limits::dialog(view, name, None, server.settings.limits.as_ref()))
    } else if view.is_dialog_open("delete") {
        let fields = html! { p { (DELETION) } input type="hidden" name="_then" value="/console/mcp"; };
        let dialog =
            Dialog::new(view, &format!("Delete server {name}?"), &FormAction::at(&servers::DELETE, name), fields);
        Some(dialog.submit_label("Delete server"))
    } else {
        credentials::dialog(view, server)
    }
}

fn fields(view: &View, server: &McpServer) -> Markup {
    let settings = &server.settings;
    let networks = settings.allowed_networks.as_ref().map(|networks| networks.join(", "));
    html! {
        @if view.is_root() {
            (Field::input("URL", "url").current(settings.url.as_ref()).required()
                .hint("Changing the scheme, host or port deletes the stored secrets and personal tokens."))
        }
        (Field::input("Description", "description").current(settings.description.as_ref()).placeholder("None"))
        (Field::input("Region", "region").current(settings.region.as_ref()).placeholder("Not set")
            .hint("Needed only for data residency, e.g. eu."))
        (Field::select("Sessions", "stateful:json", &SESSIONS).current([settings.stateful == Some(true)]))
        div.field-row {
            (Field::input("Timeout (s)", "timeout_s:count").required()
                .current([settings.timeout_s.unwrap_or(TIMEOUT_DEFAULT_S)]))
            (Field::input("Check interval (s)", "check_interval_s:count").required()
                .current([settings.check_interval_s.unwrap_or(CHECK_INTERVAL_DEFAULT_S)]))
        }
        @if view.is_root() {
            (Field::input("Allowed internal networks", "allowed_networks:texts").current(networks).placeholder("None")
                .hint("The networks that the server's redirects and OAuth metadata can point to, e.g. 10.0.0.0/8."))
        }
    }
}
