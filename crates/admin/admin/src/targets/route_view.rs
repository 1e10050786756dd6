//! What would happen to a request for a model now, and why: the decisions of `routing.rs` and `attempts.rs`, in words.

use engine::App;
use engine::circuits::CircuitStatus;
use engine::routing::{Pool, Target};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// What would happen to a request for a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RouteView {
    /// The model that was asked for.
    pub model: String,
    /// The pool that serves it, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The target that is tried first now, if one can be called.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Why, one sentence each, in the order of the decisions.
    pub steps: Vec<String>,
    /// Every target that may serve it, those of fallbacks behind the others.
    pub targets: Vec<RouteTarget>,
}

/// One target on the way of a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RouteTarget {
    /// Its pool.
    pub pool: String,
    /// Its name.
    pub name: String,
    /// What it speaks.
    pub dialect: String,
    /// Its part of the pool's requests while all targets can be called.
    pub share_percent: f64,
    /// The model's name there.
    pub upstream_model: String,
    /// The regions that a request there does not leave; none where it may go anywhere.
    #[serde(default)]
    pub computes_in: Vec<String>,
    /// Why it is not called now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// What would happen to a request for a model now.
pub(crate) fn explain(app: &App, model: &str) -> RouteView {
    let mut view = RouteView { model: model.to_owned(), ..RouteView::default() };
    let Some(found) = app.pools.find(model) else {
        view.steps.push(format!("no pool has the name `{model}`, and no pattern fits it: 404 model_not_found"));
        return view;
    };
    let pool = &found.pool;
    if *found.model != *model {
        view.steps.push(format!("`{model}` is an alias of `{}`", found.model));
    }
    let how = if pool.label.contains('*') { "is the longest pattern that fits" } else { "has exactly this name" };
    view.steps.push(format!("the pool `{}` {how}", pool.label));
    if let Some(most) = pool.context_max {
        let beyond = match &pool.larger_model {
            Some(larger) => format!("goes to `{larger}` if that takes more"),
            None => "is refused: 400 context_length_exceeded".to_owned(),
        };
        view.steps.push(format!("prompt and output may have {most} tokens; a longer request {beyond}"));
    }
    view.steps.push(format!("work mode {}: {}", app.routing_policy.mode.name(), app.routing_policy.mode.meaning()));
    explain_targets(app, pool, &found.model, &mut view);
    for name in &pool.fallback {
        match app.pools.find(name) {
            Some(behind) => {
                view.steps.push(format!("when no target of it answers, `{name}` is tried"));
                explain_targets(app, &behind.pool, &behind.model, &mut view);
            }
            None => view.steps.push(format!("the fallback `{name}` is no model of this gateway")),
        }
    }
    let first = view.targets.iter().find(|target| target.why.is_none());
    view.steps.push(match first {
        Some(first) => format!("`{}` of `{}` can be called now", first.name, first.pool),
        None => "no target can be called now".to_owned(),
    });
    view.target = first.map(|target| target.name.clone());
    view.pool = Some(pool.label.to_string());
    view
}

fn explain_targets(app: &App, pool: &Pool, model: &str, view: &mut RouteView) {
    let all = pool.rotation(0).count() as f64;
    for (number, target) in pool.targets.iter().enumerate() {
        let turns = pool.rotation(0).filter(|&turn| turn == number).count() as f64;
        view.targets.push(RouteTarget {
            pool: pool.label.to_string(),
            name: target.name.to_string(),
            dialect: target.dialect.name().to_owned(),
            share_percent: turns * 100.0 / all,
            upstream_model: target.model_named(&model.into()).to_string(),
            computes_in: target.location.computes_in(&target.model_named(&model.into())).map(str::to_owned).collect(),
            why: why_not(app, target),
        });
    }
}

/// Why a target is not called now, by the smallest request.
fn why_not(app: &App, target: &Target) -> Option<String> {
    match app.routing_policy.circuits.status(&target.name) {
        CircuitStatus::Open(after) => {
            return Some(format!("its circuit is open, for {:.1} s at least", after.as_secs_f64()));
        }
        CircuitStatus::ProbeDue => return Some("its circuit is open; the next request is its probe".to_owned()),
        CircuitStatus::Closed => {}
    }
    let rest = target.pace.rest(1, Instant::now())?;
    let why = if rest.has_no_room { "its own limit is used up" } else { "it has refused a request" };
    Some(format!("{why}, for {:.1} s", rest.lasts.as_secs_f64()))
}
