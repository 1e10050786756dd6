//! The configuration and validation of a model's routing rules and target order.

use super::added_models::without_defaults;
use super::check::serves_model;
use super::{Config, Pool};
use crate::nearest;
use ledger::model::TenantKind;
use model_types::endpoints::{KINDS, REALTIME_TRANSCRIPTION};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The maximum number of rules of one model.
const RULES_MAX: usize = 32;
/// The maximum length of a rule's name, in bytes.
const NAME_MAX: usize = 64;
/// The maximum number of values in one condition.
const VALUES_MAX: usize = 100;

/// The order in which requests try a model's targets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TargetOrder {
    /// Requests are distributed by the targets' weights.
    #[default]
    Weighted,
    /// The target at which the request costs least comes first.
    LowestPrice,
    /// The target with the lowest recent time to first token comes first.
    LowestTtft,
}

impl TargetOrder {
    /// Returns the name as used in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Weighted => "weighted",
            Self::LowestPrice => "lowest_price",
            Self::LowestTtft => "lowest_ttft",
        }
    }
}

/// A `[[provider.local."MODEL".rules]]` entry. The rule matches a request that meets all conditions that are set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RoutingRule {
    /// The rule's name in the response header and the request log.
    pub name: String,
    /// The names or IDs of the teams whose requests match.
    pub teams: Vec<String>,
    /// The names or IDs of the API keys whose requests match.
    pub keys: Vec<String>,
    /// The request tags that match.
    pub tags: Vec<String>,
    /// The endpoint types that match, e.g. `chat`.
    pub endpoints: Vec<String>,
    /// The smallest prompt that matches, in tokens.
    pub min_input_tokens: u64,
    /// The largest prompt that matches, in tokens.
    pub max_input_tokens: u64,
    /// The budget threshold. A request matches if it could take spend past this percentage of a budget.
    pub budget_percent: u8,
    /// The owner of the budgets that `budget_percent` refers to.
    pub budget_of: TenantKind,
    /// The targets to try first, in order.
    pub prefer_targets: Vec<String>,
    /// The model that serves the request instead.
    pub use_model: String,
}

impl RoutingRule {
    /// Returns the endpoint types that a rule can match.
    pub fn endpoint_types() -> impl Iterator<Item = &'static str> {
        // A transcription belongs to its realtime session, which is routed when it opens.
        let kinds = KINDS.iter().map(|kind| kind.name).filter(|name| *name != REALTIME_TRANSCRIPTION.name);
        ["chat", "embeddings"].into_iter().chain(kinds)
    }

    /// Returns the rule's settings that differ from their defaults.
    pub fn display_settings(&self) -> Map<String, Value> {
        let all = serde_json::to_value(self).ok().and_then(|value| value.as_object().cloned()).unwrap_or_default();
        without_defaults(all, &Self::default())
    }

    /// Returns whether the rule limits spend through its model. Such a rule outranks earlier `prefer_targets` rules.
    pub fn limits_spend(&self) -> bool {
        self.budget_percent > 0 && !self.use_model.is_empty()
    }

    /// Returns whether this rule takes every request that `later` matches. A `use_model` rule without a threshold does
    /// not, because it is skipped for API keys that cannot use its model.
    pub fn shadows(&self, later: &Self) -> bool {
        let covers = |own: &[String], other: &[String]| {
            own.is_empty() || !other.is_empty() && other.iter().all(|value| own.contains(value))
        };
        let covers_budget = match self.budget_percent {
            0 => self.use_model.is_empty() || self.use_model == later.use_model && later.budget_percent == 0,
            percent => self.budget_of == later.budget_of && percent <= later.budget_percent,
        };
        covers(&self.teams, &later.teams)
            && covers(&self.keys, &later.keys)
            && covers(&self.tags, &later.tags)
            && covers(&self.endpoints, &later.endpoints)
            && self.min_input_tokens <= later.min_input_tokens
            && (self.max_input_tokens == 0 || (1..=self.max_input_tokens).contains(&later.max_input_tokens))
            && covers_budget
            && (self.prefer_targets.is_empty() || !later.limits_spend())
    }
}

