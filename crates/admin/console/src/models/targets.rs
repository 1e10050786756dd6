//! The Targets tab of a model, with the dialogs that add, edit, disable and delete a target and rotate its key.

use super::connection::{Connection, provider_summary, selected_provider};
use super::controls::{Tab, checkbox, heading, hidden, row_opener, update_call, update_fields};
use super::providers::{Provider, Setting, host};
use super::replicas;
use crate::form_action::FormAction;
use crate::formatting::text;
use crate::ui::{Cell, Column, Dialog, Field, Table, Unit, dialog_link, unique_name};
use crate::view::View;
use admin_api::JsonObject;
use admin_api::models::definitions::{ModelDetails, ModelTarget};
use admin_api::models::{circuits, target_keys};
use icondata_lu::{LuCirclePause, LuKeyRound, LuPencil, LuPlus, LuTrash2};
use maud::{Markup, html};
use serde_json::Value;

const COLUMNS: [Column; 6] = [
    Column::text("Target"),
    Column::text("Provider"),
    Column::text("Upstream model"),
    Column::text("Region"),
    Column::number("Traffic share"),
    Column::number("Actions"),
];

/// A target with its stored settings.
#[derive(Debug)]
struct TargetSettings<'a> {
    target: &'a ModelTarget,
    settings: &'a JsonObject,
}

impl TargetSettings<'_> {
    fn weight(&self) -> u64 {
        self.settings.get("weight").and_then(Value::as_u64).unwrap_or(1)
    }
}

/// Returns the targets of a model. A model without the `targets` setting has its connection settings at the top level.
fn all_targets(model: &ModelDetails) -> Vec<TargetSettings<'_>> {
    let tables = model.set.get("targets").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_object);
    let pairs = model.summary.targets.iter().zip(tables.chain([&model.set]));
    pairs.map(|(target, settings)| TargetSettings { target, settings }).collect()
}

pub(super) async fn tab<'a>(view: &'a View, model: &ModelDetails) -> Tab<'a> {
    let targets = all_targets(model);
    let total_weight = targets.iter().map(TargetSettings::weight).sum::<u64>().max(1);
    let row = |entry: &TargetSettings<'_>| {
        let TargetSettings { target, settings } = *entry;
        let provider = Provider::for_target(target);
        let regions = target.computes_in.join(", ");
        let share = Unit::Percent.format(entry.weight() as f64 * 100.0 / total_weight as f64);
        vec![
            Cell::text(&target.name),
            Cell::markup(html! { div.provider-name {
                (provider.mark())
                div { (provider.name) div.small title=(target.base_url) { (host(&target.base_url)) } }
            } }),
            Cell::text(&settings.get("upstream_model").map_or_else(|| model.summary.name.clone(), text)),
            Cell::optional(Some(regions.as_str()).filter(|regions| !regions.is_empty())),
            Cell::number(entry.weight(), &share),
            Cell::markup(row_actions(view, target, targets.len())),
        ]
    };
    let columns = &COLUMNS[..if view.can_call(&FormAction::new(&circuits::SET)) { 6 } else { 5 }];
    let add = html! { @if view.is_root() { (dialog_link(view, "add-target", LuPlus, "Add target")) } };
    let replicas = replicas::section(view, model).await;
    let content = html! {
        (heading("Targets", "Requests are balanced across targets, and retried on another target if one fails.", &add))
        (Table::new(view, "Targets", columns, Some(targets.iter().map(row).collect())))
        (replicas.content)
    };
    let add_dialog = selected_provider(view, "add-target").map(|provider| add_dialog(view, model, provider));
    let target_dialog = || targets.iter().find_map(|target| target_dialog(view, model, target));
    Tab { content, dialog: add_dialog.or_else(target_dialog).or(replicas.dialog) }
}

