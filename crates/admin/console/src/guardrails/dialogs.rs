//! The dialogs that add and change guardrails.

use super::labels::{self, DIRECTIONS, EXTERNAL_START, FILE_POLICIES, MODES, TYPES};
use crate::form_action::FormAction;
use crate::layout::items;
use crate::ui::{Choices, Dialog, Field, shown_when, unique_name};
use crate::view::View;
use admin_api::access::{keys, teams};
use admin_api::guardrails::changes;
use admin_api::guardrails::rules::{Guardrail, GuardrailList, GuardrailScope};
use admin_api::models::definitions;
use maud::{Markup, html};
use serde_json::json;

const KEY_HINT: &str = "Where each node reads the key: env:NAME or file:PATH.";

/// A guardrail's settings for one team, key or model.
#[derive(Debug)]
pub(super) struct Override<'a> {
    pub(super) scope: &'a GuardrailScope,
    pub(super) mode: Option<&'a str>,
    pub(super) allow: &'a [String],
}

pub(super) fn route(rule: &Guardrail) -> FormAction {
    FormAction::at(&changes::SET, &rule.name)
}

/// Returns a field that suggests teams, models and keys, in the form `team:NAME`.
pub(super) async fn scope_field(view: &View, label: &str, name: &str) -> Field {
    let (teams, models, keys) = tokio::join!(
        view.admin.fetch_optional(teams::LIST.request()),
        view.admin.fetch_optional(definitions::LIST.request()),
        view.admin.fetch_optional(keys::LIST.request()),
    );
    let teams = items(teams.as_ref(), |list| &list.teams).iter().map(|team| format!("team:{}", team.name));
    let models = items(models.as_ref(), |list| &list.models).iter().map(|one| format!("model:{}", one.summary.name));
    let keys = items(keys.as_ref(), |list| &list.keys).iter().map(|key| format!("key:{}", key.name));
    Field::picker(label, name, teams.chain(models).chain(keys).collect())
        .hint("Choose a team, model or key, e.g. team:research.")
}

/// Returns the choice of a mode. The values are JSON, because `null` inherits the mode.
fn mode_field(selected: Option<&str>) -> Choices {
    let add = |choices: Choices, (value, name, effect): (&str, &str, &str)| {
        choices.option(&json!(value).to_string(), name, effect)
    };
    MODES.into_iter().fold(Choices::one("Mode", "mode:json"), add).selected([json!(selected)])
}

/// Returns the choice of a policy for content that cannot be scanned. `hint` explains the default.
pub(super) fn file_policy_field(current: Option<&str>, hint: &str) -> Field {
    Field::select("Files that cannot be scanned", "unreadable", &FILE_POLICIES)
        .current([current.unwrap_or("default")])
        .hint(hint)
}

fn exceptions_field(current: &[String]) -> Field {
    Field::text_area("Exceptions", "allow:lines")
        .current(Some(current.join("\n")))
        .hint("Values to ignore, one per line. A value can start or end with *, e.g. *@example.com.")
}

fn keywords_field() -> Field {
    Field::input("Preceding keywords", "near:texts")
        .placeholder("None")
        .hint("A match counts only shortly after one of these comma-separated keywords.")
}

/// Returns the fields that say what a new guardrail of the type `kind` detects, or which service it calls.
fn detector_fields(kind: &str) -> Markup {
    let url = |example| Field::input("Service URL", kind).placeholder(example).required();
    html! { @match kind {
        "words" => (Field::text_area("Words or phrases", "words:lines").required().hint("Enter one per line.")),
        "pattern" => (Field::input("Regular expression", kind).placeholder("ACME-[0-9]{4,6}").required()),
        "bedrock_guardrail" => {
            (Field::input("Guardrail ARN", kind).required())
            (Field::input("Guardrail version", "guardrail_version").placeholder("DRAFT"))
        }
        "prompt_shields" => (url("https://NAME.cognitiveservices.azure.com")),
        "openai_moderation" => (url("").initial("https://api.openai.com/v1")),
        "guardrail" => (url("https://guardrail.example.com")),
        _ => (url("http://127.0.0.1:5002")),
    } }
}

