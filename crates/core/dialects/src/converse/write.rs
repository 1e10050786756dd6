//! Writes a Converse request from the intermediate representation.

use crate::anthropic::write::{ThinkingConfig, thinking_config};
use crate::chat::{Format, Media, MediaKind, Part, Request, RequestChanges, Role, Source, Thinking, Tool, ToolChoice};
use crate::error::Error;
use crate::fields::{Fields, unsupported_error};
use crate::json_writer::{self, Array, Object};
use crate::models::Profile;
use crate::schema::{NO_ARGUMENTS, close_objects};
use std::borrow::Cow;

/// The media types that Converse accepts, each with its block type and format.
const MEDIA_TYPES: [(&str, &str, &str); 23] = [
    ("image/png", "image", "png"),
    ("image/jpeg", "image", "jpeg"),
    ("image/gif", "image", "gif"),
    ("image/webp", "image", "webp"),
    ("application/pdf", "document", "pdf"),
    ("text/csv", "document", "csv"),
    ("text/html", "document", "html"),
    ("text/plain", "document", "txt"),
    ("text/markdown", "document", "md"),
    ("application/msword", "document", "doc"),
    ("application/vnd.openxmlformats-officedocument.wordprocessingml.document", "document", "docx"),
    ("application/vnd.ms-excel", "document", "xls"),
    ("application/vnd.openxmlformats-officedocument.spreadsheetml.sheet", "document", "xlsx"),
    ("audio/mp3", "audio", "mp3"),
    ("audio/mpeg", "audio", "mp3"),
    ("audio/wav", "audio", "wav"),
    ("audio/x-wav", "audio", "wav"),
    ("audio/aac", "audio", "aac"),
    ("audio/flac", "audio", "flac"),
    ("audio/mp4", "audio", "mp4"),
    ("audio/ogg", "audio", "ogg"),
    ("audio/opus", "audio", "opus"),
    ("audio/webm", "audio", "webm"),
];

/// The maximum number of characters of a file name or media type that are copied into a document name or an error.
const NAME_CHARS_MAX: usize = 100;

/// The content of a tool result that has none.
const EMPTY_RESULT: &str = "(no output)";

/// Removes the optional settings that the model does not support, and adds their names to `omitted`.
pub(crate) fn remove_unsupported(request: &mut Request, profile: Profile, omitted: &mut Vec<Cow<'static, str>>) {
    if !profile.json_schema && request.tools.iter().any(|tool| tool.strict == Some(true)) {
        request.tools.iter_mut().for_each(|tool| tool.strict = None);
        omitted.push("tools.function.strict".into());
    }
}

/// Serializes a request whose turns have been arranged by [`super::turns::arrange`].
pub(crate) fn write_request(request: &Request, changes: RequestChanges<'_>) -> Result<Vec<u8>, Error> {
    if let Some(logprobs) = &request.logprobs {
        return Err(unsupported_error(logprobs.field.clone()));
    }
    let profile = changes.profile;
    // Claude's thinking budget must be below the output token limit, so Claude always receives a limit.
    let output_max = changes.output_max.or(profile.is_claude().then(|| profile.output_max()));
    let thinking = output_max.filter(|_| profile.is_claude()).and_then(|max| thinking_config(request, profile, max));
    let mut blocks = BlockWriter { profile, document_count: 0 };
    json_writer::build_request(request.bytes, |o| {
        let system = request.system_parts();
        if system.iter().any(|part| !matches!(part, Part::Text(_) | Part::CacheBreakpoint(_))) {
            return Err(unsupported_error("messages.content"));
        }
        if !system.is_empty() {
            o.try_array("system", system, |array, part| blocks.write(array, Role::System, part))?;
        }
        let turns = request.turns.iter().filter(|turn| turn.role != Role::System);
        o.try_array("messages", turns, |messages, turn| {
            messages.try_object(|o| {
                o.text("role", if turn.role == Role::User { "user" } else { "assistant" });
                o.try_array("content", &turn.parts, |array, part| blocks.write(array, turn.role, part))
            })
        })?;
        write_inference_config(o, request, output_max, thinking);
        write_tools(o, request);
        write_output_config(o, &request.format, thinking.and_then(ThinkingConfig::effort));
        match thinking {
            Some(thinking) => _ = o.object("additionalModelRequestFields", |o| thinking.write(o)),
            None if !profile.is_claude() => write_effort(o, request, profile),
            None => {}
        }
        Ok(())
    })
}

