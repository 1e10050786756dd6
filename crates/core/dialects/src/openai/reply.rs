//! Writes streaming and non-streaming OpenAI Chat Completions responses from format-independent events.

use super::custom_tools::custom_tool_input;
use super::logprobs;
use crate::chat::{Block, BlockContent, Event, ModelResponse, StopReason, TokenLogprob, Usage};
use crate::json_writer::{Object, object, object_text};
use crate::{ResponseMeta, sse};

/// Converts format-independent response events to a Chat Completions stream for the client.
#[derive(Debug)]
pub(crate) struct Writer {
    meta: ResponseMeta,
    /// A JSON object with the fields with which every chunk starts.
    metadata: String,
    has_started: bool,
    call_count: u64,
    image_count: u64,
    in_tool: bool,
    has_arguments: bool,
    /// The arguments of the open call of a custom tool. Its text can be extracted only when they are complete.
    pub(crate) custom_arguments: Option<String>,
    is_thinking: bool,
    has_refusal: bool,
    stop: Option<StopReason>,
    usage: Option<Usage>,
    /// The log probabilities to send with the next chunk.
    logprobs: Vec<TokenLogprob>,
}

impl Writer {
    pub(crate) fn new(meta: ResponseMeta) -> Self {
        let metadata = object_text(|o| {
            o.text("id", &format!("chatcmpl-{}", meta.id)).text("object", "chat.completion.chunk");
            o.integer("created", meta.created_s).text("model", &meta.model);
        });
        Self {
            meta,
            metadata,
            has_started: false,
            call_count: 0,
            image_count: 0,
            in_tool: false,
            has_arguments: false,
            custom_arguments: None,
            is_thinking: false,
            has_refusal: false,
            stop: None,
            usage: None,
            logprobs: Vec::new(),
        }
    }

    /// Writes `event` to `out` as Chat Completions chunks.
    pub(crate) fn write_event(&mut self, event: Event, out: &mut Vec<u8>) {
        match event {
            Event::Start { .. } => self.start(out),
            Event::Open(block) => self.start_block(block, out),
            Event::Delta(text) if let Some(arguments) = &mut self.custom_arguments => arguments.push_str(&text),
            Event::Delta(text) if self.in_tool => self.write_arguments(&text, out),
            Event::Delta(text) => {
                let name = match (self.is_thinking, self.has_refusal) {
                    (true, _) => "reasoning_content",
                    (_, true) => "refusal",
                    _ => "content",
                };
                self.write_chunk(out, |o| _ = o.text(name, &text));
            }
            Event::Signature(text) if self.in_tool => {
                let index = self.call_count.saturating_sub(1);
                self.write_chunk(out, |o| {
                    o.array("tool_calls", |array| {
                        array.object(|o| {
                            // LangChain expects a `function` object in every tool call chunk.
                            o.integer("index", index).object("function", |o| _ = o.text("arguments", ""));
                            write_signature(o, &text);
                        });
                    });
                });
            }
            Event::Signature(text) if self.is_thinking => {
                self.write_chunk(out, |o| _ = o.text("reasoning_signature", &text))
            }
            Event::Logprobs(tokens) => {
                // Tokens that produced no text get an empty chunk, so that they do not accumulate.
                if !self.logprobs.is_empty() {
                    self.write_chunk(out, |_| {});
                }
                self.logprobs = tokens;
            }
            Event::Stop(stop) => self.stop = Some(stop),
            Event::Usage(usage) => self.usage = Some(usage),
            Event::Signature(_) | Event::ProviderTool(_) | Event::Done | Event::Failed(_) => {}
        }
    }

