//! Checks policy again when a request that has waited is about to be sent. In the meantime, its key may have been
//! revoked, or its team's models, regions, limits or guardrail rules may have changed.

use super::ParsedRequest;
use super::policy::AppliedPolicy;
use crate::cost::estimate::ChargedModel;
use crate::origin::Origin;
use crate::{credential, model_policy};
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::routing::destinations::{Restrictions, allow_target};
use engine::routing::{Pool, ResolvedModel, Target};
use engine::upstream::attempts::ChosenTarget;
use http::{HeaderMap, Uri};
use ledger::model::TenantLimits;
use std::sync::Arc;
use store::identity::{Caller, RouteGroup};

/// The time after a request's arrival beyond which its permissions are checked again before it is sent, in
/// microseconds. A request that was queued is always checked again.
const RECHECK_AFTER_US: u64 = 100_000;

/// The parts of a request that identify its caller.
pub(super) struct PresentedCredentials {
    pub(super) headers: HeaderMap,
    pub(super) uri: Uri,
    /// The end user that the request names, whose name was removed from the headers and the body.
    pub(super) end_user: Option<String>,
}

/// The next step for a request that is still allowed after its permissions were checked again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecheckOutcome {
    Send,
    /// The request's body or limits changed, so it needs a new admission permit. It keeps its target and is placed at
    /// the front of the queue.
    Renew,
    /// The target may no longer serve the request.
    Reroute,
}

/// Returns whether the request has waited long enough that its caller's permissions must be checked again before it is
/// sent.
pub(super) fn is_due(request: &ParsedRequest, context: &RequestContext) -> bool {
    let has_waited =
        context.admission.was_queued || base::clock::boot_us().saturating_sub(context.arrival.at_us) > RECHECK_AFTER_US;
    has_waited && request.origin.needs_recheck()
}

/// Updates the request to match its caller's current permissions.
///
/// # Errors
/// Returns an error if the same request would be rejected on arrival now.
pub(super) async fn recheck(
    app: &App,
    request: &mut ParsedRequest,
    chosen: &ChosenTarget,
    context: &mut RequestContext,
) -> Result<RecheckOutcome, Error> {
    let caller = current_caller(app, request, context).await?;
    context.caller = Some(caller.clone());
    let earlier = std::mem::replace(&mut request.caller, caller.clone());
    let requested = match &request.origin {
        Origin::Realtime(line) => model_policy::check_realtime_route(app, &caller, line)?,
        Origin::Client | Origin::Batch(_) | Origin::Buyer => {
            model_policy::resolve_allowed_model(app, &caller, &request.original.name)?
        }
    };
    if !request.original.other_models.is_empty() {
        model_policy::check_secondary_model(app, &caller, &request.outline.params.model)?;
    }
    if request.origin.is_realtime()
        || is_requested_or_fallback(request, &requested)
            && has_same_rules(app, request, &requested, &earlier)
            && is_target_allowed(app, request, chosen, &earlier)
    {
        let policy = AppliedPolicy::current(app, &caller, &request.original, request.policy.model.clone()).await?;
        let estimate = &request.estimate;
        let limits =
            caller.limits_for_model(&[&estimate.model, &estimate.resolved.model, &estimate.resolved.pool.label]);
        let has_same_payer = (caller.user(), caller.team()) == (earlier.user(), earlier.team())
            && limits.iter().copied().eq(estimate.tenants.iter().map(TenantLimits::without_threshold));
        if has_same_payer && policy.has_same_effect(&request.policy) {
            return Ok(RecheckOutcome::Send);
        }
        // The cost of a cached response or a supplier's response is not estimated from the model alone.
        // Routing rules are checked again from the requested model.
        let is_by_rules = estimate.rules.is_some() && !request.origin.is_realtime();
        if !request.is_cached() && chosen.target.supplier.is_none() && !is_by_rules {
            let pool = estimate.resolved.pool.clone();
            let same_model = ChargedModel { name: estimate.model.clone(), resolved: estimate.resolved.clone() };
            bypass_cache(request, context);
            request.switch_model(app, policy.model.name(), same_model, context).await?;
            if request.origin.is_realtime() || Arc::ptr_eq(&pool, &request.estimate.resolved.pool) {
                return Ok(RecheckOutcome::Renew);
            }
        }
    }
    bypass_cache(request, context);
    context.routing = None;
    request.original.requested = requested.clone();
    let name = request.original.name.clone();
    request.switch_model(app, name.clone(), ChargedModel { name, resolved: requested }, context).await?;
    let pool = request.first_choice().clone();
    request.attempts.restart(&pool);
    Ok(RecheckOutcome::Reroute)
}

