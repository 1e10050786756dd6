//! Writes a Gemini `generateContent` request from the intermediate representation.

use crate::chat::{
    Format, ImageRequest, Media, Part, Request, RequestChanges, Role, Source, Text, Thinking, Tool, ToolChoice, ToolUse,
};
use crate::error::Error;
use crate::fields::unsupported_error;
use crate::json_writer::{self, Array, Object};
use crate::models::{ImageSupport, ThinkingStyle};
use crate::signatures::PLACEHOLDER_SIGNATURE;
use std::borrow::Cow;
use std::collections::HashMap;

/// A map from tool call IDs to tool names.
type ToolNamesById<'a> = HashMap<&'a str, &'a str>;

/// Serializes a request in the Gemini format.
pub(crate) fn write_request(request: &Request, changes: RequestChanges<'_>) -> Result<Vec<u8>, Error> {
    let called = request.tool_names_by_call_id();
    let system = request.system_parts();
    // Image models that think require a signature on the text and images of their earlier turns, too.
    let signs_content = changes.profile.thinking == ThinkingStyle::Effort
        && changes.profile.image_support(changes.model) == ImageSupport::Yes;
    json_writer::build_request(request.bytes, |o| {
        if !system.is_empty() {
            let mut written = Ok(true);
            o.object("systemInstruction", |o| written = write_parts(o, &called, &system, false));
            written?;
        }
        o.try_array("contents", request.non_system_turns(), |contents, (role, parts)| {
            contents.object_if(|o| {
                o.text("role", if role == Role::User { "user" } else { "model" });
                write_parts(o, &called, &parts, signs_content && role == Role::Assistant)
            })
        })?;
        write_tools(o, request);
        o.object("generationConfig", |o| write_generation_config(o, request, changes));
        Ok(())
    })
}

fn write_generation_config(o: &mut Object<'_>, request: &Request, changes: RequestChanges<'_>) {
    let s = &request.sampling;
    if let Some(cap) = changes.output_max {
        o.integer("maxOutputTokens", cap);
    }
    for (name, value) in [
        ("temperature", s.temperature),
        ("topP", s.top_p),
        ("presencePenalty", s.presence_penalty),
        ("frequencyPenalty", s.frequency_penalty),
    ] {
        if let Some(value) = value {
            o.number(name, value);
        }
    }
    for (name, value) in [("topK", s.top_k), ("seed", s.seed)] {
        if let Some(value) = value {
            o.raw(name, &value.to_string());
        }
    }
    if let Some(logprobs) = &request.logprobs {
        o.flag("responseLogprobs", true);
        if logprobs.alternatives > 0 {
            o.integer("logprobs", logprobs.alternatives);
        }
    }
    if !request.stop.is_empty() {
        o.texts("stopSequences", &request.stop);
    }
    match &request.format {
        Format::Text => {}
        Format::Json => _ = o.text("responseMimeType", "application/json"),
        Format::Schema { schema, .. } => {
            o.text("responseMimeType", "application/json").raw("responseJsonSchema", schema);
        }
    }
    if let Some(images) = &request.image_output {
        write_image_config(o, images);
    }
    if let Some(reasoning) = request.reasoning {
        o.object("thinkingConfig", |o| {
            let model = changes.profile;
            match reasoning.thinking {
                thinking if model.thinking == ThinkingStyle::Effort => {
                    if let Some(word) = model.nearest_effort(thinking) {
                        o.text("thinkingLevel", &word.to_ascii_uppercase());
                    }
                }
                Thinking::Adaptive => {}
                Thinking::Off => _ = o.integer("thinkingBudget", model.budget_min),
                Thinking::Budget(tokens) => _ = o.integer("thinkingBudget", tokens.max(model.budget_min)),
                Thinking::Effort(effort) => _ = o.integer("thinkingBudget", effort.budget()),
            }
            if reasoning.thinking != Thinking::Off {
                o.flag("includeThoughts", reasoning.is_shown.unwrap_or(true));
            }
        });
    }
}

