//! Parses streaming and non-streaming OpenAI Responses output into format-independent events.

use super::read::REDACTED_PREFIX;
use super::usage::{HostedTools, ToolUsage, UsageCounts};
use crate::block_sequencer::{BlockSequencer, DELAYED_BYTES_MAX};
use crate::chat::{Block, Event, Failure, GeneratedImage, StopReason, ToolKind, Usage};
use crate::json::{self, lenient};
use crate::reported_cost::{WithCost, with_cost};
use crate::untranslatable::{SkippedParts, UNKNOWN_PART};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The types of the output items that record OpenAI's own processing, and that a client does not have to act on.
/// Source: `ResponseOutputItem` in OpenAI's SDK.
const STEP_ITEMS: [&str; 18] = [
    "web_search_call",
    "x_search_call",
    "file_search_call",
    "code_interpreter_call",
    "tool_search_call",
    "tool_search_output",
    "mcp_call",
    "mcp_list_tools",
    "clock_call",
    "clock_call_output",
    "video_metadata_call",
    "video_metadata_call_output",
    "video_read_call",
    "video_read_call_output",
    "reasoning_deadline",
    "current_time_reminder",
    "configuration_update",
    "compaction",
];

/// Parses an upstream's OpenAI Responses API response, streaming or not, into format-independent events.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    has_started: bool,
    /// The latest block of each output item that is not done, by `output_index`.
    blocks: BTreeMap<u64, BlockState>,
    /// The `output_index` of the open block that is not a tool call. Such a block ends when the next one starts, whereas
    /// a tool call delays later blocks until its item is done.
    open_text: Option<u64>,
    sequencer: BlockSequencer,
    /// The size of the events that arrived while output items overlapped.
    delayed_bytes: usize,
    /// Whether any output item has produced a block or is done.
    has_items: bool,
    has_message: bool,
    has_tools: bool,
    has_refusal: bool,
    hosted: HostedTools,
    pub(crate) skipped: SkippedParts,
    /// The sequence number of the last event.
    pub(crate) sequence: u64,
    /// The complete response object, once the upstream has sent it.
    pub(crate) final_response: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockKind {
    Text,
    Refusal,
    Thinking,
    Tool,
    /// An image or redacted reasoning, which has no chunks.
    Whole,
}

#[derive(Debug)]
struct BlockState {
    kind: BlockKind,
    call_id: Option<String>,
    /// The `summary_index` that last received text, or `None` if the block is still empty. A blank line separates the
    /// parts of a reasoning summary.
    part: Option<u64>,
}

#[derive(Deserialize)]
struct StreamEvent<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(default)]
    sequence_number: u64,
    #[serde(default)]
    output_index: u64,
    #[serde(default)]
    summary_index: u64,
    #[serde(borrow)]
    response: Option<&'a RawValue>,
    #[serde(borrow)]
    item: Option<&'a RawValue>,
    #[serde(borrow)]
    delta: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Response<'a> {
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    model: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    status: Option<String>,
    #[serde(borrow, default)]
    output: Option<Vec<&'a RawValue>>,
    #[serde(default, deserialize_with = "lenient")]
    incomplete_details: Option<IncompleteDetails>,
    #[serde(default, deserialize_with = "with_cost")]
    usage: WithCost<UsageCounts>,
    #[serde(default, deserialize_with = "lenient")]
    tool_usage: Option<ToolUsage>,
    #[serde(default, deserialize_with = "lenient")]
    service_tier: Option<String>,
    error: Option<ErrorDetails>,
}

#[derive(Deserialize)]
struct IncompleteDetails {
    #[serde(default, deserialize_with = "lenient")]
    reason: Option<String>,
}

#[derive(Default, Deserialize)]
struct ErrorDetails {
    #[serde(default, deserialize_with = "lenient")]
    code: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    message: Option<String>,
}

