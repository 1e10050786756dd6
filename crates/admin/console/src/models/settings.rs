//! The Settings tab of a model: all settings that differ from their defaults, and the danger zone.

use super::controls::{Tab, heading, hidden, origin_label};
use crate::form_action::FormAction;
use crate::formatting::text;
use crate::layout::button;
use crate::ui::{DangerZone, Dialog};
use crate::view::View;
use admin_api::JsonObject;
use admin_api::models::definitions;
use admin_api::models::definitions::ModelDetails;
use maud::html;
use serde_json::Value;

const REVERT_EFFECT: &str = "This discards the changes to the model that were made in the console, CLI or API.";

pub(super) fn tab<'a>(view: &'a View, model: &ModelDetails) -> Tab<'a> {
    let name = &model.summary.name;
    let settings = |table: &JsonObject| {
        let all = table.iter().filter(|(key, _)| !["targets", "name"].contains(&key.as_str()));
        html! { @for (key, value) in all { dt { code { (key) } } dd { (text(value)) } } }
    };
    let targets = model.set.get("targets").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_object);
    let call = FormAction::at(&definitions::DELETE, name);
    let revert = view.url_with(&[("dialog", "revert")]);
    let danger_zone = match model.summary.from.as_str() {
        "cluster" if view.is_root() => DangerZone::default().action(
            "Delete this model",
            "Requests for this model will be rejected. Its usage records are kept.",
            button(view, &call, &[("_then", "/console/models")], "Delete model"),
        ),
        "cluster_over_file" if view.is_root() => DangerZone::default().action(
            "Revert to the configuration file",
            REVERT_EFFECT,
            html! { a.button.danger href=(revert) data-opens="revert" { "Revert model" } },
        ),
        _ => DangerZone::default(),
    };
    let content = html! {
        (heading("Settings", "The settings that differ from their defaults, with their configuration keys.", &html! {}))
        div.model-card.model-settings {
            dl { dt { "Defined in" } dd { (origin_label(&model.summary.from)) } (settings(&model.set)) }
            @for target in targets {
                h3 { "Target " (target.get("name").map(text).unwrap_or_default()) }
                dl { (settings(target)) }
            }
        }
        @if model.summary.from == "file" { p.hint { "To delete this model, remove it from the configuration file." } }
        (danger_zone)
    };
    let is_reverting = view.is_root() && view.is_dialog_open("revert") && model.summary.from == "cluster_over_file";
    let dialog = is_reverting.then(|| {
        let fields = html! { (hidden("_sure", "yes")) p { (REVERT_EFFECT) } };
        Dialog::new(view, &format!("Revert model {name}?"), &call, fields).submit_label("Revert model")
    });
    Tab { content, dialog }
}
