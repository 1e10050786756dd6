//! Pipeline step 3: chooses the target that will serve the request.

use super::{ParsedRequest, RoutedRequest, connect, market, replicas, search};
use crate::cost::estimate::ChargedModel;
use dialects::conversation::RequestReferences;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::{Supplier, Target};
use engine::upstream::attempts::{FinalFailure, TargetRequirements};
use std::sync::Arc;
use tokio::time::Instant;

/// Chooses the target for the request's next attempt. If no target of the current model can serve the request, tries
/// the targets of the fallback models.
pub(super) async fn route(
    app: &App,
    mut request: Box<ParsedRequest>,
    context: &mut RequestContext,
) -> Result<RoutedRequest, Box<FinalFailure>> {
    loop {
        let requested = &request.original.requested.pool;
        if request.outline.kind.is_none()
            && request.attempts.needs_state_lookup(&request.estimate.resolved.pool, requested)
        {
            Box::pin(locate_state(app, &mut request)).await;
        }
        let ParsedRequest { estimate, attempts, outline, caller, wait_until, max_wait, .. } = &mut *request;
        if let Some(sequence) = estimate.rules.as_mut().and_then(|rules| rules.sequence.take()) {
            attempts.set_sequence(sequence);
        }
        attempts.restrict(caller, &estimate.resolved, &app.pools);
        let wait_left = wait_until.map_or(*max_wait, |until| until.saturating_duration_since(Instant::now()));
        let max_gateway_wait = app.admission.waits_for_providers().then_some(wait_left);
        let supplier_denial = match outline.kind {
            _ if !estimate.resolved.pool.has_marketplace_target => None,
            Some(_) => Some("the marketplace does not support this endpoint"),
            None => app.marketplace.denial_reason(caller),
        };
        let requirements =
            TargetRequirements { wire: outline.wire, tokens: estimate.spend.tokens, max_gateway_wait, supplier_denial };
        let tried = &mut attempts.replicas;
        tried.has_another =
            !tried.failed.is_empty() && app.replicas.has_ready(&estimate.resolved.pool.label, &tried.failed);
        if let Some(mut chosen) = attempts.choose(&estimate.resolved.pool, &app.routing_policy, requirements) {
            if let Err(error) = prepare_target(app, &mut request, &mut chosen.target).await {
                request.attempts.mark_ineligible(&chosen, error);
                continue;
            }
            request.estimate.set_supplier_price(chosen.target.supplier.as_ref().map(Supplier::full_price));
            if request.attempts.has_failed() {
                app.metrics.record_retry(&chosen.target.name);
            }
            if !chosen.wait.is_zero() {
                tokio::time::sleep(chosen.wait).await;
                context.external_us += u64::try_from(chosen.wait.as_micros()).unwrap_or(u64::MAX);
            }
            if request.is_encoded_early()
                && let Err(error) = Box::pin(request.encode_early(&chosen.target)).await
            {
                request.attempts.mark_ineligible(&chosen, error);
                continue;
            }
            connect::warm_up(app, &request, &chosen, context).await;
            return Ok(RoutedRequest { request, chosen });
        }
        context.attempt.skipped_fallbacks = request.attempts.skipped_fallbacks();
        if !Box::pin(fall_back(app, &mut request, context)).await {
            return Err(Box::new(request.attempts.final_failure(Error::UpstreamUnreachable)));
        }
        tracing::debug!(request_id = %context.arrival.id, model = %request.estimate.model, "switching to a fallback model");
    }
}

/// Finds the supplier or the replicas behind `target`. Returns an error if the target cannot serve the request.
async fn prepare_target(app: &App, request: &mut ParsedRequest, target: &mut Arc<Target>) -> Result<(), Error> {
    if target.is_marketplace() {
        *target = Box::pin(market::find_supplier(app, request, target)).await?;
    }
    if search::may_ignore_search(request, target) {
        Box::pin(search::require_listed_model(app, request)).await?;
    }
    let pool = &request.estimate.resolved.pool;
    // A cached response needs no replica.
    if pool.replicas.is_some() && pool.targets.iter().any(|own| Arc::ptr_eq(own, target)) {
        request.attempts.replicas.need = Some(Box::pin(replicas::replica_need(app, request)).await?);
    }
    Ok(())
}

/// Looks up the targets that created the provider-side state to which the request refers.
async fn locate_state(app: &App, request: &mut ParsedRequest) {
    let wire = request.outline.wire;
    let Ok(references) = scan_off_reactor(&request.body, move |body| RequestReferences::find(wire, body)).await else {
        return;
    };
    let fingerprints = [&references.resources[..], &references.history].concat();
    let origins = app.state_origins.find(request.caller.key_id(), &fingerprints).await;
    request.attempts.set_provider_state(references, origins);
}

/// Moves the request to the next fallback model whose policy and context length allow the request. Returns false if no
/// such model is left.
async fn fall_back(app: &App, request: &mut ParsedRequest, context: &mut RequestContext) -> bool {
    while let Some(model) = request.attempts.next_fallback_model() {
        let Some(resolved) = app.pools.find(&model) else { continue };
        let findings = context.content.findings.clone();
        let progress = context.routing.get_or_insert_default();
        progress.failed.push(request.estimate.resolved.pool.label.clone());
        progress.settled_count = progress.applied.len();
        match request.switch_model(app, model.clone(), ChargedModel { name: model.clone(), resolved }, context).await {
            Ok(()) => return true,
            Err(error) => tracing::debug!(request_id = %context.arrival.id, %model, %error, "skipping a fallback"),
        }
        context.content.findings = findings;
        context.routing.iter_mut().for_each(|progress| progress.applied.truncate(progress.settled_count));
    }
    false
}
