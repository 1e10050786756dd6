//! Parses streaming and non-streaming Anthropic Messages responses into format-independent events.

use super::usage::Counts;
use crate::block_sequencer::Lanes;
use crate::chat::{Block, Event, Failure, Stop, ToolKind};
use crate::json::{self, soft};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// The state of a Messages response that is being parsed.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    usage: Box<Counts>,
    /// Whether the provider ran code in a container.
    has_container: bool,
    lanes: Lanes,
    /// The initial input of each open tool call, by block index. It is used if the input does not arrive as deltas.
    inputs: Vec<(u64, String)>,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(default, deserialize_with = "soft")]
    id: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    model: Option<String>,
    #[serde(borrow, default)]
    content: Vec<Content<'a>>,
    #[serde(default, deserialize_with = "soft")]
    stop_reason: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    stop_sequence: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    usage: Option<Counts>,
    container: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Content<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(default, deserialize_with = "soft")]
    text: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    thinking: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    signature: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    data: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    id: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    name: Option<String>,
    #[serde(borrow)]
    input: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Step<'a> {
    #[serde(default)]
    r#type: String,
    #[serde(borrow)]
    message: Option<Message<'a>>,
    #[serde(default, deserialize_with = "soft")]
    index: Option<u64>,
    #[serde(borrow)]
    content_block: Option<Content<'a>>,
    delta: Option<Delta>,
    #[serde(default, deserialize_with = "soft")]
    usage: Option<Counts>,
}

#[derive(Deserialize)]
struct Delta {
    #[serde(default, deserialize_with = "soft")]
    r#type: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    text: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    thinking: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    signature: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    partial_json: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    stop_reason: Option<String>,
    #[serde(default, deserialize_with = "soft")]
    stop_sequence: Option<String>,
    container: Option<IgnoredAny>,
}

