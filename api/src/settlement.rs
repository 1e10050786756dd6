//! Tracks one upstream call from its intent to its settlement.
//!
//! A call owns the reservation and the journal record, and ends both together exactly once, whatever happens to the
//! request. Its [`Gate`] decides at the last moment whether the request may be sent upstream (rule g of the ledger).

mod charge;

use crate::tool_costs::ToolCosts;
use dialects::chat::{AnswerSummary, Basis, Usage};
use dialects::endpoints::{Kind, Measure, Told};
use engine::admission::Admitted;
use engine::app::App;
use engine::batch_line::BatchLine;
use engine::circuits::{Circuits, Probe};
use engine::error::Error;
use engine::marketplace::{Deal, TAKEN_BACK};
use engine::metrics::Metrics;
use engine::routing::{CallEnd, PendingAnswer, Pool, Target, Trial};
use engine::running_calls::RunningCalls;
use engine::screening::CallFindings;
use engine::send_gate::{Gate, Passed};
use engine::traces::{CallTrace, Said};
use gateway_config::prices::{Price, Prices};
use ledger::model::Spend;
use memchr::memmem;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::usage::decisions::{Decision, End};
use store::usage::{Intent, Open};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The way in which a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The upstream sent a complete response, and its reported usage is charged. As with the providers' own billing, an
    /// upstream error costs nothing unless it reports usage.
    Answered { http_status: u16, usage: Usage },
    /// The response was interrupted after the given usage.
    Cut { http_status: u16, usage: Usage, by: EndedBy },
    /// The upstream had just closed the connection, so it did not read the request.
    Unread,
    /// No response arrived and the outcome is unknown, so the whole reservation is charged.
    Unknown { by: EndedBy },
}

/// The party that interrupted a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndedBy {
    /// The upstream, which has stopped working on the call.
    Upstream,
    /// The gateway, because of an upstream problem. The upstream may take a moment to notice, so the reservation is
    /// kept for that time.
    Us,
    /// The gateway, because the client disconnected. The reservation is kept as for `Us`.
    Client,
}

impl EndedBy {
    /// Returns the party that interrupted a call that failed with `error`.
    pub(crate) fn of(error: &Error) -> Self {
        match error {
            Error::UpstreamUnreachable | Error::UpstreamCut | Error::UpstreamClosed => Self::Upstream,
            _ => Self::Us,
        }
    }
}

/// The pool whose typical usage is updated when a call completes.
#[derive(Debug)]
pub(crate) struct Learns {
    pub(crate) pool: Arc<Pool>,
    /// The number of choices requested, or `None` if the client set a cap that is small enough to reserve in full.
    pub(crate) choices: Option<u64>,
}

impl Learns {
    fn note(&self, usage: &Usage, used: Spend, prompt_counted: u64) {
        if let Some(choices) = self.choices {
            self.pool.typical_output.note(usage.completion / choices.max(1));
        }
        self.pool.counted_prompts.note(used.tokens - used.output_tokens, prompt_counted);
    }
}

/// The usage limit and price of one upstream call, and the observers that are notified when it completes.
#[derive(Debug, Default)]
pub(crate) struct CallTerms {
    /// Whether the client requested a stream.
    pub(crate) streamed: bool,
    /// The input tokens according to the gateway's own count.
    pub(crate) prompt_tokens: u64,
    /// The maximum tokens that the call is assumed to use when the upstream reports no usage.
    pub(crate) used_max: u64,
    pub(crate) price: Price,
    /// The call's provider-run tools, if they affect its cost.
    pub(crate) tools: Option<Arc<ToolCosts>>,
    /// Whether items without a price cost the conservative rates.
    pub(crate) is_conservative: bool,
    /// The endpoint type, unless it is chat or embeddings. `measure` is set if the call's size is known from its
    /// request.
    pub(crate) kind: Option<&'static Kind>,
    pub(crate) measure: Option<Box<Measure>>,
    /// The cell that receives the call's usage if the response completes.
    pub(crate) used: Option<Used>,
    /// Whether the cloud processes the call in one region and the price has a regional surcharge. Cloud responses do
    /// not report this.
    pub(crate) in_region: bool,
    /// The cost of writing a token to the provider's cache. See [`Price::charge`].
    pub(crate) cache_write_percent: [u64; 2],
    /// The percentage at which rate limits count a cached token, or `None` in clusters where rate limits count the same
    /// tokens as quotas.
    pub(crate) cached_percent: Option<u8>,
    /// The cost that is charged instead of the expected cost if the call's outcome is unknown.
    pub(crate) worst_nano_usd: Option<u64>,
    /// The pool that updates its typical usage from this call.
    pub(crate) learns: Option<Learns>,
    /// The permit to test a target that has become unresponsive.
    pub(crate) trial: Option<Arc<Trial>>,
    /// The firewall's matches, or `None` if the firewall does not screen the call.
    pub(crate) findings: Option<Box<CallFindings>>,
    /// The call's span in the request's trace.
    pub(crate) trace: Option<CallTrace>,
    /// The marketplace deal, if the call is bought or sold.
    pub(crate) deal: Option<Deal>,
    /// The admission decision, which is recorded when the call ends.
    pub(crate) decision: Option<Box<Decision>>,
    /// The batch line that the call executes.
    pub(crate) batch: Option<Arc<dyn BatchLine>>,
}

