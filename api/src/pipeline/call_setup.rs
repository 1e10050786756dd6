//! The steps around an upstream call: building its initial journal record and the options for relaying its response,
//! and waiting for the first token or the complete response.

use super::ParsedRequest;
use super::interruption_terms::interruption_terms;
use super::verdict::UpstreamResult;
use crate::relay::{self, RelayOptions};
use crate::request_encoding::EchoedParts;
use crate::settlement::{Call, CallEnding, CallTerms, InterruptSource};
use dialects::chat::{Failure, Usage, UsageBasis};
use dialects::conversation::StateRejection;
use dialects::tokens::Meter;
use dialects::{FailedResponse, FailureClass, ResponseMeta, Rewrites, Wire};
use engine::admission::AdmissionPermit;
use engine::app::App;
use engine::error::{Error, envelope};
use engine::observability::metrics::RequestOutcome;
use engine::observability::traces::CallTrace;
use engine::request::context::RequestContext;
use engine::routing::target_health::Workload;
use engine::routing::{ResolvedModel, Target};
use engine::screening::CallFindings;
use engine::upstream::attempts::{ChosenTarget, FinalFailure};
use engine::upstream::health_check::CheckedCall;
use engine::upstream::send_gate::GateStatus;
use engine::upstream::{ErrorClass, UpstreamResponse};
use gateway_config::prices::Price;
use http::StatusCode;
use std::time::Duration;
use store::usage::{CallId, Intent, ServedAs};
use tokio::time::Instant;

/// The maximum number of tokens to charge for a request that has no output cap, if the upstream reports no usage.
const UNCAPPED_MAX: u64 = 1_000_000;

/// A call that produced no response that can be relayed to the client.
pub(super) struct FailedCall {
    pub(super) result: UpstreamResult,
    pub(super) ending: CallEnding,
    /// The failure that the client receives if no other attempt succeeds.
    pub(super) failure: FinalFailure,
    /// The error that the provider sent, if any.
    pub(super) provider_error: Option<Box<Failure>>,
}

impl FailedCall {
    /// Creates the failure of a call that ended with `error` before any response arrived. `gate_status` shows whether
    /// the request was actually sent to the upstream.
    pub(super) fn without_response(error: Error, gate_status: GateStatus) -> Self {
        let result = match &error {
            Error::UpstreamClosed => UpstreamResult::Closed,
            Error::UpstreamUnreachable
            | Error::UpstreamInterrupted
            | Error::UpstreamTimeout
            | Error::UpstreamToken
            | Error::UpstreamProject => UpstreamResult::NoResponse { may_be_repeated: true },
            _ => UpstreamResult::NoResponse { may_be_repeated: false },
        };
        let ending = CallEnding::Unknown { by: InterruptSource::from_error(&error) };
        let (error, outcome) = match gate_status {
            GateStatus::Passed => (error, Some(RequestOutcome::Interrupted)),
            GateStatus::Pending | GateStatus::Unprocessed(_) => (error, None),
            GateStatus::Expired => (Error::NodeOverloaded, None),
            GateStatus::CircuitOpen => (Error::CircuitOpen { retry_after: Duration::from_secs(1) }, None),
        };
        Self { result, ending, failure: FinalFailure { response: Err(error), outcome }, provider_error: None }
    }

    /// Creates the failure of a call whose response has a success status but reports `failure`.
    fn from_provider(failure: Failure, ending: CallEnding, terms: &RelayOptions) -> Self {
        let response = envelope::respond_failure(&failure, terms.client.family(), terms.id);
        let response = if failure.class == FailureClass::Key && !failure.is_unclassified {
            Err(Error::UpstreamKey)
        } else {
            Ok(response)
        };
        let failed = FinalFailure { response, outcome: Some(RequestOutcome::Rejected) };
        Self { result: UpstreamResult::Failed, ending, failure: failed, provider_error: Some(Box::new(failure)) }
    }

    pub(super) fn class(&self) -> FailureClass {
        self.provider_error.as_ref().map_or(FailureClass::Target, |failure| failure.class)
    }
}

