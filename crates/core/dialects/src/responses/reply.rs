//! Writes streaming and non-streaming OpenAI Responses output from format-independent events. Each block becomes a
//! separate item, and each event has a sequence number.

mod echo;
mod listing;

pub use echo::echoed_fields;
pub use listing::listed_item;

use super::read::{NAMESPACE_BYTES_MAX, NAMESPACE_SEPARATOR, REDACTED_PREFIX, qualified_name};
use crate::chat::{Block, BlockContent, Event, Failure, ModelResponse, StopReason, TokenLogprob, Usage};
use crate::json_writer::{Object, array_text, object_text};
use crate::openai::custom_tools::custom_tool_input;
use crate::openai::logprobs;
use crate::{ResponseMeta, sse};
use serde::Deserialize;

/// Converts format-independent response events to an OpenAI Responses API stream for the client.
#[derive(Debug)]
pub(crate) struct Writer {
    meta: ResponseMeta,
    /// The number of stream events written so far, which is also the `sequence_number` of the next event.
    sequence: u64,
    /// The JSON of each completed output item. The items are kept because the final stream event contains the entire
    /// response.
    items: Vec<String>,
    /// The total size of `items`, in bytes.
    items_bytes: usize,
    open: Option<BlockContent>,
    /// The log probabilities of the open text, the number of them that have been sent, and their size in bytes.
    logprobs: Vec<TokenLogprob>,
    logprobs_sent: usize,
    logprobs_bytes: usize,
    stop: Option<StopReason>,
    usage: Option<Usage>,
    /// The time to report as `completed_at`, in seconds since the Unix epoch. `None` means the creation time.
    pub(crate) completed_s: Option<u64>,
    /// The complete response object, set when the stream ends.
    pub(crate) final_response: Option<String>,
}

/// The status of an output item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemStatus {
    InProgress,
    Completed,
    /// The response ended before the item was complete.
    Incomplete,
}

impl ItemStatus {
    fn as_str(self) -> &'static str {
        match self {
            Self::InProgress => "in_progress",
            Self::Completed => "completed",
            Self::Incomplete => "incomplete",
        }
    }
}

impl Writer {
    pub(crate) fn new(meta: ResponseMeta) -> Self {
        Self {
            meta,
            sequence: 0,
            items: Vec::new(),
            items_bytes: 0,
            open: None,
            logprobs: Vec::new(),
            logprobs_sent: 0,
            logprobs_bytes: 0,
            stop: None,
            usage: None,
            completed_s: None,
            final_response: None,
        }
    }

    /// Writes `event` to `out` as Responses stream events.
    pub(crate) fn write_event(&mut self, event: Event, out: &mut Vec<u8>) {
        match event {
            Event::Start { .. } => self.start(out),
            Event::Open(block) => self.open_item(block, out),
            Event::Delta(text) => self.write_delta(&text, out),
            Event::Signature(signature) => {
                if let Some(block_content) = &mut self.open {
                    block_content.signature = Some(signature);
                }
            }
            // The format has log probabilities only for output text.
            Event::Logprobs(tokens) => {
                if self.open.as_ref().is_none_or(|open| open.block == Block::Text) {
                    self.logprobs_bytes += TokenLogprob::memory_bytes(&tokens);
                    self.logprobs.extend(tokens);
                }
            }
            Event::Stop(stop) => self.stop = Some(stop),
            Event::Usage(usage) => self.usage = Some(usage),
            Event::ProviderTool(_) | Event::Done | Event::Failed(_) => {}
        }
    }