impl Reader {
    /// Parses a non-streaming response.
    ///
    /// # Errors
    /// Returns a description of the problem if the body is malformed.
    pub(crate) fn answer(&mut self, body: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let message: Message<'_> = json::read(body, &mut repaired).ok_or("cannot be read")?;
        if message.r#type == "error" {
            out.push(Event::Failed(failure(0, body)));
            return Ok(());
        }
        out.push(Event::Start { id: message.id, model: message.model });
        for (place, content) in (0..).zip(message.content) {
            self.begin(place, content, out)?;
            self.end_block(place, out);
        }
        out.extend(message.stop_reason.map(|reason| Event::Stop(stop(&reason, message.stop_sequence))));
        self.has_container = message.container.is_some();
        self.count(message.usage, out);
        Ok(())
    }

    /// Parses the data of one stream event.
    ///
    /// # Errors
    /// Returns a description of the problem if the data is malformed.
    pub(crate) fn event(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let step: Step<'_> = json::read(data, &mut repaired).ok_or("cannot be read")?;
        let place = step.index.unwrap_or_else(|| self.lanes.open().unwrap_or(0));
        match step.r#type.as_str() {
            "message_start" => {
                let message = step.message.ok_or("starts without a message")?;
                out.push(Event::Start { id: message.id, model: message.model });
                self.count(message.usage, out);
            }
            "content_block_start" => {
                // Reusing an index ends the previous block with that index.
                self.end_block(place, out);
                if let Some(content) = step.content_block {
                    self.begin(place, content, out)?;
                }
            }
            "content_block_delta" => {
                if let Some(delta) = step.delta {
                    self.delta(place, delta, out);
                }
            }
            "content_block_stop" => self.end_block(place, out),
            "message_delta" => {
                if let Some(delta) = step.delta {
                    self.has_container |= delta.container.is_some();
                    if delta.stop_reason.is_some() {
                        self.end_all(out);
                    }
                    out.extend(delta.stop_reason.map(|reason| Event::Stop(stop(&reason, delta.stop_sequence))));
                }
                self.count(step.usage, out);
            }
            "message_stop" => {
                self.end_all(out);
                out.push(Event::Done);
            }
            "error" => out.push(Event::Failed(failure(0, data))),
            // Ignore pings and future event types. Anthropic's documentation tells clients to skip unknown events.
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, place: u64, content: Content<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let (block, text) = match content.r#type.as_str() {
            "text" => (Block::Text, content.text),
            "thinking" => (Block::Thinking, content.thinking),
            "redacted_thinking" => (Block::Redacted(content.data.unwrap_or_default()), None),
            "tool_use" => {
                let (Some(id), Some(name)) = (content.id, content.name) else {
                    return Err("contains a tool call without a name");
                };
                let input = content.input.map(|raw| raw.get().to_owned());
                self.inputs.extend(input.filter(|raw| raw != "{}").map(|raw| (place, raw)));
                (Block::Tool { id, name }, None)
            }
            "server_tool_use" => {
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
            // Ignore the results of Anthropic's server tools and future block types.
            _ => return Ok(()),
        };
        self.lanes.begin(place, Event::Open(block), out);
        for event in [
            text.filter(|text| !text.is_empty()).map(Event::Delta),
            content.signature.filter(|text| !text.is_empty()).map(Event::Signature),
        ] {
            event.into_iter().for_each(|event| self.lanes.more(place, event, out));
        }
        Ok(())
    }

    fn delta(&mut self, place: u64, delta: Delta, out: &mut Vec<Event>) {
        // Accept text for a block that was never started by opening the block implicitly.
        let block = match (&delta.text, &delta.thinking) {
            (Some(_), _) => Some(Block::Text),
            (_, Some(_)) => Some(Block::Thinking),
            _ => None,
        };
        if let Some(block) = block.filter(|_| !self.lanes.knows(place)) {
            self.lanes.begin(place, Event::Open(block), out);
        }
        let event = match delta.r#type.as_deref() {
            Some("signature_delta") => delta.signature.map(Event::Signature),
            Some("input_json_delta") => {
                self.inputs.retain(|(other, _)| *other != place);
                delta.partial_json.filter(|text| !text.is_empty()).map(Event::Delta)
            }
            _ => delta.text.or(delta.thinking).filter(|text| !text.is_empty()).map(Event::Delta),
        };
        event.into_iter().for_each(|event| self.lanes.more(place, event, out));
    }

    fn end_block(&mut self, place: u64, out: &mut Vec<Event>) {
        if let Some(at) = self.inputs.iter().position(|(other, _)| *other == place) {
            self.lanes.more(place, Event::Delta(self.inputs.remove(at).1), out);
        }
        self.lanes.end(place, out);
    }

    fn end_all(&mut self, out: &mut Vec<Event>) {
        for (place, input) in std::mem::take(&mut self.inputs) {
            self.lanes.more(place, Event::Delta(input), out);
        }
        self.lanes.end_all(out);
    }

    fn count(&mut self, counts: Option<Counts>, out: &mut Vec<Event>) {
        let Some(new) = counts else { return };
        self.usage.go_on(new);
        out.extend(self.usage.usage(self.has_container).map(Event::Usage));
    }
}

fn stop(reason: &str, sequence: Option<String>) -> Stop {
    match reason {
        "max_tokens" => Stop::Length,
        "tool_use" => Stop::Tool,
        "stop_sequence" => Stop::Sequence(sequence),
        "refusal" => Stop::Refusal,
        "pause_turn" => Stop::Pause,
        "model_context_window_exceeded" => Stop::Context,
        // "Discard the response, and don't run its tool calls" (Anthropic's SDK, types/message.py).
        "schema_enforcement_failed" => Stop::Malformed,
        _ => Stop::End,
    }
}

/// Parses an Anthropic error body.
pub(crate) fn failure(status: u16, body: &str) -> Failure {
    #[derive(Default, Deserialize)]
    struct Envelope {
        #[serde(default)]
        error: Inner,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Inner {
        message: Option<String>,
        r#type: Option<String>,
    }
    let Envelope { error } = serde_json::from_str(body).unwrap_or_default();
    let status = match (status, error.r#type.as_deref()) {
        (0, Some("rate_limit_error")) => 429,
        (0 | 529, Some("overloaded_error")) | (529, _) => 503,
        (0, Some("invalid_request_error")) => 400,
        (0, _) => 500,
        (status, _) => status,
    };
    Failure { status, message: error.message.unwrap_or_default(), code: error.r#type, ..Failure::default() }
}