/// Returns the time by which the response must start, which is normally `deadline`. A call that tests whether a failing
/// target has recovered gets an earlier time if another target could serve the request.
pub(super) fn first_token_deadline(
    app: &App,
    request: &ParsedRequest,
    chosen: &ChosenTarget,
    call: &Call,
    deadline: Instant,
) -> Instant {
    let pool = &request.estimate.resolved.pool;
    let circuits = &app.routing_policy.circuits;
    if !call.is_trial() || !request.attempts.has_spare_target(pool, circuits, chosen) {
        return deadline;
    }
    deadline.min(Instant::now() + chosen.target.responsiveness.trial_timeout(request.outline.params.stream))
}

/// Waits for the first token of a stream.
///
/// Returns a failed call if the stream fails before the first token, or if nothing arrives by `first_token_by` and that
/// time is earlier than the overall deadline.
pub(super) async fn await_first_token(
    app: &App,
    upstream_response: &mut UpstreamResponse,
    terms: &mut RelayOptions,
    first_token_by: Instant,
) -> Option<FailedCall> {
    // The client receives pings while waiting, unless it requested a JSON array (`stream_keepalive.rs`).
    let silence_max = if terms.meta.is_array { app.client.ping_after } else { app.client.idle_max };
    let until = first_token_by.min(Instant::now() + silence_max);
    let first = relay::read_until_content(&app.client, terms, upstream_response.body_mut(), until).await;
    let http_status = upstream_response.status().as_u16();
    let usage = Usage { prompt: terms.meta.prompt_tokens, basis: UsageBasis::Counted, ..Usage::default() };
    let is_late = first_token_by < terms.deadline && first.chunks.is_empty() && Instant::now() >= first_token_by;
    if first.is_interrupted || is_late {
        let error = if is_late { Error::UpstreamTimeout } else { Error::UpstreamInterrupted };
        let ending = CallEnding::Interrupted { http_status, usage, by: InterruptSource::from_error(&error) };
        let failure = FinalFailure { response: Err(error), outcome: Some(RequestOutcome::Interrupted) };
        return Some(FailedCall { result: UpstreamResult::Failed, ending, failure, provider_error: None });
    }
    if let Some(failure) = &first.failure
        && let Some(rejection) = StateRejection::from_failure(failure)
        && rejection != StateRejection::MissingResource
    {
        // Some servers reject a history in the stream. This is handled like the 400 response that others return. A
        // missing file is excluded, because in a stream it can also be a failure of the server that must be retried.
        let failure = Failure { status: StatusCode::BAD_REQUEST.as_u16(), ..failure.clone() };
        *upstream_response = envelope::respond_failure(&failure, terms.upstream.family(), terms.id).map(Into::into);
        upstream_response.extensions_mut().insert(rejection);
        upstream_response.extensions_mut().insert(ErrorClass { class: FailureClass::Request, is_unclassified: false });
        return None;
    }
    let Some(failure) = first.failure.filter(|failure| failure.class.fails_over()) else {
        terms.first_chunks = first.chunks;
        return None;
    };
    // A provider bills a generation that it ends with a finish reason, but not an error.
    let ending = match failure.is_finish_reason {
        true => CallEnding::Interrupted { http_status, usage, by: InterruptSource::Upstream },
        false => CallEnding::Completed { http_status: error_status(&failure), usage: Usage::default() },
    };
    Some(FailedCall::from_provider(failure, ending, terms))
}

fn error_status(failure: &Failure) -> u16 {
    if (400..600).contains(&failure.status) { failure.status } else { StatusCode::BAD_GATEWAY.as_u16() }
}

