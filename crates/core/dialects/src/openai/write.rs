//! Writes an OpenAI Chat Completions request from the intermediate representation.

use crate::chat::{
    Format, Media, MediaKind, Part, Request, RequestChanges, RequestParams, Role, Source, ToolChoice, Turn, arguments,
};
use crate::error::Error;
use crate::fields::unsupported_error;
use crate::json_writer::{self, Array, Object};
use crate::reasoning_details;
use sha2::{Digest, Sha256};
use std::borrow::Cow;

/// The maximum length of the `user` field, in bytes.
const USER_BYTES_MAX: usize = 64;

/// Serializes a request in the Chat Completions format.
pub(crate) fn write_request(
    request: &Request,
    head: &RequestParams,
    changes: RequestChanges<'_>,
) -> Result<Vec<u8>, Error> {
    json_writer::build_request(request.bytes, |o| {
        o.text("model", changes.model);
        o.try_array("messages", &request.turns, |messages, turn| write_turn(messages, turn, Some(&changes)))?;
        if let Some(cap) = changes.output_max {
            o.integer(changes.output_field, cap);
        }
        if head.stream {
            o.flag("stream", true);
        }
        if head.stream && changes.profile.stream_options {
            o.object("stream_options", |o| {
                o.flag("include_usage", true);
            });
        }
        write_sampling(o, request);
        write_tools(o, request);
        if !request.stop.is_empty() {
            o.texts("stop", &request.stop);
        }
        write_format(o, &request.format);
        if let Some(word) = request.reasoning.and_then(|reasoning| changes.profile.nearest_effort(reasoning.thinking)) {
            o.text("reasoning_effort", word);
        }
        if let Some(verbosity) = &request.verbosity {
            o.text("verbosity", verbosity);
        }
        if let Some(user) = &request.user {
            o.text("user", &shorten_user_id(user));
        }
        Ok(())
    })
}

/// Returns the end user identifier `user` unchanged if it fits OpenAI's length limit, `USER_BYTES_MAX`, and its hash
/// otherwise.
///
/// The limit is attributed to third-party reports of OpenAI's error for longer values, and has not been verified.
pub(crate) fn shorten_user_id(user: &str) -> Cow<'_, str> {
    if user.len() <= USER_BYTES_MAX { user.into() } else { hex::encode(Sha256::digest(user)).into() }
}

pub(crate) fn write_sampling(o: &mut Object<'_>, request: &Request) {
    let s = &request.sampling;
    for (name, value) in [
        ("temperature", s.temperature),
        ("top_p", s.top_p),
        ("presence_penalty", s.presence_penalty),
        ("frequency_penalty", s.frequency_penalty),
    ] {
        if let Some(value) = value {
            o.number(name, value);
        }
    }
    if let Some(seed) = s.seed {
        o.raw("seed", &seed.to_string());
    }
    if let Some(logprobs) = &request.logprobs {
        o.flag("logprobs", true);
        if logprobs.alternatives > 0 {
            o.integer("top_logprobs", logprobs.alternatives);
        }
    }
}

pub(crate) fn write_tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.array("tools", |tools| {
        for tool in request.allowed_tools() {
            tools.object(|o| {
                o.text("type", "function").object("function", |o| write_function(o, tool));
            });
        }
    });
    match &request.tool_choice {
        None => {}
        Some(ToolChoice::Auto) => _ = o.text("tool_choice", "auto"),
        Some(ToolChoice::None) => _ = o.text("tool_choice", "none"),
        Some(ToolChoice::Any(names)) if names.len() == 1 => {
            o.object("tool_choice", |o| {
                o.text("type", "function").object("function", |o| _ = o.text("name", &names[0]));
            });
        }
        Some(ToolChoice::Any(_)) => _ = o.text("tool_choice", "required"),
    }
    if let Some(parallel) = request.parallel_tool_calls {
        o.flag("parallel_tool_calls", parallel);
    }
}

