//! Writes an OpenAI Responses request from the intermediate representation. The request contains the complete
//! conversation and tells the upstream not to store it.

use super::read::REDACTED_PREFIX;
use crate::chat::{
    Format, Media, MediaKind, Part, Request, RequestChanges, RequestParams, Role, Source, Tool, ToolChoice, ToolUse,
    Turn, arguments,
};
use crate::error::Error;
use crate::fields::unsupported_error;
use crate::json_writer::{self, Array, Object};
use crate::openai::write::shorten_user_id;

/// Serializes a request in the Responses format.
pub(crate) fn write_request(
    request: &Request,
    head: &RequestParams,
    changes: RequestChanges<'_>,
) -> Result<Vec<u8>, Error> {
    let s = &request.sampling;
    if !request.stop.is_empty() {
        return Err(unsupported_error("stop"));
    }
    json_writer::build_request(request.bytes, |o| {
        o.text("model", changes.model).try_array("input", &request.turns, write_turn)?;
        if let Some(cap) = changes.output_max {
            o.integer("max_output_tokens", cap);
        }
        o.flag("store", false);
        if head.stream {
            o.flag("stream", true);
        }
        for (name, value) in [("temperature", s.temperature), ("top_p", s.top_p)] {
            if let Some(value) = value {
                o.number(name, value);
            }
        }
        write_tools(o, request);
        write_text_config(o, request);
        write_include(o, request);
        if let Some(reasoning) = request.reasoning {
            o.object("reasoning", |o| {
                if let Some(word) = changes.profile.nearest_effort(reasoning.thinking) {
                    o.text("effort", word);
                }
                if reasoning.is_shown == Some(true) {
                    o.text("summary", "auto");
                }
            });
        }
        if let Some(user) = &request.user {
            o.text("user", &shorten_user_id(user));
        }
        Ok(())
    })
}

/// Requests the optional parts of a response.
fn write_include(o: &mut Object<'_>, request: &Request) {
    // The client needs the encrypted reasoning to send it back in later turns.
    let reasoning = request.reasoning.map(|_| "reasoning.encrypted_content");
    let logprobs = request.logprobs.as_ref().map(|_| crate::openai::logprobs::INCLUDE);
    if reasoning.or(logprobs).is_some() {
        o.array("include", |include| reasoning.into_iter().chain(logprobs).for_each(|name| include.text(name)));
    }
    if let Some(logprobs) = request.logprobs.as_ref().filter(|logprobs| logprobs.alternatives > 0) {
        o.integer("top_logprobs", logprobs.alternatives);
    }
}

fn write_tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.array("tools", |tools| request.allowed_tools().for_each(|tool| tools.object(|o| write_function(o, tool))));
    match &request.tool_choice {
        None => {}
        Some(ToolChoice::Auto) => _ = o.text("tool_choice", "auto"),
        Some(ToolChoice::None) => _ = o.text("tool_choice", "none"),
        Some(ToolChoice::Any(names)) if names.len() == 1 => {
            o.object("tool_choice", |o| _ = o.text("type", "function").text("name", &names[0]));
        }
        Some(ToolChoice::Any(_)) => _ = o.text("tool_choice", "required"),
    }
    if let Some(parallel) = request.parallel_tool_calls {
        o.flag("parallel_tool_calls", parallel);
    }
}

