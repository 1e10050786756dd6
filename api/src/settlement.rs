//! Tracks one upstream call from the journal record that precedes it (its intent) until its actual usage is charged
//! (its settlement).
//!
//! A call owns the reservation and the journal record, and ends both together exactly once, whatever happens to the
//! request. Its [`SendGate`] decides at the last moment whether the request may be sent upstream.

mod attempt_log;
mod billing_report;
mod charge;
mod interruption;
mod span;
mod target_health;
mod void;

pub(crate) use attempt_log::AttemptLog;
pub(crate) use interruption::InterruptionTerms;

use crate::cost::tool_costs::ToolCosts;
use crate::cost::usage_learner::UsageLearner;
use crate::prompt_turn::OpenTurn;
use bytes::Bytes;
use dialects::chat::{ResponseLabels, ResponseSummary, Usage, UsageBasis};
use dialects::endpoints::{EndpointKind, ReportedUsage, UsageEstimate};
use engine::admission::AdmissionPermit;
use engine::admission::running_calls::RunningCalls;
use engine::app::App;
use engine::error::Error;
use engine::marketplace::{Deal, PREEMPTED_MARKER};
use engine::observability::metrics::Metrics;
use engine::observability::traces::CallTrace;
use engine::request::abandoned_reads::AbandonedReads;
use engine::request::batch_line::BatchLine;
use engine::request::client_link::ClientLink;
use engine::routing::circuits::{Circuits, Probe};
use engine::routing::confirmation::watch_probe;
use engine::routing::{CallEnd, PendingResponse, Target, TrialPermit};
use engine::screening::CallFindings;
use engine::upstream::health_check::CheckedCall;
use engine::upstream::send_gate::{GateStatus, SendGate};
use gateway_config::prices::{Price, Prices};
use interruption::Progress;
use memchr::memmem;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::usage::OpenAttempt;
use store::usage::request_log::{Decision, Outcome};
use target_health::ClassifiedFailure;
use tokio::time::Instant;

/// The way in which a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallEnding {
    /// The upstream sent a complete response, and its reported usage is charged. As with the providers' own billing, an
    /// upstream error costs nothing unless it reports usage.
    Completed { http_status: u16, usage: Usage },
    /// The response was interrupted before it completed. `usage` is what it had used until then, and `by` is the party
    /// that interrupted it.
    Interrupted { http_status: u16, usage: Usage, by: InterruptSource },
    /// The upstream had just closed the connection, so it did not read the request.
    Unread,
    /// No response arrived and the outcome is unknown, so at least the expected usage is charged.
    Unknown { by: InterruptSource },
}

impl CallEnding {
    fn interrupted_by(&self) -> Option<InterruptSource> {
        if let Self::Interrupted { by, .. } | Self::Unknown { by } = self { Some(*by) } else { None }
    }
}

/// The party that interrupted a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InterruptSource {
    /// The upstream, which has stopped working on the call.
    Upstream,
    /// The gateway canceled the call because of an upstream problem. The upstream may take a moment to notice, so the
    /// reserved capacity is released only after a grace period.
    Gateway,
    /// The gateway canceled the call because the client disconnected. The upstream may take a moment to notice, so the
    /// reserved capacity is released only after a grace period.
    Client,
    /// The gateway canceled the call because of one of its own rules: a guardrail, the output limit or its memory
    /// budget. This does not count against the target's health.
    Policy,
}

impl InterruptSource {
    /// Returns the party that interrupted a call that failed with `error`.
    pub(crate) fn from_error(error: &Error) -> Self {
        match error {
            Error::UpstreamUnreachable | Error::UpstreamInterrupted | Error::UpstreamClosed => Self::Upstream,
            Error::ResponseMemory(_) => Self::Policy,
            _ => Self::Gateway,
        }
    }
}

