//! Writes streaming and non-streaming Anthropic Messages responses from format-independent events.

use crate::chat::{Block, BlockContent, Event, ModelResponse, StopReason, Usage};
use crate::json_writer::{Object, object, object_text};
use crate::{ResponseMeta, sse};

/// Converts format-independent response events to an Anthropic Messages stream for the client.
#[derive(Debug)]
pub(crate) struct Writer {
    meta: ResponseMeta,
    has_started: bool,
    /// The number of blocks started so far, including the open block.
    block_count: u64,
    open_block: Option<Block>,
    has_tools: bool,
    has_refusal: bool,
    stop: Option<StopReason>,
    usage: Option<Usage>,
}

impl Writer {
    pub(crate) fn new(meta: ResponseMeta) -> Self {
        Self {
            meta,
            has_started: false,
            block_count: 0,
            open_block: None,
            has_tools: false,
            has_refusal: false,
            stop: None,
            usage: None,
        }
    }

    /// Writes `event` to `out` as Messages stream events.
    pub(crate) fn write_event(&mut self, event: Event, out: &mut Vec<u8>) {
        match event {
            // Delay `message_start`, because an upstream that reports input tokens early does so right after `Start`.
            Event::Start { .. } | Event::ProviderTool(_) | Event::Done | Event::Failed(_) => {}
            Event::Open(block) => self.start_block(block, out),
            Event::Delta(text) => self.write_delta(&text, out),
            Event::Signature(text) if self.open_block == Some(Block::Thinking) => {
                self.write_delta_event(out, |o| _ = o.text("type", "signature_delta").text("signature", &text));
            }
            Event::Signature(_) | Event::Logprobs(_) => {}
            Event::Stop(stop) => self.stop = Some(stop),
            Event::Usage(usage) => {
                self.usage = Some(usage);
                self.start(out);
            }
        }
    }

    /// Ends the stream: closes the open content block, and writes the `message_delta` event (stop reason and usage) and
    /// the `message_stop` event to `out`.
    pub(crate) fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        self.end_block(out);
        let reason = stop_reason(self.stop.as_ref(), self.has_tools, self.has_refusal);
        sse::write_object(out, Some("message_delta"), |o| {
            o.text("type", "message_delta").object("delta", |o| write_stop(o, reason, self.stop.as_ref()));
            o.object("usage", |o| write_token_counts(o, &self.usage()));
        });
        sse::write(out, Some("message_stop"), r#"{"type":"message_stop"}"#);
    }

    /// Returns the token usage to report to the client. Until the upstream reports usage, falls back to the gateway's
    /// own count of input tokens, because clients display that number.
    fn usage(&self) -> Usage {
        self.usage.clone().unwrap_or(Usage { prompt: self.meta.prompt_tokens, ..Usage::default() })
    }

    fn start(&mut self, out: &mut Vec<u8>) {
        if std::mem::replace(&mut self.has_started, true) {
            return;
        }
        let usage = self.usage();
        sse::write_object(out, Some("message_start"), |o| {
            o.text("type", "message_start").object("message", |o| {
                write_metadata(o, &self.meta);
                o.array("content", |_| {}).null("stop_reason").null("stop_sequence");
                o.null("stop_details").null("container");
                o.object("usage", |o| write_usage(o, &usage));
            });
        });
    }

    fn start_block(&mut self, block: Block, out: &mut Vec<u8>) {
        self.start(out);
        self.end_block(out);
        self.has_tools |= matches!(block, Block::Tool { .. });
        self.has_refusal |= block == Block::Refusal;
        let index = self.block_count;
        self.block_count += 1;
        sse::write_object(out, Some("content_block_start"), |o| {
            o.text("type", "content_block_start").integer("index", index);
            let block_content = BlockContent { block: block.clone(), text: String::new(), signature: None };
            o.object("content_block", |o| write_block(o, &block_content, "null"));
        });
        self.open_block = Some(block);
    }

    fn write_delta(&mut self, text: &str, out: &mut Vec<u8>) {
        let (kind, name) = match &self.open_block {
            Some(Block::Thinking) => ("thinking_delta", "thinking"),
            Some(Block::Tool { .. }) => ("input_json_delta", "partial_json"),
            Some(Block::Text | Block::Refusal) => ("text_delta", "text"),
            Some(Block::Redacted(_) | Block::Image(_)) | None => return,
        };
        self.write_delta_event(out, |o| _ = o.text("type", kind).text(name, text));
    }

