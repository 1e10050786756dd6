//! The Access tab of an MCP server: the keys, users, teams and profiles that can use its tools.

use super::parts::{dialog_button, heading};
use crate::form_action::FormAction;
use crate::navigation::scope_url;
use crate::suggestions::list_names;
use crate::ui::{Cell, Choices, Column, Dialog, EmptyState, Field, Table, shown_when};
use crate::view::View;
use admin_api::access::profiles;
use admin_api::mcp::grants;
use admin_api::mcp::grants::{McpGrant, WHOLE_SERVER};
use admin_api::mcp::servers::McpServerDetails;
use icondata_lu::LuLock;
use maud::{Markup, html};

const COLUMNS: [Column; 4] = [
    Column::text("Name").sortable("name"),
    Column::text("Type").sortable("type"),
    Column::text("Tools"),
    Column::number("Actions"),
];
const KINDS: [(&str, &str); 4] = [("team", "Team"), ("user", "User"), ("key", "API key"), ("profile", "Profile")];

fn is_whole_server(grant: &McpGrant) -> bool {
    grant.tools.iter().any(|tool| tool == WHOLE_SERVER)
}

pub(super) fn table(view: &View, details: &McpServerDetails) -> Markup {
    let row = |grant: &McpGrant| {
        let (kind, name) = grant.subject.split_once(':').unwrap_or_default();
        let link = html! { @if kind == "profile" { (name) } @else { a href=(scope_url(&grant.subject)) { (name) } } };
        vec![
            Cell::text(name).display(link),
            Cell::text(KINDS.into_iter().find(|known| known.0 == kind).map_or(kind, |known| known.1)),
            Cell::text(&if is_whole_server(grant) { "Whole server".to_owned() } else { grant.tools.join(", ") }),
            Cell::markup(html! { div.cell-actions {
                (dialog_button(view, true, &format!("edit:{}", grant.subject), "Edit"))
                (dialog_button(view, true, &format!("revoke:{}", grant.subject), "Revoke"))
            } }),
        ]
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(view.is_read_only())];
    html! {
        (heading("Grants", &dialog_button(view, !view.is_read_only(), "grant", "Grant access")))
        (Table::new(view, "Grants", columns, Some(details.grants.iter().map(row).collect()))
            .empty(EmptyState::new(LuLock, "Nobody has access", "Grant access to a team, user, API key or profile.")))
    }
}

pub(super) async fn dialog<'a>(view: &'a View, details: &McpServerDetails) -> Option<Dialog<'a>> {
    let server = &details.server.name;
    let grant_call = FormAction::at(&grants::GRANT, server);
    if view.is_dialog_open("grant") {
        let fields = html! { (holder_fields(view).await) (tool_fields(details, None)) };
        return Some(Dialog::new(view, "Grant access", &grant_call, fields).submit_label("Grant access"));
    }
    details.grants.iter().find_map(|grant| {
        let holder = grant.subject.replacen(':', " ", 1);
        let subject = html! { input type="hidden" name="subject" value=(grant.subject); };
        if view.is_dialog_open(&format!("revoke:{}", grant.subject)) {
            let fields = html! { (subject) p { "Its calls will be rejected, unless another grant allows them." } };
            let title = format!("Revoke the access of {holder}?");
            let dialog = Dialog::new(view, &title, &FormAction::at(&grants::REVOKE, server), fields);
            return Some(dialog.submit_label("Revoke access"));
        }
        view.is_dialog_open(&format!("edit:{}", grant.subject)).then(|| {
            let fields = html! {
                (subject) input type="hidden" name="replace:flag" value="yes"; (tool_fields(details, Some(grant)))
            };
            Dialog::new(view, &format!("Edit the access of {holder}"), &grant_call, fields)
        })
    })
}

async fn holder_fields(view: &View) -> Markup {
    let names = async |kind| list_names(&view.admin, kind, "").await.unwrap_or_default();
    let (teams, users, keys, profiles) =
        tokio::join!(names("team"), names("user"), names("key"), view.admin.fetch(profiles::LIST.request()));
    let profiles = profiles.unwrap_or_default().profiles.into_iter().map(|profile| profile.name).collect();
    html! {
        (Field::select("Grant to", "holder_kind", &KINDS))
        @for (position, ((kind, label), names)) in KINDS.into_iter().zip([teams, users, keys, profiles]).enumerate() {
            @let field = Field::picker(label, "holder", names).position(position).required();
            (shown_when("holder_kind", &[kind], &html! { (field) }))
        }
    }
}

fn tool_fields(details: &McpServerDetails, grant: Option<&McpGrant>) -> Choices {
    let partial = grant.filter(|grant| !is_whole_server(grant));
    let names = details.tools.iter().filter(|tool| tool.status != "removed").map(|tool| tool.name.clone()).collect();
    let tools = Field::checklist("Tools", "tools", names).checked(partial.iter().flat_map(|grant| &grant.tools));
    Choices::one("Access", "extent")
        .option("server", "Whole server", "All tools, prompts and resources, including tools that you accept later.")
        .option("tools", "Selected tools", "Only the tools that you select.")
        .fields(html! { (tools) })
        .selected([if partial.is_some() { "tools" } else { "server" }])
}
