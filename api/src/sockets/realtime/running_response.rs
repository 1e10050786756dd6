//! Tracks one running response of a realtime session. The response is counted and screened as it arrives, and is
//! settled with the usage that the provider reports at the end.

use super::super::Events;
use crate::relay::HeldCall;
use crate::settlement::{Call, EndedBy, Ending};
use dialects::Wire;
use dialects::chat::{Basis, MediaTokens, Usage};
use dialects::endpoints::{REALTIME, Told};
use dialects::tokens::{Meter, Piece};
use engine::error::Error;
use engine::screening::AnswerStream;
use tokio::time::Instant;

/// The duration of one output audio token. Source: OpenAI, "Managing costs" of the Realtime API.
const SPOKEN_MS_PER_TOKEN: u64 = 50;

/// A response that has been requested from the provider.
pub(super) struct Running {
    call: Call,
    pub(super) deadline: Instant,
    /// The reserved input tokens. `output_max` is the reserved output tokens.
    prompt: u64,
    output_max: u64,
    written: Meter,
    spoken_ms: u64,
    screening: Option<AnswerStream>,
    /// Whether the response has been canceled.
    is_cancelled: bool,
}

impl Running {
    pub(super) fn new(held: HeldCall) -> Self {
        Self {
            call: held.call,
            deadline: held.deadline,
            prompt: held.on.line.attached.tokens,
            output_max: held.on.output_max,
            written: Meter::new(held.on.line.found.pool.tokenizer),
            spoken_ms: 0,
            screening: held.screening.map(|rules| AnswerStream::new(rules, Wire::Responses, false)),
            is_cancelled: false,
        }
    }

    /// Records that the provider has started the response.
    pub(super) fn begins(&mut self, id: &str) {
        self.call.has_answer(None);
        self.call.named_at_provider(id);
        self.call.answer_begins();
    }

    pub(super) fn wrote(&mut self, text: &str) {
        self.written.add(Piece::Escaped(text));
    }

    pub(super) fn spoke(&mut self, milliseconds: u64) {
        self.spoken_ms += milliseconds;
    }

    /// Returns true once, when the response first exceeds its reserved output and must be canceled.
    pub(super) fn passes_its_cap(&mut self) -> bool {
        let is_over = self.counted().completion > self.output_max;
        is_over && !std::mem::replace(&mut self.is_cancelled, true)
    }

    fn counted(&mut self) -> Usage {
        let spoken = self.spoken_ms / SPOKEN_MS_PER_TOKEN;
        let prompt = self.prompt;
        let completion = spoken + self.written.tokens();
        Usage {
            prompt,
            completion,
            audio: MediaTokens::new(prompt, 0, spoken),
            basis: Basis::Counted,
            ..Usage::default()
        }
    }

    /// Applies the firewall to an event that contains text, and returns the events for the client.
    ///
    /// # Errors
    /// Returns an error that names the rule if a rule blocks the event.
    pub(super) fn screened(&mut self, event: &str) -> Result<Vec<String>, Error> {
        let Some(screening) = &mut self.screening else { return Ok(vec![event.to_owned()]) };
        match screening.pass(format!("data: {}\n\n", event.replace(['\r', '\n'], " ")).into()) {
            Ok(events) => Ok(Events::new().of(events)),
            Err(blocked) => {
                self.call.findings().iter().for_each(|findings| findings.blocked(&blocked));
                Err(blocked.into())
            }
        }
    }

    /// Settles the call from the complete `response`. Returns the conversation's tokens, including this response.
    pub(super) fn done(mut self, response: &str) -> u64 {
        let told = Told::of(&REALTIME, response.as_bytes()).tokens;
        let usage = match told {
            Some(told) => self.call.bounded(told),
            None => self.counted(),
        };
        let tokens = usage.total();
        self.end(Ending::Answered { http_status: 200, usage });
        tokens
    }

    /// Ends the call after the provider rejected it.
    pub(super) fn refused(self) {
        self.end(Ending::Answered { http_status: 400, usage: Usage::default() });
    }

    /// Ends the call as interrupted, with the usage counted so far.
    pub(super) fn cut(mut self, by: EndedBy) {
        let usage = self.counted();
        self.end(Ending::Cut { http_status: 200, usage, by });
    }

    fn end(mut self, ending: Ending) {
        if let (Some(screening), Some(findings)) = (&mut self.screening, self.call.findings()) {
            findings.answer.extend(std::mem::take(&mut screening.findings));
        }
        self.call.end(ending);
    }
}
