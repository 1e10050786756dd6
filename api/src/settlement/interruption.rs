//! The rule that settles a response whose usage has not arrived: read on if that is cheap, and otherwise charge an
//! upper estimate.

use super::{Call, CallEnding, InterruptSource};
use dialects::chat::{ResponseSummary, Usage, UsageBasis, clearly_exceeds};
use dialects::prefixes::PromptBlocks;
use engine::request::abandoned_reads::{AbandonedReads, OpenCall};
use engine::routing::Target;
use gateway_config::OnDisconnect;
use gateway_config::prices::BillingTerms;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest time for which a target that stops is read on. Most responses end within it, and for the others it
/// makes the uncertain part of the estimate small.
const READ_MIN: Duration = Duration::from_secs(10);
/// The longest time for which any response is read on, in case it never ends.
const READ_MAX: Duration = Duration::from_mins(10);
/// The time that a provider may take to notice a closed connection.
const STOP_DELAY: Duration = Duration::from_millis(500);
/// The longest pause between chunks that is not taken for reasoning.
const CHUNK_GAP_MAX: Duration = Duration::from_millis(500);
/// The output tokens per second of a target whose speed has not been measured. Few hosted models are faster.
const UNKNOWN_SPEED: u64 = 1_000;

/// The facts about a call that determine the cost of an interruption.
#[derive(Debug, Default)]
pub(crate) struct InterruptionTerms {
    /// The target's behavior when this call's connection is closed. Only a hosted target gets an upper estimate.
    pub(crate) on_disconnect: OnDisconnect,
    /// Whether the call may continue after its client has left.
    pub(crate) may_read_on: bool,
    /// Whether the model can generate tokens that its stream omits.
    pub(crate) may_reason: bool,
    pub(crate) choices: u64,
    /// The output tokens of all choices that the request allows, or its expected output if it has no limit.
    pub(crate) output_limit: u64,
    /// Whether the request that was sent has an output limit.
    pub(crate) is_capped: bool,
    /// Whether a hard quota or budget depends on `output_limit`, so that the gateway enforces it.
    pub(crate) enforces_limit: bool,
    /// The context window, if the provider adds input of unknown size.
    pub(crate) input_max: Option<u64>,
    /// The prompt's hashes, if the target has a prompt cache and reports its usage only at the end.
    pub(crate) prompt: Option<PromptBlocks>,
}

/// The timing of a call's output.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(super) started_at: Instant,
    pub(super) first_output_at: Option<Instant>,
    last_output_at: Instant,
    /// The time before `last_output_at` in which the model could have reasoned unseen.
    unseen: Duration,
    is_reasoning: bool,
    /// Whether the model has stopped generating.
    pub(crate) is_finished: bool,
    /// Whether the client has delayed the response, so that its duration does not show the target's speed.
    pub(crate) is_delayed: bool,
    /// Whether the provider sent an error.
    pub(super) has_failed: bool,
}

impl Progress {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            started_at: now,
            first_output_at: None,
            last_output_at: now,
            unseen: Duration::ZERO,
            is_reasoning: false,
            is_finished: false,
            is_delayed: false,
            has_failed: false,
        }
    }

    /// Records that output arrived at `now`. `is_reasoning` marks reasoning, of which a stream may show only a summary.
    pub(crate) fn record_output(&mut self, now: Instant, is_reasoning: bool) {
        let gap = now.saturating_duration_since(self.last_output_at);
        if self.first_output_at.is_none() || self.is_reasoning || gap > CHUNK_GAP_MAX {
            self.unseen += gap;
        }
        self.first_output_at.get_or_insert(now);
        (self.last_output_at, self.is_reasoning) = (now, is_reasoning);
    }
}

impl Call {
    /// Returns how to read on if the call is abandoned now, or `None` if its connection must be closed at once. `seen`
    /// is the response so far, if it has started.
    pub(crate) fn read_plan(&self, seen: Option<&ResponseSummary>) -> Option<OpenCall> {
        let InterruptionTerms { on_disconnect, may_read_on, .. } = self.terms.interruption;
        if !may_read_on || seen.is_some_and(|seen| seen.done) {
            return None;
        }
        let speed = || self.gate.lock().target.billing.peak_speed();
        let bounded = (on_disconnect == OnDisconnect::Stops).then(speed).flatten();
        let read_for =
            bounded.and_then(|speed| self.worthwhile_read(speed, seen.is_some_and(ResponseSummary::has_input_usage)));
        Some(OpenCall {
            gate: self.gate(),
            key: self.open.as_ref()?.intent().key_id,
            read_for: read_for.unwrap_or(READ_MAX),
        })
    }