impl CallTerms {
    /// Returns whether a provider's batch service served the call, in which case the call reveals nothing about its
    /// target's health.
    fn is_of_service(&self) -> bool {
        self.batch.as_ref().is_some_and(|line| line.service().is_some())
    }
}

/// A cell for a response's usage and the provider's cache write cost, which is filled once they are known.
pub(crate) type Used = Arc<OnceLock<(Usage, [u64; 2])>>;

/// A running upstream call.
///
/// Dropping the call ends it. A stream is then charged its counted usage, and any other call has an unknown outcome. A
/// call that never passed its gate is always void: its reservation is fully released and no usage record is written.
#[derive(Debug)]
pub(crate) struct Call {
    /// The open journal record, or `None` once the call has ended.
    open: Option<Box<Open>>,
    gate: Gate,
    /// The tracker of the target's response time, or `None` once the upstream has started to respond.
    pending: Option<PendingAnswer>,
    terms: Box<CallTerms>,
    metrics: Arc<Metrics>,
    prices: Arc<dyn Prices>,
    running: RunningCalls,
    cancel_grace: Duration,
    reserved: u64,
    /// Whether the client's request ends when this call ends.
    is_last: bool,
    wait: Duration,
    started_us: u64,
    /// The most recent bytes of a response that was bought from a supplier.
    last_heard: Vec<u8>,
    /// The provider's own ID for the request.
    id_at_provider: Option<Arc<str>>,
    /// Whether every build in the cluster can read journal records that include pricing terms.
    notes_terms: bool,
    /// Whether every build of the cluster reads version 9 of the journal.
    notes_all_terms: bool,
    /// Whether the supplier charges nothing for the call.
    is_free: bool,
}

impl Call {
    pub(crate) fn new(
        admitted: Admitted,
        open: Open,
        app: &App,
        (target, probe): (&Arc<Target>, Option<Probe>),
        terms: Box<CallTerms>,
    ) -> Self {
        app.metrics.in_flight.inc();
        app.running.begin(&open.intent().pool, open.intent().key_id);
        let is_call = !terms.is_of_service();
        if is_call {
            target.pace.begin(admitted.spend.tokens);
        }
        // Rate limits may reserve fewer input tokens than the prompt has.
        let reserved = admitted.spend.tokens.max(terms.prompt_tokens.saturating_add(admitted.spend.output_tokens));
        let wait = admitted.wait;
        // A failing replica does not imply that others fail. Replica health checks replace the circuit breaker.
        let circuits = if admitted.replica().is_some() { Circuits::off() } else { app.routing_policy.circuits.clone() };
        let gate = Gate::new(admitted, (target.clone(), probe), circuits);
        Self {
            reserved,
            wait,
            gate,
            pending: is_call.then(|| target.responsiveness.begin(terms.streamed, Instant::now())),
            terms,
            open: Some(Box::new(open)),
            metrics: app.metrics.clone(),
            prices: app.prices.clone(),
            running: app.running.clone(),
            cancel_grace: app.client.cancel_grace,
            is_last: true,
            started_us: base::clock::boot_us(),
            last_heard: Vec::new(),
            id_at_provider: None,
            notes_terms: app.admission.has_release(3),
            notes_all_terms: app.admission.has_release(4),
            is_free: false,
        }
    }

    /// Returns the gate that the request must pass before it is sent.
    pub(crate) fn gate(&self) -> Gate {
        self.gate.clone()
    }

    /// Records that the upstream responded, along with the provider's request ID, if any.
    pub(crate) fn has_answer(&mut self, id_at_provider: Option<&str>) {
        self.id_at_provider = id_at_provider.map(Arc::from);
        self.terms.trace.iter_mut().for_each(CallTrace::answered);
    }

    /// Records that the client's request continues after this call.
    pub(crate) fn is_not_the_last(&mut self) {
        self.is_last = false;
    }

    /// Returns the firewall's matches, or `None` if the firewall does not screen the call.
    pub(crate) fn findings(&mut self) -> Option<&mut CallFindings> {
        self.terms.findings.as_deref_mut()
    }

