//! Pipeline step 5: records in the usage journal that the request is about to be sent, sends it upstream, and takes the
//! next step that `verdict.rs` chooses.

mod field_rejection;
mod send;
mod state_recorder;
mod state_rejection;

use super::call_setup::FailedCall;
use super::connect::{ConnectOutcome, RequestToRenew, connect};
use super::recheck::{self, RecheckOutcome};
use super::verdict::{CallFacts, UpstreamResult, Verdict, decide_next_step};
use super::{CallOutcome, ParsedRequest, ReadyRequest, RoutedRequest, RunningCall, market, replicas};
use crate::realtime_route::RealtimeRoute;
use crate::relay::{self, CacheStep, SocketCallInfo};
use crate::request_encoding::EncodedRequest;
use crate::settlement::{Call, CallEnding, InterruptSource};
use dialects::chat::Usage;
use dialects::conversation::StateRejection;
use dialects::endpoints;
use dialects::{FailureClass, UpstreamBody};
use engine::app::App;
use engine::error::Error;
use engine::observability::metrics::RequestOutcome;
use engine::request::context::RequestContext;
use engine::routing::circuits::Probe;
use engine::upstream::attempts::{ChosenTarget, FinalFailure, ResendReason};
use engine::upstream::send_gate::GateStatus;
use engine::upstream::{Checkout, ErrorClass, UpstreamResponse};
use send::{PreparedCall, SentCall, send};
use state_recorder::Recorder;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Sends an admitted request to its chosen target and returns the next step. If the outcome is `Reroute`, nothing has
/// been sent to the client yet.
pub(super) async fn call(app: &App, ready: ReadyRequest, context: &mut RequestContext) -> Result<CallOutcome, Error> {
    let ReadyRequest { routed: RoutedRequest { mut request, chosen }, mut permit } = ready;
    // Every early return releases the connection, so that a request never holds one while it is routed or queued again.
    let kept_checkout = request.checkout.take();
    // The policy is checked again before the request is encoded, because the check can change its body.
    if recheck::is_due(&request, context) {
        // An admission that is dropped here is refunded in full.
        match Box::pin(permit.hold_during(Box::pin(recheck::recheck(app, &mut request, &chosen, context)))).await? {
            RecheckOutcome::Send => {}
            RecheckOutcome::Renew => {
                let routed = RoutedRequest { request, chosen };
                let renewal =
                    RequestToRenew { routed, expired: *permit, checkout: kept_checkout, backoff: Duration::ZERO };
                return Ok(CallOutcome::Renew(Box::new(renewal)));
            }
            RecheckOutcome::Reroute => return Ok(CallOutcome::Reroute(request)),
        }
    }
    let needs_replica = request.attempts.replicas.need.is_some();
    if needs_replica && !Box::pin(replicas::locate_replica(app, &mut request, &mut permit)).await {
        request.attempts.mark_ineligible(&chosen, Error::UpstreamUnreachable);
        return Ok(CallOutcome::Reroute(request));
    }
    let Some((encoded, probe)) = permit.hold_during(pin!(prepare_call(app, &mut request, &chosen))).await else {
        return Ok(CallOutcome::Reroute(request));
    };
    let ConnectOutcome { checkout, has_waited } =
        connect(app, &mut request, &chosen, &mut permit, kept_checkout, context).await;
    // An admission is valid only briefly, and may have expired while the connection was opening.
    if has_waited && checkout.as_ref().is_some_and(Checkout::is_connected) && !permit.is_fully_valid() {
        // A target whose connections always close during the renewal would keep the request here forever.
        if Instant::now() >= request.attempts.deadline(request.estimate.resolved.pool.request_max) {
            return Ok(CallOutcome::Failed(Box::new(FinalFailure {
                response: Err(Error::UpstreamTimeout),
                outcome: None,
            })));
        }
        request.attempts.keep_probe(&chosen, probe);
        let routed = RoutedRequest { request, chosen };
        return Ok(CallOutcome::Renew(Box::new(RequestToRenew {
            routed,
            expired: *permit,
            checkout,
            backoff: Duration::ZERO,
        })));
    }
    let batch_response = match request.origin.batch_line() {
        Some(line) => {
            Box::pin(permit.hold_during(line.before_call(&encoded.path, &encoded.body.body))).await?.map(Box::new)
        }
        None => None,
    };
    // Content is captured last, so that an attempt that turns back before this point records nothing.
    context.log.is_captured =
        app.capture.record_attempt(&mut context.recording, || engine::storage::capture::Attempt {
            request: context.arrival.id,
            caller: &request.caller,
            model: &request.estimate.model,
            outline: &request.outline,
            body: &request.body,
            screening: request.screening.as_ref(),
        });
    let written = encoded.body.written;
    let prepared = PreparedCall { permit, probe, checkout, encoded, batch_response };
    let sent = send(app, &mut request, &chosen, prepared, context).await?;
    // A call whose admission expired leaves no record, so the next call takes its number. A supplier's call is the
    // exception, because its number also identifies the purchase.
    if sent.call.gate_status() != GateStatus::Expired || chosen.target.supplier.is_some() {
        request.attempts.calls = request.attempts.calls.saturating_add(1);
    }
    log_failure(&request, context, &sent.outcome);
    let routed = RoutedRequest { request, chosen };
    Ok(match state_rejection::find_rejection(&sent.outcome) {
        Some(rejection) => Box::pin(recover_from_rejection(app, routed, sent, rejection, context)).await,
        None if let Some(repair) = field_rejection::find_repair(&routed, &sent, written) => {
            Box::pin(field_rejection::resend(app, routed, sent, *repair)).await
        }
        None => apply_verdict(app, routed, sent, context).await,
    })
}