fn write_image_config(o: &mut Object<'_>, images: &ImageRequest) {
    o.raw("responseModalities", if images.is_only_output { r#"["IMAGE"]"# } else { r#"["TEXT","IMAGE"]"# });
    if images.aspect_ratio.is_none() && images.resolution.is_none() {
        return;
    }
    o.object("imageConfig", |o| {
        for (name, value) in [("aspectRatio", &images.aspect_ratio), ("imageSize", &images.resolution)] {
            if let Some(value) = value {
                o.text(name, value);
            }
        }
    });
}

fn write_tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.array("tools", |tools| {
        tools.object(|o| {
            o.array("functionDeclarations", |array| {
                request.tools.iter().for_each(|tool| array.object(|o| write_function(o, tool)));
            });
        });
    });
    let Some(choice) = &request.tool_choice else { return };
    o.object("toolConfig", |o| {
        o.object("functionCallingConfig", |o| match choice {
            ToolChoice::Auto => _ = o.text("mode", "AUTO"),
            ToolChoice::None => _ = o.text("mode", "NONE"),
            ToolChoice::Any(names) => {
                o.text("mode", "ANY");
                if !names.is_empty() {
                    o.texts("allowedFunctionNames", names);
                }
            }
        });
    });
}

fn write_function(o: &mut Object<'_>, tool: &Tool) {
    o.text("name", &tool.name);
    if let Some(description) = &tool.description {
        o.raw("description", description.as_json());
    }
    if let Some(schema) = &tool.schema {
        o.raw("parametersJsonSchema", schema);
    }
}

/// Writes `parts` to the Gemini `parts` array of `o`, and returns whether the array has any elements. `called` supplies
/// the tool name for each tool result. If `signs_content` is set, text and media get the placeholder signature.
fn write_parts(
    o: &mut Object<'_>,
    called: &ToolNamesById<'_>,
    parts: &[&Part],
    signs_content: bool,
) -> Result<bool, Error> {
    let mut calls = 0;
    o.try_array("parts", parts, |array, part| {
        calls += usize::from(matches!(part, Part::ToolUse(_)));
        self::write_part(array, called, part, calls == 1, signs_content)
    })
}

fn write_part(
    array: &mut Array<'_>,
    called: &ToolNamesById<'_>,
    part: &Part,
    is_first_call: bool,
    signs_content: bool,
) -> Result<(), Error> {
    let sign = |o: &mut Object<'_>| {
        if signs_content {
            o.text("thoughtSignature", PLACEHOLDER_SIGNATURE);
        }
    };
    match part {
        // Gemini rejects empty parts.
        Part::Text(text) | Part::Refusal(text) if text.is_empty() => {}
        Part::Text(text) | Part::Refusal(text) => array.object(|o| sign(o.raw("text", text.as_json()))),
        Part::Media(media) => array.object(|o| {
            self::write_media(o, media);
            sign(o);
        }),
        Part::ToolUse(call) => {
            let args = crate::chat::arguments(&call.input);
            array.object(|o| self::write_call(o, call, args, is_first_call));
        }
        Part::ToolResult { id, parts, is_error } => {
            let name = called.get(id.as_str()).ok_or_else(|| {
                let message = format!("The tool result refers to ID '{id}', but no earlier tool call has that ID.");
                Error::invalid("messages.tool_call_id", message)
            })?;
            let output = result_text(parts)?;
            array.object(|o| {
                o.object("functionResponse", |o| {
                    o.text("id", id).text("name", name);
                    o.object("response", |o| _ = o.raw(if *is_error { "error" } else { "output" }, output.as_json()));
                });
            });
        }
        Part::Thinking { text, signature } => array.object(|o| {
            o.text("text", text).flag("thought", true);
            if let Some(signature) = signature {
                o.text("thoughtSignature", signature);
            }
        }),
        // Redacted reasoning is readable only by its provider, and it is safe to omit.
        Part::Redacted(_) | Part::CacheBreakpoint(_) => {}
    }
    Ok(())
}

fn write_call(o: &mut Object<'_>, call: &ToolUse, args: &str, is_first: bool) {
    o.object("functionCall", |o| {
        o.text("id", &call.id).text("name", &call.name).raw("args", args);
    });
    match &call.signature {
        Some(signature) => _ = o.text("thoughtSignature", signature),
        None if is_first => _ = o.text("thoughtSignature", PLACEHOLDER_SIGNATURE),
        None => {}
    }
}

/// Joins the text `parts` of a tool result with newlines. Returns an error if a part is not text.
fn result_text(parts: &[Part]) -> Result<Cow<'_, Text>, Error> {
    if let [Part::Text(text)] = parts {
        return Ok(Cow::Borrowed(text));
    }
    let texts = parts.iter().map(|part| match part {
        Part::Text(text) => Ok(text.decode()),
        _ => Err(unsupported_error("messages.content.tool_result.content")),
    });
    Ok(Cow::Owned(texts.collect::<Result<Vec<_>, _>>()?.join("\n").into()))
}

fn write_media(o: &mut Object<'_>, media: &Media) {
    match &media.source {
        Source::Inline { mime, data } => {
            o.object("inlineData", |o| _ = o.text("mimeType", mime).text("data", data));
        }
        Source::Url { url, mime } => {
            o.object("fileData", |o| {
                if let Some(mime) = mime {
                    o.text("mimeType", mime);
                }
                o.text("fileUri", url);
            });
        }
    }
}
