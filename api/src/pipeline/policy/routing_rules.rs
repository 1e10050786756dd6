//! Applies routing rules to a request: follows them to a model, orders that model's targets, and adds their budget
//! thresholds to the request's limits.

use super::{OriginalRequest, RequestParts, ScreenedRequest};
use crate::cost::estimate::{ChargedModel, CostEstimate, Payer, RuleRoute, estimate_cost};
use crate::cost::prompt_tokens;
use dialects::conversation::RequestReferences;
use dialects::endpoints::{REALTIME_TRANSCRIPTION, UsageEstimate};
use engine::admission::Session;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::{analyze_off_reactor, scan_off_reactor};
use engine::routing::destinations::Restrictions;
use engine::routing::price_lookup::comparison_cost;
use engine::routing::rules::{ModelRouting, Obstacle, Rule, RuleInput, Verdict};
use engine::routing::{OrderInput, Pool, ResolvedModel, Target};
use ledger::model::TenantLimits;
use std::sync::Arc;
use store::identity::Caller;
use store::state_origins::StateOrigin;

/// The state of one pass over the rules, from the first model that has rules to the model that serves the request.
struct Walk<'a> {
    app: &'a App,
    caller: &'a Arc<Caller>,
    session: Option<&'a Session>,
    parts: RequestParts<'a>,
    /// The models that the request must not return to.
    excluded: Vec<Arc<str>>,
    route: RuleRoute,
    /// The rule that prefers some of the current model's targets.
    preference: Option<Arc<Rule>>,
}

/// Estimates the cost of `request` at the model that the routing rules lead to, starting at the model `entry`.
///
/// # Errors
/// Returns [`Error::Rule`] if a budget threshold is reached and the request cannot use the rule's model. Also returns
/// the errors of [`ScreenedRequest::estimate`].
pub(super) async fn estimate(
    mut request: ScreenedRequest,
    app: &App,
    payer: Payer<'_>,
    parts: RequestParts<'_>,
    entry: ChargedModel,
    context: &mut RequestContext,
) -> Result<(ScreenedRequest, CostEstimate), Error> {
    let Payer { caller, session } = payer;
    let entry_name = request.policy.model.name();
    // Each pass marks another threshold as reached, so the loop ends.
    loop {
        let progress = context.routing.get_or_insert_default();
        progress.applied.truncate(progress.settled_count);
        let route = RuleRoute { entry: entry.clone(), destination: None, thresholds: Vec::new(), sequence: None };
        let mut walk = Walk { app, caller, session, parts, excluded: progress.failed.clone(), route, preference: None };
        let (screened, mut estimate) = walk.follow(request, context).await?;
        let cost = estimate.spend.cost_nano_usd;
        let passed = walk.route.thresholds.iter().filter(|rule| walk.is_past(rule, cost));
        let Some(rule) = passed.min_by_key(|rule| rule.settings.budget_percent) else {
            walk.order_targets(&screened, &estimate);
            estimate.rules = Some(Box::new(walk.route));
            return Ok((screened, estimate));
        };
        context.routing.get_or_insert_default().reached.push(rule.clone());
        request =
            screened.switch_model(app, caller, parts.original, entry_name.clone(), &entry.resolved, context).await?;
    }
}

