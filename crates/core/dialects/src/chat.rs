//! The intermediate representation shared by all API formats. Each format converts to and from these types, and no
//! format depends on another.
//!
//! If the client and the upstream use the same format, the gateway parses only the request's [`RequestParams`] and observes the
//! response ([`ResponseSummary`]). Everything else is forwarded as raw bytes. If the formats differ, the complete
//! [`Request`] and every [`Event`] pass through these types.

mod billing_extras;
mod event;
mod image;
mod labels;
mod logprobs;
mod meta;
mod request;

pub(crate) use crate::json::Text;
pub(crate) use billing_extras::{BillingExtras, valid_model_name};
pub use event::{Block, BlockContent, Event, Failure, ModelResponse, StopReason, arguments};
pub use image::GeneratedImage;
pub(crate) use image::ImageRequest;
pub use labels::ResponseLabels;
pub(crate) use logprobs::LogprobsRequest;
pub use logprobs::TokenLogprob;
pub use meta::ResponseMeta;
pub(crate) use model_types::models::{Effort, Thinking};
pub use model_types::usage::{
    BillingTier, CacheState, HostedCalls, ImageOption, ImageOptions, Item, ItemUnit, MediaTokens, Modality, SubCall,
    ToolKind, Units, Usage, UsageBasis,
};
pub(crate) use request::{
    Format, Media, MediaKind, Part, Reasoning, Request, Role, Sampling, Source, Tool, ToolChoice, ToolUse, Turn,
};

use crate::delta_template::DeltaTemplate;
use crate::models::Profile;
use crate::tokens::{Meter, TokenSource};

/// The few parameters, such as the model and the output token limit, that the gateway reads from every request, even
/// one that it forwards without translation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestParams {
    /// The requested model.
    pub model: String,
    /// Whether the client requested a streaming response.
    pub stream: bool,
    /// Whether the client requested usage at the end of the stream.
    pub wants_usage: bool,
    /// The output token limit that the client set for each choice (alternative completion), or `None` if the client set
    /// no limit.
    pub output_max: Option<u64>,
    /// The number of choices (alternative completions) that the client requested, e.g. with OpenAI's `n`. At least 1.
    pub choices: u64,
    /// The reasoning token budget that the client requested. If the request has no token limit that covers both
    /// reasoning and output, these tokens are allowed in addition to the output tokens.
    pub thinking_tokens: u64,
    /// The requested OpenAI service tier.
    pub service_tier: RequestedTier,
}

/// The values of OpenAI's `service_tier` that the gateway distinguishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RequestedTier {
    /// The field is omitted, or is `auto`, `default` or any other value.
    #[default]
    Standard,
    /// The client requested `priority`, so the gateway gives the request the highest scheduling priority that the
    /// client's API key allows.
    Priority,
    /// The client requested `flex`, so the gateway schedules the request two priority levels lower than usual.
    Flex,
}

/// The settings that adapt a client's request to its upstream, such as the model name and the output token limit.
#[derive(Clone, Copy, Debug)]
pub struct RequestChanges<'a> {
    /// The upstream model name.
    pub model: &'a str,
    /// The output token limit per choice to send upstream. It is added if the client set no limit, and replaces a
    /// higher client limit. With `None`, the gateway sets no limit.
    pub output_max: Option<u64>,
    /// The field name under which the output token limit is sent in a Chat Completions request, e.g. `max_tokens`.
    pub output_field: &'a str,
    /// The capabilities of the model.
    pub profile: Profile,
    /// The policy for Anthropic prompt caching.
    pub caching: PromptCaching<'a>,
}

/// Determines which prompts the gateway marks for Anthropic's prompt caching when the client has set no cache
/// breakpoints.
#[derive(Clone, Copy, Debug, Default)]
pub enum PromptCaching<'a> {
    /// Cache no prompts.
    #[default]
    Off,
    /// Cache prompts that are likely to be sent again: agents' runs, other conversations from their second turn on,
    /// and prompt prefixes that the `RecentPrefixes` record has seen recently.
    Auto(&'a dyn RecentPrefixes),
    /// Cache all prompts.
    Always,
}

