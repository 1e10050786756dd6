//! Pipeline step 5: records in the usage journal that the request is about to be sent, sends it upstream, and takes the
//! next step that `verdict.rs` chooses.

mod origin_recorder;
mod state_rejection;

use super::call_setup::{
    FailedCall, await_first_token, buffer_response, build_intent, call_terms, first_token_deadline, relay_options,
};
use super::connect::{ConnectOutcome, RequestToRenew, connect};
use super::recheck::{self, RecheckOutcome};
use super::verdict::{CallFacts, UpstreamResult, Verdict, decide_next_step};
use super::{CallOutcome, ParsedRequest, ReadyRequest, RoutedRequest, RunningCall, decision_record, market, replicas};
use crate::boxed_future::box_in_place;
use crate::realtime_route::RealtimeRoute;
use crate::relay::{self, CacheStep, RelayOptions, SocketCallInfo};
use crate::request_encoding::EncodedRequest;
use crate::settlement::{AttemptLog, Call, CallEnding};
use bytes::Bytes;
use dialects::chat::Usage;
use dialects::conversation::StateRejection;
use dialects::endpoints;
use dialects::{SegmentedBytes, UpstreamBody};
use engine::admission::AdmissionPermit;
use engine::app::{App, request_end};
use engine::error::{Error, ResponseError};
use engine::marketplace::Purchase;
use engine::observability::metrics::RequestOutcome;
use engine::observability::traces::TRACEPARENT;
use engine::request::context::RequestContext;
use engine::routing::Target;
use engine::routing::circuits::Probe;
use engine::upstream::attempts::{ChosenTarget, FinalFailure, ResendReason};
use engine::upstream::send_gate::GateStatus;
use engine::upstream::{self, Checkout, Destination, Payload, UpstreamResponse};
use gateway_config::prices::Price;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response};
use origin_recorder::record_origin;
use std::sync::Arc;
use std::time::Duration;
use store::usage::decisions::Decision;
use tokio::time::Instant;

/// An upstream call and its outcome.
struct SentCall {
    call: Call,
    relay_options: Box<RelayOptions>,
    outcome: Result<UpstreamResponse, FailedCall>,
}