/// Buffers a non-streaming response. A truncated response or an error body counts as a failed call, because nothing has
/// been sent to the client yet. So does an early end without output, if the request `can_retry`.
pub(super) async fn buffer_response(
    app: &App,
    upstream_response: &mut UpstreamResponse,
    terms: &mut RelayOptions,
    call: &mut Call,
    can_retry: bool,
) -> Option<FailedCall> {
    let body = std::mem::take(upstream_response.body_mut());
    let whole = match relay::collect_body(&app.client, body, terms, app.client.first_byte_max).await {
        Ok(whole) => whole,
        Err(error) => return Some(FailedCall::without_response(error, GateStatus::Passed)),
    };
    // For other endpoint types, as for embeddings, only an explicit error counts as a failure.
    let (client, upstream) =
        terms.kind.map_or((terms.client, terms.upstream), |_| (Wire::Embeddings, Wire::Embeddings));
    match dialects::detect_failed_response(client, upstream, &whole, &terms.rules) {
        Some(FailedResponse { failure, has_output, .. }) if failure.is_finish_reason && (has_output || !can_retry) => {
            call.set_provider_error(&failure, None);
        }
        Some(FailedResponse { failure, usage, .. }) => {
            // Providers do not bill for an error unless it reports usage.
            let usage = usage.map_or_else(Usage::default, |usage| call.clamp_usage(usage));
            let ending = CallEnding::Completed { http_status: error_status(&failure), usage };
            return Some(FailedCall::from_provider(failure, ending, terms));
        }
        None => {}
    }
    *upstream_response.body_mut() = whole.clone().into();
    terms.buffered = Some(whole);
    None
}

/// Collects the data that is needed to bill and record an upstream call: the upper bound on its usage, its price, and
/// the components to notify when it completes.
pub(super) fn call_terms(
    app: &App,
    request: &ParsedRequest,
    chosen: &ChosenTarget,
    (wire, cache_write_percent): (Wire, [u64; 2]),
    context: &RequestContext,
) -> CallTerms {
    let params = &request.outline.params;
    let estimate = &request.estimate;
    let of_choices = |cap: u64| cap.saturating_mul(params.choices).saturating_add(estimate.prompt_tokens);
    let is_screened = request.screening.is_some() || !context.content.findings.is_empty();
    let findings = || {
        CallFindings::new(context.content.findings.clone(), app.activity.firewall_counts.clone(), request.caller.team())
    };
    let target = &chosen.target;
    let of_target = estimate.target_prices.for_target(target);
    let price = match (of_target, &estimate.endpoint) {
        (Some(of_target), _) => &of_target.price,
        // No provider bills for a cache hit, so there is nothing to guess.
        _ if request.is_cached() && estimate.target_prices.has_fallback() => &Price::default(),
        (None, Some(endpoint)) => &endpoint.price,
        (None, None) => &estimate.price,
    };
    let has_fallback_price = of_target.is_some_and(|of_target| of_target.is_fallback);
    let is_trade = context.deal.is_some();
    let is_priced = request
        .outline
        .kind
        .filter(|kind| !kind.has_chat_responses())
        .map_or(price.is_known(), |kind| price.covers_endpoint(kind));
    CallTerms {
        streamed: params.stream,
        prompt_tokens: estimate.prompt_tokens,
        used_max: estimate.cap.map_or(UNCAPPED_MAX, of_choices),
        price: price.clone(),
        has_fallback_price,
        charges_reported_cost: has_fallback_price
            || !price.is_known() && !is_trade && app.prices.uses_fallback_prices(),
        interruption: interruption_terms(request, (target, wire), price, is_trade),
        checked: (!request.uses_batch_service()).then(|| CheckedCall {
            checker: app.health_checker.clone(),
            pool: estimate.resolved.pool.clone(),
            target: target.clone(),
            workload: Workload {
                model: target.upstream_model(&estimate.resolved.model),
                wire,
                kind: request.outline.kind,
            },
        }),
        link: Some(context.link.clone()),
        tools: estimate.tools.clone(),
        is_conservative: estimate.is_budgeted && is_priced && !price.is_free() && context.deal.is_none(),
        kind: request.outline.kind,
        usage_estimate: estimate
            .endpoint
            .as_ref()
            .filter(|endpoint| endpoint.usage.kind.output_cap_field.is_none())
            .map(|endpoint| Box::new(endpoint.usage.clone())),
        usage_cell: None,
        in_region: price.region_percent.is_some() && target.is_regional(&estimate.resolved.model),
        cache_write_percent,
        cached_percent: (app.admission.waits_for_providers() && !request.is_cached())
            .then_some(chosen.target.cached_percent),
        worst_nano_usd: request.session.as_ref().map(|_| estimate.spend.cost_nano_usd),
        learner: estimate.usage_learner(params.choices),
        trial: chosen.trial.clone(),
        findings: is_screened.then(|| Box::new(findings())),
        trace: context.trace.as_ref().map(|trace| CallTrace::start(trace, request.outline.operation())),
        deal: context.deal.clone(),
        decision: None,
        log: None,
        turn: None,
        batch: request.origin.batch_line().cloned(),
    }
}

