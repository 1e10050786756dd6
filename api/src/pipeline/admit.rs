//! Pipeline step 4: reserves the capacity that the request needs from its pool, its target and its caller's limits.

use super::decision_record::{PendingAdmission, reached_limit};
use super::reserve::request_capacity;
use super::{AdmissionDenial, ParsedRequest, ReadyRequest, RoutedRequest, market, recheck, replicas};
use crate::cost::quota_shortfall::{self, QuotaRequester};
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
    let pending = PendingAdmission::start(app, &routed.read, context, started_us);
    context.log.queued_since_us = Some(started_us);
    let admitted = loop {
        let may_preempt = app.marketplace.is_selling() && routed.read.origin.preempts_buyers();
        let result = match may_preempt {
            true => Box::pin(market::admit_with_preemption(app, &mut routed, &context.called)).await,
            false if routed.read.attempts.replicas.need.is_some() => {
                Box::pin(replicas::admit_with_pings(app, &mut routed, &context.called)).await
            }
            false => request_capacity(app, &mut routed).await,
        };
        match result {
            Ok(admitted) => break Ok(admitted),
            Err(rejection) => {
                if let Some(wait) = routed.read.renewal.as_ref().and_then(|renewal| renewal.retry_after(&rejection)) {
                    Box::pin(tokio::time::sleep(wait)).await;
                } else if let Some(rule) = reached_threshold(&routed.read, &rejection) {
                    pending.discard();
                    return Err(Box::pin(apply_threshold_rule(app, routed.read, rule, context)).await);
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
    let renewal = routed.read.renewal.take();
    // The first admission decided the request's turn, so a successful renewal does not replace its record.
    context.decision = context.decision.take().filter(|_| renewal.is_some() && admitted.is_ok()).or(decision);
    if let Some(trace) = &context.trace {
        trace.record_span("queue", started_us);
    }
    let read = &mut routed.read;
    let mut admitted = match admitted {
        Ok(admitted) => admitted,
        Err(mut rejection) => {
            context.wait += Duration::from_micros(base::clock::boot_us().saturating_sub(started_us));
            context.was_queued |= matches!(rejection, Rejection::QueueTimeout { .. });
            record_tenant_rejection(app, read, &mut rejection);
            if market::is_free_tier_spent(&rejection) {
                read.attempts.mark_ineligible(&routed.chosen, rejection.into());
                return Err(AdmissionDenial::Reroute(routed.read));
            }
            return Err(AdmissionDenial::Final(Box::new(read.attempts.admission_failure(rejection.into()))));
        }
    };
    context.wait += admitted.wait;
    record_remaining(context, read, &admitted);
    if let Some(renewal) = renewal {
        admitted.wait += renewal.earlier_wait;
        return Ok(ReadyRequest { routed, permit: admitted });
    }
    context.was_queued |= admitted.path == AdmissionPath::Queued;
    context.scheduled_wall_us = Some(decided_wall_us);
    context.queue_position = context.queue_position.or(admitted.queue_position);
    // Batch lines are expected to wait, so they are excluded from these metrics.
    if !read.origin.is_batch() {
        app.metrics.record_admission(admitted.path, read.priority.0, Duration::from_micros(context.gateway_time_us()));
    }
    Ok(ReadyRequest { routed, permit: admitted })
}

/// Records what remains of the caller's quotas and session limits, for the response headers.
fn record_remaining(context: &mut RequestContext, read: &ParsedRequest, admitted: &AdmissionPermit) {
    if read.session.is_some() {
        context.session_remaining =
            Some(quota_shortfall::session_remaining(admitted.session_remaining, &read.estimate));
    }
    context.capped_by = read.estimate.capped_by;
    (context.quota_remaining, context.budget_remaining) =
        read.estimate.remaining_at_expected_usage(admitted.quota_remaining, admitted.budget_remaining);
}

/// Returns the routing rule whose budget threshold caused `rejection`. A threshold is never above its budget, so it
/// explains every rejection by a budget of its tenant.
fn reached_threshold(read: &ParsedRequest, rejection: &Rejection) -> Option<Arc<Rule>> {
    let (Rejection::Tenant { scope, dimension, .. } | Rejection::QuotaReserved { scope, dimension, .. }) = *rejection
    else {
        return None;
    };
    let is_budget = matches!(dimension, Dimension::Quota(kind) if kind.is_budget());
    let limits = read.estimate.tenants.iter().find(|limits| is_budget && limits.scope == scope)?;
    let percent = limits.threshold_percent?;
    let mut rules = read.estimate.rules.as_ref()?.thresholds.iter();
    rules.find(|rule| rule.applies_to(scope) && rule.settings.budget_percent == percent).cloned()
}

/// Checks the routing rules again, now that the ledger has found the threshold of `rule` to be reached.
async fn apply_threshold_rule(
    app: &App,
    mut read: Box<ParsedRequest>,
    rule: Arc<Rule>,
    context: &mut RequestContext,
) -> AdmissionDenial {
    let fail =
        |read: &mut ParsedRequest, error| AdmissionDenial::Final(Box::new(read.attempts.admission_failure(error)));
    let Some((model, found)) = read.estimate.rules.as_ref().map(|rules| rules.entry.clone()) else {
        return fail(&mut read, Error::Internal);
    };
    let since_us = context.log.queued_since_us.take();
    context.wait += Duration::from_micros(since_us.map_or(0, |us| base::clock::boot_us().saturating_sub(us)));
    context.routing.get_or_insert_default().reached.push(rule);
    let is_requested = Arc::ptr_eq(&found.pool, &read.original.requested.pool);
    let name = if is_requested { read.original.name.clone() } else { model.clone() };
    let was_cached = read.is_cached();
    recheck::bypass_cache(&mut read, context);
    if let Err(error) = read.switch_model(app, name, (model, found), context).await {
        return fail(&mut read, error);
    }
    read.renewal = None;
    let is_pinned = read.origin.is_realtime() || read.uses_batch_service();
    if (is_requested || was_cached) && !is_pinned {
        let pool = read.first_choice().clone();
        read.attempts.restart(&pool);
    } else {
        read.attempts.leave_model();
    }
    AdmissionDenial::Reroute(read)
}

/// Counts a rejection by a limit of the caller's key, user or team, and adds the size of a quota to the rejection.
fn record_tenant_rejection(app: &App, read: &ParsedRequest, rejection: &mut Rejection) {
    if let Rejection::Tenant { scope, dimension, limit: most, .. } = rejection {
        app.admission.record_quota_rejection(*scope, *dimension);
        if let Dimension::Quota(kind) = *dimension {
            let limits = read.estimate.tenants.iter().find(|limits| limits.scope == *scope);
            *most = limits.and_then(|limits| limits.quotas.get(kind)).map(|limit| limit.most);
        }
    }
}

/// Handles a quota rejection by lowering the request's output cap or by waiting for quota to be released. Returns `Ok`
/// if admission should be tried again, and otherwise the final rejection.
async fn fit_into_quota(app: &App, routed: &mut RoutedRequest, rejection: Rejection) -> Result<(), Rejection> {
    let read = &mut routed.read;
    let Some(until) = read.renewal.as_ref().map(|renewal| renewal.until).or(read.wait_until) else {
        return Err(rejection);
    };
    let before = read.estimate.cap;
    let session = read.session.as_ref().map(|session| (&session.name, &*session.tenants));
    let tenants = read.estimate.tenants.clone();
    let requester = QuotaRequester { tenants: &tenants, session, can_wait: read.origin.is_batch() };
    quota_shortfall::shrink_or_wait(app, requester, &mut read.estimate, rejection, until).await?;
    if read.is_encoded_early() && read.estimate.cap != before {
        // An error here comes up again when the request is sent.
        let _ = Box::pin(read.encode_early(&routed.chosen.target)).await;
    }
    Ok(())
}