    /// Returns the time in which a target with `speed` generates output that costs as much as the uncertainty about
    /// the input, or `None` if that uncertainty has no bound.
    fn worthwhile_read(&self, speed: u64, has_input_usage: bool) -> Option<Duration> {
        let terms = &self.terms;
        if terms.tools.is_some() || !has_input_usage && terms.interruption.input_max.is_some() {
            return None;
        }
        let billing = BillingTerms { cache_write_percent: terms.cache_write_percent, ..BillingTerms::default() };
        let cost = |usage| terms.price.bill(&usage, billing).nano_usd;
        // The input can be almost free, because it is cached or because the count of an attachment is far too high.
        let prompt = if has_input_usage { 0 } else { terms.prompt_tokens };
        let uncertainty = cost(Usage { prompt, cache_written: prompt, ..Usage::default() });
        let per_second = cost(Usage { completion: speed, ..Usage::default() });
        Some(Duration::from_secs(uncertainty.checked_div(per_second).unwrap_or(0)).clamp(READ_MIN, READ_MAX))
    }

    /// Records that `by` has ended the response for the client, and returns the reads that can take the call over.
    pub(crate) fn abandon(&mut self, by: InterruptSource) -> AbandonedReads {
        self.abandoned_by = Some(by);
        self.reads.clone()
    }

    /// Returns whether `seen` is clearly past the output limit that was reserved.
    pub(crate) fn has_overrun(&self, seen: &mut ResponseSummary) -> bool {
        let terms = &self.terms.interruption;
        // Closing an abandoned response saves nothing if its target continues.
        let can_end = self.abandoned_by.is_none() || !self.continues_when_closed();
        terms.enforces_limit && can_end && !self.progress.is_finished && seen.exceeds_output(terms.output_limit)
    }

    /// Returns the number of choices that the request asked for.
    pub(crate) fn choices(&self) -> u64 {
        self.terms.interruption.choices
    }

    /// Returns whether the target is expected to generate the whole response even if its connection is closed.
    pub(crate) fn continues_when_closed(&self) -> bool {
        self.terms.interruption.on_disconnect == OnDisconnect::Continues
    }

    /// Raises the counted `usage` of a call that ended as `ending` to the most that the provider can have billed.
    pub(super) fn raise_to_upper_estimate(&self, usage: &mut Usage, ending: &CallEnding, target: &Target) {
        let terms = &self.terms.interruption;
        let progress = &self.progress;
        let is_counted = matches!(usage.basis, UsageBasis::Counted | UsageBasis::OutputCounted);
        // Providers do not bill a request that fails before its first token.
        let is_unbilled = progress.has_failed && progress.first_output_at.is_none();
        if !terms.on_disconnect.is_hosted() || !is_counted || is_unbilled || self.terms.usage_estimate.is_some() {
            return;
        }
        if usage.basis == UsageBasis::Counted {
            let cached = |prompt| target.billing.cached_tokens(prompt, usage.prompt, progress.started_at);
            usage.cached = terms.prompt.as_ref().map_or(0, cached);
            usage.prompt = usage.prompt.max(terms.input_max.unwrap_or(0));
            if self.terms.cache_write_percent[0] > 100 {
                usage.cache_written = usage.prompt - usage.cached;
            }
        }
        usage.prompt += self.terms.tools.as_ref().map_or(0, |tools| tools.result_tokens(usage));
        let is_closed =
            !progress.is_finished && ending.interrupted_by().is_some_and(|by| by != InterruptSource::Upstream);
        let mut output = self.generated_output(usage.completion, is_closed, target.billing.peak_speed());
        if is_closed && self.continues_when_closed() {
            output = output.max(terms.output_limit);
        }
        // The limit does not bound the unseen output of a target that has evidently ignored it.
        if (terms.is_capped || terms.enforces_limit) && !clearly_exceeds(usage.completion, terms.output_limit) {
            output = output.min(terms.output_limit);
        }
        usage.completion = usage.completion.max(output);
    }

    /// Returns the most output that the target can have generated so far, of which the gateway has `counted` a part.
    fn generated_output(&self, counted: u64, is_closed: bool, measured_speed: Option<u64>) -> u64 {
        let terms = &self.terms.interruption;
        let progress = &self.progress;
        let now = Instant::now();
        let delay = if is_closed { STOP_DELAY } else { Duration::ZERO };
        let has_ended_stream = progress.is_finished && progress.first_output_at.is_some();
        let since_output = if has_ended_stream { Duration::ZERO } else { now - progress.last_output_at };
        // All output of a lost response that was not a stream is unseen.
        let may_be_unseen = terms.may_reason || !self.terms.streamed && !progress.is_finished;
        let unseen = if may_be_unseen { progress.unseen + since_output } else { Duration::ZERO };
        let per_second = measured_speed.unwrap_or(UNKNOWN_SPEED).saturating_mul(terms.choices);
        let tokens_in =
            |time: Duration| per_second.saturating_mul(u64::try_from(time.as_millis()).unwrap_or(0)) / 1_000;
        let output = counted.saturating_add(tokens_in(unseen + delay));
        // Reasoning that the stream shows has been counted twice.
        if measured_speed.is_some() { output.min(tokens_in(now - progress.started_at + delay)) } else { output }
    }
}