pub(super) fn relay_options(
    app: &App,
    request: &ParsedRequest,
    (target, upstream): (&Target, Wire),
    rewrites: Rewrites,
    context: &RequestContext,
    deadline: Instant,
) -> RelayOptions {
    let params = &request.outline.params;
    let id = context.arrival.id;
    let EchoedParts { tools: (namespaces, custom), echo, is_base64 } =
        request.prepared.echoed_parts(request.encoding_input());
    let meta = ResponseMeta {
        id: format!("{:032x}", u128::from_be_bytes(id.0)),
        created_s: base::clock::wall_us() / 1_000_000,
        model: params.model.clone(),
        prompt_tokens: request.estimate.prompt_tokens,
        wants_usage: params.wants_usage,
        is_array: request.is_array,
        echoed_fields: echo,
        namespaces,
        custom_tools: if custom.is_empty() { request.original.custom_tools.clone() } else { custom },
    };
    RelayOptions {
        id,
        client: request.outline.wire,
        upstream,
        rewrites,
        rules: target.failure_rules.clone(),
        usage_injected: request.outline.wire == Wire::Chat && params.stream && !params.wants_usage,
        conversation: request.conversation.clone(),
        is_base64,
        meta,
        meter: Meter::new(request.estimate.resolved.pool.tokenizer),
        deadline: deadline.min(Instant::now() + request.estimate.resolved.pool.request_max),
        limit_status: request.estimate.resolved.pool.allows_long_streams.then(|| app.limit_status.clone()),
        first_chunks: Vec::new(),
        buffered: None,
        is_reframed: false,
        memory: app.body_limits.memory.for_response(request.caller.key_id()),
        request: request.body.clone(),
        screening: request.screening.clone(),
        kind: request.outline.kind,
        cache: None,
        socket_call: None,
    }
}

pub(super) fn build_intent(
    request: &ParsedRequest,
    permit: &AdmissionPermit,
    (target, has_fallback_price): (&Target, bool),
    context: &RequestContext,
) -> Intent {
    let ResolvedModel { model, via_alias, .. } = &request.estimate.resolved;
    // A cache hit is priced like a response of the model's first target.
    let upstream_model =
        if request.is_cached() { request.estimate.resolved.pool.first_target() } else { target }.upstream_model(model);
    let served = ServedAs { model: model.clone(), upstream_model, via_alias: *via_alias, has_fallback_price };
    Intent {
        call: CallId { request: context.arrival.id, attempt: request.attempts.calls },
        incarnation: permit.incarnation,
        reservation: permit.reservation,
        epoch: permit.epoch,
        spent: permit.lease_tokens_spent,
        pool: request.estimate.resolved.pool.label.clone(),
        model: request.estimate.model.clone(),
        target: target.name.clone(),
        key_id: request.caller.key_id(),
        user: request.caller.user(),
        team: request.caller.team(),
        session: request.session.as_ref().and_then(|session| Some(session.tenants.first()?.scope.id)),
        tag: context.content.tag.clone().unwrap_or_default(),
        priority: request.priority,
        tokens_reserved: request.estimate.spend.tokens,
        // A call with an unknown outcome is charged its expected cost, not the budget's worst-case reservation. In a
        // session, it is charged the full reservation.
        cost_reserved_nano_usd: match request.session {
            Some(_) => permit.spend.cost_nano_usd,
            None => permit.spend.cost_nano_usd.min(request.estimate.expected_spend().cost_nano_usd),
        },
        counted: permit.counted_quotas.for_record(request.caller.team(), request.caller.ancestors()),
        started_wall_us: base::clock::wall_us(),
        served: Some(served),
    }
}