impl Walk<'_> {
    /// Follows rules and larger-context models from the entry model, and estimates the cost at the last model.
    async fn follow(
        &mut self,
        mut request: ScreenedRequest,
        context: &mut RequestContext,
    ) -> Result<(ScreenedRequest, CostEstimate), Error> {
        let ChargedModel { name: mut model, resolved: mut found } = self.route.entry.clone();
        loop {
            self.preference = None;
            self.excluded.push(found.pool.label.clone());
            let name = match self.apply_rules(&request, &found.pool, context).await? {
                Some((name, destination)) => {
                    self.route.destination = Some(destination.pool.clone());
                    model = name.clone();
                    found = destination;
                    name
                }
                None => {
                    let payer = self.with_thresholds();
                    let body = (&request.body, self.parts.attached);
                    let payer = (&*payer, self.session);
                    let estimate = estimate_cost(self.app, payer, &request.outline, body, found.clone(), model.clone());
                    let estimate = estimate.await?;
                    if Arc::ptr_eq(&estimate.resolved.pool, &found.pool) {
                        return Ok((request, estimate));
                    }
                    found = estimate.resolved;
                    found.model.clone()
                }
            };
            request = request.switch_model(self.app, self.caller, self.parts.original, name, &found, context).await?;
        }
    }

    /// Checks the rules of `pool`. Returns the name and the model that a rule moves the request to, if any.
    async fn apply_rules(
        &mut self,
        request: &ScreenedRequest,
        pool: &Pool,
        context: &mut RequestContext,
    ) -> Result<Option<(Arc<str>, ResolvedModel)>, Error> {
        // A buyer gets the model that it bought, and a provider starts a transcription without asking.
        let is_exempt = self.parts.origin.is_buyer() || request.outline.kind == Some(&REALTIME_TRANSCRIPTION);
        let Some(routing) = pool.routing.as_deref().filter(|_| !is_exempt) else { return Ok(None) };
        let verdicts = self.check(request, pool, routing, context).await?;
        let applied = &mut context.routing.get_or_insert_default().applied;
        for (rule, verdict) in verdicts {
            match verdict {
                Verdict::Mismatch(_) | Verdict::Skipped(_) | Verdict::Outranked => {}
                Verdict::BelowThreshold => self.route.thresholds.push(rule),
                Verdict::Prefer => applied.push(self.preference.insert(rule).clone()),
                Verdict::Switch(found) => {
                    applied.push(rule.clone());
                    return Ok(Some((rule.settings.use_model.as_str().into(), found)));
                }
                Verdict::Blocked(obstacle) => {
                    applied.push(rule.clone());
                    return Err(threshold_error(&rule, pool, obstacle));
                }
            }
        }
        Ok(None)
    }

    /// Collects only the properties of the request that the rules depend on, and returns the rules' verdicts.
    async fn check(
        &self,
        request: &ScreenedRequest,
        pool: &Pool,
        routing: &ModelRouting,
        context: &RequestContext,
    ) -> Result<Vec<(Arc<Rule>, Verdict)>, Error> {
        let Self { app, caller, parts: RequestParts { original, origin, .. }, .. } = *self;
        let team_name = if routing.needs_team_name() { app.identity.team_name(caller).await } else { None };
        let input_tokens = if routing.needs_input_tokens() { self.count_input(request, pool).await? } else { 0 };
        let state = if routing.can_switch() { self.newest_state(original).await? } else { None };
        let text_endpoint = if request.outline.wire.is_embedding() { "embeddings" } else { "chat" };
        let input = RuleInput {
            key: Some((caller.key_id(), &caller.key_name)),
            team: caller.team().map(|id| (id, team_name.as_deref().unwrap_or_default())),
            restrictions: &Restrictions::for_caller(caller),
            tag: context.content.tag.as_ref().ok().and_then(Option::as_deref),
            endpoint: request.outline.kind.map_or(text_endpoint, |kind| kind.name),
            input_tokens,
            state: state.as_ref(),
            excluded: &self.excluded,
            is_pinned: origin.is_realtime() || origin.batch_service_target().is_some(),
        };
        let reached = context.routing.as_ref().map_or(&[][..], |progress| &progress.reached);
        let is_reached =
            |rule: &Rule| reached.iter().any(|known| std::ptr::eq(&**known, rule)) || self.is_past(rule, 0);
        Ok(routing.check((&app.pools, pool), &input, is_reached))
    }

    async fn count_input(&self, request: &ScreenedRequest, pool: &Pool) -> Result<u64, Error> {
        let tokenizer = pool.tokenizer;
        let attached = self.parts.attached;
        let Some(kind) = request.outline.kind else {
            return prompt_tokens::count(&request.outline, &request.body, tokenizer).await;
        };
        let count = move |body: &[u8]| UsageEstimate::new(kind, body, tokenizer, attached).text_tokens();
        analyze_off_reactor(&request.body, count).await
    }

    /// Returns the origin of the provider-side state that the request depends on most.
    async fn newest_state(&self, original: &OriginalRequest) -> Result<Option<StateOrigin>, Error> {
        if original.outline.kind.is_some() {
            return Ok(None);
        }
        let wire = original.outline.wire;
        let references = scan_off_reactor(&original.body, move |body| RequestReferences::find(wire, body)).await?;
        let fingerprints = [references.resources, references.history].concat();
        let origins = self.app.state_origins.find(self.caller.key_id(), &fingerprints).await;
        Ok(origins.into_iter().next().map(|(_, origin)| origin))
    }

    /// Returns whether this node's copy of the ledger already shows that `cost` passes the rule's threshold. This spares
    /// the leader a decision for every request of a team that is past its threshold.
    fn is_past(&self, rule: &Rule, cost: u64) -> bool {
        let limits = self.caller.tenants.iter().find(|limits| rule.applies_to(limits.scope));
        limits.is_some_and(|limits| self.app.admission.is_past_threshold(limits, rule.settings.budget_percent, cost))
    }

    /// Returns the caller with the lowest threshold so far on each of its tenants.
    fn with_thresholds(&self) -> Arc<Caller> {
        let thresholds = &self.route.thresholds;
        if thresholds.is_empty() {
            return self.caller.clone();
        }
        let with_threshold = |limits: &TenantLimits| {
            let rules = thresholds.iter().filter(|rule| rule.applies_to(limits.scope));
            TenantLimits { threshold_percent: rules.map(|rule| rule.settings.budget_percent).min(), ..*limits }
        };
        Arc::new(Caller {
            tenants: self.caller.tenants.iter().map(with_threshold).collect(),
            ..Caller::clone(self.caller)
        })
    }

    fn order_targets(&mut self, request: &ScreenedRequest, estimate: &CostEstimate) {
        let CostEstimate { resolved, model, prompt_tokens, .. } = estimate;
        let cost = |target: &Target| comparison_cost(&*self.app.prices, (model, resolved), target, *prompt_tokens);
        let input =
            OrderInput { rule: self.preference.as_deref(), is_stream: request.outline.params.stream, cost: &cost };
        let sequence = resolved.pool.routing.as_ref().and_then(|routing| routing.next_sequence(&resolved.pool, input));
        self.route.sequence = sequence;
    }
}

fn threshold_error(rule: &Rule, pool: &Pool, obstacle: Obstacle) -> Error {
    let settings = &rule.settings;
    let advice = match obstacle {
        Obstacle::Pinned => "Open a new connection or create a new batch.",
        _ => "Use another model, or ask an administrator to raise the budget.",
    };
    let problem = format!(
        "This request could take spend past {}% of the {}'s budget, so routing rule \"{}\" does not let it use model \
         \"{}\". It was rejected because {}. {advice}",
        settings.budget_percent,
        settings.budget_of.noun(),
        settings.name,
        pool.label,
        obstacle.describe(&settings.use_model),
    );
    Error::Rule { code: "budget_threshold_reached", problem }
}