fn write_function(o: &mut Object<'_>, tool: &Tool) {
    o.text("type", "function").text("name", &tool.name);
    if let Some(description) = &tool.description {
        o.raw("description", description.as_json());
    }
    o.raw("parameters", tool.schema.as_deref().unwrap_or(r#"{"type":"object","properties":{}}"#));
    // The Responses API defaults to strict mode, so always set the flag explicitly.
    o.flag("strict", tool.strict.unwrap_or(false));
}

fn write_text_config(o: &mut Object<'_>, request: &Request) {
    if request.format == Format::Text && request.verbosity.is_none() {
        return;
    }
    o.object("text", |o| {
        if let Some(verbosity) = &request.verbosity {
            o.text("verbosity", verbosity);
        }
        match &request.format {
            Format::Text => {}
            Format::Json => _ = o.object("format", |o| _ = o.text("type", "json_object")),
            Format::Schema { name, schema, strict } => {
                o.object("format", |o| {
                    o.text("type", "json_schema").text("name", name.as_deref().unwrap_or("answer"));
                    o.raw("schema", schema);
                    if let Some(strict) = strict {
                        o.flag("strict", *strict);
                    }
                });
            }
        }
    });
}

/// Appends one conversation turn to `items` as Responses API input items. Consecutive text, media and refusal parts
/// form one message item, and each tool call or tool result is a separate item.
fn write_turn(items: &mut Array<'_>, turn: &Turn) -> Result<(), Error> {
    let mut content_parts = Vec::new();
    for part in &turn.parts {
        match part {
            Part::Text(_) | Part::Media(_) | Part::Refusal(_) => content_parts.push(part),
            other => {
                write_message(items, turn.role, &std::mem::take(&mut content_parts))?;
                write_item(items, other)?;
            }
        }
    }
    write_message(items, turn.role, &content_parts)
}

fn write_message(items: &mut Array<'_>, role: Role, content_parts: &[&Part]) -> Result<(), Error> {
    if content_parts.is_empty() {
        return Ok(());
    }
    let name = match role {
        Role::System => "system",
        Role::User => "user",
        Role::Assistant => "assistant",
    };
    items.try_object(|o| {
        o.text("type", "message")
            .text("role", name)
            .try_array("content", content_parts, |array, one| write_part(array, one, role))
    })
}

fn write_item(items: &mut Array<'_>, part: &Part) -> Result<(), Error> {
    match part {
        Part::ToolUse(call) => items.object(|o| self::write_call(o, call)),
        Part::ToolResult { id, parts, .. } => items.try_object(|o| {
            o.text("type", "function_call_output").text("call_id", id);
            match parts.as_slice() {
                [Part::Text(text)] => _ = o.raw("output", text.as_json()),
                [] => _ = o.text("output", ""),
                parts => _ = o.try_array("output", parts, |array, one| self::write_part(array, one, Role::User))?,
            }
            Ok(())
        })?,
        Part::Thinking { text, signature: Some(signature) } => items.object(|o| write_reasoning(o, text, signature)),
        Part::Redacted(data) => items.object(|o| write_reasoning(o, "", &format!("{REDACTED_PREFIX}{data}"))),
        // OpenAI does not accept reasoning without its encrypted content.
        Part::Thinking { signature: None, .. }
        | Part::Text(_)
        | Part::Media(_)
        | Part::Refusal(_)
        | Part::CacheBreakpoint(_) => {}
    }
    Ok(())
}

fn write_call(o: &mut Object<'_>, call: &ToolUse) {
    o.text("type", "function_call").text("call_id", &call.id).text("name", &call.name);
    o.text("arguments", arguments(&call.input));
}

fn write_reasoning(o: &mut Object<'_>, text: &str, signature: &str) {
    o.text("type", "reasoning").array("summary", |summary| {
        if !text.is_empty() {
            summary.object(|o| _ = o.text("type", "summary_text").text("text", text));
        }
    });
    o.text("encrypted_content", signature);
}

fn write_part(array: &mut Array<'_>, part: &Part, role: Role) -> Result<(), Error> {
    match part {
        Part::Text(text) => {
            let kind = if role == Role::Assistant { "output_text" } else { "input_text" };
            array.object(|o| _ = o.text("type", kind).raw("text", text.as_json()));
        }
        Part::Refusal(text) => array.object(|o| _ = o.text("type", "refusal").raw("refusal", text.as_json())),
        Part::Media(media) if role != Role::Assistant => self::write_media(array, media)?,
        _ => return Err(unsupported_error("messages.content")),
    }
    Ok(())
}

fn write_media(array: &mut Array<'_>, media: &Media) -> Result<(), Error> {
    match (media.kind, &media.source) {
        (MediaKind::Image, source) => array.object(|o| {
            o.text("type", "input_image").text("detail", "auto").text("image_url", &source.to_url());
        }),
        (MediaKind::Document, Source::Url { url, .. }) => {
            array.object(|o| _ = o.text("type", "input_file").text("file_url", url));
        }
        (MediaKind::Document, source) => array.object(|o| {
            o.text("type", "input_file").text("filename", media.name.as_deref().unwrap_or("document.pdf"));
            o.text("file_data", &source.to_url());
        }),
        (MediaKind::Audio, _) => return Err(unsupported_error("messages.content.input_audio")),
    }
    Ok(())
}