/// Sends an admitted request to its chosen target and returns the next step. If the outcome is `Reroute`, nothing has
/// been sent to the client yet.
pub(super) async fn call(app: &App, ready: ReadyRequest, context: &mut RequestContext) -> Result<CallOutcome, Error> {
    let ReadyRequest { routed: RoutedRequest { mut read, chosen }, permit: mut admitted } = ready;
    // Every early return releases the connection, so that a request never holds one while it is routed or queued again.
    let kept_checkout = read.checkout.take();
    if recheck::is_due(&read, context) {
        // An admission that is dropped here is refunded in full.
        match Box::pin(admitted.hold_during(Box::pin(recheck::recheck(app, &mut read, &chosen, context)))).await? {
            RecheckOutcome::Send => {}
            RecheckOutcome::Renew => {
                let routed = RoutedRequest { read, chosen };
                let late =
                    RequestToRenew { routed, expired: *admitted, checkout: kept_checkout, backoff: Duration::ZERO };
                return Ok(CallOutcome::Renew(Box::new(late)));
            }
            RecheckOutcome::Reroute => return Ok(CallOutcome::Reroute(read)),
        }
    }
    if read.attempts.replicas.need.is_some() && !Box::pin(replicas::locate_replica(app, &mut read, &admitted)).await {
        read.attempts.mark_ineligible(&chosen, Error::UpstreamUnreachable);
        return Ok(CallOutcome::Reroute(read));
    }
    let Some((outgoing, probe)) = prepare_call(app, &mut read, &chosen, &mut admitted).await else {
        return Ok(CallOutcome::Reroute(read));
    };
    let ConnectOutcome { checkout, has_waited } =
        connect(app, &mut read, &chosen, (&mut admitted, kept_checkout), context).await;
    // An admission is valid only briefly, and may have expired while the connection was opening.
    if has_waited && checkout.as_ref().is_some_and(Checkout::is_connected) && !admitted.is_fully_valid() {
        // A target whose connections always close during the renewal would keep the request here forever.
        if Instant::now() >= read.attempts.deadline(read.estimate.resolved.pool.request_max) {
            return Ok(CallOutcome::Failed(Box::new(FinalFailure {
                response: Err(Error::UpstreamTimeout),
                outcome: None,
            })));
        }
        read.attempts.keep_probe(&chosen, probe);
        let routed = RoutedRequest { read, chosen };
        return Ok(CallOutcome::Renew(Box::new(RequestToRenew {
            routed,
            expired: *admitted,
            checkout,
            backoff: Duration::ZERO,
        })));
    }
    let batch_response = match read.origin.batch_line() {
        Some(line) => {
            Box::pin(admitted.hold_during(line.before_call(&outgoing.path, &outgoing.body.body))).await?.map(Box::new)
        }
        None => None,
    };
    context.log.is_captured =
        app.capture.record_attempt(&mut context.recording, || engine::storage::capture::Attempt {
            request: context.arrival.id,
            caller: &read.caller,
            model: &read.estimate.model,
            outline: &read.outline,
            body: &read.body,
            screening: read.screening.as_ref(),
        });
    let sent = send(app, &mut read, &chosen, (admitted, probe, checkout), (outgoing, batch_response), context).await?;
    // A call whose admission expired leaves no record, so the next call takes its number. A supplier's call is the
    // exception, because its number also identifies the purchase.
    if sent.call.gate_status() != GateStatus::Expired || chosen.target.supplier.is_some() {
        read.attempts.calls = read.attempts.calls.saturating_add(1);
    }
    log_failure(&read, context, &sent.outcome);
    let routed = RoutedRequest { read, chosen };
    Ok(match state_rejection::find_rejection(&sent.outcome) {
        Some(rejection) => Box::pin(recover_from_rejection(app, routed, sent, rejection, context)).await,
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
        state_rejection::choose_recovery(app, &mut routed.read, rejection, sent.relay_options.upstream).await;
    match (recovery, sent) {
        (Some(recovery), SentCall { call, relay_options: terms, outcome: Ok(response) }) => {
            state_rejection::record_rejection(app, &mut routed, recovery, (call, response, terms)).await;
            CallOutcome::Reroute(routed.read)
        }
        (_, sent) => apply_verdict(app, routed, sent, context).await,
    }
}

/// Decides what to do with the outcome of an upstream call: deliver the response to the client, resend the request, or
/// route it to another target.
async fn apply_verdict(app: &App, routed: RoutedRequest, sent: SentCall, context: &mut RequestContext) -> CallOutcome {
    let RoutedRequest { mut read, chosen } = routed;
    let SentCall { mut call, relay_options: mut terms, outcome } = sent;
    let facts = call_facts(&read, &chosen, &call, &outcome);
    let verdict = decide_next_step(&facts);
    let failed = match outcome {
        Ok(mut upstream_response) if verdict == Verdict::Deliver => {
            read.attempts.record_response(&read.estimate.resolved.pool, &chosen);
            if upstream_response.status().is_success()
                && let Some(origin) = read.attempts.response_origin(&chosen.target)
            {
                Box::pin(record_origin(app, read.caller.key_id, origin, &mut upstream_response, &terms)).await;
            }
            terms.cache = take_cache_step(&mut read, &chosen);
            terms.socket_call = is_on_socket(&read).then(|| socket_call_info(&read, &chosen));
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
                read.attempts.resends.record(reason);
                call.end(error_ending);
                Box::pin(market::renew_supplier_passes(app, &chosen.target)).await;
                return CallOutcome::Reroute(read);
            }
            let response = if facts.is_key_rejected {
                log_rejected_key(&read, &chosen);
                call.set_error(&Error::UpstreamKey);
                call.end(error_ending);
                Err(Error::UpstreamKey)
            } else {
                // Read the body, because the client receives it if no later attempt succeeds.
                Box::pin(relay::relay_error(&app.client, call, upstream_response, terms)).await
            };
            FinalFailure { response, outcome: Some(RequestOutcome::Rejected) }
        }
        Err(FailedCall { ending, failure: failed, provider_error, .. }) => {
            call.mark_not_final();
            if let Err(error) = &failed.response {
                call.set_error(error);
            }
            if let Verdict::Resend(reason) = verdict {
                return prepare_resend(RoutedRequest { read, chosen }, call, reason, context);
            }
            call.gate().give_up_resending();
            match provider_error {
                Some(error) => Box::pin(call.end_with_failure(ending, &error, &read.body)).await,
                None => call.end(ending),
            }
            context.was_charged |= context.was_sent && failed.response.is_err();
            if verdict == Verdict::Deliver {
                return CallOutcome::Failed(Box::new(failed));
            }
            failed
        }
    };
    read.attempts.record_failure(&chosen, failed);
    CallOutcome::Reroute(read)
}

/// Ends a call that its target did not process, so that the request can be sent again.
fn prepare_resend(
    mut routed: RoutedRequest,
    mut call: Call,
    reason: ResendReason,
    context: &mut RequestContext,
) -> CallOutcome {
    let attempts = &mut routed.read.attempts;
    let backoff = attempts.resends.backoff(reason);
    attempts.resends.record(reason);
    if reason != ResendReason::OtherConnection {
        attempts.keep_probe(&routed.chosen, call.take_probe());
    }
    let is_renewable = matches!(call.gate_status(), GateStatus::Expired | GateStatus::Unprocessed(_));
    let expired = call.gate().lock().permit.take_if(|_| is_renewable);
    if expired.is_some() {
        // The first admission explains the request's wait, so its record passes to the next call.
        context.decision = call.take_decision();
        context.decision.iter_mut().for_each(|decision| decision.attempt = attempts.calls);
    }
    call.end(CallEnding::Unread);
    match expired {
        Some(expired) => CallOutcome::Renew(Box::new(RequestToRenew { routed, expired, checkout: None, backoff })),
        None => CallOutcome::Reroute(routed.read),
    }
}

/// Takes the request's cache hit or cache writer, for use when the response is relayed. Returns `None` instead of a
/// writer if a fallback model or a marketplace supplier responded, because the cache key describes only the requested
/// model.
fn take_cache_step(read: &mut ParsedRequest, chosen: &ChosenTarget) -> Option<Box<CacheStep>> {
    let mut step = read.cache.take()?;
    let estimate = &read.estimate;
    if let CacheStep::Miss(cache_writer) = &mut *step {
        if !Arc::ptr_eq(&cache_writer.pool, &estimate.resolved.pool) || chosen.target.supplier.is_some() {
            return None;
        }
        cache_writer.is_shortened = estimate.cap.is_some() && estimate.cap != read.outline.params.output_max;
    }
    Some(step)
}

fn is_on_socket(read: &ParsedRequest) -> bool {
    read.outline.kind.is_some_and(|kind| kind.encoding == endpoints::RequestEncoding::Socket)
}

fn socket_call_info(read: &ParsedRequest, chosen: &ChosenTarget) -> Box<SocketCallInfo> {
    let estimate = &read.estimate;
    let target = chosen.target.clone();
    let attached = endpoints::Attachments { tokens: estimate.prompt_tokens, ..endpoints::Attachments::default() };
    let requested_name = read.outline.params.model.as_str().into();
    let line = RealtimeRoute {
        requested_name,
        resolved: estimate.resolved.clone(),
        model: estimate.model.clone(),
        target,
        attachments: attached,
    };
    Box::new(SocketCallInfo {
        route: line,
        body: read.body.clone(),
        cap: estimate.cap,
        output_max: estimate.worst_case_output().max(estimate.cap.unwrap_or(0)),
    })
}

/// Encodes the request for the chosen target and checks the target's circuit breaker. Returns the encoded request, plus
/// a `Probe` if this call is the circuit breaker's test of whether the target has recovered. Returns `None` if the
/// target cannot serve the request.
async fn prepare_call(
    app: &App,
    read: &mut ParsedRequest,
    chosen: &ChosenTarget,
    permit: &mut AdmissionPermit,
) -> Option<(EncodedRequest, Option<Probe>)> {
    if let Some(CacheStep::Hit { cache_write_percent, .. }) = read.cache.as_deref() {
        let wire = read.outline.wire;
        let written = UpstreamBody::default();
        let cache_write_percent = *cache_write_percent;
        return Some((EncodedRequest { wire, path: String::new(), body: written, cache_write_percent }, None));
    }
    let request_max = read.estimate.resolved.pool.request_max;
    if chosen.target.cloud.is_some()
        && let Err(error) = Box::pin(permit.hold_during(Box::pin(app.client.await_token(&chosen.target)))).await
    {
        read.attempts.mark_ineligible(chosen, error);
        return None;
    }
    let prepared = match read.prepared.encode_for(read.encoding_input(), &chosen.target).await {
        Ok(outgoing) if read.uses_batch_service() => Ok((outgoing, None)),
        Ok(outgoing) => {
            let passed = read.attempts.check_circuit(chosen, &app.routing_policy.circuits, request_max).await;
            passed.map(|probe| (outgoing, probe))
        }
        Err(error) => Err(error),
    };
    prepared.map_err(|error| read.attempts.mark_ineligible(chosen, error)).ok()
}

/// Sends an admitted request and waits for the response headers.
///
/// For a stream that could still be retried on another target, it also waits for the first token. If `batch_response`
/// is set, a provider's batch API has already produced the response, so the call is recorded but nothing is sent.
///
/// # Errors
/// Returns [`Error::JournalUnavailable`] if the usage journal cannot be written, in which case the request is not sent.
async fn send(
    app: &App,
    read: &mut ParsedRequest,
    chosen: &ChosenTarget,
    (admitted, probe, checkout): (Box<AdmissionPermit>, Option<Probe>, Option<Checkout>),
    (outgoing, batch_response): (EncodedRequest, Option<Box<Response<Bytes>>>),
    context: &mut RequestContext,
) -> Result<SentCall, Error> {
    let EncodedRequest { wire, path, body: written, cache_write_percent } = outgoing;
    let UpstreamBody { body, rewrites: turned, omitted: left_out, changed } = written;
    let target = &chosen.target;
    (context.provider, context.provider_request_id) = (Some(target.name.clone()), None);
    app.metrics.record_dropped_fields(&left_out);
    (context.dropped_fields, context.changed_fields) = (left_out, changed);
    let deadline = read.attempts.deadline(read.estimate.resolved.pool.request_max);
    let read = &*read;
    let pool = &read.estimate.resolved.pool;
    let replica = read.attempts.replicas.current.as_deref();
    if let Some(replica) = replica {
        context.provider = Some(replica.name(&target.name).into());
    }
    let mut headers = upstream::for_target(&read.headers, target, wire != read.outline.wire);
    attach_pass(app, read, target, &body, &mut headers, context).await;
    let mut terms = Box::new(relay_options(app, read, (wire, turned), context, deadline));
    terms.limit_status = pool.allows_long_streams.then(|| app.limit_status.clone());
    let mut call_terms = Box::new(call_terms(app, read, chosen, cache_write_percent, context));
    call_terms.decision = take_decision(context, target, &call_terms.price, batch_response.is_some());
    if let Some(trace) = &call_terms.trace {
        headers.insert(TRACEPARENT, trace.traceparent_header());
    }
    // The intent is written before the request is sent, so that the call is still charged after a crash.
    let open = app.journal.record_intent(build_intent(read, &admitted, target, context)).map_err(|cause| {
        tracing::error!(request_id = %context.arrival.id, %cause, "failed to write to the usage journal");
        Error::JournalUnavailable
    })?;
    call_terms.log = Some(start_attempt_log(app, read, context));
    let mut call = Call::new(*admitted, open, app, (target, probe), call_terms);
    if read.outline.params.stream && !read.is_array {
        context.called.set();
    }
    let started_us = base::clock::boot_us();
    let first_token_by = first_token_deadline(app, read, chosen, &call, terms.deadline);
    let is_here = read.is_cached() || read.origin.is_realtime() || batch_response.is_some();
    let mut outcome = if let Some(response) = batch_response {
        call.gate().mark_sent_unchecked();
        let dropped = response.extensions().get::<ResponseError>().copied();
        dropped.map_or(Ok(response.map(Into::into)), |cause| Err(cause.into()))
    } else if is_here {
        // The response is already available, or the socket's owner will request it.
        call.gate().try_pass().then(UpstreamResponse::default).ok_or(Error::UpstreamUnreachable)
    } else if read.outline.kind.is_some() {
        Box::pin(send_to_endpoint(app, (read, chosen, checkout), (&path, headers, body), &call, first_token_by)).await
    } else {
        let destination = Destination { target, replica };
        app.client.send((destination, checkout), &path, headers, body.into(), call.gate(), first_token_by).await
    };
    if let (Some(replica), Err(Error::UpstreamUnreachable)) = (replica, &outcome)
        && call.gate_status() == GateStatus::Pending
    {
        app.replicas.mark_unreachable(&pool.label, replica.id);
    }
    let mut broken = None;
    if let Some(upstream_response) = outcome.as_mut().ok().filter(|_| !is_here) {
        record_provider_id(app, upstream_response, &mut call, context);
        app.metrics.record_first_byte(&target.name, base::clock::boot_us().saturating_sub(started_us));
        broken = detect_early_failure(app, read, upstream_response, &mut terms, &call, first_token_by).await;
    }
    upstream::record_provider_limits(&app.admission, pool, target, &outcome).await;
    context.external_us += base::clock::boot_us().saturating_sub(started_us);
    context.was_sent = call.gate_status() == GateStatus::Passed;
    let outcome = match outcome {
        Ok(upstream_response) => broken.map_or(Ok(upstream_response), Err),
        Err(error) => Err(FailedCall::without_response(error, call.gate_status())),
    };
    Ok(SentCall { call, relay_options: terms, outcome })
}

/// If the target is a marketplace supplier, adds the signed authorization for the purchase (the pass) to `headers`, and
/// stores the purchase terms in `context.deal`.
async fn attach_pass(
    app: &App,
    read: &ParsedRequest,
    target: &Arc<Target>,
    body: &SegmentedBytes,
    headers: &mut HeaderMap,
    context: &mut RequestContext,
) {
    if !read.origin.is_buyer() {
        // Discard the deal with any supplier that failed earlier. A buyer's deal covers all of its calls.
        context.deal = None;
    }
    if target.supplier.is_some()
        && let Some(Purchase { headers: pass_headers, deal }) =
            Box::pin(market::purchase(app, target, context, read.attempts.calls.saturating_add(1), body)).await
    {
        headers.extend(pass_headers);
        context.deal = Some(deal);
    }
}

fn start_attempt_log(app: &App, read: &ParsedRequest, context: &mut RequestContext) -> AttemptLog {
    let is_fallback = !Arc::ptr_eq(&read.estimate.resolved.pool, read.first_choice());
    AttemptLog::new(request_end::start_attempt(app, context), is_fallback)
}

/// Takes the record of the request's admission decision out of `context`, and adds the call's target and price to the
/// record. Returns `None` if `context` has no record.
fn take_decision(
    context: &mut RequestContext,
    target: &Target,
    price: &Price,
    uses_batch_service: bool,
) -> Option<Box<Decision>> {
    let mut decision = context.decision.take()?;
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
fn record_provider_id(app: &App, response: &UpstreamResponse, call: &mut Call, context: &mut RequestContext) {
    context.provider_request_id = upstream::provider_request_id(response.headers()).cloned();
    // Builds before release 3 cannot read a journal that contains this ID.
    let journaled = context.provider_request_id.as_ref().filter(|_| app.admission.has_release(3));
    call.mark_responded(journaled.and_then(|id| id.to_str().ok()));
}

/// Reads enough of a response with a success status to detect whether the call actually failed, and returns the failure
/// if so. This happens before relaying, because a request cannot be retried once the client has received a byte.
async fn detect_early_failure(
    app: &App,
    read: &ParsedRequest,
    response: &mut UpstreamResponse,
    terms: &mut RelayOptions,
    call: &Call,
    first_token_deadline: Instant,
) -> Option<FailedCall> {
    let is_stream = relay::is_stream(response);
    let is_buffered = !is_stream && !relay::is_audio(terms, response.headers()) && !is_on_socket(read);
    if is_buffered && response.status().is_success() {
        box_in_place(|| buffer_response(app, response, terms, call)).await
    } else if is_stream && read.attempts.can_retry(&read.estimate.resolved.pool, &app.routing_policy) {
        // Delaying a stream is worthwhile only if another target could serve it.
        box_in_place(|| await_first_token(app, response, terms, first_token_deadline)).await
    } else {
        None
    }
}

/// Sends a request of a special endpoint type, such as image, audio or realtime, to its target. Depending on the type,
/// it is sent as JSON, as a multipart form with files, or as a WebSocket upgrade.
async fn send_to_endpoint(
    app: &App,
    (read, chosen, checkout): (&ParsedRequest, &ChosenTarget, Option<Checkout>),
    (path, mut headers, body): (&str, HeaderMap, SegmentedBytes),
    call: &Call,
    until: Instant,
) -> Result<UpstreamResponse, Error> {
    if is_on_socket(read) {
        let memory = app.body_limits.memory.response_buffer_reservation(read.caller.key_id);
        return app.client.open_socket((&chosen.target, path), headers, call.gate(), until, memory).await;
    }
    let payload = match &read.upload {
        Some(upload) => {
            headers.insert(CONTENT_TYPE, upload.content_type());
            Payload { segments: upload.encode_fields(&body.to_bytes()).into(), upload: Some(upload.clone()) }
        }
        None => body.into(),
    };
    let destination = Destination { target: &chosen.target, replica: read.attempts.replicas.current.as_deref() };
    app.client.send((destination, checkout), path, headers, payload, call.gate(), until).await
}

fn log_rejected_key(read: &ParsedRequest, chosen: &ChosenTarget) {
    let message = match chosen.target.identity() {
        Some(_) => {
            "the cloud provider rejected the gateway's identity for this target; run `gateway model test` to \
             see its response"
        }
        None => "the provider rejected this target's API key; replace the key with `gateway model target key set`",
    };
    tracing::error!(pool = %read.estimate.resolved.pool.label, provider = %chosen.target.name, "{message}");
}

/// Logs a failed call with the client's request ID and the provider's request ID.
fn log_failure(read: &ParsedRequest, context: &RequestContext, outcome: &Result<UpstreamResponse, FailedCall>) {
    let status = match outcome {
        Ok(response) if response.status().is_success() => return,
        Ok(response) => response.status().as_u16(),
        Err(FailedCall { result: UpstreamResult::Failed { status }, .. }) => status.as_u16(),
        // A call without a response is logged when the request completes.
        Err(_) => return,
    };
    let request_id = context.arrival.id;
    let call = read.attempts.calls;
    let provider = context.provider.as_deref();
    let key = &*read.caller.key_prefix;
    let id_at_provider = context.provider_request_id.as_ref().and_then(|id| id.to_str().ok());
    match status {
        429 | 500.. => {
            tracing::warn!(%request_id, call, key, provider, id_at_provider, status, "an upstream request failed")
        }
        _ => tracing::info!(%request_id, call, key, provider, id_at_provider, status, "a provider rejected a request"),
    }
}

fn call_facts(
    read: &ParsedRequest,
    chosen: &ChosenTarget,
    call: &Call,
    outcome: &Result<UpstreamResponse, FailedCall>,
) -> CallFacts {
    let is_supplier = chosen.target.supplier.is_some();
    let is_out_of_credit =
        outcome.as_ref().is_ok_and(|response| response.extensions().get::<upstream::OutOfCreditMarker>().is_some());
    let (result, is_key_rejected) = match outcome {
        Ok(response) => {
            let status = response.status();
            let may_retry = response.headers().get("x-should-retry").is_none_or(|value| value != "false");
            let is_key_rejected = !is_supplier && chosen.target.is_key_rejection(status, read.caller.key_id);
            (UpstreamResult::Response { status, may_retry }, is_key_rejected)
        }
        Err(broken) => (broken.result, false),
    };
    CallFacts {
        result,
        gate_status: call.gate_status(),
        is_supplier,
        is_key_rejected,
        is_out_of_credit,
        resends: read.attempts.resends,
    }
}
