//! Pipeline step 4: reserves the capacity that the request needs from its pool, its target and its caller's limits.

use super::decision_record::{PendingAdmission, reached_limit};
use super::recheck::PresentedCredentials;
use super::reserve::request_capacity;
use super::{AdmissionDenial, ParsedRequest, ReadyRequest, RoutedRequest, market, recheck};
use crate::cost::quota_shortfall::{self, QuotaRequester};
use crate::origin::Origin;
use engine::admission::{AdmissionPath, AdmissionPermit, Rejection};
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::routing::rules::Rule;
use ledger::model::Dimension;
use std::sync::Arc;
use std::time::Duration;

/// Waits for capacity. If a request is denied capacity after an earlier attempt failed, the client receives the earlier
/// failure.
pub(super) async fn admit(
    app: &App,
    mut routed: RoutedRequest,
    context: &mut RequestContext,
) -> Result<ReadyRequest, AdmissionDenial> {
    let started_us = base::clock::boot_us();
    let pending = PendingAdmission::start(app, &routed.request, context, started_us);
    context.log.queued_since_us = Some(started_us);
    let admitted = loop {
        match request_capacity(app, &mut routed, &context.link).await {
            Ok(admitted) => break Ok(admitted),
            Err(rejection) => {
                // A threshold is checked before the quota. Otherwise, the request would shrink to fit below the
                // threshold instead of moving to the rule's model.
                if let Some(wait) = routed.request.renewal.as_ref().and_then(|renewal| renewal.retry_after(&rejection))
                {
                    Box::pin(tokio::time::sleep(wait)).await;
                } else if let Some(rule) = reached_threshold(&routed.request, &rejection) {
                    pending.discard();
                    return Err(Box::pin(apply_threshold_rule(app, routed.request, rule, context)).await);
                } else if let Err(rejection) = Box::pin(fit_into_quota(app, &mut routed, rejection)).await {
                    break Err(rejection);
                }
            }
        }
    };
    let decided_wall_us = base::clock::wall_us();
    let decision = pending.finish(&routed, &admitted, decided_wall_us);
    context.log.queued_since_us = None;
    if let Some(limit) = reached_limit(app, &routed, &admitted, decision.as_deref()) {
        context.log.limit = Some(limit);
    }
    let renewal = routed.request.renewal.take();
    // The first admission decided the request's turn, so a successful renewal does not replace its record.
    context.admission.decision =
        context.admission.decision.take().filter(|_| renewal.is_some() && admitted.is_ok()).or(decision);
    if let Some(trace) = &context.trace {
        trace.record_span("queue", started_us);
    }
    let request = &mut routed.request;
    let mut admitted = match admitted {
        Ok(admitted) => admitted,
        Err(mut rejection) => {
            context.admission.wait += Duration::from_micros(base::clock::boot_us().saturating_sub(started_us));
            context.admission.was_queued |= matches!(rejection, Rejection::QueueTimeout { .. });
            let estimate = &request.estimate;
            context.admission.missing_price =
                estimate.target_prices.has_fallback().then(|| estimate.resolved.model.clone());
            if matches!(request.origin, Origin::Client) && request.caller.has_budget() {
                let PresentedCredentials { headers, uri, .. } = &request.credentials;
                context.client.base_url = Some(app.public_url.for_request(headers, uri));
            }
            record_tenant_rejection(app, request, &mut rejection);
            if market::is_free_tier_spent(&rejection) {
                request.attempts.mark_ineligible(&routed.chosen, rejection.into());
                return Err(AdmissionDenial::Reroute(routed.request));
            }
            return Err(AdmissionDenial::Final(Box::new(request.attempts.admission_failure(rejection.into()))));
        }
    };
    context.admission.wait += admitted.wait;
    record_remaining(context, request, &admitted);
    if let Some(renewal) = renewal {
        admitted.wait += renewal.earlier_wait;
        return Ok(ReadyRequest { routed, permit: admitted });
    }
    context.admission.was_queued |= admitted.path == AdmissionPath::Queued;
    context.admission.scheduled_wall_us = Some(decided_wall_us);
    context.admission.queue_position = context.admission.queue_position.or(admitted.queue_position);
    // Batch lines are expected to wait, so they are excluded from these metrics.
    if !request.origin.is_batch() {
        app.metrics.record_admission(
            admitted.path,
            request.priority.0,
            Duration::from_micros(context.gateway_time_us()),
        );
    }
    Ok(ReadyRequest { routed, permit: admitted })
}

