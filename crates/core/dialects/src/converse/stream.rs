//! Parses streaming and non-streaming Converse responses into format-independent events.
//!
//! The engine converts each message of Bedrock's binary stream to a server-sent event whose data is
//! `{"EVENT_TYPE": PAYLOAD}`, or `{"exception": {"type": NAME, "message": TEXT}}` for an error. A complete response is
//! also a valid event, for models that cannot stream.

use crate::block_sequencer::BlockSequencer;
use crate::chat::{BillingExtras, Block, Event, Failure, StopReason, Usage};
use crate::json::{self, lenient};
use crate::untranslatable::{SkippedParts, UNKNOWN_PART};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// The maximum size of a signature or of encrypted reasoning, in bytes. Both are buffered until their block ends.
const OPAQUE_BYTES_MAX: usize = 16 << 20;

/// Parses a Converse response, streaming or not, into format-independent events.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    sequencer: BlockSequencer,
    /// The index and type of the current text or reasoning block. Such blocks have no start event.
    implicit_block: Option<(u64, ImplicitKind)>,
    /// The signature or the encrypted reasoning of `implicit_block`.
    opaque: Vec<u8>,
    has_tool_call: bool,
    has_stopped: bool,
    has_usage: bool,
    pub(crate) skipped: SkippedParts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ImplicitKind {
    Text,
    Reasoning,
    Redacted,
}

/// A stream event or a complete response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Payload<'a> {
    message_start: Option<IgnoredAny>,
    #[serde(borrow)]
    content_block_start: Option<BlockEvent<'a>>,
    #[serde(borrow)]
    content_block_delta: Option<BlockEvent<'a>>,
    #[serde(borrow)]
    content_block_stop: Option<BlockEvent<'a>>,
    message_stop: Option<MessageStop>,
    metadata: Option<Metadata>,
    exception: Option<Exception>,
    #[serde(borrow)]
    output: Option<Output<'a>>,
    stop_reason: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    usage: Option<TokenCounts>,
    #[serde(default, deserialize_with = "lenient")]
    service_tier: Option<ServiceTier>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BlockEvent<'a> {
    #[serde(default)]
    content_block_index: u64,
    #[serde(borrow, alias = "start", alias = "delta")]
    content: Option<Content<'a>>,
}

#[derive(Deserialize)]
struct Output<'a> {
    #[serde(borrow)]
    message: Message<'a>,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow, default)]
    content: Vec<Content<'a>>,
}

/// A content block, or the start or a chunk of one.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content<'a> {
    text: Option<String>,
    #[serde(borrow)]
    tool_use: Option<ToolCall<'a>>,
    reasoning_content: Option<Reasoning>,
    image: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ToolCall<'a> {
    tool_use_id: Option<String>,
    name: Option<String>,
    /// The arguments: an object in a complete response, and a string with a part of their JSON in a stream.
    #[serde(borrow)]
    input: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reasoning {
    reasoning_text: Option<ReasoningText>,
    text: Option<String>,
    signature: Option<String>,
    redacted_content: Option<String>,
}

