//! The table of model aliases, and the dialogs that create, edit and delete an alias.

use super::controls::{hidden, model_field, model_link, origin_label, row_opener};
use crate::form_action::FormAction;
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, unique_name};
use crate::view::View;
use admin_api::models::aliases;
use admin_api::models::aliases::ModelAlias;
use admin_api::models::definitions::ModelList;
use icondata_lu::{LuPencil, LuTag, LuTrash2};
use maud::{Markup, html};

const COLUMNS: [Column; 4] = [
    Column::text("Alias").sortable("alias"),
    Column::text("Model").sortable("model"),
    Column::text("Defined in"),
    Column::number("Actions"),
];

pub(super) fn can_edit(view: &View) -> bool {
    view.can_call(&FormAction::new(&aliases::SET))
}

/// Renders the aliases of `model`, or all aliases.
pub(super) fn table(view: &View, list: Option<&ModelList>, model: Option<&str>) -> Markup {
    let row = |ModelAlias { alias, model, from }: &ModelAlias| {
        let action =
            |name, symbol, verb| row_opener(view, &format!("{name}:{alias}"), symbol, &format!("{verb} alias {alias}"));
        vec![
            Cell::text(alias),
            Cell::text(model).display(model_link(model)),
            Cell::markup(html! { (origin_label(from)) }),
            Cell::markup(html! {
                (action("edit-alias", LuPencil, "Edit"))
                @if from != "file" { (action("delete-alias", LuTrash2, "Delete")) }
            }),
        ]
    };
    let is_listed = |alias: &&ModelAlias| model.is_none_or(|model| alias.model == model);
    let rows = list.map(|list| list.aliases.iter().filter(is_listed).map(row).collect());
    let purpose =
        "An alias is a stable name, such as \"fast\", that you can point to any model without changing clients.";
    let columns = &COLUMNS[..if can_edit(view) { 4 } else { 3 }];
    let table = Table::new(view, "Aliases", columns, rows).empty(EmptyState::new(LuTag, "No aliases", purpose));
    html! { (if model.is_none() { table.searchable("Search by alias or model") } else { table }) }
}

/// Returns the alias dialog that the URL opens, if any. A new alias points to `model` by default.
pub(super) fn dialog<'a>(view: &'a View, list: &ModelList, model: Option<&str>) -> Option<Dialog<'a>> {
    let names = || list.models.iter().map(|model| model.summary.name.clone()).collect::<Vec<_>>();
    let target = |value| model_field("Model", "model", &names(), value, None).required();
    if view.is_dialog_open("create-alias") {
        let name = Field::input("Alias", "_of").required().placeholder("fast").hint("The name that clients request.");
        let name = unique_name(name, list.aliases.iter().map(|alias| alias.alias.as_str()));
        let fields = html! { (name) (target(model.filter(|model| !model.contains('*')).unwrap_or_default())) };
        return Some(
            Dialog::new(view, "Create alias", &FormAction::new(&aliases::SET), fields).submit_label("Create alias"),
        );
    }
    let opened = |name| list.aliases.iter().find(|alias| view.is_dialog_open(&format!("{name}:{}", alias.alias)));
    if let Some(ModelAlias { alias, model, from }) = opened("edit-alias") {
        let fields = html! {
            @if from == "file" {
                (hidden("over_file:flag", "yes"))
                p.notice { "This alias is defined in the configuration file. Your change will override the file." }
            }
            (target(model))
        };
        let call = FormAction::at(&aliases::SET, alias);
        return Some(Dialog::new(view, &format!("Edit alias {alias}"), &call, fields));
    }
    let ModelAlias { alias, from, .. } = opened("delete-alias")?;
    let effect = html! { p {
        @if from == "cluster_over_file" { "The alias in the configuration file will apply again." }
        @else { "Requests for " strong { (alias) } " will be rejected." }
    } };
    let call = FormAction::at(&aliases::DELETE, alias);
    Some(Dialog::new(view, &format!("Delete alias {alias}?"), &call, effect).submit_label("Delete alias"))
}
