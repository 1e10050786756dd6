//! A format-independent model response, represented as a sequence of stream events.
//!
//! Only one block is open at a time, so opening a block closes the previous block. A non-streaming response is parsed
//! into the same events and reassembled from them.

use super::{ToolKind, Usage};
use crate::FailureClass;

/// An event in a model response.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The start of the response.
    Start {
        /// The response ID.
        id: Option<String>,
        /// The model that generates the response.
        model: Option<String>,
    },
    /// The start of a content block.
    Open(Block),
    /// The next chunk of the content block that the last `Open` event started: either text or part of a tool call's
    /// JSON arguments.
    Delta(String),
    /// The provider's opaque signature for the current reasoning block or tool call. The client must include it when it
    /// sends that block back in a later request.
    Signature(String),
    /// The log probabilities of the tokens in the following chunks. Present only if the client requested them.
    Logprobs(Vec<super::TokenLogprob>),
    /// The reason that the response ended.
    Stop(StopReason),
    /// The provider started one of its server-side tools, such as web search.
    ProviderTool(ToolKind),
    /// The cumulative token usage that the upstream has reported so far.
    Usage(Usage),
    /// The end of the stream. No events follow.
    Done,
    /// An error that the upstream reported and that ends the response.
    Failed(Failure),
}

/// The type of a content block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Block {
    /// Text output.
    Text,
    /// The reasoning that precedes the output.
    Thinking,
    /// Encrypted reasoning that only its provider can read.
    Redacted(String),
    /// The model's explanation for declining to respond.
    Refusal,
    /// A generated image. The block is complete when it opens, so no chunks follow.
    Image(super::GeneratedImage),
    /// A tool call.
    Tool {
        /// The ID that links the tool result to this call.
        id: String,
        /// The tool's name.
        name: String,
    },
}

/// The reason that a response ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The model finished its response.
    End,
    /// The output token limit was reached.
    Length,
    /// The model is waiting for tool results.
    Tool,
    /// The model generated one of the client's stop sequences. Contains the matched sequence, or `None` if the upstream
    /// did not report which one matched.
    Sequence(Option<String>),
    /// A content filter blocked the rest of the response.
    Filter,
    /// The model declined to respond.
    Refusal,
    /// The provider paused an unfinished turn. To continue the turn, the client must send another request that includes
    /// the output so far.
    Pause,
    /// The context window is full.
    Context,
    /// The model generated a tool call that cannot be parsed.
    Malformed,
    /// The provider ended the response early, or for an unknown reason. Contains the provider's own word.
    Other(Box<str>),
}

/// An error returned by an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status.
    pub status: u16,
    /// The error message.
    pub message: String,
    /// The request field that caused the error.
    pub param: Option<String>,
    /// The provider's error code.
    pub code: Option<String>,
    /// The retry delay in seconds, if the error body specifies one.
    pub retry_after_s: Option<u64>,
    /// The cause, by who can fix it.
    pub class: FailureClass,
    /// Whether no rule matched, so that `class` is only a guess.
    pub is_unclassified: bool,
    /// Whether the provider sent no error, but ended the response with the finish reason in `code`.
    pub is_finish_reason: bool,
}

/// A complete model response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModelResponse {
    /// The upstream's response ID.
    pub id: Option<String>,
    /// The model that generated the response.
    pub model: Option<String>,
    /// The content blocks, in order.
    pub blocks: Vec<BlockContent>,
    /// The reason that the response ended.
    pub stop: Option<StopReason>,
    /// The usage of the response.
    pub usage: Option<Usage>,
    /// The log probabilities of the generated tokens. Empty unless the client requested them.
    pub logprobs: Vec<super::TokenLogprob>,
    /// The time at which the response was complete, in seconds since the Unix epoch. `None` means its creation time.
    pub completed_s: Option<u64>,
}

/// One complete content block of a model response, such as text, reasoning or a tool call, with its accumulated text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockContent {
    /// The type of the block.
    pub block: Block,
    /// The text of the block, or the arguments of a tool call.
    pub text: String,
    /// The provider's opaque signature for a reasoning block or tool call, which must accompany the block when it is
    /// sent back to the provider.
    pub signature: Option<String>,
}

impl ModelResponse {
    /// Assembles a response from its events.
    pub fn from_events(events: impl IntoIterator<Item = Event>) -> Self {
        let mut response = Self::default();
        events.into_iter().for_each(|event| response.apply(event));
        response
    }

    /// Adds the next stream event to the response that is being assembled, e.g. by starting a content block or
    /// appending text to the last block.
    pub fn apply(&mut self, event: Event) {
        match event {
            Event::Start { id, model } => {
                self.id = id.or(self.id.take());
                self.model = model.or(self.model.take());
            }
            Event::Open(block) => self.blocks.push(BlockContent { block, text: String::new(), signature: None }),
            Event::Delta(text) => {
                if let Some(content) = self.blocks.last_mut() {
                    content.text.push_str(&text);
                }
            }
            Event::Signature(signature) => {
                if let Some(content) = self.blocks.last_mut() {
                    content.signature = Some(signature);
                }
            }
            Event::Logprobs(tokens) => self.logprobs.extend(tokens),
            Event::Stop(stop) => self.stop = Some(stop),
            Event::Usage(usage) => self.usage = Some(usage),
            Event::ProviderTool(_) | Event::Done | Event::Failed(_) => {}
        }
    }

    /// Returns the concatenated text of all blocks that match `predicate`.
    pub fn joined_text(&self, predicate: impl Fn(&Block) -> bool) -> String {
        self.blocks.iter().filter(|content| predicate(&content.block)).map(|content| content.text.as_str()).collect()
    }

    /// Returns whether the response contains a tool call.
    pub fn has_tools(&self) -> bool {
        self.blocks.iter().any(|content| matches!(content.block, Block::Tool { .. }))
    }
}

impl BlockContent {
    /// Returns the arguments of a tool call, or `{}` if they are blank.
    pub fn arguments(&self) -> &str {
        arguments(&self.text)
    }
}

/// Returns `text` as tool call arguments, or `{}` if `text` is blank.
pub fn arguments(text: &str) -> &str {
    if text.trim().is_empty() { "{}" } else { text }
}
