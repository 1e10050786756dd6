//! Explains how a request for a model would be routed now, by describing the decisions of `routing.rs` and
//! `attempts.rs`.

use crate::format::elapsed;
use admin_api::models::routes::{RouteExplanation, RouteTarget};
use engine::App;
use engine::circuits::CircuitStatus;
use engine::routing::{Pool, Target};
use tokio::time::Instant;

/// Explains how a request for a model would be routed now.
pub(crate) fn explain(app: &App, model: &str) -> RouteExplanation {
    let mut view =
        RouteExplanation { model: model.to_owned(), pool: None, target: None, steps: Vec::new(), targets: Vec::new() };
    let Some(found) = app.pools.find(model) else {
        view.steps
            .push(format!("no model, alias or pattern matches \"{model}\", so requests fail with 404 model_not_found"));
        return view;
    };
    let pool = &found.pool;
    if *found.model != *model {
        view.steps.push(format!("\"{model}\" is an alias for \"{}\"", found.model));
    }
    let how = if pool.label.contains('*') { "is the longest matching pattern" } else { "is an exact match" };
    view.steps.push(format!("model \"{}\" {how}", pool.label));
    if let Some(context_max) = pool.context_max.map(base::format::count) {
        let beyond = match &pool.larger_model {
            Some(larger) => format!("is sent to \"{larger}\" if that model has a larger context window"),
            None => "is rejected with 400 context_length_exceeded".to_owned(),
        };
        view.steps.push(format!(
            "the context window is {context_max} tokens (input and output), and a longer request {beyond}"
        ));
    }
    view.steps.push(format!("work mode {}: {}", app.routing_policy.mode.name(), app.routing_policy.mode.description()));
    explain_targets(app, pool, &found.model, &mut view);
    for name in &pool.fallback {
        match app.pools.find(name) {
            Some(fallback) => {
                view.steps.push(format!("if no target responds, the request falls back to \"{name}\""));
                explain_targets(app, &fallback.pool, &fallback.model, &mut view);
            }
            None => view.steps.push(format!("the fallback \"{name}\" is skipped, because no such model exists")),
        }
    }
    let first = view.targets.iter().find(|target| target.why.is_none());
    view.steps.push(match first {
        Some(first) => format!("target \"{}\" of model \"{}\" is available now", first.name, first.pool),
        None => "no target is available right now".to_owned(),
    });
    view.target = first.map(|target| target.name.clone());
    view.pool = Some(pool.label.to_string());
    view
}

fn explain_targets(app: &App, pool: &Pool, model: &str, view: &mut RouteExplanation) {
    let all = pool.rotation(0).count() as f64;
    for (number, target) in pool.targets.iter().enumerate() {
        let turns = pool.rotation(0).filter(|&turn| turn == number).count() as f64;
        view.targets.push(RouteTarget {
            pool: pool.label.to_string(),
            name: target.name.to_string(),
            dialect: target.dialect.name().to_owned(),
            share_percent: turns * 100.0 / all,
            upstream_model: target.upstream_model(&model.into()).to_string(),
            computes_in: target
                .location
                .processing_regions(&target.upstream_model(&model.into()))
                .map(str::to_owned)
                .collect(),
            why: unavailable_reason(app, target),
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