/// Routes a request again after its target has rejected its provider-side state. Such a rejection is not a failure of
/// the target, and does not count toward the request's retries.
async fn recover_from_rejection(
    app: &App,
    mut routed: RoutedRequest,
    sent: SentCall,
    rejection: StateRejection,
    context: &mut RequestContext,
) -> CallOutcome {
    let recovery =
        state_rejection::choose_recovery(app, &mut routed.request, rejection, sent.relay_options.upstream).await;
    match (recovery, sent) {
        (Some(recovery), SentCall { call, relay_options: terms, outcome: Ok(response) }) => {
            state_rejection::record_rejection(app, &mut routed, recovery, call, response, terms).await;
            CallOutcome::Reroute(routed.request)
        }
        (_, sent) => apply_verdict(app, routed, sent, context).await,
    }
}

/// Decides what to do with the outcome of an upstream call: deliver the response to the client, resend the request, or
/// route it to another target.
async fn apply_verdict(app: &App, routed: RoutedRequest, sent: SentCall, context: &mut RequestContext) -> CallOutcome {
    let RoutedRequest { mut request, chosen } = routed;
    let SentCall { mut call, relay_options: mut terms, outcome } = sent;
    let facts = call_facts(&request, &chosen, &call, &outcome);
    let verdict = decide_next_step(&facts);
    let failed = match outcome {
        Ok(mut upstream_response) if verdict == Verdict::Deliver => {
            request.attempts.record_response(&request.estimate.resolved.pool, &chosen);
            let is_success = upstream_response.status().is_success();
            if let Some(repair) = request.attempts.field_repair(&chosen.target).filter(|_| is_success) {
                chosen.target.health.record_repair(repair);
            }
            if is_success && let Some(recorder) = Recorder::new(app, &mut request, &chosen.target, terms.upstream) {
                Box::pin(recorder.record(app, &mut upstream_response, &terms)).await;
            }
            terms.cache = take_cache_step(&mut request, &chosen);
            terms.socket_call = request.is_on_socket().then(|| socket_call_info(&request, &chosen));
            return CallOutcome::Responding(Box::new(RunningCall {
                call,
                response: upstream_response,
                relay_options: terms,
            }));
        }
        Ok(upstream_response) => {
            call.mark_not_final();
            let error_ending =
                CallEnding::Completed { http_status: upstream_response.status().as_u16(), usage: Usage::default() };
            // The supplier's pass is spent, which is not a failure of the target.
            if let Verdict::Resend(reason) = verdict {
                request.attempts.resends.record(reason);
                call.end(error_ending);
                Box::pin(market::renew_supplier_passes(app, &chosen.target)).await;
                return CallOutcome::Reroute(request);
            }
            let is_key_rejected = is_key_rejection(&chosen, &upstream_response);
            if is_key_rejected {
                call.set_error(&Error::UpstreamKey);
            }
            // Read the body, because the client receives it if no later attempt succeeds.
            let response = Box::pin(relay::relay_error(&app.client, call, upstream_response, terms)).await;
            let response = if is_key_rejected { Err(Error::UpstreamKey) } else { response };
            FinalFailure { response, outcome: Some(RequestOutcome::Rejected) }
        }
        Err(FailedCall { ending, failure: failed, provider_error, .. }) => {
            call.mark_not_final();
            if let Err(error) = &failed.response {
                call.set_error(error);
            }
            if let Verdict::Resend(reason) = verdict {
                return prepare_resend(RoutedRequest { request, chosen }, call, reason, context);
            }
            call.gate().give_up_resending();
            match provider_error {
                Some(error) => Box::pin(call.end_with_failure(ending, &error, &request.body)).await,
                None => call.end(ending),
            }
            context.attempt.was_charged |= context.attempt.was_sent && failed.response.is_err();
            if verdict == Verdict::Deliver {
                return CallOutcome::Failed(Box::new(failed));
            }
            failed
        }
    };
    let requested = &request.original.requested;
    let is_clients_name = !requested.via_alias && requested.model == request.estimate.resolved.model;
    if facts.class == FailureClass::ModelMissing && is_clients_name && !chosen.target.has_fixed_model() {
        // A fallback would hide the client's mistake.
        request.attempts.drop_fallbacks();
    }
    request.attempts.record_failure(&chosen, facts.class, failed);
    CallOutcome::Reroute(request)
}