    fn write_delta_event(&self, out: &mut Vec<u8>, delta: impl FnOnce(&mut Object<'_>)) {
        sse::write_object(out, Some("content_block_delta"), |o| {
            o.text("type", "content_block_delta")
                .integer("index", self.block_count.saturating_sub(1))
                .object("delta", delta);
        });
    }

    fn end_block(&mut self, out: &mut Vec<u8>) {
        if self.open_block.take().is_some() {
            let index = self.block_count.saturating_sub(1);
            sse::write_object(out, Some("content_block_stop"), |o| {
                _ = o.text("type", "content_block_stop").integer("index", index)
            });
        }
    }
}

/// Serializes a non-streaming response.
pub(crate) fn serialize_response(response: &ModelResponse, meta: &ResponseMeta) -> Vec<u8> {
    let has_refusal = response.blocks.iter().any(|block_content| block_content.block == Block::Refusal);
    let mut out = Vec::new();
    object(&mut out, |o| {
        write_metadata(o, meta);
        o.array("content", |content| {
            for block_content in &response.blocks {
                // The schema requires `citations`, and the Vercel AI SDK rejects `null` in a complete message.
                content.object(|o| write_block(o, block_content, "[]"));
            }
        });
        let stop = response.stop.as_ref();
        write_stop(o, stop_reason(stop, response.has_tools(), has_refusal), stop);
        o.object("usage", |o| write_usage(o, &response.usage.clone().unwrap_or_default()));
    });
    out
}

fn write_metadata(o: &mut Object<'_>, meta: &ResponseMeta) {
    o.text("id", &format!("msg_{}", meta.id)).text("type", "message").text("role", "assistant");
    o.text("model", &meta.model).null("diagnostics");
}

/// Writes a content block. `no_citations` is the JSON value of a text block's `citations`.
fn write_block(o: &mut Object<'_>, block_content: &BlockContent, no_citations: &str) {
    match &block_content.block {
        Block::Text | Block::Refusal => {
            _ = o.text("type", "text").text("text", &block_content.text).raw("citations", no_citations)
        }
        Block::Thinking => {
            o.text("type", "thinking").text("thinking", &block_content.text);
            o.text("signature", block_content.signature.as_deref().unwrap_or_default());
        }
        Block::Redacted(data) => _ = o.text("type", "redacted_thinking").text("data", data),
        // A Messages response cannot contain images, so `Reader` reports them as untranslatable before this point.
        Block::Image(_) => _ = o.text("type", "text").text("text", ""),
        Block::Tool { id, name } => {
            let arguments = block_content.arguments();
            let is_object = arguments.trim_start().starts_with('{')
                && serde_json::from_str::<serde::de::IgnoredAny>(arguments).is_ok();
            o.text("type", "tool_use").text("id", id).text("name", name);
            o.raw("caller", r#"{"type":"direct"}"#);
            // `input` must be an object, so truncated arguments are wrapped in one as a string.
            if is_object {
                o.raw("input", arguments)
            } else {
                o.object("input", |o| _ = o.text("_raw", arguments))
            };
        }
    }
}

fn stop_reason(stop: Option<&StopReason>, has_tools: bool, has_refusal: bool) -> &'static str {
    match stop {
        Some(StopReason::Length | StopReason::Other(_)) => "max_tokens",
        Some(StopReason::Tool) => "tool_use",
        Some(StopReason::Sequence(_)) => "stop_sequence",
        Some(StopReason::Filter | StopReason::Refusal) => "refusal",
        Some(StopReason::Pause) => "pause_turn",
        Some(StopReason::Context) => "model_context_window_exceeded",
        _ if has_tools => "tool_use",
        _ if has_refusal => "refusal",
        _ => "end_turn",
    }
}

/// Writes the fields that describe how a message ended. `reason` is Anthropic's name for `stop`.
fn write_stop(o: &mut Object<'_>, reason: &str, stop: Option<&StopReason>) {
    o.text("stop_reason", reason);
    match stop {
        Some(StopReason::Sequence(Some(text))) => o.text("stop_sequence", text),
        _ => o.null("stop_sequence"),
    };
    let refusal = r#"{"type":"refusal","category":null,"explanation":null}"#;
    o.raw("stop_details", if reason == "refusal" { refusal } else { "null" }).null("container");
}

/// Returns the `message_delta` event for a message that a guardrail stopped after `output_tokens` tokens.
pub(crate) fn refusal_event(output_tokens: u64) -> String {
    object_text(|o| {
        o.text("type", "message_delta").object("delta", |o| write_stop(o, "refusal", None));
        o.object("usage", |o| {
            // With null counts, clients keep the counts from `message_start`.
            o.null("input_tokens").null("cache_creation_input_tokens").null("cache_read_input_tokens");
            o.integer("output_tokens", output_tokens).null("output_tokens_details").null("server_tool_use");
        });
    })
}

/// Writes the usage of a message. Anthropic's schema requires every field, even if it is null.
fn write_usage(o: &mut Object<'_>, usage: &Usage) {
    write_token_counts(o, usage);
    o.null("cache_creation").null("inference_geo").null("service_tier").null("speed");
}

/// Writes the usage fields that a `message_delta` event also has.
fn write_token_counts(o: &mut Object<'_>, usage: &Usage) {
    let uncached = usage.prompt.saturating_sub(usage.cached);
    // Clients add up the three counts, and OpenRouter can report the same tokens as both read and written.
    let written = usage.cache_written.min(uncached);
    o.integer("input_tokens", uncached - written);
    o.integer("cache_creation_input_tokens", written).integer("cache_read_input_tokens", usage.cached);
    o.integer("output_tokens", usage.completion);
    if usage.reasoning > 0 {
        o.object("output_tokens_details", |o| _ = o.integer("thinking_tokens", usage.reasoning));
    } else {
        o.null("output_tokens_details");
    }
    o.null("server_tool_use");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_that_were_both_read_and_written_count_once() {
        let usage = Usage { prompt: 2_168, cached: 2_161, cache_written: 2_161, ..Usage::default() };
        let text = object_text(|o| write_token_counts(o, &usage));
        let expected = r#"{"input_tokens":0,"cache_creation_input_tokens":7,"cache_read_input_tokens":2161,"#;
        assert!(text.starts_with(expected), "{text}");
    }
}
