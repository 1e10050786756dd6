//! Converts requests and responses to OpenTelemetry messages, for traces that record content.
//!
//! Text, reasoning and tool calls are included. Images and files are described only by their type and size.
//!
//! Source: <https://github.com/open-telemetry/semantic-conventions>, docs/gen-ai/gen-ai-input-messages.json and
//! gen-ai-output-messages.json.

use crate::chat::{
    Block, BlockContent, Event, EventAction, Media, MediaKind, ModelResponse, Part, Role, Source, StopReason, arguments,
};
use crate::json_writer::{Array, Object, array_text};
use crate::sse::{EventInspector, Scanner};
use crate::{Reader, Wire, read_request};
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use simdutf8::basic::from_utf8;

/// Converts a request in the API format `from` to the OpenTelemetry message format. Returns `(system instructions,
/// messages)` as JSON texts. The instructions are `None` if the request has no system prompt apart from its messages.
/// Returns `None` for an embeddings request or a body that is not UTF-8.
///
/// If the request cannot be converted, the messages consist of a single part that contains the client's raw body.
pub fn from_request(from: Wire, body: &[u8]) -> Option<(Option<String>, String)> {
    let text = from_utf8(body).ok().filter(|_| !from.is_embedding())?;
    let Ok(request) = read_request(from, text) else {
        let whole = |parts: &mut Array<'_>| parts.object(|part| _ = part.text("type", "request").raw("content", text));
        return Some((None, array_text(|all| all.object(|one| _ = one.text("role", "user").array("parts", whole)))));
    };
    // Chat Completions keeps system instructions among the messages.
    let is_apart = |role: Role| role == Role::System && from != Wire::Chat;
    let apart = request.turns.iter().filter(|turn| is_apart(turn.role)).flat_map(|turn| &turn.parts);
    let instructions = array_text(|all| apart.for_each(|part| write_part(all, part)));
    let messages = array_text(|all| {
        for turn in request.turns.iter().filter(|turn| !is_apart(turn.role)) {
            // Tool results have their own role.
            for parts in turn.parts.chunk_by(|a, b| is_tool_result(a) == is_tool_result(b)) {
                let role = match turn.role {
                    _ if is_tool_result(&parts[0]) => "tool",
                    Role::System => "system",
                    Role::User => "user",
                    Role::Assistant => "assistant",
                };
                let put_all = |all: &mut Array<'_>| parts.iter().for_each(|part| write_part(all, part));
                all.object(|message| _ = message.text("role", role).array("parts", put_all));
            }
        }
    });
    Some(((instructions != "[]").then_some(instructions), messages))
}

fn is_tool_result(part: &Part) -> bool {
    matches!(part, Part::ToolResult { .. })
}

/// Converts a streaming or non-streaming response to a JSON array with one message. Returns `None` if the body is not a
/// model response.
pub fn from_response(from: Wire, body: &Bytes) -> Option<String> {
    let mut read = EventCollector { reader: Reader::new(from, ""), events: Vec::new() };
    match body.trim_ascii_start().first()? {
        _ if from.is_embedding() => return None,
        b'{' => read.reader.parse_response(body, &mut read.events).ok()?,
        b'[' => {
            let events = serde_json::from_slice::<Vec<&RawValue>>(body).ok()?;
            events.iter().for_each(|event| _ = read.inspect(event.get().as_bytes()));
        }
        _ => {
            let mut scanner = Scanner::new(body.len());
            scanner.push(body.clone(), &mut read).ok()?;
            scanner.finish(&mut read);
        }
    }
    let response = ModelResponse::from_events(read.events);
    let end = response.stop.as_ref().and_then(StopReason::name_in_traces).unwrap_or("error");
    let put_all =
        |all: &mut Array<'_>| response.blocks.iter().for_each(|block_content| write_block(all, block_content));
    let put = |message: &mut Object<'_>| {
        message.text("role", "assistant").array("parts", put_all).text("finish_reason", end);
    };
    Some(array_text(|all| all.object(put)))
}

/// A stream consumer that collects all parsed events.
struct EventCollector {
    reader: Reader,
    events: Vec<Event>,
}