fn write_inference_config(
    o: &mut Object<'_>,
    request: &Request,
    output_max: Option<u64>,
    thinking: Option<ThinkingConfig>,
) {
    o.object("inferenceConfig", |o| {
        if let Some(tokens) = output_max {
            o.integer("maxTokens", tokens);
        }
        // With a thinking budget, Claude accepts only its default temperature.
        let is_budgeted = matches!(thinking, Some(ThinkingConfig::Budget(_)));
        for (name, value) in [("temperature", request.sampling.temperature), ("topP", request.sampling.top_p)] {
            if let Some(value) = value.filter(|_| !is_budgeted) {
                o.number(name, value);
            }
        }
        if !request.stop.is_empty() {
            o.texts("stopSequences", &request.stop);
        }
    });
}

fn write_tools(o: &mut Object<'_>, request: &Request) {
    if request.tools.is_empty() {
        return;
    }
    o.object("toolConfig", |o| {
        o.array("tools", |tools| {
            for tool in request.allowed_tools() {
                tools.object(|o| _ = o.object("toolSpec", |o| write_tool(o, tool)));
            }
        });
        // `auto` is the default, and some models reject the field.
        if let Some(ToolChoice::Any(names)) = &request.tool_choice {
            o.object("toolChoice", |o| match &names[..] {
                [name] => _ = o.object("tool", |o| _ = o.text("name", name)),
                _ => _ = o.raw("any", "{}"),
            });
        }
    });
}

fn write_tool(o: &mut Object<'_>, tool: &Tool) {
    o.text("name", &tool.name);
    if let Some(description) = tool.description.as_ref().filter(|description| !description.is_empty()) {
        o.raw("description", description.as_json());
    }
    o.object("inputSchema", |o| _ = o.raw("json", tool.schema.as_deref().unwrap_or(NO_ARGUMENTS)));
    if tool.strict == Some(true) {
        o.flag("strict", true);
    }
}

fn write_output_config(o: &mut Object<'_>, format: &Format, effort: Option<&str>) {
    if effort.is_none() && !matches!(format, Format::Schema { .. }) {
        return;
    }
    o.object("outputConfig", |o| {
        if let Some(effort) = effort {
            o.text("effort", effort);
        }
        if let Format::Schema { name, schema, .. } = format {
            let definition = |o: &mut Object<'_>| {
                o.text("name", name.as_deref().unwrap_or("response")).text("schema", &close_objects(schema));
            };
            o.object("textFormat", |o| {
                o.text("type", "json_schema").object("structure", |o| _ = o.object("jsonSchema", definition));
            });
        }
    });
}

/// Writes the reasoning effort in the model's own field. Sources: AWS, "Extended thinking" in the Nova 2 user guide,
/// and "OpenAI models" in the Bedrock user guide.
fn write_effort(o: &mut Object<'_>, request: &Request, profile: Profile) {
    let thinking = match request.reasoning.map(|reasoning| reasoning.thinking) {
        // Nova reasons only on request, and always needs an effort level.
        Some(Thinking::Off) if profile.is_nova() => return,
        Some(Thinking::Adaptive) if profile.is_nova() => Thinking::Budget(0),
        Some(thinking) => thinking,
        None => return,
    };
    let Some(effort) = profile.nearest_effort(thinking) else { return };
    o.object("additionalModelRequestFields", |o| match profile.is_nova() {
        true => _ = o.object("reasoningConfig", |o| _ = o.text("type", "enabled").text("maxReasoningEffort", effort)),
        false => _ = o.text("reasoning_effort", effort),
    });
}

/// Writes the content blocks of one request.
struct BlockWriter {
    profile: Profile,
    /// The number of documents written so far. It makes their names unique, as Converse requires.
    document_count: usize,
}