#[derive(Deserialize)]
struct ReasoningText {
    text: Option<String>,
    signature: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MessageStop {
    #[serde(default)]
    stop_reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default, deserialize_with = "lenient")]
    usage: Option<TokenCounts>,
    #[serde(default, deserialize_with = "lenient")]
    service_tier: Option<ServiceTier>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TokenCounts {
    /// The input tokens that were neither read from the cache nor written to it.
    input_tokens: u64,
    output_tokens: u64,
    cache_read_input_tokens: Option<u64>,
    cache_write_input_tokens: Option<u64>,
    cache_details: Option<Vec<CacheDetail>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CacheDetail {
    ttl: String,
    input_tokens: u64,
}

#[derive(Deserialize)]
struct ServiceTier {
    r#type: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Exception {
    r#type: String,
    message: String,
}

impl Reader {
    /// Parses a non-streaming response.
    pub(crate) fn parse_response(&mut self, body: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let payload: Payload<'_> = json::parse_deduplicated(body, &mut repaired).ok_or(json::UNREADABLE)?;
        self.read_response(payload, out)
    }

    /// Parses the data of one stream event. Unknown events are skipped, as AWS's SDKs do.
    pub(crate) fn parse_event(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let payload: Payload<'_> = json::parse_deduplicated(data, &mut repaired).ok_or(json::UNREADABLE)?;
        if payload.output.is_some() {
            self.read_response(payload, out)?;
            out.push(Event::Done);
        } else if let Some(exception) = payload.exception {
            out.push(Event::Failed(exception.into_failure()));
        } else if payload.message_start.is_some() {
            out.push(Event::Start { id: None, model: None });
        } else if let Some(event) = payload.content_block_start.or(payload.content_block_delta) {
            if let Some(content) = event.content {
                self.read_content(event.content_block_index, content, out)?;
            }
        } else if let Some(event) = payload.content_block_stop {
            self.end_block(event.content_block_index, out);
        } else if let Some(stop) = payload.message_stop {
            self.stop(&stop.stop_reason, out);
            out.extend(self.has_usage.then_some(Event::Done));
        } else if let Some(metadata) = payload.metadata {
            self.has_usage = true;
            out.extend(metadata.usage.map(|counts| Event::Usage(counts.into_usage(metadata.service_tier))));
            out.extend(self.has_stopped.then_some(Event::Done));
        }
        Ok(())
    }

    fn read_response(&mut self, payload: Payload<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        out.push(Event::Start { id: None, model: None });
        for (index, content) in (0..).zip(payload.output.into_iter().flat_map(|output| output.message.content)) {
            self.read_content(index, content, out)?;
            self.end_block(index, out);
        }
        if let Some(reason) = payload.stop_reason {
            self.stop(&reason, out);
        }
        out.extend(payload.usage.map(|counts| Event::Usage(counts.into_usage(payload.service_tier))));
        Ok(())
    }

    fn read_content(&mut self, index: u64, content: Content<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if let Some(text) = content.text {
            self.push_text((index, ImplicitKind::Text), text, out);
        } else if let Some(reasoning) = content.reasoning_content {
            self.read_reasoning(index, reasoning, out)?;
        } else if let Some(call) = content.tool_use {
            self.read_tool_call(index, call, out)?;
        } else {
            self.skipped.add_content(if content.image.is_some() { "an image" } else { UNKNOWN_PART });
        }
        Ok(())
    }

    fn read_reasoning(&mut self, index: u64, reasoning: Reasoning, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let Reasoning { reasoning_text, text, signature, redacted_content } = reasoning;
        let ReasoningText { text, signature } = reasoning_text.unwrap_or(ReasoningText { text, signature });
        self.push_text((index, ImplicitKind::Reasoning), text.unwrap_or_default(), out);
        if let Some(signature) = signature.filter(|signature| !signature.is_empty()) {
            self.enter_block((index, ImplicitKind::Reasoning), out);
            self.opaque.extend(signature.bytes());
        }
        if let Some(data) = redacted_content {
            self.enter_block((index, ImplicitKind::Redacted), out);
            // Each chunk has its own base64 padding.
            STANDARD.decode_vec(data, &mut self.opaque).map_err(|_| "contains malformed encrypted reasoning")?;
        }
        if self.opaque.len() > OPAQUE_BYTES_MAX { Err("is too large") } else { Ok(()) }
    }

    fn read_tool_call(&mut self, index: u64, call: ToolCall<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        self.end_implicit_block(out);
        match (call.tool_use_id, call.name) {
            (Some(id), Some(name)) => {
                self.has_tool_call = true;
                // Reusing an index ends the previous block with that index.
                self.sequencer.end(index, out);
                self.sequencer.start(index, Event::Open(Block::Tool { id, name }), out);
            }
            _ if self.sequencer.contains(index) => {}
            _ => return Err("contains a tool call without a name"),
        }
        let input = match call.input.map(RawValue::get) {
            Some(raw) if raw.starts_with('"') => serde_json::from_str::<String>(raw).map_err(|_| json::UNREADABLE)?,
            other => other.unwrap_or_default().to_owned(),
        };
        if !input.is_empty() {
            self.sequencer.push(index, Event::Delta(input), out);
        }
        Ok(())
    }

    /// Appends text or reasoning. Some models send an empty block before a tool call, which opens nothing.
    fn push_text(&mut self, block: (u64, ImplicitKind), text: String, out: &mut Vec<Event>) {
        if !text.is_empty() {
            self.enter_block(block, out);
            self.sequencer.push(block.0, Event::Delta(text), out);
        }
    }

    /// Makes `(index, kind)` the current text or reasoning block, and ends the previous one.
    fn enter_block(&mut self, (index, kind): (u64, ImplicitKind), out: &mut Vec<Event>) {
        if self.implicit_block == Some((index, kind)) {
            return;
        }
        self.end_implicit_block(out);
        self.sequencer.end(index, out);
        self.implicit_block = Some((index, kind));
        match kind {
            ImplicitKind::Text => self.sequencer.start(index, Event::Open(Block::Text), out),
            ImplicitKind::Reasoning => self.sequencer.start(index, Event::Open(Block::Thinking), out),
            // This block opens when all of its data has arrived.
            ImplicitKind::Redacted => {}
        }
    }

    fn end_implicit_block(&mut self, out: &mut Vec<Event>) {
        let Some((index, kind)) = self.implicit_block.take() else { return };
        let opaque = std::mem::take(&mut self.opaque);
        if kind == ImplicitKind::Redacted {
            self.sequencer.start(index, Event::Open(Block::Redacted(STANDARD.encode(opaque))), out);
        } else if !opaque.is_empty() {
            self.sequencer.push(index, Event::Signature(String::from_utf8_lossy(&opaque).into_owned()), out);
        }
        self.sequencer.end(index, out);
    }

    fn end_block(&mut self, index: u64, out: &mut Vec<Event>) {
        match self.implicit_block {
            Some((current, _)) if current == index => self.end_implicit_block(out),
            _ => self.sequencer.end(index, out),
        }
    }

    fn stop(&mut self, reason: &str, out: &mut Vec<Event>) {
        self.end_implicit_block(out);
        self.sequencer.end_all(out);
        self.has_stopped = true;
        out.push(Event::Stop(match reason {
            "max_tokens" => StopReason::Length,
            "stop_sequence" => StopReason::Sequence(None),
            "guardrail_intervened" | "content_filtered" => StopReason::Filter,
            "refusal" => StopReason::Refusal,
            "malformed_model_output" | "malformed_tool_use" => StopReason::Malformed,
            "model_context_window_exceeded" => StopReason::Context,
            "end_turn" | "tool_use" if self.has_tool_call => StopReason::Tool,
            "end_turn" | "tool_use" => StopReason::End,
            _ => StopReason::Other(reason.into()),
        }));
    }
}

impl TokenCounts {
    fn into_usage(self, tier: Option<ServiceTier>) -> Usage {
        let cached = self.cache_read_input_tokens.unwrap_or(0);
        let cache_written = self.cache_write_input_tokens.unwrap_or(0);
        let long_writes = self.cache_details.iter().flatten().filter(|detail| detail.ttl == "1h");
        let mut extras = BillingExtras::default();
        if let Some(tier) = tier {
            extras.set_tier(&tier.r#type);
        }
        extras.with_tokens(Usage {
            prompt: self.input_tokens.saturating_add(cached).saturating_add(cache_written),
            completion: self.output_tokens,
            cached,
            cache_written,
            cache_written_long: long_writes.fold(0, |sum, detail| detail.input_tokens.saturating_add(sum)),
            ..Usage::default()
        })
    }
}

impl Exception {
    fn into_failure(self) -> Failure {
        let status = match self.r#type.as_str() {
            "throttlingException" | "serviceQuotaExceededException" => 429,
            "serviceUnavailableException" => 503,
            "validationException" => 400,
            "modelStreamErrorException" => 502,
            _ => 500,
        };
        Failure { status, message: self.message, code: Some(self.r#type), ..Failure::default() }
    }
}
