//! Decides which models a caller may use, including models that a request names outside its `model` field.

use crate::realtime_route::RealtimeRoute;
use engine::app::App;
use engine::error::Error;
use engine::routing::destinations::{Restrictions, allow_target};
use engine::routing::{Pool, ResolvedModel};
use std::sync::Arc;
use store::identity::Caller;

/// The names by which policy can refer to one model: the requested name, the name after aliases, and the configured
/// name or pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ModelNames([Arc<str>; 3]);

impl ModelNames {
    pub(crate) fn new(name: Arc<str>, found: &ResolvedModel) -> Self {
        Self([name, found.model.clone(), found.pool.label.clone()])
    }

    /// Returns the names of the model `name`. If the gateway does not serve that model, all three names are `name`.
    pub(crate) fn resolve(app: &App, name: &str) -> Self {
        match app.pools.find(name) {
            Some(found) => Self::new(name.into(), &found),
            None => Self([name.into(), name.into(), name.into()]),
        }
    }

    /// Returns the name that the model was looked up by.
    pub(crate) fn name(&self) -> Arc<str> {
        self.0[0].clone()
    }

    pub(crate) fn as_strs(&self) -> [&str; 3] {
        self.0.each_ref().map(AsRef::as_ref)
    }
}

/// Resolves the model name `model` to the pool of targets that serves it, and checks that the caller may use the model.
pub(crate) fn resolve_allowed_model(app: &App, caller: &Caller, model: &str) -> Result<ResolvedModel, Error> {
    let found = app.pools.find(model).ok_or_else(|| Error::UnknownModel { model: model.to_owned() })?;
    Restrictions::for_caller(caller)
        .check_lists(&app.pools, &found)
        .map_err(|denial| denial.to_error(caller, model))?;
    Ok(found)
}

/// Returns whether any restriction on this caller depends on which model serves the request, such as a model
/// allow-list, a region or a budget. If so, the upstream must not be allowed to choose a different model.
pub(crate) fn depends_on_model(app: &App, caller: &Caller) -> bool {
    !Restrictions::for_caller(caller).is_empty()
        || caller.pass.is_some()
        || caller.model_quota_limits().next().is_some()
        // The request is charged at the requested model's price.
        || caller.tenants.iter().any(|tenant| tenant.quotas.iter().any(|(kind, _)| kind.is_budget()))
        || app.firewall.active_rules().document.as_ref().is_some_and(|document| document.rules.has_model_scopes())
}

/// Checks that the caller may use a secondary model, which the upstream runs alongside the requested model. Examples
/// are a transcription model and a tool's model.
///
/// The upstream receives `name` unchanged, so the name also refers to every configured model with that upstream name.
/// Returns all of these models.
///
/// # Errors
/// Returns [`Error::ModelNotAllowed`] if the caller may use none of the models.
pub(crate) fn check_secondary_model(app: &App, caller: &Caller, name: &str) -> Result<Vec<ModelNames>, Error> {
    let has_upstream_name =
        |pool: &Arc<Pool>| pool.targets.iter().any(|target| *target.upstream_model(&pool.label) == *name);
    let configured = app.pools.all().into_iter().filter(has_upstream_name);
    let mut models: Vec<_> = configured.map(|pool| ModelNames::resolve(app, &pool.label)).collect();
    if models.is_empty() || app.pools.find(name).is_some() {
        models.push(ModelNames::resolve(app, name));
    }
    let restrictions = Restrictions::for_caller(caller);
    let is_allowed = |name: &str| restrictions.check_name(&app.pools, name).is_ok();
    if is_allowed(name) || models.iter().any(|model| is_allowed(model.as_strs()[1])) {
        Ok(models)
    } else {
        Err(Error::ModelNotAllowed { model: name.to_owned() })
    }
}

/// Checks that the caller may still use the model and target of an open realtime connection, which cannot move to
/// another target. Returns the model that the client originally requested.
///
/// # Errors
/// Returns the errors of [`resolve_allowed_model`], [`Error::OutsideRegions`] if the target is outside the caller's
/// regions, and [`Error::Rule`] if the target is no longer configured.
pub(crate) fn check_realtime_route(app: &App, caller: &Caller, line: &RealtimeRoute) -> Result<ResolvedModel, Error> {
    let requested = resolve_allowed_model(app, caller, &line.requested_name)?;
    let target = app.pools.current_target(&line.resolved, &line.target).ok_or_else(|| Error::Rule {
        code: "target_removed",
        problem: "The target that served this session was removed or changed. Open a new connection.".to_owned(),
    })?;
    allow_target(&app.pools, caller, &line.resolved, &target).map_err(|denial| denial.to_error(caller, &line.model))?;
    Ok(requested)
}