/// The data needed to bill and record one upstream call: its price, the upper bound on its usage, and the components to
/// notify when it completes.
#[derive(Debug, Default)]
pub(crate) struct CallTerms {
    /// Whether the client requested a stream.
    pub(crate) streamed: bool,
    /// The input tokens according to the gateway's own count.
    pub(crate) prompt_tokens: u64,
    /// The maximum number of tokens to charge if the upstream reports no usage and the gateway has to count or estimate
    /// it.
    pub(crate) used_max: u64,
    pub(crate) price: Price,
    /// Whether `price` stands in for the missing price of a hosted model.
    pub(crate) has_fallback_price: bool,
    /// Whether a cost that the provider reports is charged, because the model has no price.
    pub(crate) charges_reported_cost: bool,
    pub(crate) interruption: InterruptionTerms,
    /// The data for the target's health, or `None` if the call reveals nothing about it.
    pub(crate) checked: Option<CheckedCall>,
    /// The link to the client, which shows whether it left before the response started.
    pub(crate) link: Option<ClientLink>,
    /// The call's provider-run tools, if they affect its cost.
    pub(crate) tools: Option<Arc<ToolCosts>>,
    /// Whether usage that has no listed price is charged at conservative fallback rates.
    pub(crate) is_conservative: bool,
    /// The special endpoint type, such as image generation or audio, or `None` for chat and embeddings.
    pub(crate) kind: Option<&'static EndpointKind>,
    pub(crate) usage_estimate: Option<Box<UsageEstimate>>,
    /// The cell that receives the call's usage if the response completes.
    pub(crate) usage_cell: Option<UsageCell>,
    /// Whether a regional surcharge applies because the cloud provider processes the call in a single region. The
    /// gateway determines this before the call, because the response does not report the region.
    pub(crate) in_region: bool,
    /// The cost of writing a token to the provider's prompt cache, as a percentage of the input price: `[short-lived
    /// cache, cache of an hour or longer]`. See [`Price::charge`].
    pub(crate) cache_write_percent: [u64; 2],
    /// The percentage of cached input tokens that counts toward rate limits. `None` if the cluster's rate limits count
    /// all tokens, as quotas do.
    pub(crate) cached_percent: Option<u8>,
    /// The worst-case cost in nano-USD, which is charged instead of the expected cost if the call's outcome is unknown.
    /// It is set only for requests in a session, whose budget must never be exceeded.
    pub(crate) worst_nano_usd: Option<u64>,
    /// Updates the pool's typical token usage when this call completes, or `None` if the call must not affect it.
    pub(crate) learner: Option<UsageLearner>,
    /// The permit that lets this call test whether an unresponsive target has recovered, or `None` for an ordinary
    /// call.
    pub(crate) trial: Option<Arc<TrialPermit>>,
    /// The guardrail matches, or `None` if guardrails do not screen the call.
    pub(crate) findings: Option<Box<CallFindings>>,
    /// The trace span of this upstream call, or `None` if the request is not traced.
    pub(crate) trace: Option<CallTrace>,
    /// The terms of the marketplace trade, or `None` if the call is neither bought from nor sold to another gateway.
    pub(crate) deal: Option<Deal>,
    /// The record of the admission decision, which is stored when the call ends. `None` if decisions are not recorded.
    pub(crate) decision: Option<Box<Decision>>,
    /// The call's part of its request's log entry.
    pub(crate) log: Option<AttemptLog>,
    /// The hashes of the call's prompt, if they are recorded.
    pub(crate) turn: Option<Box<OpenTurn>>,
    /// The line of the batch file that the call executes, or `None` if the call is not part of a batch.
    pub(crate) batch: Option<Arc<dyn BatchLine>>,
}

impl CallTerms {
    /// Returns whether a provider's batch service served the call.
    fn uses_batch_service(&self) -> bool {
        self.batch.as_ref().is_some_and(|line| line.service_target().is_some())
    }
}

/// A shared cell that is filled when a response completes. It receives the response's usage, and the cost of writing to
/// the provider's short- and long-lived prompt cache as percentages of the input price.
pub(crate) type UsageCell = Arc<OnceLock<(Usage, [u64; 2])>>;

