//! The entries of guardrails and of their shared settings. In memory, they include word lists and URL secrets.

use super::author::Author;
use super::entries::{Section, Settings, Step, compact, entry_error, items};
use super::references::Directory;
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::routes::guardrails::firewall::build_rule;
use crate::settings::rule_documents::{BaseRules, RuleChange};
use crate::state::Admin;
use admin_api::guardrails::changes::{GuardrailServiceUpdate, GuardrailUpdate};
use admin_api::models::settings_document::{GuardrailEntry, GuardrailSettingsEntry};
use admin_api::{JsonObject, Patch};
use engine::screening::RulesDocument;
use firewall::rules::{Detector, Mode, Rule, RuleScope, RuleSet, ScanTarget, Service, UnreadablePolicy};
use gateway_config::redact;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};

/// The fields that select what a guardrail detects.
const DETECTOR_FIELDS: [&str; 8] =
    ["pattern", "words", "guardrail", "presidio", "names", "prompt_shields", "bedrock_guardrail", "openai_moderation"];
/// The fields that every type of guardrail has.
pub(super) const COMMON_FIELDS: [&str; 6] = ["modes", "near", "allow", "allow_for", "looks_at", "unreadable"];
/// The field of the object that replaces a secret in a stored plan.
const DIGEST_FIELD: &str = "secret_sha256";

pub(super) async fn read(admin: &Admin, settings: &mut Settings) {
    let RuleSet { rules, unreadable, trusted_tools, coding_agents } = admin.settings.rules.state().await.rules;
    for (name, rule) in &rules {
        settings.set(Section::Guardrails, name, Some(rule_fields(rule)));
    }
    let shared = GuardrailSettingsEntry {
        unreadable: unreadable.map(variant_name),
        trusted_tools: trusted_tools.into_iter().collect(),
        coding_agents: coding_agents.iter().map(RuleScope::to_string).collect(),
    };
    settings.set(Section::GuardrailSettings, "all", Some(compact(&shared)));
}

fn variant_name(variant: impl Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}

fn parse_variant<T: DeserializeOwned>(field: &str, name: &str, choices: &str) -> Result<T, AdminError> {
    serde_json::from_value(name.into()).map_err(|_| AdminError::invalid(field, format!("must be one of {choices}")))
}

fn parse_mode(name: &str) -> Result<Mode, AdminError> {
    parse_variant("mode", name, &Mode::ALL.map(Mode::as_str).join(", "))
}

fn rule_fields(Rule { finds, modes, near, allow, allow_for, looks_at, unreadable }: &Rule) -> JsonObject {
    let pattern = if let Detector::Pattern { pattern, longest } = finds { Some((pattern, longest)) } else { None };
    let rule = GuardrailUpdate {
        mode: Patch::Keep,
        pattern: pattern.map(|(pattern, _)| pattern.clone()),
        longest: pattern.map(|(_, longest)| *longest as u64),
        words: if let Detector::Words { words } = finds { Patch::Set(words.clone()) } else { Patch::Keep },
        near: Patch::Set(near.clone()),
        allow: Patch::Set(allow.clone()),
        looks_at: (*looks_at != ScanTarget::Both).then(|| variant_name(looks_at)),
        unreadable: unreadable.map(variant_name),
        service: finds.service().map(|service| service_fields(finds.kind(), service)).unwrap_or_default(),
    };
    let modes = modes.iter().filter(|(scope, mode)| (*scope, *mode) != (&RuleScope::Cluster, &Mode::Disabled));
    compact(&GuardrailEntry {
        rule,
        modes: modes.map(|(scope, mode)| (scope.to_string(), mode.as_str().to_owned())).collect(),
        allow_for: allow_for.iter().map(|(scope, allow)| (scope.to_string(), allow.clone())).collect(),
    })
}

fn service_fields(kind: &str, service: &Service) -> GuardrailServiceUpdate {
    let Service {
        url,
        key,
        deadline_ms,
        send_identity,
        language,
        entities,
        score_percent_min,
        new_characters_max,
        beyond,
        guardrail,
        guardrail_version,
    } = service.clone();
    let url_for = |field: &str| (field == kind).then(|| url.clone());
    GuardrailServiceUpdate {
        guardrail: url_for("guardrail"),
        presidio: url_for("presidio"),
        names: url_for("names"),
        prompt_shields: url_for("prompt_shields"),
        bedrock_guardrail: Some(guardrail),
        openai_moderation: url_for("openai_moderation"),
        service_url: url_for("bedrock_guardrail"),
        service_key: Some(key),
        deadline_ms: Some(deadline_ms),
        send_identity: Patch::Set(send_identity),
        language: Some(language),
        entities: Patch::Set(entities),
        score_percent_min: Some(score_percent_min.into()),
        new_characters_max,
        beyond: beyond.map(variant_name),
        guardrail_version: Some(guardrail_version),
    }
}

/// Returns the form of a guardrail setting that is safe to show, or `None` if the setting contains no secret.
fn redacted(field: &str, value: &Value) -> Option<Value> {
    match value {
        _ if field == "words" => Some(json!([redact::PLACEHOLDER])),
        Value::String(url) if field != "pattern" && url.contains("://") => {
            Some(Value::from(redact::url(url))).filter(|redacted| redacted != value)
        }
        _ => None,
    }
}