    /// Returns the usage according to the part of the response that was received.
    pub(crate) fn usage(&self, seen: &mut AnswerSummary) -> Usage {
        match self.terms.measure {
            Some(_) => self.told(&seen.told),
            None => seen.usage(self.terms.prompt_tokens, self.terms.used_max),
        }
    }

    /// Returns the usage of a call to an endpoint type, given what its response reported.
    pub(crate) fn told(&self, told: &Told) -> Usage {
        let price = &self.terms.price;
        let used = |measure: &Measure| measure.used(told, price.goes_by_tokens(), price.goes_by(measure.kind.unit));
        self.terms.measure.as_deref().map(used).unwrap_or_default()
    }

    /// Returns a cell that receives the call's usage when the response completes.
    pub(crate) fn tell_use(&mut self) -> Used {
        self.terms.used.insert(Arc::default()).clone()
    }

    /// Records a provider request ID that arrives after the response headers.
    pub(crate) fn named_at_provider(&mut self, id: &str) {
        self.id_at_provider = self.notes_terms.then(|| id.into());
    }

    /// Limits the usage that an upstream reported to plausible values.
    pub(crate) fn bounded(&self, usage: Usage) -> Usage {
        usage.bounded(self.terms.prompt_tokens, self.terms.used_max)
    }

    /// Compares the gateway's own input token count with the upstream's count.
    pub(crate) fn compare(&self, seen: &AnswerSummary) {
        if let Some(usage) = &seen.usage {
            self.metrics.counting.compared(seen.written.tokenizer(), self.terms.prompt_tokens, usage.prompt);
        }
    }

    /// Returns whether the request passed the gate.
    pub(crate) fn passed(&self) -> Passed {
        self.gate.lock().passed
    }

    /// Records that the upstream has started to send content. This marks the target as healthy, so that a probe does
    /// not last for the whole stream.
    pub(crate) fn answer_begins(&mut self) {
        self.answered(true);
        let mut hold = self.gate.lock();
        if let Some(probe) = hold.probe.take() {
            hold.circuits.note(&hold.target.name, CallEnd::Ok, Some(probe));
        }
    }

    fn answered(&mut self, is_models: bool) {
        self.terms.trial = None;
        if let Some(pending) = self.pending.take() {
            pending.answered(is_models, Instant::now());
        }
    }

    /// Scans the response for the supplier's notice that it reclaimed its capacity, which makes the call free.
    pub(crate) fn hears_its_supplier(&mut self, bytes: &[u8]) {
        if self.terms.deal.as_ref().is_some_and(Deal::is_bought) {
            // Keep the tail of the previous chunk, because the notice may span two chunks.
            self.last_heard.extend_from_slice(bytes);
            self.is_free |= memmem::find(&self.last_heard, TAKEN_BACK).is_some();
            let kept = self.last_heard.len().saturating_sub(TAKEN_BACK.len());
            self.last_heard.drain(..kept);
        }
    }

    /// Returns whether the call tests a target that had failed.
    pub(crate) fn is_trial(&self) -> bool {
        self.terms.trial.is_some() || self.gate.lock().probe.is_some()
    }

    /// Takes back the probe of a call that was never sent.
    pub(crate) fn take_probe(&self) -> Option<Probe> {
        self.gate.lock().probe.take()
    }

    /// Ends the call. This must be called before the last byte of the response is sent to the client.
    pub(crate) fn end(mut self, ending: Ending) {
        self.close(ending);
    }

