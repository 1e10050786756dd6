//! The steps around an upstream call: building the journal intent and the relay options, and waiting for the first
//! token or the complete response.

use super::ReadRequest;
use super::verdict::{UpstreamResult, is_retryable};
use crate::relay::{self, RelayOptions};
use crate::request_encoding::EchoedParts;
use crate::settlement::{Call, CallEnding, CallTerms, InterruptSource};
use dialects::chat::Usage;
use dialects::tokens::Meter;
use dialects::{FailedResponse, ResponseMeta, Rewrites, Wire};
use engine::admission::AdmissionPermit;
use engine::app::App;
use engine::attempts::{ChosenTarget, FinalFailure};
use engine::envelope;
use engine::error::Error;
use engine::metrics::RequestOutcome;
use engine::request_context::RequestContext;
use engine::routing::Target;
use engine::screening::CallFindings;
use engine::send_gate::GateStatus;
use engine::traces::CallTrace;
use engine::upstream::UpstreamResponse;
use http::StatusCode;
use std::time::Duration;
use store::usage::{CallId, Intent};
use tokio::time::Instant;

/// The maximum tokens that a request without a cap is assumed to use when the upstream reports no usage.
const UNCAPPED_MAX: u64 = 1_000_000;

/// A call that produced no response that can be relayed to the client.
pub(super) struct FailedCall {
    pub(super) came: UpstreamResult,
    pub(super) ending: CallEnding,
    /// The failure that the client receives if no other attempt succeeds.
    pub(super) failed: FinalFailure,
}

impl FailedCall {
    /// Creates a call that failed with `error`. `gate_status` is the request's state at the send gate.
    pub(super) fn without_response(error: Error, gate_status: GateStatus) -> Self {
        let result = match &error {
            Error::UpstreamClosed => UpstreamResult::Closed,
            Error::UpstreamUnreachable
            | Error::UpstreamCut
            | Error::UpstreamTimeout
            | Error::UpstreamToken
            | Error::UpstreamProject => UpstreamResult::Nothing { may_be_repeated: true },
            _ => UpstreamResult::Nothing { may_be_repeated: false },
        };
        let ending = CallEnding::Unknown { by: InterruptSource::from_error(&error) };
        let (error, outcome) = match gate_status {
            GateStatus::Yes => (error, Some(RequestOutcome::Cut)),
            GateStatus::NotYet | GateStatus::Unprocessed(_) => (error, None),
            GateStatus::TooLate => (Error::NodeOverloaded, None),
            GateStatus::Barred => (Error::CircuitOpen { retry_after: Duration::from_secs(1) }, None),
        };
        Self { came: result, ending, failed: FinalFailure { response: Err(error), ended: outcome } }
    }
}

/// Returns the deadline for the response to start. A trial call, which tests whether a target has recovered, gets a
/// shorter deadline if another target can serve the request.
pub(super) fn first_token_deadline(
    app: &App,
    read: &ReadRequest,
    chosen: &ChosenTarget,
    call: &Call,
    deadline: Instant,
) -> Instant {
    let pool = &read.fit.found.pool;
    let circuits = &app.routing_policy.circuits;
    if !call.is_trial() || !read.attempts.has_spare(pool, circuits, chosen) {
        return deadline;
    }
    deadline.min(Instant::now() + chosen.target.responsiveness.trial_timeout(read.asked.head.stream))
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
    let first = relay::read_until_content(
        &app.client,
        (terms.upstream, terms.kind.is_some()),
        upstream_response.body_mut(),
        until,
    )
    .await;
    let http_status = upstream_response.status().as_u16();
    let broken = |ending, response, outcome| {
        let failed = FinalFailure { response, ended: Some(outcome) };
        Some(FailedCall { came: UpstreamResult::Failed { status: StatusCode::BAD_GATEWAY }, ending, failed })
    };
    let is_late = first_token_by < terms.deadline && first.chunks.is_empty() && Instant::now() >= first_token_by;
    if first.is_cut || is_late {
        let usage = Usage { prompt: terms.meta.prompt_tokens, ..Usage::default() };
        let error = if is_late { Error::UpstreamTimeout } else { Error::UpstreamCut };
        let ending = CallEnding::Cut { http_status, usage, by: InterruptSource::from_error(&error) };
        return broken(ending, Err(error), RequestOutcome::Cut);
    }
    let status = first.failure.as_ref().and_then(|failure| StatusCode::from_u16(failure.status).ok());
    match (first.failure, status) {
        (Some(failure), Some(status)) if is_retryable(status) => {
            let ending = CallEnding::Answered { http_status: status.as_u16(), usage: Usage::default() };
            let response = envelope::respond_failure(&failure, terms.client.family(), terms.id);
            broken(ending, Ok(response), RequestOutcome::Refused)
        }
        _ => {
            terms.first = first.chunks;
            None
        }
    }
}

/// Buffers a non-streaming response. A truncated response or an error body counts as a failed call, because nothing has
/// been sent to the client yet.
pub(super) async fn buffer_response(
    app: &App,
    upstream_response: &mut UpstreamResponse,
    terms: &RelayOptions,
    call: &Call,
) -> Option<FailedCall> {
    let body = std::mem::take(upstream_response.body_mut());
    let whole = match relay::collect(&app.client, body, terms.deadline, app.client.first_byte_max).await {
        Ok(whole) => whole,
        Err(error) => return Some(FailedCall::without_response(error, GateStatus::Yes)),
    };
    // For other endpoint types, as for embeddings, only an explicit error counts as a failure.
    let (client, upstream) =
        terms.kind.map_or((terms.client, terms.upstream), |_| (Wire::Embeddings, Wire::Embeddings));
    let Some(FailedResponse { failure, usage }) = dialects::detect_failed_response(client, upstream, &whole) else {
        *upstream_response.body_mut() = whole.into();
        return None;
    };
    let status = StatusCode::from_u16(failure.status).ok().filter(|status| !status.is_success());
    let status = status.unwrap_or(StatusCode::BAD_GATEWAY);
    // Providers do not bill for an error unless it reports usage.
    let usage = usage.map_or_else(Usage::default, |usage| call.clamp_usage(usage));
    let response = envelope::respond_failure(&failure, terms.client.family(), terms.id);
    Some(FailedCall {
        came: UpstreamResult::Failed { status },
        ending: CallEnding::Answered { http_status: status.as_u16(), usage },
        failed: FinalFailure { response: Ok(response), ended: Some(RequestOutcome::Refused) },
    })
}

