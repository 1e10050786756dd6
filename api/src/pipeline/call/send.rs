//! Opens the call of an admitted request, sends the request to its target, and waits until the response starts.

use crate::boxed_future::box_in_place;
use crate::pipeline::call_setup::{
    FailedCall, await_first_token, buffer_response, build_intent, call_terms, first_token_deadline, relay_options,
};
use crate::pipeline::{ParsedRequest, decision_record, market};
use crate::relay::{self, RelayOptions};
use crate::request_encoding::EncodedRequest;
use crate::settlement::{AttemptLog, Call, CallTerms};
use bytes::Bytes;
use dialects::{SegmentedBytes, UpstreamBody, Wire};
use engine::admission::AdmissionPermit;
use engine::app::{App, request_end};
use engine::error::{Error, ResponseError};
use engine::marketplace::Purchase;
use engine::observability::traces::TRACEPARENT;
use engine::request::context::RequestContext;
use engine::routing::Target;
use engine::routing::circuits::Probe;
use engine::routing::destinations::allow_target;
use engine::upstream::attempts::ChosenTarget;
use engine::upstream::send_gate::GateStatus;
use engine::upstream::{self, Checkout, Payload, UpstreamResponse};
use gateway_config::prices::Price;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response};
use std::pin::pin;
use std::sync::Arc;
use store::usage::request_log::Decision;
use tokio::time::Instant;

/// An upstream call and its outcome.
pub(super) struct SentCall {
    pub(super) call: Call,
    pub(super) relay_options: Box<RelayOptions>,
    pub(super) outcome: Result<UpstreamResponse, FailedCall>,
}

/// The permit, connection and encoded body that an admitted request needs for one call.
pub(super) struct PreparedCall {
    pub(super) permit: Box<AdmissionPermit>,
    /// The circuit breaker's probe, if this call tests whether the target has recovered.
    pub(super) probe: Option<Probe>,
    pub(super) checkout: Option<Checkout>,
    pub(super) encoded: EncodedRequest,
    /// The response, if a provider's batch API has already produced it. The call is then recorded but not sent.
    pub(super) batch_response: Option<Box<Response<Bytes>>>,
}

/// The HTTP request for a target, and the connection to send it on.
struct Message {
    path: String,
    headers: HeaderMap,
    body: SegmentedBytes,
    checkout: Option<Checkout>,
}

/// Sends an admitted request and waits for the response headers. For a stream that could still be retried on another
/// target, it also waits for the first token.
///
/// # Errors
/// Returns [`Error::JournalUnavailable`] if the usage journal cannot be written, in which case the request is not sent.
pub(super) async fn send(
    app: &App,
    request: &mut ParsedRequest,
    chosen: &ChosenTarget,
    prepared: PreparedCall,
    context: &mut RequestContext,
) -> Result<SentCall, Error> {
    let PreparedCall { mut permit, probe, checkout, encoded, batch_response } = prepared;
    let EncodedRequest { wire, path, body, cache_write_percent, turn } = encoded;
    let UpstreamBody { body, rewrites, omitted, changed, .. } = body;
    let target = &chosen.target;
    let deadline = request.attempts.deadline(request.estimate.resolved.pool.request_max);
    record_target(request, target, context);
    app.metrics.record_dropped_fields(&omitted);
    context.attempt.dropped_fields = omitted;
    context.attempt.changed_fields = changed;

    let mut headers = upstream::for_target(&request.headers, target, wire != request.outline.wire);
    // The pass comes before the terms, which copy its deal from the context.
    permit.hold_during(pin!(attach_pass(app, request, target, (wire, &body), &mut headers, context))).await;
    let mut options = Box::new(relay_options(app, request, (target, wire), rewrites, context, deadline));
    let mut terms = Box::new(call_terms(app, request, chosen, (wire, cache_write_percent), context));
    terms.turn = turn.map(|turn| turn.with_target(context.attempt.provider.as_ref()));
    terms.decision = take_decision(context, target, &terms.price, batch_response.is_some());
    if let Some(trace) = &terms.trace {
        headers.insert(TRACEPARENT, trace.traceparent_header());
    }
    // The call is opened before the request is sent, so that it is still charged after a crash.
    let mut call = open_call(app, request, target, *permit, probe, terms, context)?;

    let started_us = base::clock::boot_us();
    let first_token_by = first_token_deadline(app, request, chosen, &call, options.deadline);
    let is_local = request.is_cached() || request.origin.is_realtime() || batch_response.is_some();
    let mut outcome = match is_local {
        true => respond_locally(&call, batch_response),
        false => transmit(app, request, target, Message { path, headers, body, checkout }, &call, first_token_by).await,
    };
    note_unreachable_replica(app, request, &call, &outcome);
    let mut early_failure = None;
    if let Some(response) = outcome.as_mut().ok().filter(|_| !is_local) {
        record_provider_id(response, &mut call, context);
        app.metrics.record_first_byte(&target.name, base::clock::boot_us().saturating_sub(started_us));
        early_failure = detect_early_failure(app, request, response, &mut options, &mut call, first_token_by).await;
    }
    upstream::record_provider_limits(&app.admission, &request.estimate.resolved.pool, target, &outcome).await;
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    context.attempt.was_sent = call.gate_status() == GateStatus::Passed;
    let outcome = match outcome {
        Ok(response) => early_failure.map_or(Ok(response), Err),
        Err(error) => Err(FailedCall::without_response(error, call.gate_status())),
    };
    Ok(SentCall { call, relay_options: options, outcome })
}