#[derive(Deserialize)]
struct Item {
    r#type: String,
    #[serde(default, deserialize_with = "lenient")]
    call_id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    name: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    arguments: Option<String>,
    #[serde(default)]
    content: Option<Vec<Part>>,
    #[serde(default)]
    summary: Option<Vec<Part>>,
    #[serde(default, deserialize_with = "lenient")]
    encrypted_content: Option<String>,
    /// The base64 image of an `image_generation_call`.
    #[serde(default, deserialize_with = "lenient")]
    result: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    output_format: Option<String>,
    #[serde(default, deserialize_with = "crate::json::small_tree")]
    extra_content: Option<serde_json::Value>,
}

/// The fields that identify an item, which can be read without copying its content.
#[derive(Default, Deserialize)]
struct ItemHead {
    r#type: String,
    call_id: Option<String>,
}

#[derive(Deserialize)]
struct Part {
    #[serde(default)]
    r#type: String,
    #[serde(default, deserialize_with = "lenient")]
    text: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    refusal: Option<String>,
}

impl Reader {
    /// Parses a non-streaming response.
    pub(crate) fn parse_response(&mut self, body: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let response: Response<'_> = json::parse_deduplicated(body, &mut repaired).ok_or(json::UNREADABLE)?;
        if response.status.as_deref() == Some("failed") || (response.status.is_none() && response.error.is_some()) {
            out.push(Event::Failed(to_failure(response.error.unwrap_or_default())));
            return Ok(());
        }
        out.push(Event::Start { id: response.id.clone(), model: response.model.clone() });
        for (index, raw) in (0..).zip(response.output.iter().flatten()) {
            self.read_done_item(index, Some(raw), out)?;
        }
        self.emit_stop(&response, out);
        self.final_response = Some(body.to_owned());
        Ok(())
    }