/// A running upstream call.
///
/// Dropping the call ends it. A stream then counts as interrupted, and any other call has an unknown outcome. If
/// the call was never sent upstream, its reservation is fully released and no usage record is written.
#[derive(Debug)]
pub(crate) struct Call {
    /// The open journal record, or `None` once the call has ended.
    open: Option<Box<OpenAttempt>>,
    gate: SendGate,
    /// Measures how long the target takes to start responding. It is `None` once the response has started.
    pending: Option<PendingResponse>,
    terms: Box<CallTerms>,
    metrics: Arc<Metrics>,
    prices: Arc<dyn Prices>,
    running: RunningCalls,
    cancel_grace: Duration,
    reserved: u64,
    /// Whether this call is the request's final attempt, so that its result counts as the request's outcome in the
    /// metrics.
    is_last: bool,
    wait: Duration,
    started_us: u64,
    /// The last few bytes of a response from a marketplace supplier. They are kept to detect a preemption marker that
    /// is split across two chunks.
    response_tail: Vec<u8>,
    /// The provider's own ID for the request.
    provider_request_id: Option<Arc<str>>,
    /// Whether the call is free because the marketplace supplier interrupted it to reclaim its capacity.
    is_free: bool,
    pub(crate) progress: Progress,
    /// The party that ended the response for the client while the upstream was still sending it.
    pub(crate) abandoned_by: Option<InterruptSource>,
    /// Whether the upstream completed a successful response, even if the client did not receive it.
    has_complete_response: bool,
    reads: AbandonedReads,
    failure: Option<Box<ClassifiedFailure>>,
}

impl Call {
    pub(crate) fn new(
        permit: AdmissionPermit,
        open: OpenAttempt,
        app: &App,
        target: &Arc<Target>,
        probe: Option<Probe>,
        terms: Box<CallTerms>,
    ) -> Self {
        app.metrics.in_flight.inc();
        app.activity.running_calls.start(&open.intent().pool, open.intent().key_id);
        let is_call = !terms.uses_batch_service();
        if is_call {
            target.pacer.consume(permit.spend.tokens);
        }
        // Rate limits may reserve fewer input tokens than the prompt has.
        let reserved = permit.spend.tokens.max(terms.prompt_tokens.saturating_add(permit.spend.output_tokens));
        let wait = permit.wait;
        let now = Instant::now();
        // A failing replica does not imply that others fail. Replica health checks replace the circuit breaker.
        let circuits =
            if permit.replica().is_some() { Circuits::disabled() } else { app.routing_policy.circuits.clone() };
        if let (Some(probe), Some(checked)) = (&probe, &terms.checked) {
            watch_probe(probe, checked.clone().health_check(None));
        }
        let gate = SendGate::new(permit, (target.clone(), probe), circuits);
        Self {
            reserved,
            wait,
            gate,
            pending: is_call.then(|| target.responsiveness.start_request(terms.streamed, now)),
            terms,
            open: Some(Box::new(open)),
            metrics: app.metrics.clone(),
            prices: app.prices.clone(),
            running: app.activity.running_calls.clone(),
            cancel_grace: app.client.cancel_grace,
            is_last: true,
            started_us: base::clock::boot_us(),
            response_tail: Vec::new(),
            provider_request_id: None,
            is_free: false,
            progress: Progress::new(now),
            abandoned_by: None,
            has_complete_response: false,
            reads: app.activity.abandoned_reads.clone(),
            failure: None,
        }
    }

    /// Returns the call's `SendGate`, which checks at the last moment that the request may still be sent upstream.
    pub(crate) fn gate(&self) -> SendGate {
        self.gate.clone()
    }

    /// Records that the upstream responded, along with the provider's request ID, if any.
    pub(crate) fn mark_responded(&mut self, provider_request_id: Option<&str>) {
        self.provider_request_id = provider_request_id.map(Arc::from);
        self.terms.trace.iter_mut().for_each(CallTrace::mark_responded);
    }

    /// Returns an empty collector for the response's ID and finish reasons, or `None` if the call is not traced.
    pub(crate) fn new_labels(&self) -> Option<Box<ResponseLabels>> {
        self.terms.trace.is_some().then(Box::default)
    }

