//! The display names of guardrails, their types, modes and scopes.

use crate::admin::url_segment;
use crate::ui::{Tone, badge};
use admin_api::guardrails::rules::{Guardrail, GuardrailScope};
use icondata_core::IconData;
use icondata_lu::{LuBraces, LuContact, LuCreditCard, LuIdCard, LuKeyRound, LuPlug, LuShieldAlert};
use maud::Markup;

/// The value, name and effect of each mode.
pub(super) const MODES: [(&str, &str, &str); 4] = [
    ("monitor", "Monitor", "Counts matches without changing the request or response."),
    ("redact", "Redact", "Replaces each match with a placeholder before the model sees it."),
    ("enforce", "Enforce", "Blocks the request or stops the response."),
    ("disabled", "Disabled", "Does not run."),
];
/// The value and name of each type of guardrail. The types from `EXTERNAL_START` on call a service.
pub(super) const TYPES: [(&str, &str); 8] = [
    ("words", "Word list"),
    ("pattern", "Regular expression"),
    ("prompt_shields", "Azure Prompt Shields"),
    ("bedrock_guardrail", "Amazon Bedrock Guardrails"),
    ("openai_moderation", "OpenAI moderation"),
    ("presidio", "Presidio"),
    ("names", "tokligence-names"),
    ("guardrail", "Generic guardrail API"),
];
pub(super) const EXTERNAL_START: usize = 2;
pub(super) const DIRECTIONS: [(&str, &str); 3] =
    [("both", "Requests and responses"), ("requests", "Requests"), ("answers", "Responses")];
pub(super) const FILE_POLICIES: [(&str, &str); 3] =
    [("default", "Default"), ("pass", "Allow all"), ("refuse", "Block all")];

/// Returns the name of `value` in a list of values and names.
pub(super) fn name_in<'a>(names: &[(&str, &'a str)], value: &'a str) -> &'a str {
    names.iter().find(|name| name.0 == value).map_or(value, |name| name.1)
}

pub(super) fn url(name: &str) -> String {
    format!("/console/guardrails/{}", url_segment(name))
}

fn capitalize(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

pub(super) fn description(rule: &Guardrail) -> String {
    capitalize(&rule.description)
}

/// Returns what a built-in guardrail detects, or the name of a custom guardrail.
pub(super) fn title(rule: &Guardrail) -> String {
    if rule.kind == "built_in" { description(rule).replace('`', "") } else { rule.name.clone() }
}

pub(super) fn type_name(kind: &str) -> &str {
    if kind == "built_in" { "Built-in" } else { name_in(&TYPES, kind) }
}

/// Returns the name and the icon of a guardrail's category.
pub(super) fn category(rule: &Guardrail) -> (&str, &'static IconData) {
    match rule.name.as_str() {
        _ if rule.service.is_some() => (type_name(&rule.kind), LuPlug),
        _ if rule.kind != "built_in" => (type_name(&rule.kind), LuBraces),
        "email" | "end_user" | "phone" | "phone_digits" | "ip_address" => ("Personal data", LuContact),
        "card" | "iban" => ("Financial data", LuCreditCard),
        "api_key" | "api_key_named" | "private_key" => ("Secret", LuKeyRound),
        "prompt_injection" => ("Attack", LuShieldAlert),
        _ => ("National ID", LuIdCard),
    }
}

/// Returns the mode for the requests that no override applies to.
pub(super) fn default_mode(rule: &Guardrail) -> &str {
    rule.modes.first().map_or("disabled", |first| &first.mode)
}

pub(super) fn is_enabled(rule: &Guardrail) -> bool {
    rule.modes.iter().any(|one| one.mode != "disabled")
}

pub(super) fn is_unreachable(rule: &Guardrail) -> bool {
    !rule.reads.is_keep() && rule.reads.value().is_none()
}

pub(super) fn mode_name(mode: &str) -> &str {
    MODES.iter().find(|known| known.0 == mode).map_or(mode, |known| known.1)
}

pub(super) fn mode_badge(mode: &str) -> Markup {
    let tone = match mode {
        "monitor" => Tone::Info,
        "redact" => Tone::Warning,
        "enforce" => Tone::Danger,
        _ => Tone::Neutral,
    };
    badge(tone, mode_name(mode))
}

/// Returns e.g. `Team search`. Uses the ID of a team or key whose name is unknown.
pub(super) fn scope_name(scope: &GuardrailScope) -> String {
    match scope.r#for.split_once(':') {
        Some((kind, id)) => format!("{} {}", capitalize(kind), scope.name.as_deref().unwrap_or(id)),
        None => "All requests".to_owned(),
    }
}
