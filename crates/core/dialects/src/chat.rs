//! The hub of all dialects. A dialect reads its wire form into these and writes it from these; none knows another.
//!
//! With the same dialect on both sides only a request's [`Head`] is read and its answer watched ([`AnswerSummary`]); all else stays
//! in the bytes. Across dialects the whole [`Request`] and every [`Event`] pass through here.

mod event;
mod items;
mod request;
mod text;
mod usage;

pub use crate::provider_tools::ToolKind;
pub use event::{Answer, Block, BlockContent, Event, Failure, Stop, arguments};
pub use items::{CacheState, ImageOption, ImageOptions, Item, ItemUnit, Modality};
pub(crate) use request::{
    Choice, Effort, Format, Kind, Media, Part, Reasoning, Request, Role, Sampling, Source, Thinking, Tool, ToolUse,
    Turn,
};
pub(crate) use text::Text;
pub(crate) use usage::Extras;
pub(crate) use usage::model_name;
pub use usage::{Basis, BilledAs, HostedCalls, MediaTokens, SubCall, Units, Usage};

use crate::kinds::Told;
use crate::models::Profile;
use crate::tokens::{Meter, Piece};

/// What the gateway needs to know of a request, whether it is translated or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The model that is asked for.
    pub model: String,
    /// Whether the answer is to be streamed.
    pub stream: bool,
    /// Whether the client wants the usage at the end of a stream.
    pub wants_usage: bool,
    /// The largest output of one choice that the client allows.
    pub output_max: Option<u64>,
    /// How many choices it wants, at least 1.
    pub choices: u64,
    /// Tokens of thinking that the client allows beside the output, where it names no cap on both.
    pub thinking: u64,
    /// OpenAI's word for urgency.
    pub service: Service,
}

/// OpenAI's `service_tier`, as far as it means something here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Service {
    /// Nothing said, or `auto`, `default` and anything else.
    #[default]
    Usual,
    /// As urgent as the key may be.
    Priority,
    /// Two priorities lower.
    Flex,
}

/// What is changed in the client's bytes on their way to the upstream.
#[derive(Clone, Copy, Debug)]
pub struct Changes<'a> {
    /// The model's name at the upstream.
    pub model: &'a str,
    /// The output cap of one choice, written where the client gave none; none where nobody chose one.
    pub output_max: Option<u64>,
    /// The field of OpenAI's chat completions that carries it.
    pub output_field: &'a str,
    /// What the model takes.
    pub profile: Profile,
    /// Which prompts Anthropic is asked to keep.
    pub caching: Caching<'a>,
}

/// Which prompts the gateway asks Anthropic to keep in its cache, where the client says nothing about that.
#[derive(Clone, Copy, Debug, Default)]
pub enum Caching<'a> {
    /// None.
    #[default]
    Off,
    /// Those that are likely to be read again: conversations from their second turn on, and beginnings that were seen lately.
    Auto(&'a dyn Beginnings),
    /// All.
    Always,
}

/// Knows how prompts began lately.
pub trait Beginnings: std::fmt::Debug {
    /// Takes note of a beginning; says whether it was there lately.
    fn was_there(&self, hash: u64) -> bool;
}

/// What was seen of an answer so far.
#[derive(Debug)]
pub struct AnswerSummary {
    /// The last usage that the upstream reported.
    pub usage: Option<Usage>,
    /// What the answer of a kind told of its use.
    pub told: Told,
    /// A choice said why it ended.
    pub finished: bool,
    /// The stream's end mark came.
    pub done: bool,
    /// Our own count of what was written.
    pub written: Meter,
    /// What it is billed by beside tokens.
    pub(crate) extras: Extras,
    /// Provider-run tools that the stream has announced.
    tools_started: HostedCalls,
    /// The size of the stream's audio chunks, in bytes of base64.
    pub(crate) audio_bytes: u64,
}

impl AnswerSummary {
    /// `written` counts what the model writes.
    pub fn new(written: Meter) -> Self {
        Self {
            usage: None,
            told: Told::default(),
            finished: false,
            done: false,
            written,
            extras: Extras::default(),
            tools_started: HostedCalls::default(),
            audio_bytes: 0,
        }
    }

    /// Takes note of an event.
    pub fn note(&mut self, event: &Event) {
        match event {
            Event::Open(Block::Tool { name, .. }) => self.written.gather(Piece::Text(name)),
            Event::Delta(text) => self.written.gather(Piece::Text(text)),
            Event::Stop(_) => self.finished = true,
            Event::Usage(usage) => self.usage = Some(usage.clone()),
            Event::ProviderTool(tool) => self.tools_started.add(*tool),
            Event::Done => self.done = true,
            _ => {}
        }
    }

    /// The upstream's usage, or our own count where it gave none, or not to the end: that is a guess, and an upstream writes no more
    /// than it was asked for. `used_max` is the most that the call can have used.
    pub fn usage(&mut self, prompt_counted: u64, used_max: u64) -> Usage {
        let counted = || Usage { prompt: prompt_counted, basis: Basis::Counted, ..Usage::default() };
        let reported = self.usage.clone().map_or_else(counted, |usage| usage.bounded(prompt_counted, used_max));
        let is_whole = self.usage.is_some() && (self.finished || self.done);
        if is_whole || reported.basis == Basis::Implausible {
            return reported;
        }
        // A client that disconnects before the final usage still pays for the tools that ran. Most streams use one container.
        let started = HostedCalls { code_runs: self.tools_started.code_runs.min(1), ..self.tools_started };
        let reported = Usage { hosted: reported.hosted.max(started).max(self.extras.hosted), ..reported };
        let audio = self.audio_bytes.div_ceil(AUDIO_BYTES_PER_TOKEN);
        // The meter counts base64 at four bytes per token.
        let written = self.written.tokens().saturating_sub(self.audio_bytes / 4) + audio;
        // Some providers report the input at the start and the output only at the end.
        match written.min(used_max.saturating_sub(prompt_counted)) {
            written if written > reported.completion => {
                let audio = MediaTokens { output: u32::try_from(audio).unwrap_or(u32::MAX), ..reported.audio };
                Usage { completion: written, audio, basis: Basis::Counted, ..reported }
            }
            _ => reported,
        }
    }
}

/// Streamed audio is 24 kHz PCM16 in base64, and a token lasts 50 ms. Source: OpenAI, "Managing costs" of the Realtime API.
const AUDIO_BYTES_PER_TOKEN: u64 = 3_200;

/// What becomes of one event of a stream on its way to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keep {
    /// It goes on as it is.
    All,
    /// The client did not ask for it.
    Nothing,
    /// These bytes of it the client did not ask for.
    Without(std::ops::Range<usize>),
}