    fn close(&mut self, ending: Ending) {
        let Some(mut open) = self.open.take() else { return };
        if let Ending::Answered { http_status, .. } = ending {
            self.answered((200..300).contains(&http_status));
        }
        self.pending = None;
        let was_taken_back = self.terms.deal.as_ref().is_some_and(Deal::was_taken_back);
        // A preempted response is free. A buyer also pays nothing if the usage is unknown, because there is no receipt.
        let is_bought = || self.terms.deal.as_ref().is_some_and(Deal::is_bought);
        let is_unpaid = self.is_free || matches!(ending, Ending::Unknown { .. }) && is_bought();
        let ending = if was_taken_back || is_unpaid { Ending::Unread } else { ending };
        let (admitted, passed, target) = {
            let mut hold = self.gate.lock();
            let probe = hold.probe.take();
            if let Some(end) = call_end(hold.passed, &ending, &hold.target).filter(|_| !self.terms.is_of_service()) {
                if end == CallEnd::Ok {
                    hold.target.forbidden.clear();
                }
                hold.target.calls.count(end);
                if probe.is_some() || !(hold.is_duplicate_failure && end == CallEnd::Failed) {
                    hold.circuits.note(&hold.target.name, end, probe);
                }
            }
            (hold.admitted.take(), hold.passed, hold.target.clone())
        };
        self.metrics.in_flight.dec();
        self.running.end(&open.intent().pool, open.intent().key_id);
        if let Some(trace) = self.terms.trace.take() {
            trace_end(trace, open.intent(), &target, &ending, self.terms.streamed);
        }
        let decision = self.terms.decision.take();
        if passed == Passed::Yes {
            self.settle(*open, admitted, (&ending, &target), decision);
            return;
        }
        // A request that reached its gate too late is admitted again and gets a new decision.
        if let Some(mut decision) = decision.filter(|_| passed == Passed::NotYet) {
            let has_left =
                matches!(ending, Ending::Cut { by: EndedBy::Client, .. } | Ending::Unknown { by: EndedBy::Client });
            decision.facts.end = if has_left { End::Left } else { End::Unreached };
            open.decided(decision);
        }
        // Dropping an admission that was never used refunds it in full.
        drop(admitted);
        let call = open.intent().call;
        if let Err(cause) = open.void() {
            tracing::error!(request_id = %call.request, %cause, "failed to write to the usage journal; after a restart, this request will be charged although \
                it was never sent");
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let usage = Usage { prompt: self.terms.prompt_tokens, basis: Basis::Counted, ..Usage::default() };
        self.close(if self.terms.streamed && self.terms.measure.is_none() {
            Ending::Cut { http_status: 0, usage, by: EndedBy::Client }
        } else {
            Ending::Unknown { by: EndedBy::Client }
        });
    }
}

/// Ends the call's trace span and records its attributes.
fn trace_end(trace: CallTrace, intent: &Intent, target: &Target, ending: &Ending, is_stream: bool) {
    let provider = target.dialect.vendor().map_or(target.dialect.name(), |vendor| vendor.name_in_traces);
    let model = target.model_named(&intent.model);
    let mut attributes = vec![
        ("gen_ai.operation.name", Said::Word(trace.operation())),
        ("gen_ai.provider.name", Said::Word(provider)),
        ("gen_ai.request.model", Said::Text(model.clone())),
        ("tokligence.target", Said::Text(target.name.clone())),
    ];
    let (status, usage, is_error) = match ending {
        Ending::Answered { http_status, usage } => (*http_status, Some(usage), *http_status >= 400),
        Ending::Cut { http_status, usage, by } => (*http_status, Some(usage), *by == EndedBy::Upstream),
        Ending::Unread => (0, None, false),
        Ending::Unknown { by } => (0, None, *by == EndedBy::Upstream),
    };
    if status > 0 {
        attributes.push(("http.response.status_code", Said::Number(status.into())));
    }
    if let Some(usage) = usage {
        attributes.push(("gen_ai.usage.input_tokens", Said::Number(usage.prompt)));
        attributes.push(("gen_ai.usage.output_tokens", Said::Number(usage.completion)));
    }
    if is_error {
        attributes.push((
            "error.type",
            if status > 0 { Said::Text(status.to_string().into()) } else { Said::Word("connection") },
        ));
    }
    trace.end(model, attributes, is_stream, is_error);
}

/// Returns what the call's outcome implies about its target's health, or `None` if the target was never tried.
fn call_end(passed: Passed, ending: &Ending, target: &Target) -> Option<CallEnd> {
    Some(match (passed, ending) {
        // The connection could not be established.
        (Passed::NotYet, Ending::Unknown { by: EndedBy::Upstream }) => CallEnd::Failed,
        (Passed::NotYet | Passed::TooLate | Passed::Barred | Passed::Unprocessed(_), _) | (_, Ending::Unread) => {
            return None;
        }
        (_, Ending::Answered { http_status: 200..=399, .. }) => CallEnd::Ok,
        // With a rejected provider API key, the target can serve no requests.
        (_, Ending::Answered { http_status: 401 | 500.., .. }) => CallEnd::Failed,
        (_, Ending::Answered { http_status: 403, .. }) if target.forbidden.is_the_keys() => CallEnd::Failed,
        (_, Ending::Answered { .. }) => CallEnd::Refused,
        (_, Ending::Cut { by: EndedBy::Client, .. } | Ending::Unknown { by: EndedBy::Client }) => CallEnd::Left,
        (_, Ending::Cut { .. } | Ending::Unknown { .. }) => CallEnd::Failed,
    })
}

/// Settles the reservation after a grace period in which the upstream can notice the disconnect.
fn give_back(admitted: Admitted, used: Spend, grace: Duration) {
    match Handle::try_current() {
        Ok(runtime) if !grace.is_zero() => {
            #[cfg(feature = "sabotage")]
            if base::faults::are_on("leak-on-cancel") {
                return std::mem::forget(admitted);
            }
            runtime.spawn(async move {
                tokio::time::sleep(grace).await;
                admitted.settle(used);
            });
        }
        _ => admitted.settle(used),
    }
}