/// Replaces the secrets in a guardrail entry with placeholders.
pub(super) fn redact_entry(fields: &mut JsonObject) {
    for (field, value) in fields {
        if let Some(redacted) = redacted(field, value) {
            *value = redacted;
        }
    }
}

fn digest(value: &Value) -> String {
    hex::encode(Sha256::digest(value.to_string()))
}

/// Replaces the secrets in a guardrail entry with their digests, so that the entry can be stored in the database.
pub(super) fn digest_secrets(fields: &mut JsonObject) {
    for (_, value) in fields.iter_mut().filter(|(field, value)| redacted(field, value).is_some()) {
        *value = json!({ DIGEST_FIELD: digest(value) });
    }
}

/// The secrets in the current and the previous version of the guardrails, by digest.
pub(super) struct KnownSecrets(HashMap<String, Value>);

impl KnownSecrets {
    pub(super) async fn read(admin: &Admin) -> Self {
        let body = admin.settings.rules.documents().active_body().await;
        let document = body.and_then(|body| serde_json::from_str::<RulesDocument>(&body).ok());
        let versions = document.into_iter().flat_map(|document| document.before.into_iter().chain([document.rules]));
        let fields = versions.flat_map(|set| set.rules.into_values()).flat_map(|rule| rule_fields(&rule));
        let secrets = fields.filter(|(field, value)| redacted(field, value).is_some());
        Self(secrets.map(|(_, value)| (digest(&value), value)).collect())
    }

    /// Reverses [`digest_secrets`]. Returns `false` if a secret is no longer known.
    pub(super) fn restore(&self, fields: &mut JsonObject) -> bool {
        fields.values_mut().all(|value| match value.get(DIGEST_FIELD).and_then(Value::as_str) {
            Some(digest) => self.0.get(digest).map(|secret| *value = secret.clone()).is_some(),
            None => true,
        })
    }
}

/// Validates a guardrail entry and converts it to normal form. Returns `None` if the entry needs a word list that the
/// cluster lacks.
pub(super) fn normalize_rule(
    name: &str,
    mut fields: JsonObject,
    current: Option<&JsonObject>,
) -> Result<Option<JsonObject>, AdminError> {
    let detector = DETECTOR_FIELDS.into_iter().find(|field| fields.contains_key(*field));
    for (field, value) in current.into_iter().flatten() {
        if let Some(given) = fields.get_mut(field).filter(|given| redacted(field, value).as_ref() == Some(given)) {
            *given = value.clone();
        }
    }
    for (field, value) in current.filter(|_| detector.is_none()).into_iter().flatten() {
        if !COMMON_FIELDS.contains(&field.as_str()) {
            fields.entry(field).or_insert_with(|| value.clone());
        }
    }
    if current == Some(&fields) {
        return Ok(Some(fields));
    }
    if fields.get("words").is_some_and(|words| *words == json!([redact::PLACEHOLDER])) {
        return Ok(None);
    }
    let (rule, mut scopes) = parse_entry(name, fields)?;
    scopes.modes.retain(|scope, mode| scope != "cluster" || mode != Mode::Disabled.as_str());
    let mut fields = rule_fields(&rule);
    fields.extend(compact(&scopes));
    Ok(Some(fields))
}

/// Splits an entry into a rule without scopes, and an entry that has only the scopes.
fn parse_entry(name: &str, fields: JsonObject) -> Result<(Rule, GuardrailEntry), AdminError> {
    let GuardrailEntry { mut rule, mut modes, allow_for } = parse(fields)?;
    if let Patch::Set(mode) = std::mem::replace(&mut rule.mode, Patch::Clear) {
        modes.entry("cluster".to_owned()).or_insert(mode);
    }
    modes.values().try_for_each(|mode| parse_mode(mode).map(drop))?;
    rule.looks_at.get_or_insert_with(|| variant_name(ScanTarget::Both));
    Ok((build_rule(name, rule)?, GuardrailEntry { rule: GuardrailUpdate::default(), modes, allow_for }))
}

pub(super) fn normalize_settings(fields: JsonObject) -> Result<JsonObject, AdminError> {
    let mut entry: GuardrailSettingsEntry = parse(fields)?;
    entry.unreadable.take_if(|policy| policy == "default");
    parse_policy(entry.unreadable.as_deref())?;
    entry.trusted_tools.sort_unstable();
    entry.trusted_tools.dedup();
    Ok(compact(&entry))
}

fn parse_policy(name: Option<&str>) -> Result<Option<UnreadablePolicy>, AdminError> {
    name.map(|name| parse_variant("unreadable", name, "pass, refuse, default")).transpose()
}