    /// Writes the end of the stream.
    pub(crate) fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        let status = Status::from_stop(self.stop.as_ref());
        self.close_item(if status == Status::Completed { ItemStatus::Completed } else { ItemStatus::Incomplete }, out);
        let response = self.response_with_status(status);
        self.emit_event(status.event_name(), |o| _ = o.raw("response", &response), out);
        self.final_response = Some(response);
    }

    /// Writes the end of a failed stream.
    pub(crate) fn fail(&mut self, failure: &Failure, out: &mut Vec<u8>) {
        self.start(out);
        let code = failure.code.as_deref().unwrap_or("server_error");
        let event = |o: &mut Object<'_>| {
            o.text("code", code).text("message", &failure.message).null("param");
            o.object("error", |o| write_error(o, code, &failure.message));
        };
        self.emit_event("error", event, out);
        self.close_item(ItemStatus::Incomplete, out);
        let response = self.response_json("failed", |o| {
            o.object("error", |o| _ = o.text("code", response_error_code(failure)).text("message", &failure.message));
            o.null("incomplete_details").null("completed_at");
        });
        self.emit_event("response.failed", |o| _ = o.raw("response", &response), out);
    }

    /// Returns the number of buffered bytes. The final event repeats the entire response, so all output is buffered.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.items_bytes + self.logprobs_bytes + self.open.as_ref().map_or(0, |block_content| block_content.text.len())
    }

    fn start(&mut self, out: &mut Vec<u8>) {
        if self.sequence > 0 {
            return;
        }
        let response = self.response_with_status(Status::InProgress);
        self.emit_event("response.created", |o| _ = o.raw("response", &response), out);
        self.emit_event("response.in_progress", |o| _ = o.raw("response", &response), out);
    }

    fn open_item(&mut self, block: Block, out: &mut Vec<u8>) {
        self.start(out);
        self.close_item(ItemStatus::Completed, out);
        let block_content = BlockContent { block, text: String::new(), signature: None };
        let text = self.item_json(&block_content, ItemStatus::InProgress, &[]);
        let index = self.output_index();
        self.emit_event("response.output_item.added", |o| _ = o.integer("output_index", index).raw("item", &text), out);
        if let Some(event) = part_event_name(&block_content.block, "added") {
            let part = part_json(&block_content, &[]);
            self.emit_part_event(event, &block_content.block, |o| _ = o.raw("part", &part), out);
        }
        if matches!(block_content.block, Block::Image(_)) {
            for event in ["response.image_generation_call.in_progress", "response.image_generation_call.completed"] {
                self.emit_part_event(event, &block_content.block, |_| {}, out);
            }
        }
        self.open = Some(block_content);
    }

    fn write_delta(&mut self, text: &str, out: &mut Vec<u8>) {
        let Some(mut block_content) = self.open.take() else { return };
        block_content.text.push_str(text);
        if let Some((name, _)) =
            text_event_names(&block_content.block).filter(|_| !self.meta.is_custom(&block_content.block))
        {
            let tokens = self.logprobs[self.logprobs_sent..].to_vec();
            self.logprobs_sent = self.logprobs.len();
            let delta = |o: &mut Object<'_>| {
                o.text("delta", text);
                if block_content.block == Block::Text {
                    logprobs::write_responses(o, &tokens);
                }
            };
            self.emit_part_event(&format!("{name}.delta"), &block_content.block, delta, out);
        }
        self.open = Some(block_content);
    }

    /// Finishes the output item that is being streamed, if any, by writing its `.done` events. `progress` is the item's
    /// final status.
    fn close_item(&mut self, progress: ItemStatus, out: &mut Vec<u8>) {
        let Some(block_content) = self.open.take() else { return };
        let tokens = std::mem::take(&mut self.logprobs);
        self.logprobs_sent = 0;
        self.logprobs_bytes = 0;
        if self.meta.is_custom(&block_content.block) {
            // The text input is wrapped in JSON arguments, which can be parsed only when they are complete.
            let input = custom_tool_input(&block_content.text);
            let name = "response.custom_tool_call_input";
            self.emit_part_event(&format!("{name}.delta"), &block_content.block, |o| _ = o.text("delta", &input), out);
            self.emit_part_event(&format!("{name}.done"), &block_content.block, |o| _ = o.text("input", &input), out);
        } else if let Some((name, member)) = text_event_names(&block_content.block) {
            let is_call = matches!(block_content.block, Block::Tool { .. });
            let text = if is_call { block_content.arguments() } else { &block_content.text };
            let function = match &block_content.block {
                Block::Tool { name, .. } => Some(split_namespace(name, &self.meta).1),
                _ => None,
            };
            let done = |o: &mut Object<'_>| {
                o.text(member, text);
                if let Some(function) = function {
                    o.text("name", function);
                } else if block_content.block == Block::Text {
                    logprobs::write_responses(o, &tokens);
                }
            };
            if is_call && block_content.text.is_empty() {
                self.emit_part_event(
                    &format!("{name}.delta"),
                    &block_content.block,
                    |o| _ = o.text("delta", text),
                    out,
                );
            }
            self.emit_part_event(&format!("{name}.done"), &block_content.block, done, out);
        }
        if let Some(event) = part_event_name(&block_content.block, "done") {
            // The events before and after this one already contain the log probabilities.
            let part = part_json(&block_content, &[]);
            self.emit_part_event(event, &block_content.block, |o| _ = o.raw("part", &part), out);
        }
        let item = self.item_json(&block_content, progress, &tokens);
        let index = self.output_index();
        self.emit_event("response.output_item.done", |o| _ = o.integer("output_index", index).raw("item", &item), out);
        self.items_bytes += item.len();
        self.items.push(item);
    }

    fn output_index(&self) -> u64 {
        self.items.len() as u64
    }

    fn item_json(&self, block_content: &BlockContent, progress: ItemStatus, tokens: &[TokenLogprob]) -> String {
        object_text(|o| write_item(o, block_content, &self.meta, self.output_index(), progress, tokens))
    }

    fn emit_part_event(&mut self, event: &str, block: &Block, more: impl FnOnce(&mut Object<'_>), out: &mut Vec<u8>) {
        let index = self.output_index();
        let id = item_id(block, &self.meta.id, self.output_index());
        let members = |o: &mut Object<'_>| {
            o.text("item_id", &id).integer("output_index", index);
            match block {
                Block::Text | Block::Refusal => _ = o.integer("content_index", 0),
                Block::Thinking => _ = o.integer("summary_index", 0),
                Block::Redacted(_) | Block::Image(_) | Block::Tool { .. } => {}
            }
            more(o);
        };
        self.emit_event(event, members, out);
    }

    fn emit_event(&mut self, event: &str, more: impl FnOnce(&mut Object<'_>), out: &mut Vec<u8>) {
        let sequence = self.sequence;
        self.sequence += 1;
        sse::write_object(out, Some(event), |o| {
            o.text("type", event).integer("sequence_number", sequence);
            more(o);
        });
    }

    fn response_with_status(&self, status: Status) -> String {
        let completed_s = self.completed_s.unwrap_or(self.meta.created_s);
        self.response_json(status.as_str(), |o| write_outcome(o, status, completed_s))
    }

    fn response_json(&self, status: &str, outcome: impl FnOnce(&mut Object<'_>)) -> String {
        object_text(|o| write_response(o, &self.meta, status, outcome, &self.items, self.usage.as_ref()))
    }
}

/// The status of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    InProgress,
    Completed,
    /// The output token limit was reached or the context window is full.
    TooLong,
    /// A content filter blocked the rest of the response.
    Filtered,
    /// The model generated a tool call that cannot be parsed.
    Malformed,
}