/// Builds a call's terms: its usage limit, its price, and the observers that are notified when it completes.
pub(super) fn call_terms(
    app: &App,
    read: &ReadRequest,
    chosen: &ChosenTarget,
    cache_write_percent: [u64; 2],
    context: &RequestContext,
) -> CallTerms {
    let head = &read.asked.head;
    let estimate = &read.fit;
    let of_choices = |cap: u64| cap.saturating_mul(head.choices).saturating_add(estimate.prompt_tokens);
    let is_screened = read.screening.is_some() || !context.findings.is_empty();
    let findings = || CallFindings::new(context.findings.clone(), app.firewall_counts.clone(), read.caller.team);
    let target = &chosen.target;
    let target_price = estimate.target_prices.for_target(&chosen.target);
    let price = target_price.or(estimate.of_kind.as_ref().map(|endpoint| &endpoint.price)).unwrap_or(&estimate.price);
    let is_priced =
        read.asked.kind.filter(|kind| !kind.is_like_chat()).map_or(price.is_known(), |kind| price.covers(kind));
    CallTerms {
        streamed: head.stream,
        prompt_tokens: estimate.prompt_tokens,
        used_max: estimate.cap.map_or(UNCAPPED_MAX, of_choices),
        price: price.clone(),
        tools: estimate.tools.clone(),
        is_conservative: estimate.is_budgeted && is_priced && !price.is_free() && context.deal.is_none(),
        kind: read.asked.kind,
        measure: estimate
            .of_kind
            .as_ref()
            .filter(|endpoint| endpoint.measure.kind.cap.is_none())
            .map(|endpoint| Box::new(endpoint.measure.clone())),
        used: None,
        in_region: price.region_percent.is_some() && target.is_regional(&estimate.found.model),
        cache_write_percent,
        cached_percent: (app.admission.waits_for_providers() && !read.is_cached())
            .then_some(chosen.target.cached_percent),
        worst_nano_usd: read.session.as_ref().map(|_| estimate.spend.cost_nano_usd),
        learns: estimate.usage_learner(head.choices),
        trial: chosen.trial.clone(),
        findings: is_screened.then(|| Box::new(findings())),
        trace: context.trace.as_ref().map(|request| CallTrace::start(request, read.asked.operation())),
        deal: context.deal.clone(),
        decision: None,
        batch: read.origin.batch_line().cloned(),
    }
}

pub(super) fn relay_options(
    read: &ReadRequest,
    (upstream, rewrites): (Wire, Rewrites),
    context: &RequestContext,
    deadline: Instant,
) -> RelayOptions {
    let head = &read.asked.head;
    let id = context.arrival.id;
    let EchoedParts { tools: (namespaces, custom), echo, is_base64 } = read.ahead.echoed_parts(read.source());
    let meta = ResponseMeta {
        id: id.to_string().trim_start_matches("req_").to_owned(),
        created_s: base::clock::wall_us() / 1_000_000,
        model: head.model.clone(),
        prompt_tokens: read.fit.prompt_tokens,
        wants_usage: head.wants_usage,
        is_array: read.is_array,
        echo,
        namespaces,
        custom,
    };
    RelayOptions {
        id,
        client: read.asked.wire,
        upstream,
        turned: rewrites,
        usage_injected: read.asked.wire == Wire::Chat && head.stream && !head.wants_usage,
        conversation: read.conversation.clone(),
        is_base64,
        meta,
        meter: Meter::new(read.fit.found.pool.tokenizer),
        deadline: deadline.min(Instant::now() + read.fit.found.pool.request_max),
        lasts: None,
        first: Vec::new(),
        screening: read.screening.clone(),
        kind: read.asked.kind,
        cache: None,
        on_line: None,
    }
}

pub(super) fn intent(
    read: &ReadRequest,
    admitted: &AdmissionPermit,
    target: &Target,
    context: &RequestContext,
) -> Intent {
    Intent {
        call: CallId { request: context.arrival.id, call: read.attempts.calls },
        incarnation: admitted.incarnation,
        reservation: admitted.reservation,
        epoch: admitted.epoch,
        spent: admitted.spent,
        pool: read.fit.found.pool.label.clone(),
        model: read.fit.model.clone(),
        target: target.name.clone(),
        key_id: read.caller.key_id,
        user: read.caller.user,
        team: read.caller.team,
        session: read.session.as_ref().and_then(|session| Some(session.tenants.first()?.scope.id)),
        tag: context.tag.clone().unwrap_or_default(),
        priority: read.priority,
        tokens_reserved: read.fit.spend.tokens,
        // A call with an unknown outcome is charged its expected cost, not the budget's worst-case reservation. In a
        // session, it is charged the full reservation.
        cost_reserved_nano_usd: match read.session {
            Some(_) => admitted.spend.cost_nano_usd,
            None => admitted.spend.cost_nano_usd.min(read.fit.expected_spend().cost_nano_usd),
        },
        counted: admitted.counted,
        started_wall_us: base::clock::wall_us(),
    }
}
