//! Explains how a request for a model would be routed now, by describing the decisions of `routing.rs` and
//! `attempts.rs`.

use super::rule_view::{RuleOutcome, SampleRequest};
use crate::format::elapsed;
use admin_api::models::routes::{RouteExplanation, RouteTarget};
use engine::App;
use engine::routing::circuits::CircuitStatus;
use engine::routing::rules::Rule;
use engine::routing::{ResolvedModel, Target};
use std::iter::successors;
use std::sync::Arc;
use tokio::time::Instant;

/// Explains how a request for a model would be routed now.
pub(crate) fn explain(app: &App, model: &str, request: &SampleRequest) -> RouteExplanation {
    let mut view = RouteExplanation { model: model.to_owned(), ..RouteExplanation::default() };
    let Some(found) = app.pools.find(model) else {
        view.steps
            .push(format!("no model, alias or pattern matches \"{model}\", so requests fail with 404 model_not_found"));
        return view;
    };
    view.pool = Some(found.pool.label.to_string());
    if *found.model != *model {
        view.steps.push(format!("\"{model}\" is an alias for \"{}\"", found.model));
    }
    let how = if found.pool.label.contains('*') { "is the longest matching pattern" } else { "is an exact match" };
    view.steps.push(format!("model \"{}\" {how}", found.pool.label));
    let restrictions = request.restrictions();
    if restrictions.check_lists(&app.pools, &found).is_err() {
        view.steps.push("the API key is not allowed to use this model, so the request fails with 403".to_owned());
        return view;
    }
    let RuleOutcome { found, applied } = request.follow_rules(app, (found, None), &mut view.steps);
    let names: Vec<_> = applied.iter().map(|rule| rule.settings.name.as_str()).collect();
    view.rule = (!names.is_empty()).then(|| names.join(","));
    let Some(found) = found else { return view };
    let pool = &found.pool;
    if let Some(context_max) = pool.context_max.map(base::format::count) {
        let mut beyond = "is rejected with 400 context_length_exceeded".to_owned();
        for larger in successors(app.pools.larger_context_model(&found), |last| app.pools.larger_context_model(last)) {
            let Err(denial) = restrictions.check_model(&app.pools, &larger) else {
                beyond = format!("is sent to \"{}\"", larger.model);
                break;
            };
            view.steps.push(format!("a larger model is skipped, because {}", denial.describe(&larger.model)));
        }
        view.steps.push(format!(
            "the context window is {context_max} tokens (input and output), and a longer request {beyond}"
        ));
    }
    view.steps.push(format!("work mode {}: {}", app.routing_policy.mode.name(), app.routing_policy.mode.description()));
    explain_targets(app, request, (&found, applied.last()), &mut view);
    for name in &pool.fallback {
        let Some(fallback) = app.pools.find(name) else {
            view.steps.push(format!("the fallback \"{name}\" is skipped, because no such model exists"));
            continue;
        };
        if let Err(denial) = restrictions.check_model(&app.pools, &fallback) {
            view.steps.push(format!("the fallback \"{name}\" is skipped, because {}", denial.describe(name)));
            continue;
        }
        view.steps.push(format!("if no target responds, the request falls back to \"{name}\""));
        let RuleOutcome { found, applied } = request.follow_rules(app, (fallback, Some(pool)), &mut view.steps);
        found.iter().for_each(|found| explain_targets(app, request, (found, applied.last()), &mut view));
    }
    let first = view.targets.iter().find(|target| target.why.is_none());
    view.steps.push(match first {
        Some(first) => format!("target \"{}\" of model \"{}\" is available now", first.name, first.pool),
        None => "no target is available right now".to_owned(),
    });
    view.target = first.map(|target| target.name.clone());
    view
}

/// Adds the targets of `found` to `view`. `rule` is the last rule that applies to the request.
fn explain_targets(
    app: &App,
    request: &SampleRequest,
    (found, rule): (&ResolvedModel, Option<&Arc<Rule>>),
    view: &mut RouteExplanation,
) {
    let ResolvedModel { pool, model, .. } = found;
    let (order, step) = request.target_order(app, found, rule.map(AsRef::as_ref)).unzip();
    view.steps.extend(step);
    // In a fixed order, the first target receives all requests until it is full.
    let cycle: Vec<usize> = order.as_ref().map_or_else(|| pool.rotation(0).collect(), |order| order[..1].to_vec());
    for number in order.unwrap_or_else(|| (0..pool.targets.len()).collect()) {
        let target = &pool.targets[number];
        let turns = cycle.iter().filter(|turn| **turn == number).count() as f64;
        let upstream_model = target.upstream_model(model);
        let is_outside = request.restrictions().check_region(target, model).is_err();
        let outside = is_outside.then(|| "target is outside the team's regions".to_owned());
        view.targets.push(RouteTarget {
            pool: pool.label.to_string(),
            name: target.name.to_string(),
            dialect: target.dialect.name().to_owned(),
            share_percent: turns * 100.0 / cycle.len() as f64,
            computes_in: target.location.processing_regions(&upstream_model).map(str::to_owned).collect(),
            upstream_model: upstream_model.to_string(),
            why: outside.or_else(|| unavailable_reason(app, target)),
        });
    }
}

/// Returns why a target cannot accept even a minimal request right now, e.g. an open circuit breaker, or `None` if it
/// is available.
fn unavailable_reason(app: &App, target: &Target) -> Option<String> {
    match app.routing_policy.circuits.status(&target.name) {
        CircuitStatus::Open(after) => {
            return Some(format!("circuit breaker is open for at least {}", elapsed(after)));
        }
        CircuitStatus::ProbeDue => {
            return Some("circuit breaker is open, and the next request will test the target".to_owned());
        }
        CircuitStatus::Closed => {}
    }
    let rest = target.pacer.delay(1, Instant::now())?;
    let reason =
        if rest.is_exhausted { "target's rate limit is reached" } else { "provider rejected a recent request" };
    Some(format!("{reason}; available again in {}", elapsed(rest.duration)))
}
