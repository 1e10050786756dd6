//! The admin API representation of guardrail rules. For a word list, only the number of words is shown.

use super::super::Admin;
use super::released_title::released_title;
use super::tenant;
use crate::settings::rule_documents::FirewallState;
use firewall::builtin;
use firewall::rules::{Detector, Mode, Rule, RuleScope, Service};
use gateway_config::redact;
use ledger::model::Scope;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;

/// Returns the details of the rules that `asked` selects, including built-in rules that have never been configured.
pub(super) async fn rules_json(admin: &Admin, state: &FirewallState, asked: impl Fn(&str) -> bool) -> Value {
    let unset = Rule::default();
    let mut rules: BTreeMap<&str, &Rule> = builtin::names().map(|name| (name, &unset)).collect();
    rules.extend(state.rules.rules.iter().map(|(name, rule)| (name.as_str(), rule)));
    rules.retain(|name, _| asked(name));
    let scopes = rules.values().flat_map(|rule| rule.modes.keys().chain(rule.allow_for.keys()));
    let mut scopes: Vec<Scope> = scopes.chain(&state.rules.coding_agents).filter_map(tenant).collect();
    scopes.sort_unstable();
    scopes.dedup();
    let names = if scopes.is_empty() { BTreeMap::new() } else { admin.identity.names(&scopes).await };
    let mut all = Vec::new();
    for (name, rule) in rules {
        let mut shown = rule_json(name, rule, &names);
        if let Detector::Names(service) = &rule.finds {
            shown["reads"] = name_service_info(admin, service).await;
        }
        all.push(shown);
    }
    let agents = state.rules.coding_agents.iter();
    let agents: Vec<Value> =
        agents.map(|of| value!({ "for": of.to_string(), "name": tenant(of).and_then(|of| names.get(&of)) })).collect();
    let behind: Vec<u64> = state.nodes.iter().filter(|node| !node.has_rules).map(|node| node.id).collect();
    value!({
        "version": state.version, "rules": all, "coding_agents": agents, "unreadable": state.rules.unreadable,
        "trusted_tools": state.rules.trusted_tools, "nodes": state.nodes, "behind": behind,
    })
}

/// Returns the model that the `tokligence-names` service next to this node runs, and its speed. Returns null if the
/// service does not respond.
async fn name_service_info(admin: &Admin, service: &Service) -> Value {
    let Some(about) = admin.app.firewall_services.names_model(service).await else { return Value::Null };
    let mut reads = value!(about);
    reads["seconds_for_100_kb"] = 100_000_u64.div_ceil(about.characters_per_second.max(1)).into();
    reads
}

fn rule_json(name: &str, rule: &Rule, names: &BTreeMap<Scope, String>) -> Value {
    let everybody = rule.modes.get(&RuleScope::Cluster).copied().unwrap_or_default();
    let others = rule.modes.iter().filter(|(scope, _)| **scope != RuleScope::Cluster);
    let mode = |scope: &RuleScope, mode: Mode| {
        let name = tenant(scope).and_then(|tenant| names.get(&tenant));
        value!({ "for": scope.to_string(), "name": name, "mode": mode })
    };
    let modes: Vec<Value> =
        std::iter::once((&RuleScope::Cluster, &everybody)).chain(others).map(|(scope, of)| mode(scope, *of)).collect();
    let allow_for = rule.allow_for.iter().map(|(scope, allow)| {
        let name = tenant(scope).and_then(|tenant| names.get(&tenant));
        value!({ "for": scope.to_string(), "name": name, "allow": allow })
    });
    let allow_for: Vec<Value> = allow_for.collect();
    let mut shown = value!({
        "name": name, "title": title(name, rule), "description": description(name, rule),
        "kind": rule.finds.kind(), "modes": modes,
        "looks_at": rule.looks_at, "near": rule.near, "allow": rule.allow, "allow_for": allow_for, "longest": longest_match_bytes(name, rule),
    });
    match &rule.finds {
        Detector::BuiltIn => {}
        Detector::Pattern { pattern, .. } => shown["pattern"] = value!(pattern),
        Detector::Words { words } => shown["words"] = value!(words.len()),
        filter => shown["service"] = redact::json(value!(filter.service())),
    }
    shown
}

fn title(name: &str, rule: &Rule) -> String {
    let url = rule.finds.service().map(|service| redact::url(&service.url)).unwrap_or_default();
    released_title(name, &rule.finds, &url).unwrap_or_else(|| description(name, rule))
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

/// Returns the length of a rule's longest match, in bytes. Up to this much of a response may be buffered until a match
/// is decided.
fn longest_match_bytes(name: &str, rule: &Rule) -> Option<usize> {
    match &rule.finds {
        Detector::BuiltIn => builtin::find(name).map(|known| known.longest),
        Detector::Pattern { longest, .. } => Some(*longest),
        Detector::Words { words } => words.iter().map(String::len).max(),
        _ => None,
    }
}