/// Fails if a guardrail is enforced without a shared policy for content that cannot be scanned, which 0.3.0 requires.
pub(super) fn check_policy(settings: &Settings) -> Result<(), AdminError> {
    let shared = settings.fields(Section::GuardrailSettings, "all");
    let mut enforced = settings.entries(Section::Guardrails).filter(|(_, entry)| {
        let modes = entry.fields.get("modes").and_then(Value::as_object);
        modes.is_some_and(|modes| modes.values().any(|mode| mode == Mode::Enforce.as_str()))
    });
    let Some((name, _)) = enforced.next().filter(|_| !shared.is_some_and(|shared| shared.contains_key("unreadable")))
    else {
        return Ok(());
    };
    let problem = "Until the upgrade is finalized, an enforced guardrail needs one policy for all files that cannot \
                   be scanned. In `[firewall_settings.all]`, set `unreadable` to \"pass\" to allow them, or to \
                   \"refuse\" to block them.";
    Err(entry_error(Section::Guardrails, name, AdminError::invalid("unreadable", problem)))
}

/// Parses a scope that refers to keys and teams by ID. A model must exist, unless the step already had its scope.
fn parse_scope(admin: &Admin, step: &Step, text: &str) -> Result<RuleScope, AdminError> {
    let invalid = |_| {
        AdminError::invalid("for", format!("\"{text}\" must be `cluster`, `team:NAME`, `key:NAME` or `model:NAME`."))
    };
    let scope = text.parse().map_err(invalid)?;
    let is_old = ["modes", "allow_for"].iter().any(|field| step.old(field).is_some_and(|old| old.get(text).is_some()))
        || items(step.old("coding_agents")).iter().any(|old| old == text);
    match &scope {
        RuleScope::Model(model) if !is_old && admin.app.pools.find(model).is_none() => {
            Err(AdminError::not_found("model", model))
        }
        _ => Ok(scope),
    }
}

fn to_rule(admin: &Admin, step: &Step, fields: JsonObject) -> Result<Rule, AdminError> {
    let (mut rule, GuardrailEntry { modes, allow_for, .. }) = parse_entry(&step.name, fields)?;
    for (scope, mode) in modes {
        rule.modes.insert(parse_scope(admin, step, &scope)?, parse_mode(&mode)?);
    }
    for (scope, allow) in allow_for {
        rule.allow_for.insert(parse_scope(admin, step, &scope)?, allow);
    }
    Ok(rule)
}

/// Returns the shared settings, as a rule set without rules.
fn to_shared(admin: &Admin, step: &Step, fields: JsonObject) -> Result<RuleSet, AdminError> {
    let GuardrailSettingsEntry { unreadable, trusted_tools, coding_agents } = parse(fields)?;
    Ok(RuleSet {
        rules: BTreeMap::new(),
        unreadable: parse_policy(unreadable.as_deref())?,
        trusted_tools: trusted_tools.into_iter().collect(),
        coding_agents: coding_agents.iter().map(|scope| parse_scope(admin, step, scope)).collect::<Result<_, _>>()?,
    })
}

/// Runs all guardrail steps as one change. Requests never see a partial change, and the previous version of the
/// guardrails keeps the secrets that undoing the change needs.
pub(super) async fn write(author: &Author, steps: &[Step], directory: &Directory) -> Result<(), AdminError> {
    let mut rules = Vec::new();
    let mut shared = None;
    for step in steps {
        let mut after = step.after.clone();
        after.iter_mut().for_each(|fields| directory.use_ids(step.section, fields));
        let named = |error| entry_error(step.section, &step.name, error);
        if step.section == Section::Guardrails {
            let rule = after.map(|fields| to_rule(&author.admin, step, fields)).transpose().map_err(named)?;
            rules.push((step.name.clone(), rule));
        } else {
            shared = Some(to_shared(&author.admin, step, after.unwrap_or_default()).map_err(named)?);
        }
    }
    let edit = move |now: &BaseRules| {
        let mut set =
            now.current.clone().ok_or_else(|| AdminError::Unavailable("the guardrail settings".to_owned()))?;
        if let Some(shared) = shared {
            set = RuleSet { rules: set.rules, ..shared };
        }
        for (name, rule) in rules {
            set.rules.remove(&name);
            set.rules.extend(rule.map(|rule| (name, rule)));
        }
        Ok(set)
    };
    let change = RuleChange { edit: Box::new(edit), version: None, by: author.principal.actor.to_string() };
    let version = author.admin.settings.rules.change(change).await?.version;
    let names: Vec<&String> = steps.iter().map(|step| &step.name).collect();
    author.audit("config.guardrails", "firewall", "all", json!({ "changed": names, "version": version })).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plans::entries::to_object;

    #[test]
    fn the_entry_of_a_bedrock_guardrail_keeps_all_its_settings() {
        let given = json!({
            "bedrock_guardrail": "arn:aws:bedrock:eu-west-1:123456789012:guardrail/abc123",
            "guardrail_version": "3",
            "service_url": "https://bedrock.test",
            "looks_at": "answers",
        });
        let entry = normalize_rule("aws", to_object(&given), None).unwrap().unwrap();
        to_object(&given).iter().for_each(|(field, value)| assert_eq!(&entry[field], value));
        assert_eq!(normalize_rule("aws", entry.clone(), None).unwrap(), Some(entry));
    }
}