/// Returns whether the routing rules that a waiting request has passed, and the models that its caller may use, are
/// unchanged. `requested` is what the client's model name resolves to now.
fn has_same_rules(app: &App, request: &ParsedRequest, requested: &ResolvedModel, earlier: &Caller) -> bool {
    let is_same = |before: &Pool, now: &Pool| {
        let [before, now] = [before, now].map(|pool| pool.routing.as_ref().map_or(&[][..], |routing| &routing.rules));
        before.iter().map(|rule| &rule.settings).eq(now.iter().map(|rule| &rule.settings))
    };
    let current = &request.estimate.resolved;
    is_same(&request.original.requested.pool, &requested.pool)
        && app.pools.find(&current.model).is_none_or(|now| is_same(&current.pool, &now.pool))
        && (request.estimate.rules.is_none() || model_lists(&request.caller) == model_lists(earlier))
}

fn model_lists(caller: &Caller) -> Vec<Vec<&str>> {
    caller.model_lists().map(|list| list.iter().collect()).collect()
}

/// Authenticates the request again and returns its caller with up-to-date permissions. If the stores that contain API
/// keys are down, returns the caller from the earlier authentication.
async fn current_caller(app: &App, request: &ParsedRequest, context: &RequestContext) -> Result<Arc<Caller>, Error> {
    let PresentedCredentials { headers, uri, end_user } = &request.credentials;
    let group = RouteGroup::for_route(&request.original.route);
    let found = match &request.origin {
        Origin::Batch(line) => line.caller().await,
        Origin::Client | Origin::Realtime(_) | Origin::Buyer => {
            credential::authenticate(&app.identity, headers, uri, group, context.arrival.client).await
        }
    };
    match (found, end_user) {
        // `fail_open` gives a key that cannot be checked another ID.
        (Ok(caller), _) if caller.key_id() != request.caller.key_id() => Ok(request.caller.clone()),
        (Ok(caller), name) => {
            let named = app.identity.caller_for_end_user(&caller, name.as_deref().unwrap_or_default()).await?;
            Ok(app.identity.with_shared_end_user(named).await?)
        }
        (Err(Error::KeysUnavailable), _) => Ok(request.caller.clone()),
        (found, _) => found,
    }
}

/// Returns whether the model that a waiting request is about to use is still the requested model or one of its
/// fallbacks, after any configuration changes. `requested` is what the client's model name resolves to now.
fn is_requested_or_fallback(request: &ParsedRequest, requested: &ResolvedModel) -> bool {
    let earlier = &request.original.requested;
    let is_at_primary = request.estimate.resolved.pool.label == earlier.pool.label;
    let has_same_alternatives =
        requested.pool.fallback == earlier.pool.fallback && requested.pool.larger_model == earlier.pool.larger_model;
    requested.model == earlier.model
        && requested.pool.label == earlier.pool.label
        && (is_at_primary || has_same_alternatives)
}

/// Returns whether the chosen target is still configured and may still serve the caller. `earlier` is the caller as it
/// was before its permissions were reloaded.
fn is_target_allowed(app: &App, request: &ParsedRequest, chosen: &ChosenTarget, earlier: &Caller) -> bool {
    let ParsedRequest { caller, estimate, .. } = request;
    let is_allowed = |target: &Target| allow_target(&app.pools, caller, &estimate.resolved, target).is_ok();
    if request.is_cached() {
        // The cache does not record which target produced a response.
        return caller.regions() == earlier.regions()
            && Restrictions::for_caller(caller).check_lists(&app.pools, &estimate.resolved).is_ok();
    }
    if chosen.target.supplier.is_some() {
        return is_allowed(&chosen.target)
            && app.marketplace.denial_reason(caller).is_none()
            && app.pools.find(&estimate.resolved.model).is_some_and(|found| found.pool.has_marketplace_target);
    }
    app.pools.current_target(&estimate.resolved, &chosen.target).is_some_and(|target| is_allowed(&target))
}

/// Stops the request from reading or writing the response cache, because its cache key was computed under a policy that
/// has since changed.
pub(super) fn bypass_cache(request: &mut ParsedRequest, context: &mut RequestContext) {
    if request.cache.take().is_some() {
        context.content.cache = Some("bypass");
    }
}