fn write_function(o: &mut Object<'_>, tool: &crate::chat::Tool) {
    o.text("name", &tool.name);
    if let Some(description) = &tool.description {
        o.raw("description", description.as_json());
    }
    if let Some(schema) = &tool.schema {
        o.raw("parameters", schema);
    }
    if let Some(strict) = tool.strict {
        o.flag("strict", strict);
    }
}

pub(crate) fn write_format(o: &mut Object<'_>, format: &Format) {
    match format {
        Format::Text => {}
        Format::Json => _ = o.object("response_format", |o| _ = o.text("type", "json_object")),
        Format::Schema { name, schema, strict } => {
            o.object("response_format", |o| {
                o.text("type", "json_schema").object("json_schema", |o| {
                    o.text("name", name.as_deref().unwrap_or("answer")).raw("schema", schema);
                    if let Some(strict) = strict {
                        o.flag("strict", *strict);
                    }
                });
            });
        }
    }
}

/// Writes the messages of `turn`. Without `changes`, the model is not known yet, and reasoning is left out.
pub(crate) fn write_turn(
    messages: &mut Array<'_>,
    turn: &Turn,
    changes: Option<&RequestChanges<'_>>,
) -> Result<(), Error> {
    match turn.role {
        Role::System => write_message(messages, "system", &turn.parts.iter().collect::<Vec<_>>()),
        Role::User => {
            // Tool results come first because they must directly follow their calls.
            let mut rest = Vec::new();
            let mut all = turn.parts.iter().peekable();
            while let Some(part) = all.next() {
                match part {
                    Part::ToolResult { id, parts, .. } => {
                        write_result(messages, id, parts, all.next_if(is_breakpoint))?
                    }
                    Part::CacheBreakpoint(_) if rest.is_empty() => {}
                    _ => rest.push(part),
                }
            }
            if rest.is_empty() { Ok(()) } else { write_message(messages, "user", &rest) }
        }
        Role::Assistant => write_assistant(messages, &turn.parts, changes),
    }
}

/// Appends the result of the tool call `id` to `messages` as a `tool` message. Returns an error if `parts` contains
/// anything but text, because Chat Completions allows only text in tool messages.
fn write_result(messages: &mut Array<'_>, id: &str, parts: &[Part], breakpoint: Option<&Part>) -> Result<(), Error> {
    if parts.iter().any(|part| !matches!(part, Part::Text(_))) {
        return Err(unsupported_error("messages.content.tool_result.content"));
    }
    messages.try_object(|o| {
        write_content(
            o.text("role", "tool").text("tool_call_id", id),
            &parts.iter().chain(breakpoint.filter(|_| !parts.is_empty())).collect::<Vec<_>>(),
        )
    })
}

fn write_message(messages: &mut Array<'_>, role: &str, parts: &[&Part]) -> Result<(), Error> {
    messages.try_object(|o| write_content(o.text("role", role), parts))
}