    /// Moves the response's ID and finish reasons from `seen` to the call's trace span.
    pub(crate) fn record_labels(&mut self, seen: &mut ResponseSummary) {
        if let Some(trace) = &mut self.terms.trace {
            trace.labels = seen.labels.take();
        }
    }

    /// Records that this call is not the request's final attempt, so that its result is not counted as the request's
    /// outcome in the metrics.
    pub(crate) fn mark_not_final(&mut self) {
        self.is_last = false;
    }

    /// Returns the guardrail matches, or `None` if guardrails do not screen the call.
    pub(crate) fn findings(&mut self) -> Option<&mut CallFindings> {
        self.terms.findings.as_deref_mut()
    }

    /// Returns the usage to charge, based on `seen`, the summary of the response so far. If the upstream reported no
    /// usage, the gateway's own count or estimate is used.
    pub(crate) fn usage(&self, seen: &mut ResponseSummary) -> Usage {
        match self.terms.usage_estimate {
            Some(_) => self.endpoint_usage(&seen.endpoint_usage),
            None => seen.usage(self.terms.prompt_tokens, self.terms.used_max),
        }
    }

    /// Returns the usage to charge for a call whose size is known from its request, such as an image or audio call. It
    /// combines the estimate with the usage that the response `reported`.
    pub(crate) fn endpoint_usage(&self, reported: &ReportedUsage) -> Usage {
        let price = &self.terms.price;
        let used = |measure: &UsageEstimate| {
            measure.final_usage(reported, price.has_token_price(), price.has_unit_price(measure.kind.unit))
        };
        self.terms.usage_estimate.as_deref().map(used).unwrap_or_default()
    }

    /// Returns a cell that receives the call's usage when the response completes.
    pub(crate) fn usage_cell(&mut self) -> UsageCell {
        self.terms.usage_cell.insert(Arc::default()).clone()
    }

    /// Records a provider request ID that arrives after the response headers.
    pub(crate) fn set_provider_request_id(&mut self, id: &str) {
        self.provider_request_id = Some(id.into());
    }

    /// Returns the `usage` that the upstream reported, limited to plausible values. If its token or tool call counts
    /// are implausibly high, it is replaced by the request's worst case and marked as implausible. Otherwise, the
    /// cached and reasoning token counts are capped at the input and output totals.
    pub(crate) fn clamp_usage(&self, usage: Usage) -> Usage {
        usage.clamp_to_plausible(self.terms.prompt_tokens, self.terms.used_max)
    }

    /// Records in the metrics how closely the gateway's own input token count matches the count that the upstream
    /// reported.
    pub(crate) fn compare_token_counts(&self, seen: &ResponseSummary) {
        if let Some(usage) = &seen.usage {
            self.metrics.token_accuracy.record(seen.output_meter.tokenizer(), self.terms.prompt_tokens, usage.prompt);
        }
    }

    /// Returns the status of the call's send gate, which shows whether the request was sent upstream and, if not, why.
    pub(crate) fn gate_status(&self) -> GateStatus {
        self.gate.lock().status
    }

    /// Records that the upstream has started to send content. If the call is a circuit breaker probe, the probe
    /// succeeds now instead of at the end of the stream.
    pub(crate) fn mark_first_token(&mut self) {
        self.record_response_start(true);
        let mut gate = self.gate.lock();
        if let Some(probe) = gate.probe.take() {
            gate.circuits.record(&gate.target.name, CallEnd::Ok, Some(probe));
        }
    }

    fn record_response_start(&mut self, is_model_output: bool) {
        self.terms.trial = None;
        if let Some(pending) = self.pending.take() {
            pending.record_response(is_model_output, Instant::now());
        }
    }

    /// Counts a chunk of a stream, or the whole body of another response, if it comes from a marketplace supplier. A
    /// call is free if the supplier marks it as preempted, meaning that it reclaimed its capacity.
    pub(crate) fn observe_purchase(&mut self, bytes: &Bytes, is_stream: bool) {
        let Some(deal) = self.terms.deal.as_ref().filter(|deal| deal.is_bought()) else { return };
        deal.observe(bytes, is_stream);
        if is_stream {
            // Keep the tail of the previous chunk, because the notice may span two chunks.
            self.response_tail.extend_from_slice(bytes);
            self.is_free |= memmem::find(&self.response_tail, PREEMPTED_MARKER).is_some();
            let kept = self.response_tail.len().saturating_sub(PREEMPTED_MARKER.len());
            self.response_tail.drain(..kept);
        }
    }

