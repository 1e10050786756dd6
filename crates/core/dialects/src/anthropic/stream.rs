//! Parses streaming and non-streaming Anthropic Messages responses into format-independent events.

use super::usage::UsageCounts;
use crate::block_sequencer::BlockSequencer;
use crate::chat::{Block, Event, Failure, StopReason, ToolKind, Usage};
use crate::json::{self, lenient};
use crate::reported_cost::{WithCost, with_cost};
use crate::untranslatable::{SkippedParts, UNKNOWN_PART};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// Parses an upstream's Anthropic Messages response, streaming or not, into format-independent events.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    usage: Box<UsageCounts>,
    /// Whether the provider ran code in a container.
    has_container: bool,
    sequencer: BlockSequencer,
    /// The JSON arguments that arrived in the `content_block_start` event of each open tool call, as `(block index,
    /// arguments)`. They are emitted when the block ends, unless later deltas stream the arguments instead.
    initial_inputs: Vec<(u64, String)>,
    /// Whether the latest event was a `content_block_delta`.
    pub(crate) has_read_delta: bool,
    pub(crate) skipped: SkippedParts,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    model: Option<String>,
    #[serde(borrow, default)]
    content: Vec<ContentBlock<'a>>,
    #[serde(default, deserialize_with = "lenient")]
    stop_reason: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    stop_sequence: Option<String>,
    #[serde(default, deserialize_with = "with_cost")]
    usage: WithCost<UsageCounts>,
    container: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct ContentBlock<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(default, deserialize_with = "lenient")]
    text: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    thinking: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    signature: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    data: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    name: Option<String>,
    #[serde(borrow)]
    input: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct StreamEvent<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(borrow)]
    message: Option<Message<'a>>,
    #[serde(default, deserialize_with = "lenient")]
    index: Option<u64>,
    #[serde(borrow)]
    content_block: Option<ContentBlock<'a>>,
    delta: Option<Delta>,
    #[serde(default, deserialize_with = "with_cost")]
    usage: WithCost<UsageCounts>,
}

#[derive(Deserialize)]
struct Delta {
    #[serde(default, deserialize_with = "lenient")]
    r#type: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    text: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    thinking: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    signature: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    partial_json: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    stop_reason: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    stop_sequence: Option<String>,
    container: Option<IgnoredAny>,
}