impl EventInspector for EventCollector {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        // Skip events that cannot be parsed.
        let _ = self.reader.parse_event(data, &mut self.events);
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

fn write_part(all: &mut Array<'_>, part: &Part) {
    match part {
        Part::Text(text) => write_text(all, "text", &text.decode()),
        Part::Thinking { text, .. } => write_text(all, "reasoning", text),
        Part::Refusal(text) => write_text(all, "refusal", &text.decode()),
        Part::ToolUse(call) => write_call(all, &call.id, &call.name, &call.input),
        Part::ToolResult { id, parts, .. } => {
            let put_all = |all: &mut Array<'_>| parts.iter().for_each(|part| write_part(all, part));
            all.object(|part| _ = part.text("type", "tool_call_response").text("id", id).array("response", put_all));
        }
        Part::Media(media) => write_media(all, media),
        Part::Redacted(_) | Part::CacheBreakpoint(_) => {}
    }
}

fn write_block(all: &mut Array<'_>, block_content: &BlockContent) {
    match &block_content.block {
        Block::Text => write_text(all, "text", &block_content.text),
        Block::Thinking => write_text(all, "reasoning", &block_content.text),
        Block::Refusal => write_text(all, "refusal", &block_content.text),
        Block::Tool { id, name } => write_call(all, id, name, &block_content.text),
        Block::Image(image) => all.object(|part| {
            part.text("type", "media").text("mime_type", &image.mime).integer("base64_bytes", image.data.len() as u64);
            part.text("modality", "image");
        }),
        Block::Redacted(_) => {}
    }
}

fn write_text(all: &mut Array<'_>, kind: &str, text: &str) {
    all.object(|part| _ = part.text("type", kind).text("content", text));
}

fn write_call(all: &mut Array<'_>, id: &str, name: &str, input: &str) {
    let input = arguments(input);
    all.object(|part| {
        part.text("type", "tool_call").text("id", id).text("name", name);
        match serde_json::from_str::<IgnoredAny>(input) {
            Ok(_) => part.raw("arguments", input),
            Err(_) => part.text("arguments", input),
        };
    });
}

fn write_media(all: &mut Array<'_>, media: &Media) {
    let modality = match media.kind {
        MediaKind::Image => "image",
        MediaKind::Document => "document",
        MediaKind::Audio => "audio",
    };
    all.object(|part| {
        match &media.source {
            Source::Url { url, .. } => part.text("type", "uri").text("uri", url),
            Source::Inline { mime, data } => {
                part.text("type", "media").text("mime_type", mime).integer("base64_bytes", data.len() as u64)
            }
        };
        part.text("modality", modality);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parsed(text: &str) -> Value {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_conversation_is_converted_to_messages() {
        let body = json!({
            "model": "m", "max_tokens": 9, "system": "Be brief.",
            "messages": [
                { "role": "user", "content": [
                    { "type": "text", "text": "Weather \"there\"?" },
                    { "type": "image", "source": { "type": "base64", "media_type": "image/png", "data": "AAAA" } },
                ] },
                { "role": "assistant", "content": [{ "type": "tool_use", "id": "t1", "name": "sky", "input": { "at": "Paris" } }] },
                { "role": "user", "content": [
                    { "type": "tool_result", "tool_use_id": "t1", "content": "rain" }, { "type": "text", "text": "So?" },
                ] },
            ],
        });
        let (instructions, messages) = from_request(Wire::Anthropic, body.to_string().as_bytes()).unwrap();
        assert_eq!(parsed(&instructions.unwrap()), json!([{ "type": "text", "content": "Be brief." }]));
        let image = json!({ "type": "media", "mime_type": "image/png", "base64_bytes": 4, "modality": "image" });
        let call = json!({ "type": "tool_call", "id": "t1", "name": "sky", "arguments": { "at": "Paris" } });
        let rain = json!([{ "type": "text", "content": "rain" }]);
        let expected = json!([
            { "role": "user", "parts": [{ "type": "text", "content": "Weather \"there\"?" }, image] },
            { "role": "assistant", "parts": [call] },
            { "role": "tool", "parts": [{ "type": "tool_call_response", "id": "t1", "response": rain }] },
            { "role": "user", "parts": [{ "type": "text", "content": "So?" }] },
        ]);
        assert_eq!(parsed(&messages), expected);
    }

    #[test]
    fn inline_instructions_stay_in_place_and_unmapped_values_are_kept_verbatim() {
        let body =
            r#"{"model":"m","messages":[{"role":"system","content":"Be brief."},{"role":"user","content":"Hi"}]}"#;
        let (instructions, messages) = from_request(Wire::Chat, body.as_bytes()).unwrap();
        assert_eq!((instructions, &parsed(&messages)[0]["role"]), (None, &json!("system")));
        let odd = r#"{"model":"m","messages":[{"role":"user","content":[{"type":"from_tomorrow"}]}]}"#;
        let (_, messages) = from_request(Wire::Chat, odd.as_bytes()).unwrap();
        assert_eq!(parsed(&messages)[0]["parts"], json!([{ "type": "request", "content": parsed(odd) }]));
        assert_eq!(from_request(Wire::Embeddings, br#"{"model":"m","input":"x"}"#), None);
    }

    #[test]
    fn streaming_and_non_streaming_responses_give_the_same_message() {
        let whole = r#"{"choices":[{"index":0,"message":{"role":"assistant","content":"hello world"},"finish_reason":"length"}]}"#;
        let pieces = "data: {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"hello\"}}]}\n\n: ping\n\n\
                      data: {\"choices\":[{\"index\":0,\"delta\":{\"content\":\" world\"},\"finish_reason\":\"length\"}]}\n\ndata: [DONE]\n\n";
        let text = json!([{ "type": "text", "content": "hello world" }]);
        let expected = json!([{ "role": "assistant", "parts": text, "finish_reason": "length" }]);
        for body in [whole, pieces] {
            let told = from_response(Wire::Chat, &Bytes::from_static(body.as_bytes())).unwrap();
            assert_eq!(parsed(&told), expected);
        }
        let array = r#"[{"candidates":[{"content":{"parts":[{"text":"hello"}]}}]},
                        {"candidates":[{"content":{"parts":[{"text":" world"}]},"finishReason":"MAX_TOKENS"}]}]"#;
        assert_eq!(parsed(&from_response(Wire::Gemini, &Bytes::from_static(array.as_bytes())).unwrap()), expected);
        assert_eq!(from_response(Wire::Chat, &Bytes::from_static(b" ")), None);
    }
}
