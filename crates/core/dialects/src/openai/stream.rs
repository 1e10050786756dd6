//! Parses streaming and non-streaming OpenAI Chat Completions responses into format-independent events.

use super::usage::{parse_usage, record_citations, record_tier};
use crate::Family;
use crate::block_sequencer::{BlockSequencer, DELAYED_BYTES_MAX};
use crate::chat::{BillingExtras, Block, Event, Failure, GeneratedImage, StopReason};
use crate::json::{self, lenient};
use crate::reasoning_details::PendingDetails;
use crate::tokens::TokenSource;
use crate::untranslatable::{SkippedParts, UNKNOWN_PART};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

const UNNAMED_CALL: &str = "contains a tool call without a name";

/// Parses an upstream's Chat Completions response, streaming or not, into format-independent events.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    has_started: bool,
    open: Option<BlockKind>,
    /// The tool calls, in the order in which they started.
    calls: Vec<ToolCallState>,
    /// The tool calls whose name has yet to arrive, by the upstream's index.
    unnamed_calls: BTreeMap<u64, UnnamedCall>,
    /// The text and reasoning that arrived between the chunks of a tool call. Emitting them would end that call.
    delayed_text: Vec<(BlockKind, Block, String)>,
    /// The size of the events that arrived while any output was delayed.
    delayed_bytes: usize,
    /// A value unique to this response. Generated call IDs include it, because agents drop a call with a repeated ID.
    seed: String,
    sequencer: BlockSequencer,
    extras: BillingExtras,
    /// Whether the upstream sends reasoning as plain text. Its reasoning details then only repeat that text.
    has_plain_reasoning: bool,
    /// Whether the latest event had no tool calls or reasoning details, and no output was being delayed.
    pub(crate) has_read_only_text: bool,
    pub(crate) details: PendingDetails,
    pub(crate) skipped: SkippedParts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockKind {
    Text,
    Thinking,
    Refusal,
    Tool,
}

/// The state of a tool call that is being parsed.
#[derive(Debug)]
struct ToolCallState {
    /// The `index` that the upstream gave this tool call. It is not always unique, because some upstreams use the same
    /// index for every call.
    index: u64,
    id: String,
    arguments: BraceCounter,
    /// The hash of the name and the arguments so far, by which a repetition of the call is recognized.
    content: DefaultHasher,
}

impl ToolCallState {
    /// Returns whether this call is complete and has the given ID, name and arguments.
    fn is_repeated_by(&self, id: &str, name: &str, arguments: &str) -> bool {
        self.id == id && self.arguments.is_complete() && {
            let mut content = DefaultHasher::new();
            [name, arguments].into_iter().for_each(|text| content.write(text.as_bytes()));
            content.finish() == self.content.finish()
        }
    }
}

/// The parts of a tool call that arrived before its name.
#[derive(Debug, Default)]
struct UnnamedCall {
    id: Option<String>,
    arguments: String,
}

/// A bracket counter that detects when a JSON object that arrives in chunks is complete.
#[derive(Debug, Default)]
struct BraceCounter {
    depth: usize,
    has_started: bool,
    in_string: bool,
    is_escaped: bool,
}

