//! Parses an OpenAI Chat Completions request into the intermediate representation for translation.

use crate::chat::{
    Choice, Effort, Format, Kind, Media, Part, Reasoning, Request, Role, Sampling, Source, Thinking, Tool, ToolUse,
};
use crate::error::Error;
use crate::fields::{At, Fields};

/// The fields that concern only OpenAI's own service and do not affect the model's output.
const OF_THE_SERVICE: [&str; 9] = [
    "metadata",
    "prompt_cache_key",
    "prompt_cache_options",
    "prompt_cache_retention",
    "safety_identifier",
    "service_tier",
    "store",
    "stream",
    "stream_options",
];

/// Parses a complete request.
///
/// # Errors
/// Returns an error that names the first field that cannot be translated.
pub(crate) fn request(body: &str) -> Result<Request, Error> {
    let mut top = At::request(body).fields()?;
    top.ignore(&["model", "max_tokens", "max_completion_tokens"]);
    top.ignore(&OF_THE_SERVICE);
    let mut request = Request { sampling: sampling(&mut top)?, ..Request::default() };
    for message in top.array("messages")? {
        self::message(&mut request, &message)?;
    }
    request.tools = top.array("tools")?.iter().map(tool).collect::<Result<_, _>>()?;
    request.choice = choice(&mut top)?;
    request.parallel = top.flag("parallel_tool_calls")?;
    request.stop = top.texts("stop")?;
    request.format = top.object("response_format")?.map_or(Ok(Format::Text), format)?;
    request.reasoning = top.text("reasoning_effort")?.map(|word| reasoning(&top, &word)).transpose()?;
    request.user = top.text("user")?;
    // Reject fields whose effect the client depends on, and fields that exist for safety.
    for (name, usual) in [
        ("n", "1"),
        ("logprobs", "false"),
        ("top_logprobs", "0"),
        ("modalities", "[\"text\"]"),
        ("audio", "{}"),
        ("functions", "[]"),
        ("moderation", "{}"),
    ] {
        top.refuse_unless(name, usual)?;
    }
    request.verbosity = top.text("verbosity")?;
    request.left_out.extend(top.rest_left_out());
    Ok(request)
}

fn sampling(top: &mut Fields<'_>) -> Result<Sampling, Error> {
    Ok(Sampling {
        temperature: top.number("temperature")?,
        top_p: top.number("top_p")?,
        top_k: None,
        seed: top.whole("seed")?,
        presence_penalty: top.number("presence_penalty")?,
        frequency_penalty: top.number("frequency_penalty")?,
    })
}

fn reasoning(top: &Fields<'_>, word: &str) -> Result<Reasoning, Error> {
    let how = match word {
        "none" => Thinking::Off,
        word => Thinking::Effort(Effort::of(word).ok_or_else(|| top.refused("reasoning_effort"))?),
    };
    Ok(Reasoning { how, is_shown: None })
}

fn message(request: &mut Request, message: &At<'_>) -> Result<(), Error> {
    let mut fields = message.fields()?;
    // `name` only distinguishes participants with the same role.
    fields.ignore(&["name", "annotations"]);
    let role = fields.need_text("role")?;
    match role.as_str() {
        "system" | "developer" => {
            content(&mut fields)?.into_iter().for_each(|part| request.say(Role::System, part));
        }
        "user" => content(&mut fields)?.into_iter().for_each(|part| request.say(Role::User, part)),
        "tool" => {
            let id = fields.need_text("tool_call_id")?;
            let parts = content(&mut fields)?;
            request.say(Role::User, Part::ToolResult { id, parts, is_error: false });
        }
        "assistant" => assistant(request, &mut fields)?,
        _ => return Err(fields.unsupported_role("'system', 'developer', 'user', 'assistant' and 'tool'")),
    }
    fields.leave_rest();
    Ok(())
}

fn assistant(request: &mut Request, fields: &mut Fields<'_>) -> Result<(), Error> {
    // The gateway adds these fields to response messages, and a client may send them back.
    let signature = fields.text("reasoning_signature")?;
    let reasoning_content = fields.text("reasoning_content")?;
    let reasoning = fields.text("reasoning")?;
    let text = reasoning_content.or(reasoning);
    // Audio output and legacy function calls have no equivalent in other formats.
    for name in ["audio", "function_call"] {
        fields.refuse_unless(name, "{}")?;
    }
    if text.is_some() || signature.is_some() {
        request.say(Role::Assistant, Part::Thinking { text: text.unwrap_or_default(), signature });
    }
    content(fields)?.into_iter().for_each(|part| request.say(Role::Assistant, part));
    if let Some(refusal) = fields.carried("refusal")? {
        request.say(Role::Assistant, Part::Refusal(refusal));
    }
    for call in fields.array("tool_calls")? {
        let mut call = call.fields()?;
        call.ignore(&["index"]);
        if call.text("type")?.is_some_and(|kind| kind != "function") {
            return Err(call.refused("type"));
        }
        let extra = call.object("extra_content")?;
        let signature = extra.map_or(Ok(None), signature_of)?;
        let mut function = call.object("function")?.ok_or_else(|| call.missing("function"))?;
        let input = function.text("arguments")?.unwrap_or_default();
        let name = function.need_text("name")?;
        function.leave_rest();
        let id = call.need_text("id")?;
        call.leave_rest();
        request.say(Role::Assistant, Part::ToolUse(ToolUse { id, name, input, signature }));
    }
    Ok(())
}

