//! The admin API representation of guardrail rules. For a word list, only the number of words is shown.

use super::super::Admin;
use super::released_title::released_title;
use super::tenant;
use crate::settings::rule_documents::FirewallState;
use firewall::builtin;
use firewall::rules::{Finds, For, Mode, Rule, Service};
use gateway_config::redact;
use ledger::model::Scope;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;

/// Returns the details of the rules that `asked` selects, including built-in rules that have never been configured.
pub(super) async fn all(admin: &Admin, state: &FirewallState, asked: impl Fn(&str) -> bool) -> Value {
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
        let mut shown = shown(name, rule, &names);
        if let Finds::Names(service) = &rule.finds {
            shown["reads"] = reads(admin, service).await;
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
async fn reads(admin: &Admin, service: &Service) -> Value {
    let Some(about) = admin.app.firewall_services.names_model(service).await else { return Value::Null };
    let mut reads = value!(about);
    reads["seconds_for_100_kb"] = 100_000_u64.div_ceil(about.characters_per_second.max(1)).into();
    reads
}

fn shown(name: &str, rule: &Rule, names: &BTreeMap<Scope, String>) -> Value {
    let everybody = rule.modes.get(&For::Cluster).copied().unwrap_or_default();
    let others = rule.modes.iter().filter(|(scope, _)| **scope != For::Cluster);
    let mode = |scope: &For, mode: Mode| {
        let name = tenant(scope).and_then(|tenant| names.get(&tenant));
        value!({ "for": scope.to_string(), "name": name, "mode": mode })
    };
    let modes: Vec<Value> =
        std::iter::once((&For::Cluster, &everybody)).chain(others).map(|(scope, of)| mode(scope, *of)).collect();
    let allow_for = rule.allow_for.iter().map(|(scope, allow)| {
        let name = tenant(scope).and_then(|tenant| names.get(&tenant));
        value!({ "for": scope.to_string(), "name": name, "allow": allow })
    });
    let allow_for: Vec<Value> = allow_for.collect();
    let mut shown = value!({
        "name": name, "title": title(name, rule), "description": description(name, rule),
        "kind": rule.finds.kind(), "modes": modes,
        "looks_at": rule.looks_at, "near": rule.near, "allow": rule.allow, "allow_for": allow_for, "longest": longest(name, rule),
    });
    match &rule.finds {
        Finds::BuiltIn => {}
        Finds::Pattern { pattern, .. } => shown["pattern"] = value!(pattern),
        Finds::Words { words } => shown["words"] = value!(words.len()),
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
        Finds::BuiltIn => builtin::find(name).map_or_else(String::new, |known| known.title.to_owned()),
        Finds::Pattern { .. } => "custom pattern".to_owned(),
        Finds::Words { words } if words.len() == 1 => "1 word".to_owned(),
        Finds::Words { words } => format!("{} words", words.len()),
        Finds::Guardrail(_) => format!("external guardrail at {url}"),
        Finds::Presidio(_) => format!("Presidio at {url}"),
        Finds::Names(_) => {
            format!("names, places, addresses, birth dates and document numbers (detected by {url})")
        }
        Finds::PromptShields(_) => format!("Azure Prompt Shields at {url}"),
        Finds::BedrockGuardrail(service) => {
            format!("Bedrock guardrail {}, version {}", service.guardrail, service.guardrail_version)
        }
        Finds::OpenaiModeration(_) => format!("OpenAI moderation at {url}"),
    }
}

/// Returns the length of a rule's longest match, in bytes. Up to this much of a response may be buffered until a match
/// is decided.
fn longest(name: &str, rule: &Rule) -> Option<usize> {
    match &rule.finds {
        Finds::BuiltIn => builtin::find(name).map(|known| known.longest),
        Finds::Pattern { longest, .. } => Some(*longest),
        Finds::Words { words } => words.iter().map(String::len).max(),
        _ => None,
    }
}