fn row_actions(view: &View, target: &ModelTarget, targets: usize) -> Markup {
    let name = &target.name;
    let action =
        |dialog, symbol, label| row_opener(view, &format!("{dialog}:{name}"), symbol, &format!("{label} {name}"));
    html! {
        @if view.is_root() {
            (action("edit-target", LuPencil, "Edit target"))
            @if Provider::for_target(target).settings.contains(&Setting::ApiKey) {
                (action("rotate-key", LuKeyRound, "Rotate the provider API key of"))
            }
        }
        (action("disable-target", LuCirclePause, "Disable target"))
        @if view.is_root() && targets > 1 { (action("delete-target", LuTrash2, "Delete target")) }
    }
}

fn weight_field() -> Field {
    Field::input("Weight", "target.weight:count")
        .placeholder("1")
        .hint("The share of requests, relative to other targets.")
}

fn add_dialog<'a>(view: &'a View, model: &ModelDetails, provider: &'static Provider) -> Dialog<'a> {
    let taken: Vec<&str> = model.summary.targets.iter().map(|target| target.name.as_str()).collect();
    // Target names identify circuit breakers across all models.
    let prefix = model.summary.name.replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    let mut names = (2..).map(|number| format!("{}-{number}", prefix.trim_matches('-')));
    let name = names.find(|name| !taken.contains(&name.as_str())).unwrap_or_default();
    let fields = html! {
        (update_fields(&model.summary))
        (provider_summary(view, "add-target", provider))
        div.field-row {
            (unique_name(Field::input("Target name", "target.name").required().initial(&name), taken))
            (weight_field())
        }
        (Connection { provider, table: "target", stored: None }.fields(true))
    };
    Dialog::new(view, "Add target", &update_call(&model.summary.name), fields).submit_label("Test and add target")
}

fn target_dialog<'a>(view: &'a View, model: &ModelDetails, entry: &TargetSettings<'_>) -> Option<Dialog<'a>> {
    let name = &entry.target.name;
    let is_open = |dialog| view.is_dialog_open(&format!("{dialog}:{name}"));
    if is_open("disable-target") {
        let fields = html! {
            (hidden("state", "open"))
            p {
                "This opens the target's circuit breaker. Until you enable the target again, its requests will go to "
                "other targets or to fallback models. If there are none, the requests will be rejected."
            }
            p.hint { "Targets of other models that have the same name will also be disabled." }
        };
        let call = FormAction::at(&circuits::SET, name);
        return Some(
            Dialog::new(view, &format!("Disable target {name}?"), &call, fields).submit_label("Disable target"),
        );
    }
    if !view.is_root() {
        return None;
    }
    let call = update_call(&model.summary.name);
    if is_open("rotate-key") {
        let fields = html! {
            (Field::secret("New provider API key", "key").required())
            (checkbox("Change only this target, even if other targets use the same key", "only:flag", "yes", false))
            (checkbox("Save without testing", "untested:flag", "yes", false))
        };
        let call = FormAction::at(&target_keys::SET, &format!("{}@{name}", model.summary.name));
        let dialog = Dialog::new(view, &format!("Rotate the provider API key of {name}"), &call, fields);
        let effect = "If the provider rejects the new key within an hour, the gateway uses the previous key.";
        return Some(dialog.description(effect).submit_label("Rotate key"));
    }
    if is_open("delete-target") {
        let fields = html! {
            (update_fields(&model.summary)) (hidden("without_target", name)) (hidden("untested:flag", "yes"))
            p { "The other targets will receive its requests. Its settings and provider API key will be deleted." }
        };
        return Some(Dialog::new(view, &format!("Delete target {name}?"), &call, fields).submit_label("Delete target"));
    }
    is_open("edit-target").then(|| {
        let is_listed = model.set.contains_key("targets");
        let provider = Provider::for_target(entry.target);
        let connection =
            Connection { provider, table: if is_listed { "target" } else { "set" }, stored: Some(entry.settings) };
        let fields = html! {
            (update_fields(&model.summary))
            @if is_listed { (hidden("target.name", name)) (connection.prefill("weight", weight_field())) }
            (connection.fields(is_listed))
        };
        Dialog::new(view, &format!("Edit target {name}"), &call, fields).description(provider.name)
    })
}