impl Status {
    fn from_stop(stop: Option<&StopReason>) -> Self {
        match stop {
            Some(StopReason::Length | StopReason::Context | StopReason::Other(_)) => Self::TooLong,
            Some(StopReason::Filter) => Self::Filtered,
            Some(StopReason::Malformed) => Self::Malformed,
            _ => Self::Completed,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::InProgress => "in_progress",
            Self::Completed => "completed",
            Self::TooLong | Self::Filtered => "incomplete",
            Self::Malformed => "failed",
        }
    }

    fn event_name(self) -> &'static str {
        match self {
            Self::InProgress => "response.in_progress",
            Self::Completed => "response.completed",
            Self::TooLong | Self::Filtered => "response.incomplete",
            Self::Malformed => "response.failed",
        }
    }
}

/// Returns the `error.code` of a failed response. OpenAI's schema allows only a few codes there, so the exact code is
/// reported in the preceding `error` event.
fn response_error_code(failure: &Failure) -> &str {
    match (failure.code.as_deref(), failure.status) {
        // OpenAI sends these codes although its schema lacks them, and Codex relies on them to stop retrying.
        (Some(code @ ("context_length_exceeded" | "insufficient_quota")), _) => code,
        (_, 429) => "rate_limit_exceeded",
        (_, 400) => "invalid_prompt",
        _ => "server_error",
    }
}

fn write_outcome(o: &mut Object<'_>, status: Status, completed_s: u64) {
    let reason = match status {
        Status::TooLong => Some("max_output_tokens"),
        Status::Filtered => Some("content_filter"),
        _ => None,
    };
    if status == Status::Malformed {
        let message = "The model generated a malformed tool call.";
        o.object("error", |o| _ = o.text("code", "server_error").text("message", message));
    } else {
        o.null("error");
    }
    match reason {
        Some(reason) => o.object("incomplete_details", |o| _ = o.text("reason", reason)),
        None => o.null("incomplete_details"),
    };
    if status == Status::Completed {
        o.integer("completed_at", completed_s);
    } else {
        o.null("completed_at");
    }
}