/// Validates the rules of the model `label`. `problem` receives the key and the message of each problem.
pub(super) fn check(config: &Config, label: &str, pool: &Pool, problem: &mut impl FnMut(&str, String)) {
    if pool.rules.len() > RULES_MAX {
        problem("rules", format!("must have at most {RULES_MAX} entries"));
        return;
    }
    for (index, rule) in pool.rules.iter().enumerate() {
        let mut problem = |key: &str, message: String| problem(&format!("rules[{}].{key}", index + 1), message);
        let earlier = &pool.rules[..index];
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let starts_well = rule.name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if !starts_well || rule.name.len() > NAME_MAX || !rule.name.chars().all(is_name_char) {
            let allowed = "letters, digits, `-`, `_` or `.`, and start with a letter or digit";
            problem("name", format!("must have 1 to {NAME_MAX} {allowed}"));
        } else if earlier.iter().any(|other| other.name == rule.name) {
            problem("name", format!("more than one rule is named \"{}\"", rule.name));
        } else if let Some(other) = earlier.iter().find(|other| other.shadows(rule)) {
            let message = format!(
                "rule \"{}\" can never apply, because the earlier rule \"{}\" matches all of its requests; put the more \
                 specific rule first",
                rule.name, other.name
            );
            problem("name", message);
        }
        check_conditions(rule, &mut problem);
        check_action(config, (label, pool), rule, &mut problem);
    }
}

fn check_conditions(rule: &RoutingRule, problem: &mut impl FnMut(&str, String)) {
    let lists = [("teams", &rule.teams), ("keys", &rule.keys), ("tags", &rule.tags), ("endpoints", &rule.endpoints)];
    for (key, values) in lists {
        if values.len() > VALUES_MAX {
            problem(key, format!("must have at most {VALUES_MAX} entries"));
        } else if values.iter().any(|value| value.is_empty() || value.trim() != value) {
            problem(key, "contains an entry that is empty, or starts or ends with a space".to_owned());
        }
    }
    if let Some(unknown) = rule.endpoints.iter().find(|name| RoutingRule::endpoint_types().all(|known| known != *name))
    {
        let known: Vec<_> = RoutingRule::endpoint_types().collect();
        problem("endpoints", format!("contains the unknown endpoint type \"{unknown}\"; use {}", known.join(", ")));
    }
    if rule.max_input_tokens > 0 && rule.max_input_tokens < rule.min_input_tokens {
        problem("max_input_tokens", "must be at least `min_input_tokens`".to_owned());
    }
    if rule.budget_percent > 100 {
        problem("budget_percent", "must be a percentage from 1 to 100".to_owned());
    }
    if rule.budget_percent == 0 && rule.budget_of != TenantKind::default() {
        problem("budget_of", "requires `budget_percent`".to_owned());
    }
}

fn check_action(
    config: &Config,
    (label, pool): (&str, &Pool),
    rule: &RoutingRule,
    problem: &mut impl FnMut(&str, String),
) {
    let model = &rule.use_model;
    match (model.is_empty(), rule.prefer_targets.is_empty()) {
        (true, true) => problem("use_model", "is required unless `prefer_targets` is set".to_owned()),
        (false, false) => problem("use_model", "cannot be set together with `prefer_targets`".to_owned()),
        (false, true) if !serves_model(config, model) => {
            problem("use_model", format!("refers to model \"{model}\", which is not configured"));
        }
        (false, true) if leads_back(config, label, model) => {
            let message = format!("cannot be \"{model}\", because requests would be routed back to model \"{label}\"");
            problem("use_model", message);
        }
        _ => {}
    }
    let targets = pool.configured_targets(label);
    let names = || targets.iter().map(|target| target.name.as_str());
    let mut seen = BTreeSet::new();
    for name in &rule.prefer_targets {
        if names().all(|known| known != name) {
            let hint = nearest(name, names()).map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            problem("prefer_targets", format!("refers to target \"{name}\", which this model does not have{hint}"));
        } else if !seen.insert(name) {
            problem("prefer_targets", format!("contains target \"{name}\" more than once"));
        }
    }
}