/// Records the target or replica of this attempt in place of the previous attempt's.
fn record_target(request: &ParsedRequest, target: &Target, context: &mut RequestContext) {
    context.attempt.provider = Some(match request.attempts.replicas.current.as_deref() {
        Some(replica) => replica.name(&target.name).into(),
        None => target.name.clone(),
    });
    context.attempt.provider_request_id = None;
}

/// Writes the call's intent to the usage journal, and returns the call, which takes ownership of the permit.
fn open_call(
    app: &App,
    request: &ParsedRequest,
    target: &Arc<Target>,
    permit: AdmissionPermit,
    probe: Option<Probe>,
    mut terms: Box<CallTerms>,
    context: &mut RequestContext,
) -> Result<Call, Error> {
    let intent = build_intent(request, &permit, (target, terms.has_fallback_price), context);
    let open = app.journal.record_intent(intent).map_err(|cause| {
        tracing::error!(request_id = %context.arrival.id, %cause, "failed to write to the usage journal");
        Error::JournalUnavailable
    })?;
    // The log starts after the intent, because a request without an intent has no attempt to report.
    let is_fallback = !Arc::ptr_eq(&request.estimate.resolved.pool, request.first_choice());
    terms.log = Some(AttemptLog::new(request_end::start_attempt(app, context), is_fallback));
    let call = Call::new(permit, open, app, target, probe, terms);
    context.link.set_open_call(call.read_plan(None));
    if request.outline.params.stream && !request.is_array {
        context.link.allow_pings();
    }
    Ok(call)
}

/// Returns the response of a call that sends nothing. It comes from a batch service or the cache, or the owner of a
/// realtime socket will request it.
fn respond_locally(call: &Call, batch_response: Option<Box<Response<Bytes>>>) -> Result<UpstreamResponse, Error> {
    let Some(response) = batch_response else {
        return call.gate().try_pass().then(UpstreamResponse::default).ok_or(Error::UpstreamUnreachable);
    };
    call.gate().mark_sent_unchecked();
    let dropped = response.extensions().get::<ResponseError>().copied();
    dropped.map_or(Ok(response.map(Into::into)), |cause| Err(cause.into()))
}

/// Sends `message` to the target as JSON, as a multipart form with files, or as a WebSocket upgrade.
async fn transmit(
    app: &App,
    request: &ParsedRequest,
    target: &Arc<Target>,
    message: Message,
    call: &Call,
    until: Instant,
) -> Result<UpstreamResponse, Error> {
    let Message { path, mut headers, body, checkout } = message;
    let ParsedRequest { caller, estimate, .. } = request;
    let target = allow_target(&app.pools, caller, &estimate.resolved, target).map_err(|denial| {
        // Routing skips such a target, so the caller's permissions or an alias have just changed.
        call.gate().exclude_failure();
        denial.to_error(caller, &estimate.model)
    })?;
    if request.is_on_socket() {
        let memory = app.body_limits.memory.response_buffer_reservation(request.caller.key_id());
        return Box::pin(app.client.open_socket((target, &path), headers, call.gate(), until, memory)).await;
    }
    let payload = match request.upload.as_ref().filter(|_| request.outline.kind.is_some()) {
        Some(upload) => {
            headers.insert(CONTENT_TYPE, upload.content_type());
            Payload { segments: upload.encode_fields(&body.to_bytes()).into(), upload: Some(upload.clone()) }
        }
        None => body.into(),
    };
    let replica = request.attempts.replicas.current.as_deref();
    app.client.send((target, replica, checkout), &path, headers, payload, call.gate(), until).await
}