/// Serializes a non-streaming response.
pub(crate) fn serialize_response(response: &ModelResponse, meta: &ResponseMeta) -> Vec<u8> {
    let status = Status::from_stop(response.stop.as_ref());
    let last = response.blocks.len().saturating_sub(1);
    let first_text = response.blocks.iter().position(|block_content| block_content.block == Block::Text);
    let items = response.blocks.iter().enumerate().map(|(index, block_content)| {
        let is_cut = status != Status::Completed && index == last;
        let progress = if is_cut { ItemStatus::Incomplete } else { ItemStatus::Completed };
        let tokens = if first_text == Some(index) { &response.logprobs[..] } else { &[] };
        object_text(|o| write_item(o, block_content, meta, index as u64, progress, tokens))
    });
    let items: Vec<String> = items.collect();
    let outcome = |o: &mut Object<'_>| write_outcome(o, status, response.completed_s.unwrap_or(meta.created_s));
    object_text(|o| write_response(o, meta, status.as_str(), outcome, &items, response.usage.as_ref())).into_bytes()
}

/// Returns a response without output, first in progress and then completed.
pub(super) fn empty_responses(meta: ResponseMeta) -> [String; 2] {
    let writer = Writer::new(meta);
    [Status::InProgress, Status::Completed].map(|status| writer.response_with_status(status))
}

fn write_response(
    o: &mut Object<'_>,
    meta: &ResponseMeta,
    status: &str,
    outcome: impl FnOnce(&mut Object<'_>),
    items: &[String],
    usage: Option<&Usage>,
) {
    o.text("id", &format!("resp_{}", meta.id)).text("object", "response").integer("created_at", meta.created_s);
    o.text("status", status).flag("background", false);
    outcome(o);
    o.text("model", &meta.model).raw("output", &array_text(|array| items.iter().for_each(|item| array.raw(item))));
    for (name, raw) in &meta.echoed_fields {
        o.raw(name, raw);
    }
    match usage {
        Some(usage) if status != "in_progress" => o.object("usage", |o| write_usage(o, usage)),
        _ => o.null("usage"),
    };
}

/// Returns `(namespace names, custom tool names)` from all tool lists of a Responses request.
pub fn tool_names(body: &[u8]) -> (Vec<String>, Vec<String>) {
    #[derive(Deserialize)]
    struct Tool {
        r#type: String,
        name: Option<String>,
        tools: Option<Vec<Tool>>,
    }
    let mut namespaces = Vec::new();
    let mut custom = Vec::new();
    let outline = super::parse_outline(body).ok();
    let lists = outline.iter().flat_map(|outline| outline.tool_lists(body));
    for tool in lists.filter_map(|list| serde_json::from_slice::<Vec<Tool>>(list).ok()).flatten() {
        let (namespace, members) =
            if tool.r#type == "namespace" { (tool.name, tool.tools.unwrap_or_default()) } else { (None, vec![tool]) };
        // Each name repeats its namespace, so a long namespace would multiply the size of the request.
        let members =
            members.into_iter().filter(|_| namespace.as_ref().is_none_or(|name| name.len() <= NAMESPACE_BYTES_MAX));
        let names = members.filter(|tool| tool.r#type == "custom").filter_map(|tool| tool.name);
        custom.extend(names.map(|name| qualified_name(namespace.as_deref(), name)));
        namespaces.extend(namespace);
    }
    (namespaces, custom)
}

fn item_id(block: &Block, id: &str, index: u64) -> String {
    let kind = match block {
        Block::Text | Block::Refusal => "msg",
        Block::Thinking | Block::Redacted(_) => "rs",
        Block::Image(_) => "ig",
        Block::Tool { .. } => "fc",
    };
    format!("{kind}_{id}_{index}")
}

fn write_item(
    o: &mut Object<'_>,
    block_content: &BlockContent,
    meta: &ResponseMeta,
    index: u64,
    progress: ItemStatus,
    tokens: &[TokenLogprob],
) {
    o.text("id", &item_id(&block_content.block, &meta.id, index));
    match &block_content.block {
        Block::Text | Block::Refusal => {
            o.text("type", "message").text("status", progress.as_str()).text("role", "assistant");
            o.array("content", |content| {
                if progress != ItemStatus::InProgress {
                    content.raw(&part_json(block_content, tokens));
                }
            });
        }
        Block::Thinking => {
            o.text("type", "reasoning").text("status", progress.as_str());
            o.array("summary", |summary| {
                if progress != ItemStatus::InProgress {
                    summary.raw(&part_json(block_content, &[]));
                }
            });
            if let Some(signature) = &block_content.signature {
                o.text("encrypted_content", signature);
            }
        }
        Block::Image(_) if progress == ItemStatus::InProgress => {
            o.text("type", "image_generation_call").text("status", "in_progress").null("result");
        }
        Block::Image(image) => {
            o.text("type", "image_generation_call").text("status", "completed").text("result", &image.data);
            if let Some(format) = image.output_format() {
                o.text("output_format", format);
            }
        }
        Block::Redacted(data) => {
            o.text("type", "reasoning").text("status", progress.as_str()).array("summary", |_| {});
            o.text("encrypted_content", &format!("{REDACTED_PREFIX}{data}"));
        }
        Block::Tool { id, name } if meta.is_custom(&block_content.block) => {
            let (namespace, name) = split_namespace(name, meta);
            o.text("type", "custom_tool_call").text("status", progress.as_str()).text("call_id", id).text("name", name);
            if let Some(space) = namespace {
                o.text("namespace", space);
            }
            o.text(
                "input",
                &if progress == ItemStatus::InProgress {
                    String::new()
                } else {
                    custom_tool_input(&block_content.text)
                },
            );
        }
        Block::Tool { id, name } => {
            let (namespace, name) = split_namespace(name, meta);
            o.text("type", "function_call").text("status", progress.as_str()).text("call_id", id).text("name", name);
            if let Some(space) = namespace {
                o.text("namespace", space);
            }
            o.text("arguments", if progress == ItemStatus::InProgress { "" } else { block_content.arguments() });
            if let Some(signature) = &block_content.signature {
                crate::openai::reply::write_signature(o, signature);
            }
        }
    }
}

/// Splits the upstream's name for a function into the namespace, if the function has one, and the client's name.
fn split_namespace<'a>(name: &'a str, meta: &ResponseMeta) -> (Option<&'a str>, &'a str) {
    let split = |space: &String| {
        let function = name.strip_prefix(space.as_str())?.strip_prefix(NAMESPACE_SEPARATOR)?;
        Some((Some(&name[..space.len()]), function))
    };
    meta.namespaces.iter().find_map(split).unwrap_or((None, name))
}

fn part_json(block_content: &BlockContent, tokens: &[TokenLogprob]) -> String {
    object_text(|o| match block_content.block {
        Block::Refusal => _ = o.text("type", "refusal").text("refusal", &block_content.text),
        Block::Thinking => _ = o.text("type", "summary_text").text("text", &block_content.text),
        _ => {
            o.text("type", "output_text").text("text", &block_content.text);
            logprobs::write_responses(o.array("annotations", |_| {}), tokens);
        }
    })
}

fn part_event_name(block: &Block, suffix: &str) -> Option<&'static str> {
    match (block, suffix) {
        (Block::Text | Block::Refusal, "added") => Some("response.content_part.added"),
        (Block::Text | Block::Refusal, _) => Some("response.content_part.done"),
        (Block::Thinking, "added") => Some("response.reasoning_summary_part.added"),
        (Block::Thinking, _) => Some("response.reasoning_summary_part.done"),
        (Block::Redacted(_) | Block::Image(_) | Block::Tool { .. }, _) => None,
    }
}