    /// Parses the data of one stream event.
    pub(crate) fn parse_event(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        // Some servers send this marker after a failure too, so only the final response completes a stream.
        if data == "[DONE]" {
            return Ok(());
        }
        if self.blocks.len() > 1 || self.sequencer.has_buffered_blocks() {
            self.delayed_bytes += data.len();
            if self.delayed_bytes > DELAYED_BYTES_MAX {
                // Parsing continues, because a stream that is passed through still needs its usage.
                self.skipped.add_content("too much interleaved output");
                self.sequencer.end_all(out);
                self.blocks.clear();
            }
        }
        let mut repaired = String::new();
        let step: StreamEvent<'_> = json::parse_deduplicated(data, &mut repaired).ok_or(json::UNREADABLE)?;
        self.sequence = step.sequence_number;
        let index = step.output_index;
        match step.r#type.as_str() {
            "response.created" | "response.in_progress" | "response.queued" => self.start(step.response, out)?,
            "response.output_item.added" => self.handle_item_added(index, &parse_item(step.item)?, out)?,
            "response.output_text.delta" => self.handle_delta(index, BlockKind::Text, &step, out)?,
            "response.refusal.delta" => self.handle_delta(index, BlockKind::Refusal, &step, out)?,
            "response.reasoning_summary_text.delta" | "response.reasoning_text.delta" => {
                self.handle_delta(index, BlockKind::Thinking, &step, out)?;
            }
            "response.function_call_arguments.delta" => self.handle_delta(index, BlockKind::Tool, &step, out)?,
            "response.output_item.done" => self.read_done_item(index, step.item, out)?,
            "response.completed" | "response.incomplete" | "response.failed" => self.finish(step.response, out)?,
            "error" => out.push(Event::Failed(super::super::openai::stream::parse_error(0, &wrap_error(data)))),
            // A proxy in front of the provider reports its errors in the form of Chat Completions.
            "" if data.contains("\"error\"") => {
                out.push(Event::Failed(super::super::openai::stream::parse_error(0, data)))
            }
            // Ignore the steps of provider-run tools and future event types.
            _ => {}
        }
        Ok(())
    }

    fn read_done_item(&mut self, index: u64, raw: Option<&RawValue>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        self.has_items = true;
        self.hosted.record(raw.and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default());
        self.handle_item_done(index, parse_item(raw)?, out)
    }

    /// Emits the output that only the final response contains. Its positions can differ from the stream's indexes, so
    /// an item counts as missing only if the stream had none of its type, or left that very tool call open.
    fn emit_missing_output(&mut self, output: &[&RawValue], out: &mut Vec<Event>) {
        let Self { has_items, has_message, has_tools, .. } = *self;
        self.end_text(out);
        for (index, raw) in (0..).zip(output) {
            let head: ItemHead = serde_json::from_str(raw.get()).unwrap_or_default();
            let is_open_call =
                head.call_id.is_some() && self.blocks.get(&index).is_some_and(|block| block.call_id == head.call_id);
            let is_missing = match head.r#type.as_str() {
                "message" => !has_message,
                "function_call" => !has_tools,
                _ => !has_items,
            };
            if is_missing {
                self.blocks.remove(&index);
            }
            if (is_missing || is_open_call) && self.read_done_item(index, Some(raw), out).is_err() {
                self.skipped.add_content(UNKNOWN_PART);
            }
        }
        self.sequencer.end_all(out);
    }

    fn start(&mut self, response: Option<&RawValue>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if !std::mem::replace(&mut self.has_started, true) {
            let response: Response<'_> = parse_response_object(response)?;
            out.push(Event::Start { id: response.id, model: response.model });
        }
        Ok(())
    }

    fn finish(&mut self, response: Option<&RawValue>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let read: Response<'_> = parse_response_object(response)?;
        if read.status.as_deref() == Some("failed") {
            out.extend(self.usage(&read).map(Event::Usage));
            out.push(Event::Failed(to_failure(read.error.unwrap_or_default())));
            return Ok(());
        }
        self.emit_missing_output(read.output.as_deref().unwrap_or_default(), out);
        self.emit_stop(&read, out);
        self.final_response = response.map(|raw| raw.get().to_owned());
        out.push(Event::Done);
        Ok(())
    }

    fn emit_stop(&mut self, response: &Response<'_>, out: &mut Vec<Event>) {
        let reason = response.incomplete_details.as_ref().and_then(|details| details.reason.as_deref());
        out.push(Event::Stop(match (response.status.as_deref(), reason) {
            (Some("incomplete"), Some("content_filter")) => StopReason::Filter,
            (Some("incomplete"), None | Some("max_output_tokens" | "max_tokens" | "length")) => StopReason::Length,
            (Some("incomplete"), Some(reason)) => StopReason::Other(reason.into()),
            // A background response is returned before it has run.
            (Some(status), _) if !["completed", "queued", "in_progress"].contains(&status) => {
                StopReason::Other(status.into())
            }
            _ if self.has_tools => StopReason::Tool,
            _ if self.has_refusal => StopReason::Refusal,
            _ => StopReason::End,
        }));
        out.extend(self.usage(response).map(Event::Usage));
    }

    fn usage(&self, response: &Response<'_>) -> Option<Usage> {
        let (counts, reported_nano_usd) = response.usage?;
        let usage = self.hosted.usage(counts, response.tool_usage, response.service_tier.as_deref())?;
        Some(Usage { reported_nano_usd, ..usage })
    }

    fn handle_item_added(&mut self, index: u64, item: &Item, out: &mut Vec<Event>) -> Result<(), &'static str> {
        self.end_text(out);
        self.blocks.remove(&index);
        match item.r#type.as_str() {
            "function_call" => self.open_call(index, item, out)?,
            "web_search_call" | "x_search_call" => out.push(Event::ProviderTool(ToolKind::WebSearch)),
            "file_search_call" => out.push(Event::ProviderTool(ToolKind::FileSearch)),
            "code_interpreter_call" => out.push(Event::ProviderTool(ToolKind::CodeExecution)),
            "image_generation_call" => out.push(Event::ProviderTool(ToolKind::ImageGeneration)),
            _ => {}
        }
        Ok(())
    }

    fn open_call(&mut self, index: u64, item: &Item, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let (Some(id), Some(name)) = (&item.call_id, &item.name) else {
            return Err("contains a tool call without a name");
        };
        self.has_tools = true;
        self.open_block(index, BlockKind::Tool, Block::Tool { id: id.clone(), name: name.clone() }, out);
        Ok(())
    }

    fn open_block(&mut self, index: u64, kind: BlockKind, block: Block, out: &mut Vec<Event>) {
        self.end_text(out);
        self.sequencer.end(index, out);
        self.open_text = (kind != BlockKind::Tool).then_some(index);
        self.has_items = true;
        self.has_message |= matches!(kind, BlockKind::Text | BlockKind::Refusal);
        self.has_refusal |= kind == BlockKind::Refusal;
        let call_id = if let Block::Tool { id, .. } = &block { Some(id.clone()) } else { None };
        self.blocks.insert(index, BlockState { kind, call_id, part: None });
        self.sequencer.start(index, Event::Open(block), out);
    }

    fn end_text(&mut self, out: &mut Vec<Event>) {
        if let Some(index) = self.open_text.take() {
            self.sequencer.end(index, out);
        }
    }

    fn is_open(&self, index: u64, kind: BlockKind) -> bool {
        self.sequencer.contains(index) && self.blocks.get(&index).is_some_and(|block| block.kind == kind)
    }

    fn handle_delta(
        &mut self,
        index: u64,
        kind: BlockKind,
        step: &StreamEvent<'_>,
        out: &mut Vec<Event>,
    ) -> Result<(), &'static str> {
        let text = step.delta.map_or(Ok(String::new()), |raw| serde_json::from_str(raw.get()));
        self.push_text(index, kind, step.summary_index, &text.map_err(|_| json::UNREADABLE)?, out)
    }

    /// Emits `text` to `out` as a delta of the block with the output index `index`, opening a block of the type `kind`
    /// first if necessary. `part` is the index of the reasoning summary part that the text belongs to. Returns an error
    /// if output items arrive out of order.
    fn push_text(
        &mut self,
        index: u64,
        kind: BlockKind,
        part: u64,
        text: &str,
        out: &mut Vec<Event>,
    ) -> Result<(), &'static str> {
        if text.is_empty() {
            return Ok(());
        }
        if !self.is_open(index, kind) {
            if self.open_text.is_some_and(|open| open > index) || kind == BlockKind::Tool {
                return Err("contains output items in an inconsistent order");
            }
            let block = match kind {
                BlockKind::Refusal => Block::Refusal,
                BlockKind::Thinking => Block::Thinking,
                BlockKind::Text | BlockKind::Tool | BlockKind::Whole => Block::Text,
            };
            self.open_block(index, kind, block, out);
        }
        let last_part = self.blocks.get_mut(&index).and_then(|block| block.part.replace(part));
        if last_part.is_some_and(|last| last != part) {
            self.sequencer.push(index, Event::Delta("\n\n".to_owned()), out);
        }
        self.sequencer.push(index, Event::Delta(text.to_owned()), out);
        Ok(())
    }

    /// Handles a completed item and emits any content that did not arrive as deltas.
    fn handle_item_done(&mut self, index: u64, item: Item, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let is_written = self.blocks.get(&index).is_some_and(|block| block.part.is_some());
        let is_text = |part: &Part| part.text.is_some() || ["output_text", "refusal"].contains(&part.r#type.as_str());
        if item.r#type == "message"
            && !item.content.iter().flatten().all(|part| is_text(part) || part.refusal.is_some())
        {
            self.skipped.add_content(UNKNOWN_PART);
        }
        match item.r#type.as_str() {
            "function_call" => {
                let is_open = self.blocks.get(&index).is_some_and(|block| block.kind == BlockKind::Tool);
                if !is_open {
                    self.open_call(index, &item, out)?;
                }
                if !is_open || !is_written {
                    self.push_text(index, BlockKind::Tool, 0, item.arguments.as_deref().unwrap_or_default(), out)?;
                }
                let signature =
                    item.extra_content.as_ref().and_then(|extra| extra["google"]["thought_signature"].as_str());
                if let Some(text) = signature {
                    self.sequencer.push(index, Event::Signature(text.to_owned()), out);
                }
            }
            "message" if !is_written => {
                for part in item.content.into_iter().flatten() {
                    let (kind, text) = match part.refusal {
                        Some(text) => (BlockKind::Refusal, Some(text)),
                        None if part.r#type == "refusal" => (BlockKind::Refusal, None),
                        None => (BlockKind::Text, part.text),
                    };
                    self.push_text(index, kind, 0, text.as_deref().unwrap_or_default(), out)?;
                }
            }
            "reasoning" => self.handle_reasoning(index, is_written, item, out)?,
            "image_generation_call" => match item.result.filter(|data| !data.is_empty()) {
                Some(data) => {
                    let image = GeneratedImage::from_format(data, item.output_format.as_deref());
                    self.open_block(index, BlockKind::Whole, Block::Image(image), out);
                }
                None => self.skipped.add_tool_step(),
            },
            "message" => {}
            kind if STEP_ITEMS.contains(&kind) => self.skipped.add_tool_step(),
            kind if kind.ends_with("_call") => self.skipped.add_content("a call to a tool that is not a function"),
            _ => self.skipped.add_content(UNKNOWN_PART),
        }
        self.blocks.remove(&index);
        self.open_text = self.open_text.filter(|open| *open != index);
        self.sequencer.end(index, out);
        Ok(())
    }

    fn handle_reasoning(
        &mut self,
        index: u64,
        is_written: bool,
        item: Item,
        out: &mut Vec<Event>,
    ) -> Result<(), &'static str> {
        if !is_written {
            let parts = item.summary.into_iter().chain(item.content).flatten().enumerate();
            for (place, part) in parts {
                self.push_text(
                    index,
                    BlockKind::Thinking,
                    place as u64,
                    part.text.as_deref().unwrap_or_default(),
                    out,
                )?;
            }
        }
        let Some(signature) = item.encrypted_content.filter(|text| !text.is_empty()) else { return Ok(()) };
        if let Some(data) = signature.strip_prefix(REDACTED_PREFIX) {
            self.open_block(index, BlockKind::Whole, Block::Redacted(data.to_owned()), out);
            return Ok(());
        }
        if !self.is_open(index, BlockKind::Thinking) {
            self.open_block(index, BlockKind::Thinking, Block::Thinking, out);
        }
        self.sequencer.push(index, Event::Signature(signature), out);
        Ok(())
    }
}

fn parse_item(raw: Option<&RawValue>) -> Result<Item, &'static str> {
    serde_json::from_str(raw.ok_or("contains an empty output item")?.get()).map_err(|_| json::UNREADABLE)
}

fn parse_response_object(raw: Option<&RawValue>) -> Result<Response<'_>, &'static str> {
    serde_json::from_str(raw.ok_or("is missing the `response` object")?.get()).map_err(|_| json::UNREADABLE)
}

fn to_failure(error: ErrorDetails) -> Failure {
    let status = match error.code.as_deref() {
        Some("rate_limit_exceeded" | "insufficient_quota") => 429,
        Some("invalid_prompt") => 400,
        _ => 500,
    };
    Failure { status, message: error.message.unwrap_or_default(), code: error.code, ..Failure::default() }
}

/// Returns the error event `data` in the form of a standard OpenAI error body, `{"error": {...}}`. An event that
/// already has an `error` object is returned unchanged.
fn wrap_error(data: &str) -> String {
    if crate::json_limits::parse_tree(data).is_some_and(|event| event["error"].is_object()) {
        return data.to_owned();
    }
    format!(r#"{{"error":{data}}}"#)
}
