//! Selects the routing rule that applies to a request. The request path and `model explain` share this code.

use super::destinations::{Denial, Restrictions};
use super::{Pool, Pools, ResolvedModel};
use gateway_config::{RoutingRule, TargetOrder};
use ledger::model::{KeyId, Scope, TeamId};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use store::format::parse_id;
use store::state_origins::StateOrigin;

/// The rules and the target order of a model that has a rule or does not use weights.
#[derive(Debug)]
pub struct ModelRouting {
    /// The rules, in the order in which they are checked.
    pub rules: Vec<Arc<Rule>>,
    /// The order of the targets that no rule prefers.
    pub order: TargetOrder,
    /// The number of requests that were ordered by time to first token.
    pub(super) ordered_count: AtomicUsize,
}

/// A routing rule of one model.
#[derive(Debug)]
pub struct Rule {
    /// The rule as it is configured.
    pub settings: RoutingRule,
    teams: Tenants,
    keys: Tenants,
    /// The indexes of the targets in `prefer_targets`.
    pub(super) preferred: Vec<usize>,
}

/// The teams or the API keys that a rule lists.
#[derive(Debug)]
struct Tenants {
    ids: Vec<[u8; 16]>,
    names: Vec<String>,
}

/// The properties of a request that rules depend on.
#[derive(Clone, Copy, Debug)]
pub struct RuleInput<'a> {
    /// The ID and the name of the API key.
    pub key: Option<(KeyId, &'a str)>,
    /// The ID and the name of the team. The name is empty if it is unknown.
    pub team: Option<(TeamId, &'a str)>,
    pub restrictions: &'a Restrictions<'a>,
    pub tag: Option<&'a str>,
    pub endpoint: &'a str,
    pub input_tokens: u64,
    /// The origin of the newest provider-side state that the request refers to.
    pub state: Option<&'a StateOrigin>,
    /// The models that have failed the request, or that it has already left.
    pub excluded: &'a [Arc<str>],
    /// Whether the request is bound to its target, as in an open realtime session.
    pub is_pinned: bool,
}

/// The result of checking one rule.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The request does not meet the condition with this name.
    Mismatch(&'static str),
    /// The request meets the conditions except for the budget threshold, so its cost must be reserved below it.
    BelowThreshold,
    /// The rule matches, but its model cannot be used. The next rule is checked.
    Skipped(Obstacle),
    /// The budget threshold is reached, and the rule's model cannot be used. The request must be rejected.
    Blocked(Obstacle),
    /// The rule applies, and the request tries the rule's targets first.
    Prefer,
    /// The rule matches and prefers targets, but the budget threshold of a later rule is reached.
    Outranked,
    /// The rule applies, and the request moves to this model.
    Switch(ResolvedModel),
}

/// The reason why a request cannot move to a rule's model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NotConfigured,
    Denied(Denial),
    AlreadyTried,
    Pinned,
    StateElsewhere,
}

impl Obstacle {
    /// Describes the obstacle to using `model`, as a clause.
    pub fn describe(self, model: &str) -> String {
        match self {
            Self::NotConfigured => format!("model \"{model}\" is not configured"),
            Self::Denied(denial) => denial.describe(model),
            Self::AlreadyTried => format!("model \"{model}\" could not serve the request"),
            Self::Pinned => format!("an open session or a provider's batch cannot move to model \"{model}\""),
            Self::StateElsewhere => format!("model \"{model}\" lacks the conversation's provider-side state"),
        }
    }
}

impl Tenants {
    fn new(entries: &[String]) -> Self {
        let names = entries.iter().filter(|entry| parse_id(entry).is_none()).cloned().collect();
        Self { ids: entries.iter().filter_map(|entry| parse_id(entry)).collect(), names }
    }