/// Records what remains of the caller's quotas and session limits, for the response headers.
fn record_remaining(context: &mut RequestContext, request: &ParsedRequest, admitted: &AdmissionPermit) {
    if request.session.is_some() {
        context.admission.session_remaining =
            Some(quota_shortfall::session_remaining(admitted.session_remaining, &request.estimate));
    }
    context.admission.capped_by = request.estimate.capped_by;
    (context.admission.quota_remaining, context.admission.budget_remaining) =
        request.estimate.remaining_at_expected_usage(admitted.quota_remaining, admitted.budget_remaining);
}

/// Returns the routing rule whose budget threshold caused `rejection`. A threshold is never above its budget, so it
/// explains every rejection by a budget of its tenant.
fn reached_threshold(request: &ParsedRequest, rejection: &Rejection) -> Option<Arc<Rule>> {
    let (Rejection::Tenant { scope, dimension, .. } | Rejection::QuotaReserved { scope, dimension, .. }) = *rejection
    else {
        return None;
    };
    let is_budget = matches!(dimension, Dimension::Quota(kind) if kind.is_budget());
    let limits = request.estimate.tenants.iter().find(|limits| is_budget && limits.scope == scope)?;
    let percent = limits.threshold_percent?;
    let mut rules = request.estimate.rules.as_ref()?.thresholds.iter();
    rules.find(|rule| rule.applies_to(scope) && rule.settings.budget_percent == percent).cloned()
}

/// Checks the routing rules again, now that the ledger has found the threshold of `rule` to be reached.
async fn apply_threshold_rule(
    app: &App,
    mut request: Box<ParsedRequest>,
    rule: Arc<Rule>,
    context: &mut RequestContext,
) -> AdmissionDenial {
    let fail = |request: &mut ParsedRequest, error| {
        AdmissionDenial::Final(Box::new(request.attempts.admission_failure(error)))
    };
    let Some(model) = request.estimate.rules.as_ref().map(|rules| rules.entry.clone()) else {
        return fail(&mut request, Error::Internal);
    };
    let since_us = context.log.queued_since_us.take();
    context.admission.wait += Duration::from_micros(since_us.map_or(0, |us| base::clock::boot_us().saturating_sub(us)));
    context.routing.get_or_insert_default().reached.push(rule);
    let is_requested = Arc::ptr_eq(&model.resolved.pool, &request.original.requested.pool);
    let name = if is_requested { request.original.name.clone() } else { model.name.clone() };
    let was_cached = request.is_cached();
    recheck::bypass_cache(&mut request, context);
    if let Err(error) = request.switch_model(app, name, model, context).await {
        return fail(&mut request, error);
    }
    request.renewal = None;
    let is_pinned = request.origin.is_realtime() || request.uses_batch_service();
    if (is_requested || was_cached) && !is_pinned {
        let pool = request.first_choice().clone();
        request.attempts.restart(&pool);
    } else {
        request.attempts.leave_model();
    }
    AdmissionDenial::Reroute(request)
}

/// Counts a rejection by a limit of the caller's key, user or team, and adds the size of a quota to the rejection.
fn record_tenant_rejection(app: &App, request: &ParsedRequest, rejection: &mut Rejection) {
    if let Rejection::Tenant { scope, dimension, limit, .. } = rejection {
        app.admission.record_quota_rejection(*scope, *dimension);
        if let Dimension::Quota(kind) = *dimension {
            let limits = request.estimate.tenants.iter().find(|limits| limits.scope == *scope);
            *limit = limits.and_then(|limits| limits.quotas.get(kind)).map(|quota| quota.most);
        }
    }
}

/// Handles a quota rejection by lowering the request's output cap or by waiting for quota to be released. Returns `Ok`
/// if admission should be tried again, and otherwise the final rejection.
async fn fit_into_quota(app: &App, routed: &mut RoutedRequest, rejection: Rejection) -> Result<(), Rejection> {
    let request = &mut routed.request;
    let Some(until) = request.renewal.as_ref().map(|renewal| renewal.until).or(request.wait_until) else {
        return Err(rejection);
    };
    let before = request.estimate.cap;
    let session = request.session.as_ref().map(|session| (&session.name, &*session.tenants));
    let tenants = request.estimate.tenants.clone();
    let requester = QuotaRequester { tenants: &tenants, session, can_wait: request.origin.is_batch() };
    quota_shortfall::shrink_or_wait(app, requester, &mut request.estimate, rejection, until).await?;
    if request.is_encoded_early() && request.estimate.cap != before {
        // An error here comes up again when the request is sent.
        let _ = Box::pin(request.encode_early(&routed.chosen.target)).await;
    }
    Ok(())
}
