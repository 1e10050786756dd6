//! One answer of a conversation by voice while it runs: counted as it comes, screened, and settled by what the provider says at its end.

use super::super::Events;
use crate::relay::HeldCall;
use crate::settlement::{Call, EndedBy, Ending};
use dialects::Wire;
use dialects::chat::{Basis, MediaTokens, Usage};
use dialects::kinds::{REALTIME, Told};
use dialects::tokens::{Meter, Piece};
use engine::error::Error;
use engine::screening::AnswerStream;
use tokio::time::Instant;

/// A token of a model's voice lasts so long. Source: OpenAI, "Managing costs" of the Realtime API.
const SPOKEN_MS_PER_TOKEN: u64 = 50;

/// An answer that was asked for.
pub(super) struct Running {
    call: Call,
    pub(super) deadline: Instant,
    /// What is held for it to read and to write.
    prompt: u64,
    output_max: u64,
    written: Meter,
    spoken_ms: u64,
    screening: Option<AnswerStream>,
    /// It was told to stop.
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

    /// The provider has begun it.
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

    /// Whether it has just passed what is held for it, and is to be stopped.
    pub(super) fn passes_its_cap(&mut self) -> bool {
        let is_over = self.counted().completion > self.output_max;
        is_over && !std::mem::replace(&mut self.is_cancelled, true)
    }

    fn counted(&mut self) -> Usage {
        let spoken = self.spoken_ms / SPOKEN_MS_PER_TOKEN;
        let (prompt, completion) = (self.prompt, spoken + self.written.tokens());
        Usage {
            prompt,
            completion,
            audio: MediaTokens::new(prompt, 0, spoken),
            basis: Basis::Counted,
            ..Usage::default()
        }
    }

    /// What goes to the client for an event with texts in it.
    ///
    /// # Errors
    /// Names the rule that withholds it.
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

    /// Settles it by its whole `response`; gives the tokens of the conversation with it.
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

    /// The provider did not take it.
    pub(super) fn refused(self) {
        self.end(Ending::Answered { http_status: 400, usage: Usage::default() });
    }

    /// Its end never came.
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