/// Reports the call's replica as unreachable if no connection to it could be opened.
fn note_unreachable_replica(
    app: &App,
    request: &ParsedRequest,
    call: &Call,
    outcome: &Result<UpstreamResponse, Error>,
) {
    if let (Some(replica), Err(Error::UpstreamUnreachable)) = (&request.attempts.replicas.current, outcome)
        && call.gate_status() == GateStatus::Pending
    {
        app.replicas.mark_unreachable(&request.estimate.resolved.pool.label, replica.id);
    }
}

/// If the target is a marketplace supplier, adds the signed authorization for the purchase (the pass) to `headers`, and
/// stores the purchase terms in `context.deal`.
async fn attach_pass(
    app: &App,
    request: &ParsedRequest,
    target: &Arc<Target>,
    body: (Wire, &SegmentedBytes),
    headers: &mut HeaderMap,
    context: &mut RequestContext,
) {
    if !request.origin.is_buyer() {
        // Discard the deal with any supplier that failed earlier. A buyer's deal covers all of its calls.
        context.deal = None;
    }
    if target.supplier.is_some()
        && let Some(Purchase { headers: pass_headers, deal }) =
            Box::pin(market::purchase(app, target, context, request.attempts.calls.saturating_add(1), body)).await
    {
        headers.extend(pass_headers);
        context.deal = Some(deal);
    }
}

/// Takes the record of the request's admission decision out of `context`, and adds the call's target and price to the
/// record. Returns `None` if `context` has no record.
fn take_decision(
    context: &mut RequestContext,
    target: &Target,
    price: &Price,
    uses_batch_service: bool,
) -> Option<Box<Decision>> {
    let mut decision = context.admission.decision.take()?;
    decision.head.params.target = Some(target.name.clone());
    decision.head.params.price = if uses_batch_service {
        decision_record::batch_service_price(price)
    } else {
        decision_record::token_prices(price)
    };
    Some(decision)
}

/// Marks the call as having received a response, and saves the provider's request ID from the response headers in
/// `context` and the usage journal.
fn record_provider_id(response: &UpstreamResponse, call: &mut Call, context: &mut RequestContext) {
    context.attempt.provider_request_id = upstream::provider_request_id(response.headers()).cloned();
    call.mark_responded(context.attempt.provider_request_id.as_ref().and_then(|id| id.to_str().ok()));
}

/// Reads enough of a response with a success status to detect whether the call actually failed, and returns the failure
/// if so. This happens before relaying, because a request cannot be retried once the client has received a byte.
async fn detect_early_failure(
    app: &App,
    request: &ParsedRequest,
    response: &mut UpstreamResponse,
    terms: &mut RelayOptions,
    call: &mut Call,
    first_token_deadline: Instant,
) -> Option<FailedCall> {
    let wants_stream = request.outline.params.stream;
    if relay::has_other_framing(response, terms, wants_stream) && !request.is_on_socket() {
        box_in_place(|| relay::correct_framing(response, terms, first_token_deadline)).await;
    }
    let is_stream = relay::is_stream(response);
    let is_buffered = !is_stream && !relay::is_audio(terms, response.headers()) && !request.is_on_socket();
    let can_retry = request.attempts.can_retry(&request.estimate.resolved.pool, &app.routing_policy);
    if is_buffered && response.status().is_success() {
        let failure = box_in_place(|| buffer_response(app, response, terms, call, can_retry)).await;
        if terms.is_reframed && wants_stream {
            relay::stream_buffered(response, terms);
        }
        failure
    } else if is_stream && can_retry {
        // Delaying a stream is worthwhile only if another target could serve it.
        box_in_place(|| await_first_token(app, response, terms, first_token_deadline)).await
    } else {
        None
    }
}
