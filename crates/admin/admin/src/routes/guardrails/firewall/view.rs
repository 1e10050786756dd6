//! The admin API representation of guardrail rules. For a word list, only the number of words is shown.

use crate::settings::rule_documents::FirewallState;
use crate::state::Admin;
use admin_api::Patch;
use admin_api::guardrails::rules::{
    Guardrail, GuardrailAllowlist, GuardrailList, GuardrailMode, GuardrailScope, GuardrailService, NameDetectionModel,
};
use firewall::builtin;
use firewall::rules::{Detector, Mode, Rule, RuleScope, ScanTarget, Service, UnreadablePolicy};
use gateway_config::redact;
use ledger::model::Scope;
use std::collections::BTreeMap;

/// Returns the details of the rules that `is_selected` selects, including built-in rules that have never been configured.
pub(super) async fn list(admin: &Admin, state: &FirewallState, is_selected: impl Fn(&str) -> bool) -> GuardrailList {
    let unset = Rule::default();
    let mut rules: BTreeMap<&str, &Rule> = builtin::names().map(|name| (name, &unset)).collect();
    rules.extend(state.rules.rules.iter().map(|(name, rule)| (name.as_str(), rule)));
    rules.retain(|name, _| is_selected(name));
    let scopes = rules.values().flat_map(|rule| rule.modes.keys().chain(rule.allow_for.keys()));
    let mut scopes: Vec<Scope> = scopes.chain(&state.rules.coding_agents).filter_map(RuleScope::tenant).collect();
    scopes.sort_unstable();
    scopes.dedup();
    let names = if scopes.is_empty() { BTreeMap::new() } else { admin.identity.names(&scopes).await };
    let mut guardrails = Vec::new();
    for (name, rule) in rules {
        let detection_model = match &rule.finds {
            Detector::Names(service) => name_detection_model(admin, service).await.map_or(Patch::Clear, Patch::Set),
            _ => Patch::Keep,
        };
        guardrails.push(rule_view(name, rule, detection_model, &names));
    }
    GuardrailList {
        version: state.version,
        rules: guardrails,
        coding_agents: state.rules.coding_agents.iter().map(|scope| scope_view(scope, &names)).collect(),
        unreadable: state.rules.unreadable.map(policy_name),
        trusted_tools: state.rules.trusted_tools.iter().cloned().collect(),
        nodes: state.nodes.clone(),
        behind: state.nodes.iter().filter(|node| !node.has_rules).map(|node| node.id).collect(),
    }
}

/// Queries the name detection service (`tokligence-names`) that runs alongside this node for its model and its speed.
/// Returns `None` if the service does not respond.
async fn name_detection_model(admin: &Admin, service: &Service) -> Option<NameDetectionModel> {
    let about = admin.app.firewall_services.names_model(service).await?;
    Some(NameDetectionModel {
        model: about.model,
        characters_per_second: about.characters_per_second,
        seconds_for_100_kb: 100_000_u64.div_ceil(about.characters_per_second.max(1)),
    })
}

fn rule_view(
    name: &str,
    rule: &Rule,
    detection_model: Patch<NameDetectionModel>,
    names: &BTreeMap<Scope, String>,
) -> Guardrail {
    let cluster_mode = rule.modes.get(&RuleScope::Cluster).copied().unwrap_or_default();
    let overrides = rule.modes.iter().filter(|(scope, _)| **scope != RuleScope::Cluster);
    let mode_view = |(scope, mode): (&RuleScope, &Mode)| GuardrailMode {
        scope: scope_view(scope, names),
        mode: mode.as_str().to_owned(),
    };
    let allowlists = rule.allow_for.iter();
    let looks_at = match rule.looks_at {
        ScanTarget::Both => "both",
        ScanTarget::Requests => "requests",
        ScanTarget::Answers => "answers",
    };
    Guardrail {
        name: name.to_owned(),
        description: description(name, rule),
        kind: rule.finds.kind().to_owned(),
        modes: std::iter::once((&RuleScope::Cluster, &cluster_mode)).chain(overrides).map(mode_view).collect(),
        looks_at: looks_at.to_owned(),
        unreadable: rule.unreadable.map(policy_name),
        near: rule.near.clone(),
        allow: rule.allow.clone(),
        allow_for: allowlists
            .map(|(scope, allow)| GuardrailAllowlist { scope: scope_view(scope, names), allow: allow.clone() })
            .collect(),
        longest: longest_match_bytes(name, rule).map(|bytes| bytes as u64),
        pattern: if let Detector::Pattern { pattern, .. } = &rule.finds { Some(pattern.clone()) } else { None },
        words: if let Detector::Words { words } = &rule.finds { Some(words.len() as u64) } else { None },
        service: rule.finds.service().map(service_view),
        reads: detection_model,
    }
}

fn scope_view(scope: &RuleScope, names: &BTreeMap<Scope, String>) -> GuardrailScope {
    GuardrailScope { r#for: scope.to_string(), name: scope.tenant().and_then(|tenant| names.get(&tenant)).cloned() }
}

/// Returns a service's settings, with the secrets in all URLs redacted.
fn service_view(service: &Service) -> GuardrailService {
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
    } = service;
    GuardrailService {
        url: redact::url(url),
        key: redact::text(key),
        deadline_ms: *deadline_ms,
        send_identity: *send_identity,
        language: redact::text(language),
        entities: entities.iter().map(|entity| redact::text(entity)).collect(),
        score_percent_min: *score_percent_min,
        new_characters_max: *new_characters_max,
        beyond: beyond.map(policy_name),
        guardrail: redact::text(guardrail),
        guardrail_version: redact::text(guardrail_version),
    }
}

fn policy_name(policy: UnreadablePolicy) -> String {
    match policy {
        UnreadablePolicy::Pass => "pass".to_owned(),
        UnreadablePolicy::Refuse => "refuse".to_owned(),
    }
}

fn description(name: &str, rule: &Rule) -> String {
    let url = rule.finds.service().map(|service| redact::url(&service.url)).unwrap_or_default();
    match &rule.finds {
        Detector::BuiltIn => builtin::find(name).map_or_else(String::new, |known| known.title.to_owned()),
        Detector::Pattern { .. } => "custom pattern".to_owned(),
        Detector::Words { words } if words.len() == 1 => "1 word".to_owned(),
        Detector::Words { words } => format!("{} words", words.len()),
        Detector::Guardrail(_) => format!("external guardrail at {url}"),
        Detector::Presidio(_) => format!("Presidio at {url}"),
        Detector::Names(_) => {
            format!("names, places, addresses, birth dates and document numbers (detected by {url})")
        }
        Detector::PromptShields(_) => format!("Azure Prompt Shields at {url}"),
        Detector::BedrockGuardrail(service) => {
            format!("Bedrock guardrail {}, version {}", service.guardrail, service.guardrail_version)
        }
        Detector::OpenaiModeration(_) => format!("OpenAI moderation at {url}"),
    }
}

/// Returns the length of the longest text that a rule can match, in bytes, or `None` for an external guardrail. Up to
/// this many bytes of a response may be buffered to decide whether they match.
fn longest_match_bytes(name: &str, rule: &Rule) -> Option<usize> {
    match &rule.finds {
        Detector::BuiltIn => builtin::find(name).map(|known| known.max_match_len),
        Detector::Pattern { longest, .. } => Some(*longest),
        Detector::Words { words } => words.iter().map(String::len).max(),
        _ => None,
    }
}