pub(super) async fn create<'a>(view: &'a View, list: &GuardrailList) -> Dialog<'a> {
    // Only a root admin can send text to an external service.
    let types = if view.is_root() { &TYPES[..] } else { &TYPES[..EXTERNAL_START] };
    let kinds: Vec<&str> = types.iter().map(|(kind, _)| *kind).collect();
    let (custom, external) = kinds.split_at(EXTERNAL_START);
    let name = Field::input("Name", "_of").required().hint("Use lowercase letters, digits and underscores.");
    let fields = html! {
        (unique_name(name, list.rules.iter().map(|rule| rule.name.as_str()).chain(["all"])))
        (Field::select("Type", "_type", types))
        @for kind in &kinds { (shown_when("_type", &[kind], &detector_fields(kind))) }
        (shown_when("_type", custom, &html! { (keywords_field()) }))
        @if !external.is_empty() { (shown_when("_type", external, &html! {
            (Field::input("Service API key", "service_key").placeholder("None").hint(KEY_HINT))
            p.notice { "The service receives the original text, before any redaction." }
        })) }
        (mode_field(Some("monitor")))
        (scope_field(view, "Scope", "for").await.placeholder("All requests"))
    };
    Dialog::new(view, "Add guardrail", &FormAction::new(&changes::SET), fields).submit_label("Add guardrail")
}

pub(super) fn edit<'a>(view: &'a View, rule: &Guardrail) -> Dialog<'a> {
    let fields = html! {
        (mode_field(Some(labels::default_mode(rule))))
        @if let Some(pattern) = &rule.pattern {
            (Field::input("Regular expression", "pattern").current(Some(pattern)).required())
        }
        @if rule.words.is_some() {
            (Field::text_area("New word list", "words:lines").placeholder("Keep the current list")
                .hint("Enter one word or phrase per line. The stored list is never shown."))
        }
        @if rule.pattern.is_some() || rule.words.is_some() { (keywords_field().current(Some(rule.near.join(", ")))) }
        @if let Some(service) = rule.service.as_ref().filter(|_| view.is_root()) {
            (Field::input("Service URL", "service_url").current(Some(&service.url)).required())
            @let key = Field::input("Service API key", "service_key").current(Some(&service.key)).hint(KEY_HINT);
            // The admin API cannot remove a key.
            @if service.key.is_empty() { (key) } @else { (key.required()) }
            (Field::input("Timeout (ms)", "deadline_ms:count").current(Some(service.deadline_ms)).required())
            @if !service.guardrail.is_empty() {
                (Field::input("Guardrail ARN", "bedrock_guardrail").current(Some(&service.guardrail)).required())
                (Field::input("Guardrail version", "guardrail_version").current(Some(&service.guardrail_version))
                    .required())
            }
        }
        (Field::select("Scans", "looks_at", &DIRECTIONS).current(Some(&rule.looks_at)))
        (file_policy_field(rule.unreadable.as_deref(), "The default is the choice on the Settings tab."))
        (exceptions_field(&rule.allow))
    };
    Dialog::new(view, "Edit guardrail", &route(rule), fields).description(&labels::title(rule))
}

/// Builds the dialog for the override `edited`, or for a new override.
pub(super) async fn set_override<'a>(view: &'a View, rule: &Guardrail, edited: Option<&Override<'_>>) -> Dialog<'a> {
    let mode = mode_field(edited.map_or(Some("monitor"), |edited| edited.mode));
    let fields = html! {
        @if let Some(edited) = edited { input type="hidden" name="for" value=(edited.scope.r#for); }
        @else { (scope_field(view, "Scope", "for").await.required()) }
        (mode.option("null", "Inherited", "Uses the mode of the next broader scope."))
        (exceptions_field(edited.map_or(&[], |edited| edited.allow)))
    };
    match edited {
        Some(edited) => {
            Dialog::new(view, "Edit override", &route(rule), fields).description(&labels::scope_name(edited.scope))
        }
        None => Dialog::new(view, "Add override", &route(rule), fields).submit_label("Add override"),
    }
}

pub(super) async fn set_all(view: &View) -> Dialog<'_> {
    let fields = html! {
        (mode_field(Some("monitor")))
        (scope_field(view, "Scope", "for").await.placeholder("All requests"))
    };
    Dialog::new(view, "Set all guardrails", &FormAction::at(&changes::SET, "all"), fields)
        .description("Replaces the mode of every guardrail in this scope.")
}