impl BraceCounter {
    fn push(&mut self, text: &str) {
        for byte in text.bytes() {
            match byte {
                _ if std::mem::take(&mut self.is_escaped) => {}
                b'\\' if self.in_string => self.is_escaped = true,
                b'"' => self.in_string = !self.in_string,
                b'{' | b'[' if !self.in_string => (self.has_started, self.depth) = (true, self.depth + 1),
                b'}' | b']' if !self.in_string => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
    }

    fn is_complete(&self) -> bool {
        self.has_started && self.depth == 0
    }
}

#[derive(Deserialize)]
struct Chunk<'a> {
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    model: Option<String>,
    #[serde(borrow, default)]
    choices: Option<Vec<Choice<'a>>>,
    #[serde(borrow)]
    usage: Option<&'a RawValue>,
    #[serde(borrow)]
    service_tier: Option<&'a RawValue>,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "lenient")]
    base_resp: Option<BaseResponse>,
}

/// The field in which `MiniMax` reports errors, with the HTTP status 200.
#[derive(Deserialize)]
struct BaseResponse {
    status_code: u64,
    #[serde(default)]
    status_msg: String,
}

#[derive(Deserialize)]
struct Choice<'a> {
    #[serde(default, deserialize_with = "lenient")]
    index: Option<u64>,
    #[serde(borrow)]
    delta: Option<Delta<'a>>,
    #[serde(borrow)]
    message: Option<Delta<'a>>,
    #[serde(default, deserialize_with = "lenient")]
    finish_reason: Option<String>,
    /// The error that the upstream reports when `finish_reason` is `error`. Source:
    /// openrouter.ai/docs/api/reference/errors-and-debugging.
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
struct Delta<'a> {
    #[serde(borrow)]
    content: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "lenient")]
    reasoning_content: Option<String>,
    /// The reasoning text, from upstreams that name this field `reasoning` instead of `reasoning_content`. Some
    /// upstreams send both fields.
    #[serde(default, deserialize_with = "lenient")]
    reasoning: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    reasoning_signature: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    refusal: Option<String>,
    #[serde(borrow, default, deserialize_with = "lenient")]
    tool_calls: Option<Vec<ToolCallDelta<'a>>>,
    #[serde(borrow)]
    reasoning_details: Option<&'a RawValue>,
    /// The generated images, in the field that `OpenRouter` defines.
    #[serde(borrow, default, deserialize_with = "lenient")]
    images: Option<Vec<Part<'a>>>,
    #[serde(default, deserialize_with = "lenient")]
    audio: Option<Audio>,
    /// A tool call in the deprecated form, which has no ID.
    #[serde(borrow, default, deserialize_with = "lenient")]
    function_call: Option<Function<'a>>,
}

#[derive(Deserialize)]
struct Audio {
    data: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct ImageUrl {
    url: String,
}

/// A chunk of a tool call.
#[derive(Deserialize)]
struct ToolCallDelta<'a> {
    #[serde(default, deserialize_with = "lenient")]
    index: Option<u64>,
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(borrow)]
    function: Option<Function<'a>>,
    /// A call to a custom tool, for which no function name will follow.
    custom: Option<IgnoredAny>,
    #[serde(default, deserialize_with = "crate::json::small_tree")]
    extra_content: Option<serde_json::Value>,
}

#[derive(Default, Deserialize)]
struct Function<'a> {
    #[serde(default, deserialize_with = "lenient")]
    name: Option<String>,
    #[serde(borrow)]
    arguments: Option<&'a RawValue>,
}

/// A content part that contains text, reasoning, a refusal or an image.
#[derive(Deserialize)]
struct Part<'a> {
    #[serde(borrow, default, deserialize_with = "lenient")]
    r#type: Option<&'a str>,
    #[serde(default, deserialize_with = "lenient")]
    refusal: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    image_url: Option<ImageUrl>,
    #[serde(default, deserialize_with = "lenient")]
    text: Option<String>,
    /// The model's reasoning. Databricks has it in the `summary` of a `reasoning` part.
    #[serde(borrow, default, alias = "summary")]
    thinking: Option<&'a RawValue>,
}

impl Reader {
    pub(crate) fn new(seed: &str) -> Self {
        Self { seed: seed.to_owned(), ..Self::default() }
    }

    /// Parses a non-streaming response.
    pub(crate) fn parse_response(&mut self, body: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        self.read(body, out)?;
        self.end_output(out)
    }