/// Ends a call that got no response, so that the request can be sent again. The call is charged if its target might
/// have processed it.
fn prepare_resend(
    mut routed: RoutedRequest,
    mut call: Call,
    reason: ResendReason,
    context: &mut RequestContext,
) -> CallOutcome {
    let attempts = &mut routed.request.attempts;
    let backoff = attempts.resends.backoff(reason);
    attempts.resends.record(reason);
    if reason != ResendReason::OtherConnection {
        attempts.keep_probe(&routed.chosen, call.take_probe());
    }
    let is_renewable = matches!(call.gate_status(), GateStatus::Expired | GateStatus::Unprocessed(_));
    let expired = call.gate().lock().permit.take_if(|_| is_renewable);
    if expired.is_some() {
        // The first admission explains the request's wait, so its record passes to the next call.
        context.admission.decision = call.take_decision();
        context.admission.decision.iter_mut().for_each(|decision| decision.attempt = attempts.calls);
    }
    let may_be_billed = call.gate_status() == GateStatus::Passed && !call.gate().lock().is_unread;
    context.attempt.was_charged |= may_be_billed;
    call.end(if may_be_billed { CallEnding::Unknown { by: InterruptSource::Upstream } } else { CallEnding::Unread });
    match expired {
        Some(expired) => CallOutcome::Renew(Box::new(RequestToRenew { routed, expired, checkout: None, backoff })),
        None => CallOutcome::Reroute(routed.request),
    }
}

/// Takes the request's cache hit or cache writer, for use when the response is relayed. Returns `None` instead of a
/// writer if a fallback model or a marketplace supplier responded, because the cache key describes only the requested
/// model.
fn take_cache_step(request: &mut ParsedRequest, chosen: &ChosenTarget) -> Option<Box<CacheStep>> {
    let mut step = request.cache.take()?;
    let estimate = &request.estimate;
    if let CacheStep::Miss(cache_writer) = &mut *step {
        if !Arc::ptr_eq(&cache_writer.pool, &estimate.resolved.pool) || chosen.target.supplier.is_some() {
            return None;
        }
        cache_writer.is_shortened = estimate.cap.is_some() && estimate.cap != request.outline.params.output_max;
    }
    Some(step)
}

fn socket_call_info(request: &ParsedRequest, chosen: &ChosenTarget) -> Box<SocketCallInfo> {
    let estimate = &request.estimate;
    let target = chosen.target.clone();
    let attachments = endpoints::Attachments { tokens: estimate.prompt_tokens, ..endpoints::Attachments::default() };
    let requested_name = request.outline.params.model.as_str().into();
    let route = RealtimeRoute {
        requested_name,
        resolved: estimate.resolved.clone(),
        model: estimate.model.clone(),
        target,
        attachments,
    };
    Box::new(SocketCallInfo {
        route,
        body: request.body.clone(),
        cap: estimate.cap,
        output_max: estimate.worst_case_output().max(estimate.cap.unwrap_or(0)),
    })
}