    /// Returns whether the call tests a target's recovery, either as a trial call to an unresponsive target or as the
    /// probe of an open circuit breaker.
    pub(crate) fn is_trial(&self) -> bool {
        self.terms.trial.is_some() || self.gate.lock().probe.is_some()
    }

    /// Takes the circuit breaker probe from a call that was never sent, so that the next attempt can use it.
    pub(crate) fn take_probe(&self) -> Option<Probe> {
        self.gate.lock().probe.take()
    }

    /// Takes the admission decision from a call that was not processed, so that the next call can record it.
    pub(crate) fn take_decision(&mut self) -> Option<Box<Decision>> {
        self.terms.decision.take()
    }

    /// Ends the call, which charges its usage and releases its reservation. This must be called before the last byte of
    /// the response is sent to the client.
    pub(crate) fn end(mut self, ending: CallEnding) {
        self.close(ending);
    }

    fn close(&mut self, mut ending: CallEnding) {
        let Some(open) = self.open.take() else { return };
        if self.terms.link.as_ref().is_some_and(ClientLink::has_left) {
            self.abandoned_by = Some(InterruptSource::Client);
        }
        if let CallEnding::Completed { http_status, ref mut usage } = ending {
            (self.has_complete_response, self.progress.is_finished) = ((200..300).contains(&http_status), true);
            self.record_response_start(self.has_complete_response);
            if let Some(by) = self.abandoned_by.filter(|_| self.has_complete_response) {
                ending = CallEnding::Interrupted { http_status, usage: std::mem::take(usage), by };
            }
        }
        self.pending = None;
        // The log reports what happened, so its outcome is taken before the marketplace's rules replace the ending.
        let was_preempted = self.terms.deal.as_ref().is_some_and(Deal::was_preempted);
        let outcome = self.outcome(&ending, was_preempted);
        let ending = if was_preempted || self.is_unpaid(&ending) { CallEnding::Unread } else { ending };
        // The target's health is reported before the permit is released, because that admits the next request.
        self.report_health(&ending);
        let (permit, gate_status, target) = {
            let mut gate = self.gate.lock();
            (gate.permit.take(), gate.status, gate.target.clone())
        };
        self.metrics.in_flight.dec();
        self.running.end(&open.intent().pool, open.intent().key_id);
        let closing = Closing { open, permit, decision: self.terms.decision.take(), ending, outcome, target };
        match gate_status {
            GateStatus::Passed => self.settle(closing),
            _ => self.void(closing, gate_status),
        }
    }

    /// Returns whether a marketplace supplier is owed nothing for the call: it reclaimed its capacity, or the usage is
    /// unknown and therefore has no receipt.
    fn is_unpaid(&self, ending: &CallEnding) -> bool {
        let is_bought = || self.terms.deal.as_ref().is_some_and(Deal::is_bought);
        self.is_free || matches!(ending, CallEnding::Unknown { .. }) && is_bought()
    }
}

/// The parts of a call that has ended, which are either settled or voided.
struct Closing {
    open: Box<OpenAttempt>,
    /// The permit, or `None` if the request took it back for a renewal.
    permit: Option<AdmissionPermit>,
    decision: Option<Box<Decision>>,
    ending: CallEnding,
    outcome: Outcome,
    target: Arc<Target>,
}

impl Drop for Call {
    fn drop(&mut self) {
        let usage = Usage { prompt: self.terms.prompt_tokens, basis: UsageBasis::Counted, ..Usage::default() };
        self.close(if self.terms.streamed && self.terms.usage_estimate.is_none() {
            CallEnding::Interrupted { http_status: 0, usage, by: InterruptSource::Client }
        } else {
            CallEnding::Unknown { by: InterruptSource::Client }
        });
    }
}