    /// Parses the data of one stream event.
    pub(crate) fn read(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if data == "[DONE]" {
            self.end_output(out)?;
            out.push(Event::Done);
            return Ok(());
        }
        let is_delayed =
            self.sequencer.has_buffered_blocks() || !self.delayed_text.is_empty() || !self.unnamed_calls.is_empty();
        self.has_read_only_text = !is_delayed;
        if is_delayed {
            self.delayed_bytes += data.len();
            if self.delayed_bytes > DELAYED_BYTES_MAX {
                return Err("is too large");
            }
        }
        let mut repaired = String::new();
        let chunk: Chunk<'_> = json::parse_deduplicated(data, &mut repaired).ok_or(json::UNREADABLE)?;
        if let Some(error) = chunk.error.filter(|raw| raw.get() != "null") {
            out.push(Event::Failed(parse_error(0, &format!(r#"{{"error":{error}}}"#))));
            return Ok(());
        }
        if let Some(BaseResponse { status_code: code @ 1.., status_msg: message }) = chunk.base_resp {
            out.push(Event::Failed(Failure {
                status: 500,
                message,
                code: Some(code.to_string()),
                ..Failure::default()
            }));
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_started, true) {
            out.push(Event::Start { id: chunk.id, model: chunk.model });
        }
        for choice in chunk.choices.unwrap_or_default() {
            if choice.index.unwrap_or(0) != 0 {
                continue;
            }
            if choice.finish_reason.as_deref() == Some("error") {
                let error = choice.error.map_or("null", RawValue::get);
                out.push(Event::Failed(parse_error(0, &format!(r#"{{"error":{error}}}"#))));
                return Ok(());
            }
            self.handle_delta(choice.delta.or(choice.message).unwrap_or_default(), out)?;
            // Some servers send an empty reason in every chunk (openai/codex#6728).
            if let Some(reason) = choice.finish_reason.filter(|reason| !reason.is_empty()) {
                let is_only_text = self.calls.is_empty() && self.open == Some(BlockKind::Text);
                self.end_output(out)?;
                out.push(Event::Stop(match parse_stop(&reason) {
                    // The client would look for a tool call that does not exist.
                    StopReason::Tool if is_only_text => StopReason::End,
                    stop => stop,
                }));
            }
        }
        chunk.service_tier.into_iter().for_each(|raw| record_tier(raw.get(), &mut self.extras));
        record_citations(data.as_bytes(), &mut self.extras);
        let usage = chunk.usage.and_then(|raw| parse_usage(raw.get()));
        out.extend(usage.map(|usage| Event::Usage(self.extras.with_tokens(usage))));
        Ok(())
    }

    fn handle_delta(&mut self, delta: Delta<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        self.has_read_only_text &= delta.reasoning_details.is_none() && delta.tool_calls.is_none();
        let reasoning = delta.reasoning_content.or(delta.reasoning).filter(|text| !text.is_empty());
        self.has_plain_reasoning |= reasoning.is_some();
        let in_details = delta.reasoning_details.map(|raw| self.details.push(raw.get())).transpose()?;
        let reasoning = if self.has_plain_reasoning { reasoning } else { in_details };
        self.push_text(BlockKind::Thinking, Block::Thinking, reasoning, out);
        if let Some(signature) = delta.reasoning_signature {
            self.open_block(BlockKind::Thinking, Block::Thinking, out);
            out.push(Event::Signature(signature));
        }
        if let Some(content) = delta.content {
            self.handle_content(content.get(), out);
        }
        self.push_text(BlockKind::Refusal, Block::Refusal, delta.refusal, out);
        for (place, step) in delta.tool_calls.into_iter().flatten().enumerate() {
            self.handle_call_delta(place as u64, step, out)?;
        }
        self.emit_delayed_text(out);
        delta.images.into_iter().flatten().for_each(|image| self.push_image(image.image_url, out));
        if delta.audio.is_some_and(|audio| audio.data.is_some()) {
            self.skipped.add_content("audio");
        }
        // Some servers repeat a tool call in the deprecated field.
        if self.calls.is_empty() && delta.function_call.and_then(|call| call.name).is_some_and(|name| !name.is_empty())
        {
            self.skipped.add_content("a `function_call`");
        }
        Ok(())
    }

    fn push_image(&mut self, image_url: Option<ImageUrl>, out: &mut Vec<Event>) {
        let Some(image) = image_url.and_then(|image| GeneratedImage::from_url(&image.url)) else {
            return self.skipped.add_content("a link to an image");
        };
        self.end_block(out);
        out.push(Event::Open(Block::Image(image)));
    }

    /// Ends the open block before output starts. Reasoning details are emitted first, as they precede the output. A
    /// Gemini client receives them at the end instead, because it may send back only the signatures of tool calls.
    fn end_block(&mut self, out: &mut Vec<Event>) {
        self.sequencer.end_all(out);
        if self.details.client() != Some(Family::Gemini) {
            self.emit_details(out);
        }
        self.open = None;
    }

    /// Ends all blocks, and emits the remaining reasoning details.
    fn end_output(&mut self, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if !self.unnamed_calls.is_empty() {
            return Err(UNNAMED_CALL);
        }
        self.sequencer.end_all(out);
        self.emit_delayed_text(out);
        match (self.details.client(), self.open) {
            (Some(Family::Gemini), Some(BlockKind::Tool)) => {
                out.extend(self.details.take_signature().map(Event::Signature));
            }
            // Claude Code prints only the last block of a turn (anthropics/claude-code#40326), and models require their
            // details only after a tool call.
            (Some(Family::Anthropic), Some(BlockKind::Text)) if self.calls.is_empty() => {}
            _ => self.emit_details(out),
        }
        Ok(())
    }

    fn awaits_arguments(&self) -> bool {
        self.sequencer.open_block_index().is_some_and(|open| !self.calls[open as usize].arguments.is_complete())
    }

    fn emit_delayed_text(&mut self, out: &mut Vec<Event>) {
        if !self.awaits_arguments() {
            for (kind, block, text) in std::mem::take(&mut self.delayed_text) {
                self.push_text(kind, block, Some(text), out);
            }
        }
    }

    /// Emits the signed reasoning details as the signature of a reasoning block.
    fn emit_details(&mut self, out: &mut Vec<Event>) {
        if let Some(signature) = self.details.take_signature() {
            self.open_block(BlockKind::Thinking, Block::Thinking, out);
            out.push(Event::Signature(signature));
            self.open = None;
        }
    }

    /// Parses `raw`, the JSON value of a `content` field, and appends its text to `out` as events. The value is a
    /// string or an array of parts. Parts that contain the model's reasoning are emitted as reasoning blocks.
    fn handle_content(&mut self, raw: &str, out: &mut Vec<Event>) {
        if let Ok(text) = serde_json::from_str(raw) {
            return self.push_text(BlockKind::Text, Block::Text, text, out);
        }
        let Ok(parts) = serde_json::from_str::<Vec<Part<'_>>>(raw) else {
            return self.skipped.add_content("content that is not valid text");
        };
        for part in parts {
            match part.r#type {
                Some("image_url") => self.push_image(part.image_url, out),
                // Mistral's references only mark the sources of the surrounding text.
                None | Some("text" | "thinking" | "refusal" | "reference" | "tool_reference") => {}
                Some(_) if part.text.is_some() || part.thinking.is_some() => {}
                Some(_) => self.skipped.add_content(UNKNOWN_PART),
            }
            if let Some(thinking) = part.thinking {
                let mut reasoning = String::new();
                json::visit_texts(thinking.get(), &mut |piece| {
                    if let TokenSource::Text(text) = piece {
                        reasoning.push_str(text);
                    }
                });
                self.push_text(BlockKind::Thinking, Block::Thinking, Some(reasoning), out);
            }
            self.push_text(BlockKind::Text, Block::Text, part.text, out);
            self.push_text(BlockKind::Refusal, Block::Refusal, part.refusal, out);
        }
    }

    fn push_text(&mut self, kind: BlockKind, block: Block, text: Option<String>, out: &mut Vec<Event>) {
        let Some(text) = text.filter(|text| !text.is_empty()) else { return };
        if self.awaits_arguments() {
            return self.delayed_text.push((kind, block, text));
        }
        self.open_block(kind, block, out);
        out.push(Event::Delta(text));
    }

    fn open_block(&mut self, kind: BlockKind, block: Block, out: &mut Vec<Event>) {
        if self.open != Some(kind) {
            if kind == BlockKind::Thinking {
                self.sequencer.end_all(out);
            } else {
                self.end_block(out);
            }
            self.open = Some(kind);
            out.push(Event::Open(block));
        }
    }

    fn handle_call_delta(
        &mut self,
        place: u64,
        step: ToolCallDelta<'_>,
        out: &mut Vec<Event>,
    ) -> Result<(), &'static str> {
        let index = step.index.unwrap_or(place);
        let function = step.function.unwrap_or_default();
        let id = step.id.filter(|id| !id.is_empty());
        let name = function.name.filter(|name| !name.is_empty());
        // Arguments should be a string that contains JSON, but accept a raw JSON value too.
        let raw = function.arguments.map(RawValue::get).filter(|raw| *raw != "null");
        let mut arguments =
            raw.map_or_else(String::new, |raw| serde_json::from_str(raw).unwrap_or_else(|_| raw.to_owned()));
        // Some servers send a streamed call again as a whole (mudler/LocalAI#9722), and the client would run it twice.
        if let (Some(id), Some(name)) = (&id, &name)
            && self.calls.iter().any(|call| call.is_repeated_by(id, name, &arguments))
        {
            return Ok(());
        }
        let known = self.calls.iter().rposition(|call| call.index == index);
        let is_same = |call: &ToolCallState| id.as_ref().map_or(!call.arguments.is_complete(), |id| *id == call.id);
        let continued_call = known.filter(|at| name.is_none() || is_same(&self.calls[*at]));
        let at = match (continued_call, name) {
            (Some(at), _) if self.sequencer.contains(at as u64) => at,
            // The call has ended, so the client can receive no more of it.
            (Some(at), None) => {
                if !self.calls[at].arguments.is_complete() && !arguments.trim().is_empty() {
                    self.skipped.add_content("arguments after the end of their tool call");
                }
                return Ok(());
            }
            (_, Some(name)) => {
                let earlier = self.unnamed_calls.remove(&index).unwrap_or_default();
                arguments.insert_str(0, &earlier.arguments);
                self.start_call(index, id.or(earlier.id), name, out)
            }
            (None, None) if step.custom.is_some() => return Err(UNNAMED_CALL),
            (None, None) => {
                let call = self.unnamed_calls.entry(index).or_default();
                call.id = call.id.take().or(id);
                call.arguments.push_str(&arguments);
                return Ok(());
            }
        };
        let signature = step.extra_content.as_ref().and_then(|extra| extra["google"]["thought_signature"].as_str());
        if let Some(text) = signature {
            self.sequencer.push(at as u64, Event::Signature(text.to_owned()), out);
        }
        if !arguments.is_empty() {
            self.calls[at].arguments.push(&arguments);
            self.calls[at].content.write(arguments.as_bytes());
            self.sequencer.push(at as u64, Event::Delta(arguments), out);
        }
        self.end_complete_calls(out);
        Ok(())
    }

    fn start_call(&mut self, index: u64, id: Option<String>, name: String, out: &mut Vec<Event>) -> usize {
        let at = self.calls.len();
        if self.open != Some(BlockKind::Tool) {
            self.end_block(out);
            self.open = Some(BlockKind::Tool);
        }
        let id = id.unwrap_or_else(|| format!("call_{}_{at}", self.seed));
        // Reusing an index ends the previous call with that index.
        if let Some(before) = self.calls.iter().rposition(|call| call.index == index) {
            self.sequencer.end(before as u64, out);
        }
        let mut content = DefaultHasher::new();
        content.write(name.as_bytes());
        self.calls.push(ToolCallState { index, id: id.clone(), arguments: BraceCounter::default(), content });
        self.sequencer.start(at as u64, Event::Open(Block::Tool { id, name }), out);
        at
    }

    /// Closes the tool call that is being streamed if its JSON arguments are complete and another call is queued behind
    /// it. Repeats this for each following call.
    fn end_complete_calls(&mut self, out: &mut Vec<Event>) {
        while let Some(open) = self.sequencer.open_block_index().filter(|_| self.sequencer.has_buffered_blocks()) {
            if !self.calls[open as usize].arguments.is_complete() {
                return;
            }
            self.sequencer.end(open, out);
        }
    }
}

pub(crate) fn parse_stop(reason: &str) -> StopReason {
    match reason {
        "stop" => StopReason::End,
        // Some compatible servers forward Anthropic's words.
        "length" | "max_tokens" => StopReason::Length,
        "tool_calls" | "function_call" | "tool_use" => StopReason::Tool,
        "content_filter" => StopReason::Filter,
        _ => StopReason::Other(reason.into()),
    }
}

/// Converts an OpenAI error body to a `Failure`. Pass 0 as `status` if the error has no HTTP status, as in a stream
/// event, to derive the status from the error code.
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
        param: Option<String>,
        #[serde(default, deserialize_with = "crate::json::small_tree")]
        code: Option<serde_json::Value>,
        r#type: Option<String>,
        #[serde(default, deserialize_with = "lenient")]
        status_code: Option<u64>,
    }
    let ErrorEnvelope { error } = serde_json::from_str(body).unwrap_or_default();
    // Some upstreams put the HTTP status in `code`, and Groq puts it in `status_code`.
    let embedded_status = error.code.as_ref().and_then(serde_json::Value::as_u64).or(error.status_code);
    let embedded_status = embedded_status.and_then(|code| u16::try_from(code).ok());
    let code = match error.code {
        Some(serde_json::Value::String(code)) => Some(code),
        _ => error.r#type,
    };
    let status = match (status, code.as_deref()) {
        (0, _) if embedded_status.is_some_and(|embedded_status| (400..600).contains(&embedded_status)) => {
            embedded_status.unwrap_or(500)
        }
        (0, Some("rate_limit_exceeded" | "insufficient_quota")) => 429,
        (0, Some("overloaded")) => 503,
        // TGI validates a streaming request after it has sent the response headers.
        (0, _) if error.message.as_ref().is_some_and(|message| message.starts_with("Input validation error")) => 422,
        (0, _) => 500,
        (status, _) => status,
    };
    Failure { status, message: error.message.unwrap_or_default(), param: error.param, code, ..Failure::default() }
}
