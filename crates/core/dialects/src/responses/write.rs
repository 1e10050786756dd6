//! Writes an OpenAI Responses request from the intermediate representation. The request contains the complete
//! conversation and tells the upstream not to store it.

use super::read::REDACTED;
use crate::chat::{
    Changes, Choice, Format, Head, Kind, Media, Part, Request, Role, Source, Tool, ToolUse, Turn, arguments,
};
use crate::error::Error;
use crate::fields::refused;
use crate::json_writer::{self, Array, Object};
use crate::openai::write::short_user;

/// Serializes a request in the Responses format.
///
/// # Errors
/// Returns an error that names the field if the format cannot express part of the request.
pub(crate) fn request(request: &Request, head: &Head, changes: Changes<'_>) -> Result<Vec<u8>, Error> {
    let s = &request.sampling;
    if !request.stop.is_empty() {
        return Err(refused("stop"));
    }
    json_writer::request(request.bytes, |o| {
        o.text("model", changes.model).each("input", &request.turns, turn_items)?;
        if let Some(cap) = changes.output_max {
            o.whole("max_output_tokens", cap);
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
        tools(o, request);
        text(o, request);
        if let Some(reasoning) = request.reasoning {
            // Request encrypted reasoning so that the client can send it back in later turns.
            o.texts("include", &["reasoning.encrypted_content".to_owned()]).object("reasoning", |o| {
                if let Some(word) = changes.profile.model.effort(reasoning.how) {
                    o.text("effort", word);
                }
                if reasoning.is_shown == Some(true) {
                    o.text("summary", "auto");
                }
            });
        }
        if let Some(user) = &request.user {
            o.text("user", &short_user(user));
        }
        Ok(())
    })
}

fn tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.array("tools", |tools| request.allowed_tools().for_each(|tool| tools.object(|o| function(o, tool))));
    match &request.choice {
        None => {}
        Some(Choice::Auto) => _ = o.text("tool_choice", "auto"),
        Some(Choice::None) => _ = o.text("tool_choice", "none"),
        Some(Choice::Any(names)) if names.len() == 1 => {
            o.object("tool_choice", |o| _ = o.text("type", "function").text("name", &names[0]));
        }
        Some(Choice::Any(_)) => _ = o.text("tool_choice", "required"),
    }
    if let Some(parallel) = request.parallel {
        o.flag("parallel_tool_calls", parallel);
    }
}

fn function(o: &mut Object<'_>, tool: &Tool) {
    o.text("type", "function").text("name", &tool.name);
    if let Some(description) = &tool.description {
        o.raw("description", description.written());
    }
    o.raw("parameters", tool.schema.as_deref().unwrap_or(r#"{"type":"object","properties":{}}"#));
    // The Responses API defaults to strict mode, so always set the flag explicitly.
    o.flag("strict", tool.strict.unwrap_or(false));
}

fn text(o: &mut Object<'_>, request: &Request) {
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

/// Writes the items of one turn. Consecutive content parts form one message, and tool calls and results are separate
/// items.
fn turn_items(items: &mut Array<'_>, turn: &Turn) -> Result<(), Error> {
    let mut said = Vec::new();
    for part in &turn.parts {
        match part {
            Part::Text(_) | Part::Media(_) | Part::Refusal(_) => said.push(part),
            other => {
                message(items, turn.role, &std::mem::take(&mut said))?;
                item(items, other)?;
            }
        }
    }
    message(items, turn.role, &said)
}

fn message(items: &mut Array<'_>, role: Role, said: &[&Part]) -> Result<(), Error> {
    if said.is_empty() {
        return Ok(());
    }
    let name = match role {
        Role::System => "system",
        Role::User => "user",
        Role::Assistant => "assistant",
    };
    items.try_object(|o| {
        o.text("type", "message").text("role", name).each("content", said, |array, one| part(array, one, role))
    })
}

fn item(items: &mut Array<'_>, part: &Part) -> Result<(), Error> {
    match part {
        Part::ToolUse(call) => items.object(|o| self::call(o, call)),
        Part::ToolResult { id, parts, .. } => items.try_object(|o| {
            o.text("type", "function_call_output").text("call_id", id);
            match parts.as_slice() {
                [Part::Text(text)] => _ = o.raw("output", text.written()),
                [] => _ = o.text("output", ""),
                parts => _ = o.each("output", parts, |array, one| self::part(array, one, Role::User))?,
            }
            Ok(())
        })?,
        Part::Thinking { text, signature: Some(signature) } => items.object(|o| thought(o, text, signature)),
        Part::Redacted(data) => items.object(|o| thought(o, "", &format!("{REDACTED}{data}"))),
        // OpenAI does not accept reasoning without its encrypted content.
        Part::Thinking { signature: None, .. } | Part::Text(_) | Part::Media(_) | Part::Refusal(_) | Part::Mark(_) => {}
    }
    Ok(())
}

fn call(o: &mut Object<'_>, call: &ToolUse) {
    o.text("type", "function_call").text("call_id", &call.id).text("name", &call.name);
    o.text("arguments", arguments(&call.input));
}

fn thought(o: &mut Object<'_>, text: &str, signature: &str) {
    o.text("type", "reasoning").array("summary", |summary| {
        if !text.is_empty() {
            summary.object(|o| _ = o.text("type", "summary_text").text("text", text));
        }
    });
    o.text("encrypted_content", signature);
}

fn part(array: &mut Array<'_>, part: &Part, role: Role) -> Result<(), Error> {
    match part {
        Part::Text(text) => {
            let kind = if role == Role::Assistant { "output_text" } else { "input_text" };
            array.object(|o| _ = o.text("type", kind).raw("text", text.written()));
        }
        Part::Refusal(text) => array.object(|o| _ = o.text("type", "refusal").raw("refusal", text.written())),
        Part::Media(media) if role != Role::Assistant => self::media(array, media)?,
        _ => return Err(refused("messages.content")),
    }
    Ok(())
}

fn media(array: &mut Array<'_>, media: &Media) -> Result<(), Error> {
    match (media.kind, &media.source) {
        (Kind::Image, source) => array.object(|o| {
            o.text("type", "input_image").text("detail", "auto").text("image_url", &source.to_url());
        }),
        (Kind::Document, Source::Url { url, .. }) => {
            array.object(|o| _ = o.text("type", "input_file").text("file_url", url));
        }
        (Kind::Document, source) => array.object(|o| {
            o.text("type", "input_file").text("filename", media.name.as_deref().unwrap_or("document.pdf"));
            o.text("file_data", &source.to_url());
        }),
        (Kind::Audio, _) => return Err(refused("messages.content.input_audio")),
    }
    Ok(())
}