impl Reader {
    /// Parses a non-streaming response.
    pub(crate) fn parse_response(&mut self, body: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let message: Message<'_> = json::parse_deduplicated(body, &mut repaired).ok_or(json::UNREADABLE)?;
        if message.r#type == "error" {
            out.push(Event::Failed(parse_error(0, body)));
            return Ok(());
        }
        out.push(Event::Start { id: message.id, model: message.model });
        for (index, content) in (0..).zip(message.content) {
            self.start_block(index, content, out)?;
            self.end_block(index, out);
        }
        out.extend(message.stop_reason.map(|reason| Event::Stop(parse_stop(&reason, message.stop_sequence))));
        self.has_container = message.container.is_some();
        self.record_usage(message.usage, out);
        Ok(())
    }

    /// Parses the data of one stream event.
    pub(crate) fn parse_event(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let step: StreamEvent<'_> = json::parse_deduplicated(data, &mut repaired).ok_or(json::UNREADABLE)?;
        let index = step.index.unwrap_or_else(|| self.sequencer.open_block_index().unwrap_or(0));
        self.has_read_delta = step.r#type == "content_block_delta";
        match step.r#type.as_str() {
            "message_start" => {
                let message = step.message.ok_or("starts without a message")?;
                out.push(Event::Start { id: message.id, model: message.model });
                self.record_usage(message.usage, out);
            }
            "content_block_start" => {
                // Reusing an index ends the previous block with that index.
                self.end_block(index, out);
                if let Some(content) = step.content_block {
                    self.start_block(index, content, out)?;
                }
            }
            "content_block_delta" => {
                if let Some(delta) = step.delta {
                    self.handle_delta(index, delta, out);
                }
            }
            "content_block_stop" => self.end_block(index, out),
            "message_delta" => {
                if let Some(delta) = step.delta {
                    self.has_container |= delta.container.is_some();
                    if delta.stop_reason.is_some() {
                        self.end_all(out);
                    }
                    out.extend(delta.stop_reason.map(|reason| Event::Stop(parse_stop(&reason, delta.stop_sequence))));
                }
                self.record_usage(step.usage, out);
            }
            "message_stop" => {
                self.end_all(out);
                out.push(Event::Done);
            }
            "error" => out.push(Event::Failed(parse_error(0, data))),
            // A proxy in front of the provider reports its errors without an event type.
            "" if data.contains("\"error\"") => out.push(Event::Failed(parse_error(0, data))),
            // Ignore pings and future event types. Anthropic's documentation tells clients to skip unknown events.
            _ => {}
        }
        Ok(())
    }

    fn start_block(&mut self, index: u64, content: ContentBlock<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let (block, text) = match content.r#type.as_str() {
            "text" => (Block::Text, content.text),
            "thinking" => (Block::Thinking, content.thinking),
            "redacted_thinking" => (Block::Redacted(content.data.unwrap_or_default()), None),
            "tool_use" => {
                let (Some(id), Some(name)) = (content.id, content.name) else {
                    return Err("contains a tool call without a name");
                };
                let input = content.input.map(|raw| raw.get().to_owned());
                self.initial_inputs.extend(input.filter(|raw| raw != "{}").map(|raw| (index, raw)));
                (Block::Tool { id, name }, None)
            }
            "server_tool_use" => {
                self.skipped.add_tool_step();
                out.extend(match content.name.as_deref() {
                    Some("web_search") => Some(Event::ProviderTool(ToolKind::WebSearch)),
                    Some("advisor") => Some(Event::ProviderTool(ToolKind::Advisor)),
                    Some(name) if name.ends_with("code_execution") => {
                        Some(Event::ProviderTool(ToolKind::CodeExecution))
                    }
                    _ => None,
                });
                return Ok(());
            }
            kind => {
                // Source: `BetaContentBlock` in Anthropic's SDK.
                let steps = ["mcp_tool_use", "mcp_tool_listing", "container_upload", "compaction", "fallback"];
                if steps.contains(&kind) || kind.ends_with("_tool_result") {
                    self.skipped.add_tool_step();
                } else {
                    self.skipped.add_content(UNKNOWN_PART);
                }
                return Ok(());
            }
        };
        self.sequencer.start(index, Event::Open(block), out);
        for event in [
            text.filter(|text| !text.is_empty()).map(Event::Delta),
            content.signature.filter(|text| !text.is_empty()).map(Event::Signature),
        ] {
            event.into_iter().for_each(|event| self.sequencer.push(index, event, out));
        }
        Ok(())
    }

    fn handle_delta(&mut self, index: u64, delta: Delta, out: &mut Vec<Event>) {
        // Accept text for a block that was never started by opening the block implicitly.
        let block = match (&delta.text, &delta.thinking) {
            (Some(_), _) => Some(Block::Text),
            (_, Some(_)) => Some(Block::Thinking),
            _ => None,
        };
        if let Some(block) = block.filter(|_| !self.sequencer.contains(index)) {
            self.sequencer.start(index, Event::Open(block), out);
        }
        let event = match delta.r#type.as_deref() {
            Some("signature_delta") => delta.signature.map(Event::Signature),
            Some("input_json_delta") => {
                self.initial_inputs.retain(|(other, _)| *other != index);
                delta.partial_json.filter(|text| !text.is_empty()).map(Event::Delta)
            }
            _ => delta.text.or(delta.thinking).filter(|text| !text.is_empty()).map(Event::Delta),
        };
        event.into_iter().for_each(|event| self.sequencer.push(index, event, out));
    }

    fn end_block(&mut self, index: u64, out: &mut Vec<Event>) {
        if let Some(at) = self.initial_inputs.iter().position(|(other, _)| *other == index) {
            self.sequencer.push(index, Event::Delta(self.initial_inputs.remove(at).1), out);
        }
        self.sequencer.end(index, out);
    }

    fn end_all(&mut self, out: &mut Vec<Event>) {
        for (index, input) in std::mem::take(&mut self.initial_inputs) {
            self.sequencer.push(index, Event::Delta(input), out);
        }
        self.sequencer.end_all(out);
    }

    fn record_usage(&mut self, counts: WithCost<UsageCounts>, out: &mut Vec<Event>) {
        let Some((new, reported_nano_usd)) = counts else { return };
        self.usage.merge(new);
        out.extend(
            self.usage.usage(self.has_container).map(|usage| Event::Usage(Usage { reported_nano_usd, ..usage })),
        );
    }
}

fn parse_stop(reason: &str, sequence: Option<String>) -> StopReason {
    match reason {
        "max_tokens" => StopReason::Length,
        "tool_use" => StopReason::Tool,
        "stop_sequence" => StopReason::Sequence(sequence),
        "refusal" => StopReason::Refusal,
        "pause_turn" => StopReason::Pause,
        "model_context_window_exceeded" => StopReason::Context,
        // "Discard the response, and don't run its tool calls" (Anthropic's SDK, types/message.py).
        "schema_enforcement_failed" => StopReason::Malformed,
        "end_turn" | "compaction" => StopReason::End,
        _ => StopReason::Other(reason.into()),
    }
}

/// Parses an Anthropic error body. Pass 0 as `status` for an error that arrived inside a successful response, so that
/// the HTTP status is inferred from the error type.
pub(crate) fn parse_error(status: u16, body: &str) -> Failure {
    #[derive(Default, Deserialize)]
    struct ErrorEnvelope {
        #[serde(default)]
        error: ErrorFields,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct ErrorFields {
        message: Option<String>,
        r#type: Option<String>,
    }
    let ErrorEnvelope { error } = serde_json::from_str(body).unwrap_or_default();
    let status = match (status, error.r#type.as_deref()) {
        (0, Some("rate_limit_error")) => 429,
        (0 | 529, Some("overloaded_error")) | (529, _) => 503,
        (0, Some("invalid_request_error")) => 400,
        (0, _) => 500,
        (status, _) => status,
    };
    Failure { status, message: error.message.unwrap_or_default(), code: error.r#type, ..Failure::default() }
}