/// Returns `(event name prefix, field name)` for streaming the text of `block`, e.g. `("response.output_text",
/// "text")`. The named field contains the full text in the `.done` event. Returns `None` for redacted reasoning, which
/// has no text to stream.
fn text_event_names(block: &Block) -> Option<(&'static str, &'static str)> {
    match block {
        Block::Text => Some(("response.output_text", "text")),
        Block::Refusal => Some(("response.refusal", "refusal")),
        Block::Thinking => Some(("response.reasoning_summary_text", "text")),
        Block::Tool { .. } => Some(("response.function_call_arguments", "arguments")),
        Block::Redacted(_) | Block::Image(_) => None,
    }
}

fn write_error(o: &mut Object<'_>, code: &str, message: &str) {
    o.text("type", code).text("code", code).text("message", message).null("param");
}

/// Returns the SSE `error` event that ends a failed Responses stream that was being forwarded without translation.
/// `sequence` is the event's sequence number.
pub fn error_event(failure: &Failure, sequence: u64) -> String {
    let code = failure.code.as_deref().unwrap_or("server_error");
    let text = object_text(|o| {
        o.text("type", "error").integer("sequence_number", sequence);
        o.text("code", code).text("message", &failure.message).null("param");
        o.object("error", |o| write_error(o, code, &failure.message));
    });
    format!("event: error\ndata: {text}\n\n")
}

fn write_usage(o: &mut Object<'_>, usage: &Usage) {
    o.integer("input_tokens", usage.prompt);
    o.object("input_tokens_details", |o| {
        o.integer("cached_tokens", usage.cached).integer("cache_write_tokens", usage.cache_written);
    });
    o.integer("output_tokens", usage.completion);
    o.object("output_tokens_details", |o| _ = o.integer("reasoning_tokens", usage.reasoning));
    o.integer("total_tokens", usage.total());
}