/// A record of recently seen prompt prefixes.
pub trait RecentPrefixes: std::fmt::Debug {
    /// Records the prompt prefix with this `hash`, and returns whether it had already been seen recently before this
    /// call.
    fn check_and_record(&self, hash: u64) -> bool;
}

/// The usage that a provider has reported so far for a request to an endpoint other than chat and embeddings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedUsage {
    /// The reported token counts.
    pub tokens: Option<Usage>,
    /// The quantity that the provider reported in the endpoint's billing unit, e.g. the number of images or
    /// milliseconds of audio.
    pub amount: Option<u64>,
    /// The size and quality of the generated images.
    pub image_options: ImageOptions,
}

/// The token usage and completion state of an upstream response, accumulated as its events arrive.
#[derive(Debug)]
pub struct ResponseSummary {
    /// The last usage that the upstream reported.
    pub usage: Option<Usage>,
    /// The usage reported by an endpoint other than chat and embeddings.
    pub endpoint_usage: ReportedUsage,
    /// Whether the upstream has sent a finish reason, which means that the model has stopped generating.
    pub finished: bool,
    /// A finish reason that the API format does not define.
    pub other_finish_reason: Option<Box<str>>,
    /// The response's ID and finish reasons, or `None` if they are not collected.
    pub labels: Option<Box<ResponseLabels>>,
    /// Whether the end-of-stream marker has arrived.
    pub done: bool,
    /// Whether the open block is reasoning, of which the stream may contain only a summary.
    pub is_reasoning: bool,
    /// The gateway's own count of output tokens.
    pub output_meter: Meter,
    /// The details of the response that affect its cost apart from token counts, such as the service tier and
    /// provider-run tool calls.
    pub(crate) extras: BillingExtras,
    /// The number of calls to provider-run tools, such as web search, that the stream has started so far. These calls
    /// are billed even if the stream ends before its final usage report.
    tools_started: HostedCalls,
    /// The size of the stream's audio chunks, in bytes of base64.
    pub(crate) audio_bytes: u64,
    /// The latest event of a Chat Completions stream that is passed through.
    pub(crate) repeated: RepeatedEvent,
}

/// A parsed event with which later events are compared, so that similar ones need no parsing.
#[derive(Debug, Default)]
pub(crate) struct RepeatedEvent {
    pub(crate) template: DeltaTemplate,
    /// The offset at which the event's text ends.
    pub(crate) text_end: usize,
    /// The part of the event that the client does not receive, which may be empty.
    pub(crate) removed: std::ops::Range<usize>,
}

impl ResponseSummary {
    /// Creates a summary for a response that has not started yet. `written` is the token counter that will count the
    /// response's output.
    pub fn new(written: Meter) -> Self {
        Self {
            usage: None,
            endpoint_usage: ReportedUsage::default(),
            finished: false,
            other_finish_reason: None,
            labels: None,
            done: false,
            is_reasoning: false,
            output_meter: written,
            extras: BillingExtras::default(),
            tools_started: HostedCalls::default(),
            audio_bytes: 0,
            repeated: RepeatedEvent::default(),
        }
    }

    /// Updates the token counts and completion state of this summary with the next event of the upstream response.
    pub fn record(&mut self, event: &Event) {
        if let Event::Open(block) = event {
            self.is_reasoning = *block == Block::Thinking;
        }
        match event {
            Event::Open(Block::Tool { name, .. }) => self.output_meter.add_buffered(TokenSource::Text(name)),
            Event::Delta(text) => self.output_meter.add_buffered(TokenSource::Text(text)),
            Event::Start { id: Some(id), .. } => self.labels.iter_mut().for_each(|labels| labels.record_id(id)),
            Event::Stop(stop) => self.record_stop(stop),
            Event::Usage(usage) => self.record_usage(usage.clone()),
            Event::ProviderTool(tool) => self.tools_started.add(*tool),
            Event::Done => self.done = true,
            _ => {}
        }
    }

