//! The Settings tab of the Guardrails page: the settings that apply to all guardrails, and the coding agents.

use super::{dialogs, labels};
use crate::form_action::FormAction;
use crate::formatting::list_or_dash;
use crate::layout::{Page, button};
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, dialog_link};
use crate::view::View;
use admin_api::guardrails::changes;
use admin_api::guardrails::rules::{self, GuardrailList, GuardrailScope};
use icondata_lu::{LuBot, LuPencil};
use maud::html;

const COLUMNS: [Column; 2] = [Column::text("Scope"), Column::number("Actions")];
const FILE_HINT: &str =
    "By default, images and audio pass, and documents such as PDFs do not. Block all affects only enforced guardrails.";
const AGENT_EFFECT: &str =
    "Responses to a coding agent are not redacted, and its own secrets are restored in tool calls.";

pub(super) async fn tab(view: &View) -> Page {
    let Some(list) = view.admin.fetch_optional(rules::LIST.request()).await else {
        return Page::new("Guardrails", html! { div.data-table { (EmptyState::unavailable()) } });
    };
    let can_edit = !view.is_read_only();
    let row = |scope: &GuardrailScope| {
        let remove = button(
            view,
            &FormAction::new(&changes::UPDATE_SETTINGS),
            &[("no_coding_agent", &scope.r#for)],
            "Remove coding agent",
        );
        vec![Cell::text(&labels::scope_name(scope)), Cell::markup(html! { div.cell-actions { (remove) } })]
    };
    let agents = list.coding_agents.iter().map(row).collect();
    let policy = list.unreadable.as_deref().map(|policy| labels::name_in(&labels::FILE_POLICIES, policy));
    let link = |name: &str, label: &str| {
        html! { @if can_edit { a.button href=(view.url_with(&[("dialog", name)])) data-opens=(name) { (label) } } }
    };
    let content = html! {
        dl.property-card {
            dt { "Files that cannot be scanned" } dd { (policy.unwrap_or("Allow only images and audio")) }
            dt { "Trusted tools" } dd { (list_or_dash(&list.trusted_tools)) }
        }
        div.table-title { h2 { "Coding agents" } (link("agent", "Add coding agent")) }
        (Table::new(view, "Coding agents", &COLUMNS[..COLUMNS.len() - usize::from(!can_edit)], Some(agents))
            .empty(EmptyState::new(LuBot, "No coding agents", AGENT_EFFECT)))
    };
    let actions = html! {
        (link("all", "Set all guardrails"))
        @if can_edit { (dialog_link(view, "edit", LuPencil, "Edit settings")) }
    };
    Page::new("Guardrails", content).with_actions(actions).with_dialog(dialog(view, &list).await).refresh_every(0)
}

async fn dialog<'a>(view: &'a View, list: &GuardrailList) -> Option<Dialog<'a>> {
    if view.is_dialog_open("all") {
        return Some(dialogs::set_all(view).await);
    }
    if view.is_dialog_open("agent") {
        let fields = html! { (dialogs::scope_field(view, "Scope", "coding_agent").await.required()) };
        let title = "Add coding agent";
        return Some(
            Dialog::new(view, title, &FormAction::new(&changes::UPDATE_SETTINGS), fields)
                .description(AGENT_EFFECT)
                .submit_label(title),
        );
    }
    let fields = html! {
        (dialogs::file_policy_field(list.unreadable.as_deref(), FILE_HINT))
        (Field::text_area("Trusted tools", "trusted_tools:lines").current(Some(list.trusted_tools.join("\n")))
            .hint("These tools receive the original values instead of placeholders. Enter one name per line."))
    };
    view.is_dialog_open("edit")
        .then(|| Dialog::new(view, "Edit settings", &FormAction::new(&changes::UPDATE_SETTINGS), fields))
}
