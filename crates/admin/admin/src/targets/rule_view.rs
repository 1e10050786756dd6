//! Explains which routing rules would apply to a request, and in which order it would try a model's targets.

use base::format::{duration, money};
use engine::App;
use engine::routing::destinations::Restrictions;
use engine::routing::price_lookup::comparison_cost;
use engine::routing::rules::{Rule, RuleInput, Verdict};
use engine::routing::{OrderInput, Pool, ResolvedModel, Target};
use gateway_config::TargetOrder;
use ledger::model::TenantLimits;
use std::sync::Arc;
use store::identity::Caller;

/// The request that an explanation is about.
pub(crate) struct SampleRequest {
    /// The given key under the given team. Without a key, it has only the team's rules.
    pub(crate) caller: Arc<Caller>,
    pub(crate) has_key: bool,
    pub(crate) tag: Option<String>,
    pub(crate) endpoint: String,
    pub(crate) input_tokens: u64,
}

/// The model that routing rules lead a request to.
pub(super) struct RuleOutcome {
    /// The model that serves the request, or `None` if a rule rejects the request.
    pub(super) found: Option<ResolvedModel>,
    /// The rules that apply, in order. Only the last one can prefer targets.
    pub(super) applied: Vec<Arc<Rule>>,
}

impl SampleRequest {
    /// Returns the model lists and regions that apply to the request.
    pub(super) fn restrictions(&self) -> Restrictions<'_> {
        Restrictions::for_caller(&self.caller)
    }

    fn limits(&self, rule: &Rule) -> Option<&TenantLimits> {
        self.caller.tenants.iter().find(|limits| rule.applies_to(limits.scope))
    }

    /// Describes the budget that is closest to the rule's threshold.
    fn describe_budget(&self, app: &App, rule: &Rule) -> String {
        let percent = rule.settings.budget_percent;
        let owner = rule.settings.budget_of.noun();
        let shares = self.limits(rule).map(|limits| app.admission.budget_shares(limits)).unwrap_or_default();
        match shares.into_iter().min_by_key(|share| share.threshold(percent).saturating_sub(share.used)) {
            Some(share) => format!(
                "the {owner} has spent {} and reserved {}, and the threshold is {} ({percent}% of {})",
                money(share.used),
                money(share.reserved),
                money(share.threshold(percent)),
                money(share.limit),
            ),
            None => format!("the request has no {owner} with a budget"),
        }
    }

    /// Follows the routing rules from the model `found`, and adds one step for each rule that is checked. If
    /// `found` is a fallback, `failed` is the model that has failed.
    pub(super) fn follow_rules(
        &self,
        app: &App,
        (mut found, failed): (ResolvedModel, Option<&Pool>),
        steps: &mut Vec<String>,
    ) -> RuleOutcome {
        let restrictions = self.restrictions();
        let mut excluded = Vec::from_iter(failed.map(|pool| pool.label.clone()));
        let mut applied = Vec::new();
        loop {
            let Some(routing) = &found.pool.routing else { return RuleOutcome { found: Some(found), applied } };
            excluded.push(found.pool.label.clone());
            let input = RuleInput {
                key: self.has_key.then(|| (self.caller.key_id(), &*self.caller.key_name)),
                team: self.caller.team().zip(self.caller.team_name()),
                restrictions: &restrictions,
                tag: self.tag.as_deref(),
                endpoint: &self.endpoint,
                input_tokens: self.input_tokens,
                state: None,
                excluded: &excluded,
                is_pinned: false,
            };
            let costs = found.pool.targets.iter().filter_map(|target| self.cost(app, &found, target));
            let cost = costs.max().unwrap_or(0);
            let is_reached = |rule: &Rule| {
                let is_past = |limits| app.admission.is_past_threshold(limits, rule.settings.budget_percent, cost);
                self.limits(rule).is_some_and(is_past)
            };
            let verdicts = routing.check((&app.pools, &found.pool), &input, is_reached);
            steps.extend(verdicts.iter().map(|(rule, verdict)| self.describe(app, rule, verdict)));
            let applies =
                |verdict: &Verdict| matches!(verdict, Verdict::Switch(_) | Verdict::Prefer | Verdict::Blocked(_));
            match verdicts.into_iter().find(|(_, verdict)| applies(verdict)) {
                Some((rule, Verdict::Switch(next))) => {
                    applied.push(rule);
                    found = next;
                }
                Some((rule, verdict @ (Verdict::Prefer | Verdict::Blocked(_)))) => {
                    applied.push(rule);
                    return RuleOutcome { found: matches!(verdict, Verdict::Prefer).then_some(found), applied };
                }
                _ => return RuleOutcome { found: Some(found), applied },
            }
        }
    }

    fn cost(&self, app: &App, found: &ResolvedModel, target: &Target) -> Option<u64> {
        comparison_cost(&*app.prices, (&found.model, found), target, self.input_tokens)
    }

    fn describe(&self, app: &App, rule: &Rule, verdict: &Verdict) -> String {
        let settings = &rule.settings;
        let model = &settings.use_model;
        let budget = (settings.budget_percent > 0).then(|| format!(" ({})", self.describe_budget(app, rule)));
        let budget = budget.unwrap_or_default();
        let result = match verdict {
            Verdict::Mismatch(condition) => format!("does not match the request's {condition}"),
            Verdict::BelowThreshold => format!("does not apply, because {}", self.describe_budget(app, rule)),
            Verdict::Skipped(obstacle) => format!("is skipped, because {}", obstacle.describe(model)),
            Verdict::Blocked(obstacle) => format!(
                "applies{budget}, but {}, so the request fails with 400 budget_threshold_reached",
                obstacle.describe(model)
            ),
            Verdict::Outranked => "is skipped, because a later rule's budget threshold is reached".to_owned(),
            Verdict::Prefer => {
                format!("applies{budget} and prefers \"{}\"", settings.prefer_targets.join("\", then \""))
            }
            Verdict::Switch(_) => format!("applies{budget} and sends the request to model \"{model}\""),
        };
        format!("rule \"{}\" {result}", settings.name)
    }

    /// Returns the indexes of the targets of `found` in the order in which the request tries them, and a step that
    /// describes the order. Returns `None` if weights determine the order.
    pub(super) fn target_order(
        &self,
        app: &App,
        found: &ResolvedModel,
        rule: Option<&Rule>,
    ) -> Option<(Vec<usize>, String)> {
        let pool = &found.pool;
        let rule = rule.filter(|rule| !rule.settings.prefer_targets.is_empty());
        let routing =
            pool.routing.as_ref().filter(|routing| rule.is_some() || routing.order != TargetOrder::Weighted)?;
        let cost = |target: &Target| self.cost(app, found, target);
        // Latency is measured separately for streams, which are preferred here because their TTFT is a real one.
        let is_stream = pool.targets.iter().any(|target| target.responsiveness.latest_ttft(true).is_some());
        let order: Vec<usize> =
            routing.peek_sequence(pool, OrderInput { rule, is_stream, cost: &cost }).indexes().collect();
        let describe = |index: &usize| {
            let target = &pool.targets[*index];
            let ttft =
                target.responsiveness.latest_ttft(is_stream).and_then(|ttft| u64::try_from(ttft.as_micros()).ok());
            let detail = match routing.order {
                TargetOrder::Weighted => String::new(),
                TargetOrder::LowestPrice => format!(" ({})", cost(target).map_or("no price".to_owned(), money)),
                TargetOrder::LowestTtft => format!(" ({})", ttft.map_or("not measured yet".to_owned(), duration)),
            };
            format!("\"{}\"{detail}", target.name)
        };
        let basis = match routing.order {
            TargetOrder::Weighted => "",
            TargetOrder::LowestPrice => ", by the cost of a typical response",
            TargetOrder::LowestTtft => ", by recent time to first token on this node",
        };
        let listed = order.iter().map(describe).collect::<Vec<_>>().join(", ");
        Some((order, format!("targets are tried in this order{basis}: {listed}")))
    }
}