/// Encodes the request for the chosen target and checks the target's circuit breaker. Returns the encoded request, plus
/// a `Probe` if this call is the circuit breaker's test of whether the target has recovered. Returns `None` if the
/// target cannot serve the request.
async fn prepare_call(
    app: &App,
    request: &mut ParsedRequest,
    chosen: &ChosenTarget,
) -> Option<(EncodedRequest, Option<Probe>)> {
    if let Some(CacheStep::Hit { cache_write_percent, .. }) = request.cache.as_deref() {
        let wire = request.outline.wire;
        let body = UpstreamBody::default();
        let cache_write_percent = *cache_write_percent;
        return Some((EncodedRequest { wire, path: String::new(), body, cache_write_percent, turn: None }, None));
    }
    let request_max = request.estimate.resolved.pool.request_max;
    if chosen.target.cloud.is_some()
        && let Err(error) = Box::pin(app.client.await_token(&chosen.target)).await
    {
        request.attempts.mark_ineligible(chosen, error);
        return None;
    }
    let prepared = match request.prepared.encode_for(request.encoding_input(), &chosen.target).await {
        Ok(encoded) if request.uses_batch_service() => Ok((encoded, None)),
        Ok(encoded) => {
            let passed = request.attempts.check_circuit(chosen, &app.routing_policy.circuits, request_max).await;
            passed.map(|probe| (encoded, probe))
        }
        Err(error) => Err(error),
    };
    prepared.map_err(|error| request.attempts.mark_ineligible(chosen, error)).ok()
}

/// Returns whether `response` rejects the gateway's own key. Such an error can quote the key, and a client would take
/// it to be about its own.
fn is_key_rejection(chosen: &ChosenTarget, response: &UpstreamResponse) -> bool {
    let ErrorClass { class, is_unclassified } = error_class(response);
    let is_confirmed =
        || chosen.target.health.problem().is_some_and(|known| known.class == class && known.is_confirmed);
    class == FailureClass::Key && chosen.target.supplier.is_none() && (!is_unclassified || is_confirmed())
}

/// Returns the classification of a response. One that did not come from an HTTP exchange has only its status.
fn error_class(response: &UpstreamResponse) -> ErrorClass {
    response.extensions().get().copied().unwrap_or_else(|| match response.status().as_u16() {
        ..300 => ErrorClass { class: FailureClass::Success, is_unclassified: false },
        status => {
            let failure = dialects::parse_error(dialects::Family::Openai, status, b"");
            ErrorClass { class: failure.class, is_unclassified: failure.is_unclassified }
        }
    })
}

/// Logs a failed call with the client's request ID and the provider's request ID.
fn log_failure(request: &ParsedRequest, context: &RequestContext, outcome: &Result<UpstreamResponse, FailedCall>) {
    let (status, class) = match outcome {
        Ok(response) if response.status().is_success() => return,
        Ok(response) => (response.status().as_u16(), error_class(response).class),
        Err(failed @ FailedCall { result: UpstreamResult::Failed, provider_error, .. }) => {
            (provider_error.as_ref().map_or(502, |failure| failure.status), failed.class())
        }
        // A call without a response is logged when the request completes.
        Err(_) => return,
    };
    let request_id = context.arrival.id;
    let call = request.attempts.calls;
    let provider = context.attempt.provider.as_deref();
    let key = &*request.caller.key_prefix;
    let id_at_provider = context.attempt.provider_request_id.as_ref().and_then(|id| id.to_str().ok());
    if class.fails_over() {
        tracing::warn!(%request_id, call, key, provider, id_at_provider, status, ?class, "an upstream request failed");
    } else {
        tracing::info!(%request_id, call, key, provider, id_at_provider, status, ?class, "a provider rejected a request");
    }
}

fn call_facts(
    request: &ParsedRequest,
    chosen: &ChosenTarget,
    call: &Call,
    outcome: &Result<UpstreamResponse, FailedCall>,
) -> CallFacts {
    let is_supplier = chosen.target.supplier.is_some();
    let (result, class) = match outcome {
        Ok(response) => (UpstreamResult::Response { status: response.status() }, error_class(response).class),
        Err(failed) => (failed.result, failed.class()),
    };
    CallFacts { result, class, gate_status: call.gate_status(), is_supplier, resends: request.attempts.resends }
}