    /// Writes the end of the stream.
    pub(crate) fn end(&mut self, out: &mut Vec<u8>) {
        self.start(out);
        self.end_block(out);
        let reason = finish_reason(self.stop.as_ref(), self.call_count > 0);
        self.write_choice(out, Some(reason), |_| {});
        if let Some(usage) = self.usage.as_ref().filter(|_| self.meta.wants_usage) {
            sse::write_object(out, None, |o| {
                o.fields_of(&self.metadata);
                o.array("choices", |_| {}).object("usage", |o| write_usage(o, usage));
            });
        }
        sse::write(out, None, "[DONE]");
    }

    fn write_arguments(&mut self, text: &str, out: &mut Vec<u8>) {
        let index = self.call_count.saturating_sub(1);
        self.has_arguments = true;
        self.write_chunk(out, |o| {
            o.array("tool_calls", |array| {
                array.object(|o| {
                    o.integer("index", index).object("function", |o| _ = o.text("arguments", text));
                });
            });
        });
    }

    /// Finishes the content block that is being streamed. If the block is a tool call without arguments, writes `{}` as
    /// its arguments, because they must be valid JSON.
    fn end_block(&mut self, out: &mut Vec<u8>) {
        if let Some(arguments) = self.custom_arguments.take() {
            self.write_arguments(&custom_tool_input(&arguments), out);
        }
        if std::mem::replace(&mut self.in_tool, false) && !self.has_arguments {
            self.write_arguments("{}", out);
        }
    }