/// Reads a tool call's signature from the location that Google's OpenAI-compatible endpoint uses.
pub(crate) fn signature_of(mut extra: Fields<'_>) -> Result<Option<String>, Error> {
    let signature = match extra.object("google")? {
        Some(mut google) => google.text("thought_signature")?,
        None => None,
    };
    extra.leave_rest();
    Ok(signature)
}

fn content(fields: &mut Fields<'_>) -> Result<Vec<Part>, Error> {
    match fields.value("content") {
        None => Ok(Vec::new()),
        Some(value) if value.raw.starts_with('[') => {
            let mut parts = Vec::new();
            for element in value.elements()? {
                let mut fields = element.fields()?;
                let mark = fields.take("cache_control").map(|raw| Part::Mark(raw.to_owned()));
                parts.push(part(fields)?);
                parts.extend(mark);
            }
            Ok(parts)
        }
        Some(value) => Ok(vec![Part::Text(value.content()?)]),
    }
}

fn part(mut fields: Fields<'_>) -> Result<Part, Error> {
    fields.ignore(&["prompt_cache_breakpoint"]);
    let kind = fields.need_text("type")?;
    let part = match kind.as_str() {
        "text" => Part::Text(fields.need_carried("text")?),
        "refusal" => Part::Refusal(fields.need_carried("refusal")?),
        "image_url" => {
            let mut image = fields.object("image_url")?.ok_or_else(|| fields.missing("image_url"))?;
            // The image detail setting is specific to OpenAI.
            image.ignore(&["detail"]);
            let source = Source::of_url(image.need_text("url")?);
            image.leave_rest();
            Part::Media(Media { kind: Kind::Image, source, name: None })
        }
        "input_audio" => {
            let mut audio = fields.object("input_audio")?.ok_or_else(|| fields.missing("input_audio"))?;
            let mime = format!("audio/{}", audio.need_text("format")?);
            let source = Source::Inline { mime, data: audio.need_text("data")? };
            audio.leave_rest();
            Part::Media(Media { kind: Kind::Audio, source, name: None })
        }
        "file" => {
            let mut file = fields.object("file")?.ok_or_else(|| fields.missing("file"))?;
            let name = file.text("filename")?;
            let source = match file.text("file_data")? {
                Some(data) if data.starts_with("data:") => Source::of_url(data),
                Some(data) => Source::Inline { mime: "application/pdf".to_owned(), data },
                None => return Err(file.refused("file_id")),
            };
            file.leave_rest();
            Part::Media(Media { kind: Kind::Document, source, name })
        }
        _ => return Err(fields.refused("type")),
    };
    fields.leave_rest();
    Ok(part)
}

fn tool(tool: &At<'_>) -> Result<Tool, Error> {
    let mut fields = tool.fields()?;
    if fields.need_text("type")? != "function" {
        return Err(fields.refused("type"));
    }
    let mut function = fields.object("function")?.ok_or_else(|| fields.missing("function"))?;
    let tool = function_tool(&mut function)?;
    function.leave_rest();
    fields.leave_rest();
    Ok(tool)
}

/// Parses the function definition fields that Chat Completions and Responses share.
pub(crate) fn function_tool(function: &mut Fields<'_>) -> Result<Tool, Error> {
    Ok(Tool {
        name: function.need_text("name")?,
        description: function.carried("description")?,
        schema: function.take("parameters").map(str::to_owned),
        strict: function.flag("strict")?,
    })
}

fn choice(top: &mut Fields<'_>) -> Result<Option<Choice>, Error> {
    let Some(value) = top.value("tool_choice") else { return Ok(None) };
    if let Some(word) = value.text() {
        return Ok(Some(word_choice(&word).ok_or_else(|| crate::fields::refused(value.path()))?));
    }
    let mut fields = value.fields()?;
    let chosen = match fields.need_text("type")?.as_str() {
        "function" => {
            let mut function = fields.object("function")?.ok_or_else(|| fields.missing("function"))?;
            let name = function.need_text("name")?;
            function.leave_rest();
            Choice::Any(vec![name])
        }
        _ => return Err(fields.refused("type")),
    };
    fields.leave_rest();
    Ok(Some(chosen))
}

/// Parses the `tool_choice` strings that Chat Completions and Responses share.
pub(crate) fn word_choice(word: &str) -> Option<Choice> {
    Some(match word {
        // Copilot CLI sends Gemini's `VALIDATED` mode, which lets the model decide whether to call a tool.
        "auto" | "validated" => Choice::Auto,
        "none" => Choice::None,
        "required" => Choice::Any(Vec::new()),
        _ => return None,
    })
}

fn format(mut fields: Fields<'_>) -> Result<Format, Error> {
    let format = match fields.need_text("type")?.as_str() {
        "text" => Format::Text,
        "json_object" => Format::Json,
        "json_schema" => {
            let mut schema = fields.object("json_schema")?.ok_or_else(|| fields.missing("json_schema"))?;
            let format = schema_format(&mut schema)?;
            schema.leave_rest();
            format
        }
        _ => return Err(fields.refused("type")),
    };
    fields.leave_rest();
    Ok(format)
}

/// Parses the JSON Schema format fields that Chat Completions and Responses share.
pub(crate) fn schema_format(fields: &mut Fields<'_>) -> Result<Format, Error> {
    fields.ignore(&["description"]);
    let schema = fields.take("schema").ok_or_else(|| fields.missing("schema"))?.to_owned();
    Ok(Format::Schema { name: fields.text("name")?, schema, strict: fields.flag("strict")? })
}
