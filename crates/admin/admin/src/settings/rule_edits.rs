//! Edits to the routing rules of the models that are managed through the admin API.

use crate::error::AdminError;
use crate::settings::model_documents::Edit;
use crate::settings::model_edits::{self, ModelChange};
use gateway_config::{AddedModel, RoutingRule};
use ledger::model::{Scope, ScopeKind};
use serde_json::{Map, Value};
use std::sync::Arc;
use store::format::parse_id;

/// Returns the rules in a model's settings, or `None` if the settings have no valid list of rules.
pub(crate) fn parse_rules(settings: &Map<String, Value>) -> Option<Vec<RoutingRule>> {
    serde_json::from_value(settings.get("rules")?.clone()).ok()
}

/// Returns the teams and the API keys that a rule lists, each as a name or an ID.
pub(crate) fn tenant_entries(rule: &RoutingRule) -> impl Iterator<Item = (ScopeKind, &String)> {
    let teams = rule.teams.iter().map(|entry| (ScopeKind::Team, entry));
    teams.chain(rule.keys.iter().map(|entry| (ScopeKind::Key, entry)))
}

/// Returns the teams and the API keys that a rule lists by ID.
pub(crate) fn tenant_scopes(rule: &RoutingRule) -> impl Iterator<Item = Scope> {
    tenant_entries(rule).filter_map(|(kind, entry)| Some(Scope { kind, id: parse_id(entry)? }))
}

fn to_value(rules: &[RoutingRule]) -> Value {
    rules.iter().map(RoutingRule::display_settings).collect()
}

/// Returns the edit that creates or replaces `rule`. `position` starts at 1.
pub(crate) fn set(model: String, rule: RoutingRule, position: Option<usize>, over_file: bool) -> Edit {
    edit_list(model, over_file, move |rules| {
        let known = rules.iter().position(|known| known.name == rule.name);
        rules.retain(|known| known.name != rule.name);
        let index = position.map(|position| position.saturating_sub(1)).or(known).unwrap_or(rules.len());
        if index > rules.len() {
            return Err(AdminError::invalid(
                "position",
                format!("The position must be from 1 to {}.", rules.len() + 1),
            ));
        }
        rules.insert(index, rule.clone());
        Ok(())
    })
}

/// Returns the edit that deletes the rule `name`.
pub(crate) fn remove(model: String, name: String, over_file: bool) -> Edit {
    let missing = format!(
        "Model \"{model}\" has no routing rule named \"{name}\". Run `gateway model rule list` to see all rules."
    );
    edit_list(model, over_file, move |rules| {
        let index = rules.iter().position(|rule| rule.name == name);
        rules.remove(index.ok_or_else(|| AdminError::NotFoundWithMessage(missing.clone()))?);
        Ok(())
    })
}

/// Returns the edit that applies `change` to a model's rules. A model that overrides the configuration file starts with
/// the file's rules.
fn edit_list(
    model: String,
    overrides_file: bool,
    change: impl Fn(&mut Vec<RoutingRule>) -> Result<(), AdminError> + Send + Sync + 'static,
) -> Edit {
    Arc::new(move |added, configured| {
        let in_file =
            configured.file.provider.local.pools.get(&model).map(|pool| pool.rules.clone()).unwrap_or_default();
        let stored = added.models.get(&model).and_then(|model| parse_rules(&model.fields));
        let mut rules = stored.unwrap_or_else(|| in_file.clone());
        let result = change(&mut rules);
        let value = if rules.is_empty() && in_file.is_empty() { Value::Null } else { to_value(&rules) };
        let set = Map::from_iter([("rules".to_owned(), value)]);
        let change = ModelChange { is_new: Some(false), overrides_file, set, ..ModelChange::default() };
        // An unknown model is reported in preference to an unknown rule.
        model_edits::set(model.clone(), change)?(added, configured).and(result)
    })
}

/// Returns the edit that replaces each team and API key in all stored rules with the result of `replace`, or removes it
/// if the result is `None`.
pub(crate) fn replace_tenants(replace: impl Fn(ScopeKind, &str) -> Option<String> + Send + Sync + 'static) -> Edit {
    Arc::new(move |added, _| {
        added.models.values_mut().for_each(|model| replace_in_model(model, &replace));
        Ok(())
    })
}

fn replace_in_model(model: &mut AddedModel, replace: &impl Fn(ScopeKind, &str) -> Option<String>) {
    let Some(before) = parse_rules(&model.fields) else { return };
    let mut after: Vec<RoutingRule> = Vec::new();
    for rule in &before {
        // Without its last team or key, a rule would match everyone.
        let replace_all = |kind, entries: &[String]| {
            let kept: Vec<String> = entries.iter().filter_map(|entry| replace(kind, entry)).collect();
            (entries.is_empty() || !kept.is_empty()).then_some(kept)
        };
        let lists = replace_all(ScopeKind::Team, &rule.teams).zip(replace_all(ScopeKind::Key, &rule.keys));
        let rule = lists.map(|(teams, keys)| RoutingRule { teams, keys, ..rule.clone() });
        // A rule that can no longer apply would make the model invalid.
        let rule = rule.filter(|rule| !after.iter().any(|earlier| earlier.shadows(rule)));
        after.extend(rule);
    }
    if after != before {
        model.fields.insert("rules".to_owned(), to_value(&after));
    }
}