    fn matches<I: From<[u8; 16]> + PartialEq>(&self, tenant: Option<(I, &str)>) -> bool {
        let is_listed = |(id, name): (I, &str)| {
            self.ids.iter().any(|listed| I::from(*listed) == id) || self.names.iter().any(|listed| listed == name)
        };
        self.ids.is_empty() && self.names.is_empty() || tenant.is_some_and(is_listed)
    }
}

impl Rule {
    /// Returns whether the rule's budget threshold refers to the budgets of `scope`, which is one of a caller's tenants.
    pub fn applies_to(&self, scope: Scope) -> bool {
        scope.kind == self.settings.budget_of.scope_kind() && !scope.is_per_model()
    }

    fn matches_caller(&self, input: &RuleInput<'_>) -> bool {
        self.teams.matches(input.team) && self.keys.matches(input.key)
    }

    /// Returns the first condition that the request does not meet, apart from the budget threshold.
    fn unmet_condition(&self, input: &RuleInput<'_>) -> Option<&'static str> {
        let RoutingRule { tags, endpoints, min_input_tokens, max_input_tokens, .. } = &self.settings;
        let lists = |list: &[String], value| list.is_empty() || list.iter().any(|listed| Some(&**listed) == value);
        let conditions = [
            ("team", self.teams.matches(input.team)),
            ("API key", self.keys.matches(input.key)),
            ("tag", lists(tags, input.tag)),
            ("endpoint type", lists(endpoints, Some(input.endpoint))),
            ("prompt size", input.input_tokens >= *min_input_tokens),
            ("prompt size", *max_input_tokens == 0 || input.input_tokens <= *max_input_tokens),
        ];
        conditions.into_iter().find(|(_, is_met)| !is_met).map(|(name, _)| name)
    }

    /// Returns the rule's model, if the request may move there.
    fn destination(&self, pools: &Pools, input: &RuleInput<'_>) -> Result<ResolvedModel, Obstacle> {
        let found = pools.find(&self.settings.use_model).ok_or(Obstacle::NotConfigured)?;
        input.restrictions.check_model(pools, &found).map_err(Obstacle::Denied)?;
        if input.excluded.contains(&found.pool.label) {
            Err(Obstacle::AlreadyTried)
        } else if input.is_pinned {
            Err(Obstacle::Pinned)
        } else {
            Ok(found)
        }
    }

    /// Checks the rule. `is_held` is whether a model that the request can reach has its provider-side state.
    fn verdict(
        &self,
        (pools, input): (&Pools, &RuleInput<'_>),
        is_held: bool,
        is_reached: &impl Fn(&Self) -> bool,
    ) -> Verdict {
        if let Some(condition) = self.unmet_condition(input) {
            return Verdict::Mismatch(condition);
        }
        let has_threshold = self.settings.budget_percent > 0;
        if has_threshold && !is_reached(self) {
            return Verdict::BelowThreshold;
        }
        if !self.preferred.is_empty() {
            return Verdict::Prefer;
        }
        match self.destination(pools, input) {
            // A threshold is a limit, so it outranks the conversation's state.
            Ok(found) if has_threshold => Verdict::Switch(found),
            Err(obstacle) if has_threshold => Verdict::Blocked(obstacle),
            Ok(found) if is_held && !found.pool.has_state(input.state) => Verdict::Skipped(Obstacle::StateElsewhere),
            Ok(found) => Verdict::Switch(found),
            Err(obstacle) => Verdict::Skipped(obstacle),
        }
    }
}

impl ModelRouting {
    /// Returns the routing of a model with these `targets`, or `None` if it has no rules and uses weights.
    pub(super) fn new(pool: &gateway_config::Pool, targets: &[gateway_config::Target]) -> Option<Box<Self>> {
        let index = |name: &String| targets.iter().position(|target| target.name == *name);
        let rule = |settings: &RoutingRule| {
            let preferred = settings.prefer_targets.iter().filter_map(index).collect();
            let teams = Tenants::new(&settings.teams);
            Arc::new(Rule { teams, keys: Tenants::new(&settings.keys), preferred, settings: settings.clone() })
        };
        (!pool.rules.is_empty() || pool.target_order != TargetOrder::Weighted).then(|| {
            let rules = pool.rules.iter().map(rule).collect();
            Box::new(Self { rules, order: pool.target_order, ordered_count: AtomicUsize::new(0) })
        })
    }

    /// Returns whether a rule specifies a team by its name.
    pub fn needs_team_name(&self) -> bool {
        self.rules.iter().any(|rule| !rule.teams.names.is_empty())
    }

    /// Returns whether a rule depends on the size of the prompt.
    pub fn needs_input_tokens(&self) -> bool {
        self.rules.iter().any(|rule| rule.settings.min_input_tokens > 0 || rule.settings.max_input_tokens > 0)
    }

    /// Returns whether a rule can move a request to another model.
    pub fn can_switch(&self) -> bool {
        self.rules.iter().any(|rule| rule.preferred.is_empty())
    }

    /// Checks the rules of `pool` in order, and returns their verdicts up to the first rule that applies. If that rule
    /// prefers targets, the later rules that limit spend are checked too. `is_reached` returns whether the request
    /// would pass a rule's budget threshold.
    pub fn check(
        &self,
        (pools, pool): (&Pools, &Pool),
        input: &RuleInput<'_>,
        is_reached: impl Fn(&Rule) -> bool,
    ) -> Vec<(Arc<Rule>, Verdict)> {
        let is_home = pool.has_state(input.state);
        // A conversation that a rule has moved stays there, even if its later requests do not match that rule.
        let follow = |(index, rule): (usize, &Arc<Rule>)| {
            let is_candidate = !is_home && input.state.is_some() && rule.preferred.is_empty();
            let found = (is_candidate && rule.matches_caller(input)).then(|| rule.destination(pools, input))?.ok()?;
            found.pool.has_state(input.state).then_some((index, found))
        };
        let moved = self.rules.iter().enumerate().find_map(follow);
        let mut verdicts: Vec<(Arc<Rule>, Verdict)> = Vec::new();
        let mut preferring: Option<usize> = None;
        for (index, rule) in self.rules.iter().enumerate() {
            if preferring.is_some() && !rule.settings.limits_spend() {
                continue;
            }
            let verdict = match &moved {
                Some((at, found)) if *at == index => Verdict::Switch(found.clone()),
                Some(_) if !rule.preferred.is_empty() => Verdict::Mismatch("conversation"),
                _ => rule.verdict((pools, input), is_home || moved.is_some(), &is_reached),
            };
            if matches!(verdict, Verdict::Prefer) {
                preferring = Some(verdicts.len());
            }
            let is_final = matches!(verdict, Verdict::Blocked(_) | Verdict::Switch(_));
            verdicts.push((rule.clone(), verdict));
            if is_final {
                if let Some(at) = preferring {
                    verdicts[at].1 = Verdict::Outranked;
                }
                break;
            }
        }
        verdicts
    }
}

impl Pool {
    fn has_state(&self, origin: Option<&StateOrigin>) -> bool {
        origin.is_some_and(|origin| self.targets.iter().any(|target| target.has_state_from(origin)))
    }
}

/// The effects of routing rules on one request that outlast a change of its model.
#[derive(Debug, Default)]
pub struct RuleProgress {
    /// The rules that applied, in order.
    pub applied: Vec<Arc<Rule>>,
    /// The number of rules in `applied` that led to a model that has since failed.
    pub settled_count: usize,
    /// The rules whose budget threshold the request's cost would pass.
    pub reached: Vec<Arc<Rule>>,
    /// The models that have failed the request.
    pub failed: Vec<Arc<str>>,
}

impl RuleProgress {
    /// Returns the names of the rules that applied, separated by commas, or `None` if no rule applied.
    pub fn names(&self) -> Option<String> {
        let names: Vec<_> = self.applied.iter().map(|rule| rule.settings.name.as_str()).collect();
        (!names.is_empty()).then(|| names.join(","))
    }
}