fn write_assistant(
    messages: &mut Array<'_>,
    parts: &[Part],
    changes: Option<&RequestChanges<'_>>,
) -> Result<(), Error> {
    let texts = parts.iter().filter(|part| matches!(part, Part::Text(_) | Part::CacheBreakpoint(_)));
    let texts: Vec<&Part> = texts.skip_while(is_breakpoint).collect();
    if parts.iter().any(|part| matches!(part, Part::Media(_) | Part::ToolResult { .. })) {
        return Err(unsupported_error("messages.content"));
    }
    let refusal: String =
        parts.iter().filter_map(|p| if let Part::Refusal(text) = p { Some(text.decode()) } else { None }).collect();
    let calls: Vec<_> =
        parts.iter().filter_map(|p| if let Part::ToolUse(call) = p { Some(call) } else { None }).collect();
    if texts.is_empty() && refusal.is_empty() && calls.is_empty() {
        // The turn contains only reasoning, which OpenAI does not accept as input.
        return Ok(());
    }
    messages.try_object(|o| {
        o.text("role", "assistant");
        if texts.is_empty() {
            o.null("content");
        } else {
            write_content(o, &texts)?;
        }
        if changes.is_some_and(|changes| changes.profile.thoughts_go_back) {
            let reasoning =
                parts.iter().filter_map(|p| if let Part::Thinking { text, .. } = p { Some(&**text) } else { None });
            let reasoning = reasoning.filter(|text| !text.is_empty()).collect::<Vec<_>>().join("\n\n");
            if !reasoning.is_empty() {
                o.text("reasoning_content", &reasoning);
            }
        }
        if let Some(details) = reasoning_details::restore(parts) {
            o.raw("reasoning_details", &details);
        }
        if !refusal.is_empty() {
            o.text("refusal", &refusal);
        }
        if !calls.is_empty() {
            o.array("tool_calls", |array| {
                for call in calls {
                    array.object(|o| {
                        o.text("id", &call.id).text("type", "function").object("function", |o| {
                            o.text("name", &call.name).text("arguments", arguments(&call.input));
                        });
                        // Google's OpenAI-compatible endpoint requires the signature that it sent with the call.
                        let signature =
                            call.signature.as_deref().filter(|_| changes.is_some_and(|to| to.model.contains("gemini")));
                        if let Some(signature) = signature.filter(|text| !reasoning_details::is_carrier(text)) {
                            super::reply::write_signature(o, signature);
                        }
                    });
                }
            });
        }
        Ok(())
    })
}

/// Writes `parts` to the `content` field of a message. The value is a string if there is exactly one text part, an
/// empty string if there are no parts, and an array otherwise.
fn write_content(o: &mut Object<'_>, parts: &[&Part]) -> Result<(), Error> {
    match parts {
        [] => _ = o.text("content", ""),
        [Part::Text(text)] => _ = o.raw("content", text.as_json()),
        _ => _ = o.try_array("content", 0..parts.len(), |array, at| write_part(array, parts[at], &parts[at + 1..]))?,
    }
    Ok(())
}

fn is_breakpoint(part: &&Part) -> bool {
    matches!(part, Part::CacheBreakpoint(_))
}

/// Writes `part`. Only text can carry a cache breakpoint, so it gets the one in `later` that precedes the next text.
fn write_part(array: &mut Array<'_>, part: &Part, later: &[&Part]) -> Result<(), Error> {
    match part {
        Part::Text(text) => array.object(|o| {
            o.text("type", "text").raw("text", text.as_json());
            if let Some(Part::CacheBreakpoint(control)) = later.iter().find(|part| !matches!(part, Part::Media(_))) {
                o.raw("cache_control", control);
            }
        }),
        Part::CacheBreakpoint(_) => {}
        Part::Media(media) => self::write_media(array, media)?,
        _ => return Err(unsupported_error("messages.content")),
    }
    Ok(())
}

fn write_media(array: &mut Array<'_>, media: &Media) -> Result<(), Error> {
    match (media.kind, &media.source) {
        (MediaKind::Image, source) => array.object(|o| {
            o.text("type", "image_url").object("image_url", |o| _ = o.text("url", &source.to_url()));
        }),
        (MediaKind::Audio, Source::Inline { mime, data }) => array.object(|o| {
            let format = mime.rsplit('/').next().unwrap_or("wav").trim_start_matches("x-");
            o.text("type", "input_audio").object("input_audio", |o| {
                o.text("data", data).text("format", if format == "mpeg" { "mp3" } else { format });
            });
        }),
        (MediaKind::Document, source @ Source::Inline { .. }) => array.object(|o| {
            o.text("type", "file").object("file", |o| {
                o.text("filename", media.name.as_deref().unwrap_or("document.pdf")).text("file_data", &source.to_url());
            });
        }),
        (_, Source::Url { .. }) => return Err(unsupported_error("messages.content.source.url")),
    }
    Ok(())
}