    pub(crate) fn record_stop(&mut self, stop: &StopReason) {
        self.finished = true;
        self.labels.iter_mut().for_each(|labels| labels.record_stop(stop));
        if let StopReason::Other(reason) = stop {
            self.other_finish_reason = Some(reason.clone());
        }
    }

    /// Stores a usage report. A report without tokens counts as missing, because servers send zeros as placeholders.
    pub fn record_usage(&mut self, usage: Usage) {
        if usage.total() > 0 {
            self.usage = Some(usage);
        }
    }

    /// Returns whether the upstream has reported the input tokens.
    pub fn has_input_usage(&self) -> bool {
        self.usage.as_ref().is_some_and(|usage| usage.prompt > 0)
    }

    /// Returns whether the gateway's count of the output is clearly above `limit` tokens, whatever the model's tokenizer.
    pub fn exceeds_output(&mut self, limit: u64) -> bool {
        let tokenizer = self.output_meter.tokenizer();
        let exceeds = |tokens| clearly_exceeds(tokenizer.lower_bound(tokens), limit);
        // The size is checked first, so that only long responses are tokenized while they stream.
        self.audio_bytes == 0 && exceeds(self.output_meter.size()) && exceeds(self.output_meter.tokens())
    }

    /// Returns the usage that the upstream reported, or the gateway's own count if the report is missing or incomplete.
    ///
    /// `prompt_counted` is the gateway's count of the input tokens. `used_max` is the maximum of input plus output
    /// tokens that the request allows. It caps the count, unless the output clearly exceeds it.
    pub fn usage(&mut self, prompt_counted: u64, used_max: u64) -> Usage {
        let mut usage = self.usage.clone().unwrap_or_default().clamp_to_plausible(prompt_counted, used_max);
        let has_output = usage.completion > 0 || self.output_meter.is_empty();
        let is_final = self.usage.is_some() && has_output && (self.finished || self.done);
        if is_final && !self.has_input_usage() {
            return Usage { prompt: prompt_counted, basis: UsageBasis::InputCounted, ..usage };
        }
        if is_final || usage.basis == UsageBasis::Implausible {
            return usage;
        }
        usage.basis = UsageBasis::OutputCounted;
        if !self.has_input_usage() {
            (usage.prompt, usage.basis) = (prompt_counted, UsageBasis::Counted);
        }
        // A client that disconnects before the final usage still pays for the tools that ran. Most streams use one container.
        let started = HostedCalls { code_runs: self.tools_started.code_runs.min(1), ..self.tools_started };
        usage.hosted = usage.hosted.max(started).max(self.extras.hosted);
        let audio = self.audio_bytes.div_ceil(AUDIO_BYTES_PER_TOKEN);
        // The meter counts base64 at four bytes per token.
        let written = self.output_meter.tokens().saturating_sub(self.audio_bytes / 4) + audio;
        let limit = used_max.saturating_sub(prompt_counted);
        let written = if self.exceeds_output(limit) { written } else { written.min(limit) };
        if written > usage.completion {
            usage.completion = written;
            usage.audio.output = u32::try_from(audio).unwrap_or(u32::MAX);
        }
        usage
    }
}

/// Returns whether `tokens` is above `limit` by more than tokenizers and message formats can explain.
pub fn clearly_exceeds(tokens: u64, limit: u64) -> bool {
    tokens > limit.saturating_add(limit / 2).saturating_add(64)
}

/// The number of Base64 bytes of streamed audio that correspond to one token. The audio is 24 kHz PCM16, and a token
/// covers 50 ms. Source: OpenAI, "Managing costs" of the Realtime API.
const AUDIO_BYTES_PER_TOKEN: u64 = 3_200;

/// Specifies whether an upstream stream event is forwarded to the client unchanged, forwarded with a part removed, or
/// dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventAction {
    /// Forward the event unchanged.
    Forward,
    /// Drop the event, because the client did not request it.
    Discard,
    /// Forward the event with this byte range removed, because the range contains data that the client did not request.
    ForwardWithout(std::ops::Range<usize>),
}