    fn start(&mut self, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.has_started, true) {
            self.write_chunk(out, |o| _ = o.text("role", "assistant").text("content", ""));
        }
    }

    fn start_block(&mut self, block: Block, out: &mut Vec<u8>) {
        self.start(out);
        self.end_block(out);
        self.has_arguments = false;
        self.custom_arguments = self.meta.is_custom(&block).then(String::new);
        self.is_thinking = matches!(block, Block::Thinking);
        self.has_refusal = matches!(block, Block::Refusal);
        self.in_tool = matches!(block, Block::Tool { .. });
        if let Block::Image(image) = &block {
            let index = self.image_count;
            self.image_count += 1;
            self.write_chunk(out, |o| _ = o.array("images", |images| images.object(|o| write_image(o, index, image))));
        }
        if let Block::Tool { id, name } = block {
            let index = self.call_count;
            self.call_count += 1;
            self.write_chunk(out, |o| {
                o.array("tool_calls", |array| {
                    array.object(|o| {
                        o.integer("index", index).text("id", &id).text("type", "function").object("function", |o| {
                            o.text("name", &name).text("arguments", "");
                        });
                    });
                });
            });
        }
    }

    fn write_chunk(&mut self, out: &mut Vec<u8>, delta: impl FnOnce(&mut Object<'_>)) {
        self.write_choice(out, None, delta);
    }

    fn write_choice(&mut self, out: &mut Vec<u8>, reason: Option<&str>, delta: impl FnOnce(&mut Object<'_>)) {
        let tokens = std::mem::take(&mut self.logprobs);
        sse::write_object(out, None, |o| {
            o.fields_of(&self.metadata);
            o.array("choices", |choices| {
                choices.object(|o| {
                    logprobs::write_chat(o.integer("index", 0).object("delta", delta), &tokens);
                    match reason {
                        Some(reason) => o.text("finish_reason", reason),
                        None => o.null("finish_reason"),
                    };
                });
            });
        });
    }
}

/// Writes a tool call's reasoning signature to `extra_content.google.thought_signature`, where Google's
/// OpenAI-compatible endpoint puts it.
pub(crate) fn write_signature(o: &mut Object<'_>, signature: &str) {
    o.object("extra_content", |o| {
        o.object("google", |o| _ = o.text("thought_signature", signature));
    });
}

/// Serializes a non-streaming response.
pub(crate) fn serialize_response(response: &ModelResponse, meta: &ResponseMeta) -> Vec<u8> {
    let mut out = Vec::new();
    object(&mut out, |o| {
        o.text("id", &format!("chatcmpl-{}", meta.id)).text("object", "chat.completion");
        o.integer("created", meta.created_s).text("model", &meta.model);
        o.array("choices", |choices| {
            choices.object(|o| {
                o.integer("index", 0).object("message", |o| write_message(o, response, meta));
                logprobs::write_chat(o, &response.logprobs);
                o.text("finish_reason", finish_reason(response.stop.as_ref(), response.has_tools()));
            });
        });
        if let Some(usage) = &response.usage {
            o.object("usage", |o| write_usage(o, usage));
        }
    });
    out
}

fn write_message(o: &mut Object<'_>, response: &ModelResponse, meta: &ResponseMeta) {
    let text = response.joined_text(|block| *block == Block::Text);
    let refusal = response.joined_text(|block| *block == Block::Refusal);
    let reasoning = response.joined_text(|block| *block == Block::Thinking);
    o.text("role", "assistant");
    if text.is_empty() && (response.has_tools() || !refusal.is_empty()) {
        o.null("content");
    } else {
        o.text("content", &text);
    }
    if refusal.is_empty() {
        o.null("refusal")
    } else {
        o.text("refusal", &refusal)
    };
    if !reasoning.is_empty() {
        o.text("reasoning_content", &reasoning);
    }
    let mut thinking = response.blocks.iter().filter(|block_content| block_content.block == Block::Thinking);
    if let Some(signature) = thinking.find_map(|block_content| block_content.signature.as_ref()) {
        o.text("reasoning_signature", signature);
    }
    let images = response.blocks.iter().filter_map(|content| match &content.block {
        Block::Image(image) => Some(image),
        _ => None,
    });
    if images.clone().next().is_some() {
        o.array("images", |all| (0..).zip(images).for_each(|(at, image)| all.object(|o| write_image(o, at, image))));
    }
    if response.has_tools() {
        o.array("tool_calls", |calls| {
            for block_content in &response.blocks {
                if let Block::Tool { id, name } = &block_content.block {
                    let text = meta.is_custom(&block_content.block).then(|| custom_tool_input(&block_content.text));
                    let custom = text.map(|text| BlockContent { text, ..block_content.clone() });
                    calls.object(|o| write_call(o, id, name, custom.as_ref().unwrap_or(block_content)));
                }
            }
        });
    }
}

/// Writes one element of `images`. OpenAI defines no field for generated images, so this is the field that
/// `OpenRouter` defines. OpenAI's SDKs need `index` to assemble a stream.
fn write_image(o: &mut Object<'_>, index: u64, image: &crate::chat::GeneratedImage) {
    o.integer("index", index).text("type", "image_url").object("image_url", |o| _ = o.text("url", &image.to_url()));
}

fn write_call(o: &mut Object<'_>, id: &str, name: &str, block_content: &BlockContent) {
    o.text("id", id).text("type", "function").object("function", |o| {
        o.text("name", name).text("arguments", block_content.arguments());
    });
    if let Some(signature) = &block_content.signature {
        write_signature(o, signature);
    }
}

fn finish_reason(stop: Option<&StopReason>, has_tools: bool) -> &'static str {
    match stop {
        Some(StopReason::Length | StopReason::Context | StopReason::Other(_)) => "length",
        Some(StopReason::Tool) => "tool_calls",
        Some(StopReason::Filter | StopReason::Refusal) => "content_filter",
        None if has_tools => "tool_calls",
        _ => "stop",
    }
}

fn write_usage(o: &mut Object<'_>, usage: &Usage) {
    o.integer("prompt_tokens", usage.prompt).integer("completion_tokens", usage.completion);
    o.integer("total_tokens", usage.total());
    o.object("prompt_tokens_details", |o| {
        o.integer("cached_tokens", usage.cached);
        if usage.cache_written > 0 {
            o.integer("cache_write_tokens", usage.cache_written);
        }
    });
    o.object("completion_tokens_details", |o| _ = o.integer("reasoning_tokens", usage.reasoning));
}