impl BlockWriter {
    fn write(&mut self, array: &mut Array<'_>, role: Role, part: &Part) -> Result<(), Error> {
        array.try_object(|o| {
            match part {
                Part::Text(text) | Part::Refusal(text) => o.raw("text", text.as_json()),
                Part::Media(media) if role == Role::User => return self.write_media(o, media),
                Part::Media(_) => return Err(unsupported_error("messages.content")),
                Part::ToolUse(call) => {
                    let input = crate::chat::arguments(&call.input);
                    o.object("toolUse", |o| {
                        _ = o.text("toolUseId", &call.id).text("name", &call.name).raw("input", input)
                    })
                }
                Part::ToolResult { id, parts, is_error } => {
                    let mut written = Ok(());
                    o.object("toolResult", |o| written = self.write_result(o.text("toolUseId", id), parts, *is_error));
                    return written;
                }
                Part::Thinking { text, signature } => o.object("reasoningContent", |o| {
                    o.object("reasoningText", |o| {
                        o.text("text", text);
                        signature.iter().for_each(|signature| _ = o.text("signature", signature));
                    });
                }),
                Part::Redacted(data) => o.object("reasoningContent", |o| _ = o.text("redactedContent", data)),
                Part::CacheBreakpoint(control) => o.object("cachePoint", |o| self.write_cache_point(o, control)),
            };
            Ok(())
        })
    }

    /// Writes a cache point for Anthropic's `cache_control` value. Only Claude supports a longer lifetime.
    fn write_cache_point(&self, o: &mut Object<'_>, control: &str) {
        o.text("type", "default");
        let ttl = Fields::parse("", control).ok().and_then(|mut fields| fields.take("ttl"));
        if ttl == Some("\"1h\"") && self.profile.is_claude() {
            o.text("ttl", "1h");
        }
    }

    fn write_result(&mut self, o: &mut Object<'_>, parts: &[Part], is_error: bool) -> Result<(), Error> {
        // Other models reject `status`, so their results report an error in the text.
        let has_status = self.profile.is_claude() || self.profile.is_nova();
        let content: Vec<&Part> = parts
            .iter()
            .filter(|part| !matches!(part, Part::CacheBreakpoint(_)))
            .filter(|part| !matches!(part, Part::Text(text) if text.is_empty()))
            .collect();
        let note = match (is_error && !has_status, content.is_empty()) {
            (true, _) => Some(Part::Text("The tool call failed.".into())),
            (false, true) => Some(Part::Text(EMPTY_RESULT.into())),
            (false, false) => None,
        };
        o.try_array("content", note.iter().chain(content), |array, part| match part {
            Part::Text(_) | Part::Media(_) => self.write(array, Role::User, part),
            _ => Err(unsupported_error("messages.content.tool_result.content")),
        })?;
        if is_error && has_status {
            o.text("status", "error");
        }
        Ok(())
    }

    fn write_media(&mut self, o: &mut Object<'_>, media: &Media) -> Result<(), Error> {
        // Converse also accepts `s3://` locations, but Bedrock would read them with the gateway's permissions.
        let Source::Inline { mime, data } = &media.source else {
            let message = "This model is served by Bedrock, which does not download images or documents from a URL. \
                           Send the file as base64 data, or use another model.";
            return Err(Error::invalid("messages.content.source.url", message));
        };
        let media_type = mime.split(';').next().unwrap_or_default().trim();
        let known = MEDIA_TYPES.iter().find(|(known, ..)| known.eq_ignore_ascii_case(media_type));
        let Some((_, block, format)) = known else { return Err(media_type_error(media.kind, media_type)) };
        o.object(block, |o| {
            o.text("format", format);
            if *block == "document" {
                self.document_count += 1;
                o.text("name", &document_name(media.name.as_deref(), self.document_count));
            }
            o.object("source", |o| _ = o.text("bytes", data));
        });
        Ok(())
    }
}

fn media_type_error(kind: MediaKind, media_type: &str) -> Error {
    let advice = match kind {
        MediaKind::Image => "PNG, JPEG, GIF or WebP",
        MediaKind::Document => "PDF or text",
        MediaKind::Audio => "MP3 or WAV",
    };
    let media_type: String = media_type.chars().take(NAME_CHARS_MAX).collect();
    let message = format!(
        "This model is served by Bedrock, which does not accept files of type \"{media_type}\". Convert the file to \
         {advice}, or use another model."
    );
    Error::invalid("messages.content", message)
}

/// Returns a unique document name that has only letters, digits, single spaces and parentheses.
fn document_name(file_name: Option<&str>, number: usize) -> String {
    let start: String = file_name.unwrap_or_default().chars().take(NAME_CHARS_MAX).collect();
    let words: Vec<&str> = start.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    format!("{} ({number})", if words.is_empty() { "Document".to_owned() } else { words.join(" ") })
}
