//! The dialogs that list a provider's models and add several of them.

use super::connection::{Connection, filtered_chooser, provider_summary, selected_provider};
use super::controls::{checkbox, hidden, more_fields, opener};
use super::providers::{Provider, Setting};
use crate::form_action::FormAction;
use crate::layout::bare_page;
use crate::ui::{Dialog, Field, icon};
use crate::view::View;
use admin_api::JsonObject;
use admin_api::models::providers;
use admin_api::models::providers::DiscoveredModelList;
use axum::response::Html;
use icondata_lu::{LuListPlus, LuSearch};
use maud::{Markup, html};
use serde_json::json;

const DIALOG: &str = "browse";
const TITLE: &str = "Browse provider models";

/// Renders the button that opens the provider chooser.
pub(super) fn button(view: &View) -> Markup {
    html! { @if view.is_root() { (opener(view, DIALOG, LuListPlus, TITLE)) } }
}

pub(super) fn chooser(view: &View) -> Markup {
    filtered_chooser(view, DIALOG, TITLE, &html! {}, Provider::lists_models)
}

/// Builds the dialog that connects to the selected provider.
pub(super) fn dialog(view: &View) -> Option<Dialog<'_>> {
    let provider = selected_provider(view, DIALOG).filter(|provider| provider.lists_models())?;
    let connection = Connection { provider, table: "connection", stored: None };
    let advanced = provider.advanced.iter().filter(|setting| **setting != Setting::Region);
    let fields = html! {
        (provider_summary(view, DIALOG, provider))
        (connection.identity_fields())
        @for setting in provider.settings { (connection.field(*setting)) }
        @if provider.preset.is_some() {
            @let prefixed = format!("With prefix, e.g. {}/{}", provider.id, provider.example_model);
            @let plain = format!("Without prefix, e.g. {}", provider.example_model);
            (Field::select("Model names", "prefix:json", &[("", &prefixed), ("\"\"", &plain)]))
        }
        @if advanced.clone().next().is_some() {
            (more_fields("Advanced settings", &html! { @for setting in advanced { (connection.field(*setting)) } }))
        }
    };
    Some(Dialog::new(view, TITLE, &FormAction::new(&providers::DISCOVER), fields).submit_label("List models"))
}

/// Renders the form that selects the models to add. The form repeats the connection settings from `request`, because
/// the gateway has not stored them.
pub(crate) fn page(request: &JsonObject, DiscoveredModelList { models, notes }: &DiscoveredModelList) -> Html<String> {
    let body = html! { form.door.model-discovery method="post" action="/console/call" {
        h1 { "Select models" }
        (hidden("_call", &FormAction::new(&providers::ADD_MODELS).to_string()))
        (hidden("_back", "/console/models"))
        (hidden("connection:json", &json!(request.get("connection")).to_string()))
        @if let Some(prefix) = request.get("prefix") { (hidden("prefix:json", &prefix.to_string())) }
        @if models.is_empty() { p { "The provider lists no models for this account." } } @else {
            div.search {
                (icon(LuSearch))
                input type="search" aria-label="Search models" placeholder="Search models" autocomplete="off";
            }
            ul tabindex="0" aria-label="Models" { @for model in models { li {
                @if model.exists {
                    label.model-option { input type="checkbox" checked disabled; (model.name) span.small { "Exists" } }
                } @else {
                    (checkbox(&model.name, "models:items", &model.id, false))
                }
            } } }
        }
        @for note in notes { p.hint { (note) } }
        output role="alert" {}
        div.actions {
            a.button href="/console/models" data-close { "Cancel" }
            @if !models.is_empty() { button.primary { "Add models" } }
        }
    } };
    bare_page("Select models", &body)
}