/// Returns whether a chain of `use_model` actions leads from `model` to the model `label`.
fn leads_back(config: &Config, label: &str, model: &str) -> bool {
    let mut visited = BTreeSet::new();
    let mut pending = vec![model];
    while let Some(model) = pending.pop() {
        let Some((found, pool)) = resolve(config, model) else { continue };
        if found == label {
            return true;
        }
        if visited.insert(found) {
            pending.extend(pool.rules.iter().map(|rule| rule.use_model.as_str()).filter(|model| !model.is_empty()));
        }
    }
    false
}

/// Returns the configured model that serves the name `model`: an alias's model, an exact match or the longest pattern.
fn resolve<'a>(config: &'a Config, model: &str) -> Option<(&'a String, &'a Pool)> {
    let pools = &config.provider.local.pools;
    let model = config.aliases.get(model).map_or(model, String::as_str);
    let longest = || {
        pools
            .iter()
            .rev()
            .filter(|(label, _)| crate::ModelPattern::new(label).matches(model))
            .max_by_key(|(label, _)| label.len())
    };
    pools.get_key_value(model).or_else(longest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the problems of the `rules` of model `m`. Model `back` has a rule that uses an alias of `m`.
    fn problems(rules: Value) -> Vec<String> {
        let pool = |rules| Pool { rules: serde_json::from_value(rules).unwrap(), ..Pool::default() };
        let mut config = Config::default();
        config.aliases.insert("best".into(), "m".into());
        let pools = &mut config.provider.local.pools;
        pools.insert("m".into(), pool(rules));
        pools.insert("mini-*".into(), Pool::default());
        pools.insert("back".into(), pool(json!([{ "name": "b", "use_model": "best" }])));
        let mut found = Vec::new();
        check(&config, "m", &config.provider.local.pools["m"], &mut |key, text| found.push(format!("{key}: {text}")));
        found
    }

    #[test]
    fn invalid_rules_are_reported_at_their_setting() {
        for (rule, expected) in [
            (json!({ "name": "a b", "use_model": "mini-1" }), "name: must have 1 to 64"),
            (json!({ "name": "a" }), "use_model: is required"),
            (json!({ "name": "a", "use_model": "mini-1", "prefer_targets": ["m"] }), "use_model: cannot be set"),
            (json!({ "name": "a", "use_model": "absent" }), "use_model: refers to model \"absent\""),
            (json!({ "name": "a", "use_model": "best" }), "use_model: cannot be \"best\""),
            (json!({ "name": "a", "use_model": "back" }), "use_model: cannot be \"back\""),
            (json!({ "name": "a", "prefer_targets": ["x"] }), "prefer_targets: refers to target \"x\""),
            (json!({ "name": "a", "prefer_targets": ["m", "m"] }), "prefer_targets: contains target"),
            (json!({ "name": "a", "use_model": "mini-1", "tags": [""] }), "tags: contains an entry"),
            (json!({ "name": "a", "use_model": "mini-1", "endpoints": ["chats"] }), "endpoints: contains the unknown"),
            (json!({ "name": "a", "use_model": "mini-1", "budget_percent": 101 }), "budget_percent: must be"),
            (json!({ "name": "a", "use_model": "mini-1", "budget_of": "key" }), "budget_of: requires"),
        ] {
            let found = problems(json!([rule]));
            assert!(found.len() == 1 && found[0].starts_with(&format!("rules[1].{expected}")), "{found:?}");
        }
    }

    #[test]
    fn a_rule_that_an_earlier_rule_always_preempts_is_rejected() {
        let budget =
            |name: &str, percent: u8| json!({ "name": name, "budget_percent": percent, "use_model": "mini-1" });
        let prefer = |name: &str, tags: &[&str]| json!({ "name": name, "tags": tags, "prefer_targets": ["m"] });
        assert_eq!(problems(json!([prefer("a", &[]), budget("b", 80)])), [""; 0]);
        let by_budget = (budget("a", 80), budget("b", 90));
        for (broad, narrow) in [by_budget, (prefer("a", &["x", "y"]), prefer("b", &["x"]))] {
            assert_eq!(problems(json!([narrow, broad])), [""; 0]);
            let found = problems(json!([broad, narrow]));
            assert!(found.len() == 1 && found[0].contains("rule \"b\" can never apply"), "{found:?}");
        }
    }
}
