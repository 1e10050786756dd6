//! Tracks one running response of a realtime session. The response is counted and screened as it arrives, and is
//! settled with the usage that the provider reports at the end.

use super::super::SseDataParser;
use crate::relay::HeldCall;
use crate::settlement::{Call, CallEnding, InterruptSource};
use dialects::chat::{MediaTokens, Usage, UsageBasis};
use dialects::endpoints::{REALTIME, ReportedUsage};
use dialects::tokens::{Meter, TokenSource};
use dialects::{Family, Wire};
use engine::error::Error;
use engine::screening::StreamScreener;
use tokio::time::Instant;

/// The duration of output audio that counts as one token, in milliseconds. Source: OpenAI, "Managing costs" of the
/// Realtime API.
const OUTPUT_MS_PER_TOKEN: u64 = 50;

/// A response that has been requested from the provider.
pub(super) struct RunningResponse {
    call: Call,
    pub(super) deadline: Instant,
    /// The number of input tokens that were reserved for the response. Reserved output tokens are in the `output_max`
    /// field.
    prompt: u64,
    output_max: u64,
    text_meter: Meter,
    audio_ms: u64,
    screening: Option<StreamScreener>,
    /// Whether the response has been canceled.
    is_cancelled: bool,
}

impl RunningResponse {
    pub(super) fn new(held: HeldCall) -> Self {
        Self {
            call: held.call,
            deadline: held.deadline,
            prompt: held.info.route.attachments.tokens,
            output_max: held.info.output_max,
            text_meter: Meter::new(held.info.route.resolved.pool.tokenizer),
            audio_ms: 0,
            screening: held.screening.map(|rules| StreamScreener::new(rules, Wire::Responses, false)),
            is_cancelled: false,
        }
    }

    /// Records that the provider has started the response.
    pub(super) fn mark_started(&mut self, id: &str) {
        self.call.mark_responded(None);
        self.call.set_provider_request_id(id);
        self.call.mark_first_token();
    }

    pub(super) fn record_text(&mut self, text: &str) {
        self.call.mark_output();
        self.text_meter.add(TokenSource::Escaped(text));
    }

    pub(super) fn record_audio(&mut self, milliseconds: u64) {
        self.call.mark_output();
        self.audio_ms += milliseconds;
    }

    /// Returns whether the response must be canceled now because it has exceeded its reserved output tokens. It also
    /// marks the response as canceled, so later calls return `false`.
    pub(super) fn check_cap_exceeded(&mut self) -> bool {
        let is_over = self.counted_usage().completion > self.output_max;
        is_over && !std::mem::replace(&mut self.is_cancelled, true)
    }

    fn counted_usage(&mut self) -> Usage {
        let spoken = self.audio_ms / OUTPUT_MS_PER_TOKEN;
        let prompt = self.prompt;
        let completion = spoken + self.text_meter.tokens();
        Usage {
            prompt,
            completion,
            audio: MediaTokens::new(prompt, 0, spoken),
            basis: UsageBasis::Counted,
            ..Usage::default()
        }
    }

    /// Applies guardrails to an event that contains text, and returns the events for the client.
    ///
    /// # Errors
    /// Returns an error that names the rule if a rule blocks the event.
    pub(super) fn screen_event(&mut self, event: &str) -> Result<Vec<String>, Error> {
        let Some(screening) = &mut self.screening else { return Ok(vec![event.to_owned()]) };
        match screening.screen_events(format!("data: {}\n\n", event.replace(['\r', '\n'], " ")).into()) {
            Ok(events) => Ok(SseDataParser::new().feed(events)),
            Err(blocked) => {
                self.call.findings().iter().for_each(|findings| findings.record_block(&blocked));
                Err(blocked.into())
            }
        }
    }

    /// Settles the call with the usage in `response`, the provider's final response JSON. Returns the conversation's
    /// total tokens, including this response.
    pub(super) fn complete(mut self, response: &str) -> u64 {
        let reported = ReportedUsage::parse(&REALTIME, response.as_bytes()).tokens;
        let usage = match reported {
            Some(reported) => self.call.clamp_usage(reported),
            None => self.counted_usage(),
        };
        let tokens = usage.total();
        self.end(CallEnding::Completed { http_status: 200, usage });
        tokens
    }

    /// Ends the call after it was rejected. `event` is the provider's error event, or `None` if the gateway could not
    /// send the request.
    pub(super) fn end_rejected(mut self, event: Option<&str>) {
        match event.map(|event| dialects::parse_error(Family::Openai, 400, event.as_bytes())) {
            Some(failure) => self.call.set_provider_error(&failure, None),
            None => self.call.set_error(&Error::NotScreened),
        }
        self.end(CallEnding::Completed { http_status: 400, usage: Usage::default() });
    }

    /// Ends the call as interrupted, with the usage counted so far.
    pub(super) fn interrupt(mut self, by: InterruptSource) {
        let usage = self.counted_usage();
        self.end(CallEnding::Interrupted { http_status: 200, usage, by });
    }

    fn end(mut self, ending: CallEnding) {
        if let (Some(screening), Some(findings)) = (&mut self.screening, self.call.findings()) {
            findings.response.extend(std::mem::take(&mut screening.findings));
        }
        self.call.end(ending);
    }
}
