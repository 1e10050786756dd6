//! Parses an OpenAI Chat Completions request into the intermediate representation for translation.

use crate::chat::{
    Effort, Format, ImageRequest, Media, MediaKind, Part, Reasoning, Request, Role, Sampling, Source, Thinking, Tool,
    ToolChoice, ToolUse,
};
use crate::error::Error;
use crate::fields::{Fields, JsonNode};

/// The Chat Completions request fields that concern only OpenAI's own service and do not affect the model's output.
/// They are ignored when a request is translated.
const SERVICE_FIELDS: [&str; 9] = [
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

/// The fields with which OpenAI, xAI, Alibaba, `OpenRouter` and Azure enable search and their other tools.
const PROVIDER_TOOL_FIELDS: [&str; 5] =
    ["web_search_options", "search_parameters", "enable_search", "plugins", "data_sources"];

/// The fields with which vLLM and llama.cpp guarantee the form of the output.
const CONSTRAINT_FIELDS: [&str; 7] =
    ["structured_outputs", "guided_json", "guided_regex", "guided_choice", "guided_grammar", "grammar", "json_schema"];

/// Parses a Chat Completions request body into the format-independent `Request` that is used for translation.
pub(crate) fn parse_request(body: &str) -> Result<Request, Error> {
    let mut top = JsonNode::root(body).fields()?;
    top.ignore(&["model", "max_tokens", "max_completion_tokens"]);
    top.ignore(&SERVICE_FIELDS);
    let mut request = Request { sampling: parse_sampling(&mut top)?, ..Request::default() };
    for message in top.array("messages")? {
        self::parse_message(&mut request, &message)?;
    }
    request.tools = top.array("tools")?.iter().map(parse_tool).collect::<Result<_, _>>()?;
    for name in PROVIDER_TOOL_FIELDS {
        if top.take(name).is_some_and(|raw| !["false", "[]"].contains(&raw)) {
            request.omit_provider_tools(name);
        }
    }
    request.tool_choice = parse_tool_choice(&mut top)?;
    request.parallel_tool_calls = top.flag("parallel_tool_calls")?;
    let switch = (top.flag("logprobs")? == Some(true)).then_some("logprobs");
    request.logprobs = crate::chat::LogprobsRequest::parse(&mut top, "top_logprobs", switch)?;
    request.stop = top.texts("stop")?;
    request.format = top.object("response_format")?.map_or(Ok(Format::Text), parse_format)?;
    request.reasoning = top.text("reasoning_effort")?.map(|word| parse_reasoning(&top, &word)).transpose()?;
    request.user = top.text("user")?;
    request.image_output = parse_modalities(&mut top)?;
    // Reject fields whose effect the client depends on, and fields that exist for safety.
    for (name, default) in [("n", "1"), ("audio", "{}"), ("functions", "[]"), ("moderation", "{}")] {
        top.reject_unless(name, default)?;
    }
    CONSTRAINT_FIELDS.into_iter().try_for_each(|name| top.reject_unless(name, "{}"))?;
    request.verbosity = top.text("verbosity")?;
    request.omitted.extend(top.into_omitted());
    Ok(request)
}

/// Parses the request for images. `image` in `modalities` and the `image_config` object are `OpenRouter`'s extensions.
fn parse_modalities(top: &mut Fields<'_>) -> Result<Option<ImageRequest>, Error> {
    let modalities = top.texts("modalities")?;
    if modalities.iter().any(|modality| modality != "text" && modality != "image") {
        return Err(top.unsupported_error("modalities"));
    }
    if modalities.iter().all(|modality| modality == "text") {
        return Ok(None);
    }
    let is_only_output = modalities.iter().all(|modality| modality == "image");
    let mut images = ImageRequest { required_by: Some("modalities"), is_only_output, ..ImageRequest::default() };
    if let Some(mut config) = top.object("image_config")? {
        images.aspect_ratio = config.text("aspect_ratio")?;
        images.resolution = config.text("image_size")?;
        config.omit_rest();
    }
    Ok(Some(images))
}

fn parse_sampling(top: &mut Fields<'_>) -> Result<Sampling, Error> {
    Ok(Sampling {
        temperature: top.number("temperature")?,
        top_p: top.number("top_p")?,
        top_k: None,
        seed: top.integer("seed")?,
        presence_penalty: top.number("presence_penalty")?,
        frequency_penalty: top.number("frequency_penalty")?,
    })
}

fn parse_reasoning(top: &Fields<'_>, word: &str) -> Result<Reasoning, Error> {
    let thinking = match word {
        "none" => Thinking::Off,
        word => Thinking::Effort(Effort::parse(word).ok_or_else(|| top.unsupported_error("reasoning_effort"))?),
    };
    Ok(Reasoning { thinking, is_shown: None })
}

fn parse_message(request: &mut Request, message: &JsonNode<'_>) -> Result<(), Error> {
    let mut fields = message.fields()?;
    // `name` only distinguishes participants with the same role.
    fields.ignore(&["name", "annotations"]);
    let role = fields.require_text("role")?;
    match role.as_str() {
        "system" | "developer" => {
            parse_content(&mut fields)?.into_iter().for_each(|part| request.push_part(Role::System, part));
        }
        "user" => parse_content(&mut fields)?.into_iter().for_each(|part| request.push_part(Role::User, part)),
        "tool" => {
            let id = fields.require_text("tool_call_id")?;
            let mut parts = parse_content(&mut fields)?;
            // A breakpoint inside a tool result moves to the end of the result.
            let breakpoint = parts.extract_if(.., |part| matches!(part, Part::CacheBreakpoint(_))).last();
            request.push_part(Role::User, Part::ToolResult { id, parts, is_error: false });
            breakpoint.into_iter().for_each(|part| request.push_part(Role::User, part));
        }
        "assistant" => parse_assistant(request, &mut fields)?,
        _ => return Err(fields.unsupported_role("'system', 'developer', 'user', 'assistant' and 'tool'")),
    }
    // The AI SDK, which opencode uses, marks a whole message if it has only one part.
    if let Some(control) = fields.take("cache_control")
        && let Some(turn) = request.turns.last_mut()
        && !matches!(turn.parts.last(), Some(Part::CacheBreakpoint(_)))
    {
        turn.parts.push(Part::CacheBreakpoint(control.to_owned()));
    }
    fields.omit_rest();
    Ok(())
}

fn parse_assistant(request: &mut Request, fields: &mut Fields<'_>) -> Result<(), Error> {
    // The gateway adds these fields to response messages, and a client may send them back.
    let signature = fields.text("reasoning_signature")?;
    let reasoning_content = fields.text("reasoning_content")?;
    let reasoning = fields.text("reasoning")?;
    let text = reasoning_content.or(reasoning);
    // Audio output and legacy function calls have no equivalent in other formats.
    for name in ["audio", "function_call"] {
        fields.reject_unless(name, "{}")?;
    }
    if text.is_some() || signature.is_some() {
        request.push_part(Role::Assistant, Part::Thinking { text: text.unwrap_or_default(), signature });
    }
    parse_content(fields)?.into_iter().for_each(|part| request.push_part(Role::Assistant, part));
    for image in fields.array("images")? {
        let mut image = image.fields()?;
        image.ignore(&["index"]);
        request.push_part(Role::Assistant, parse_part(image)?);
        request.history_images_field = Some("messages.images");
    }
    if let Some(refusal) = fields.raw_text("refusal")? {
        request.push_part(Role::Assistant, Part::Refusal(refusal));
    }
    for call in fields.array("tool_calls")? {
        let mut call = call.fields()?;
        call.ignore(&["index"]);
        if call.text("type")?.is_some_and(|kind| kind != "function") {
            return Err(call.unsupported_error("type"));
        }
        let extra = call.object("extra_content")?;
        let signature = extra.map_or(Ok(None), parse_signature)?;
        let mut function = call.object("function")?.ok_or_else(|| call.missing_error("function"))?;
        let input = function.text("arguments")?.unwrap_or_default();
        let name = function.require_text("name")?;
        function.omit_rest();
        let id = call.require_text("id")?;
        call.omit_rest();
        request.push_part(Role::Assistant, Part::ToolUse(ToolUse { id, name, input, signature }));
    }
    Ok(())
}

/// Reads a tool call's reasoning signature from `google.thought_signature` in `extra`, the call's `extra_content`
/// object, where Google's OpenAI-compatible endpoint puts it. Returns `None` if there is no signature.
pub(crate) fn parse_signature(mut extra: Fields<'_>) -> Result<Option<String>, Error> {
    let signature = match extra.object("google")? {
        Some(mut google) => google.text("thought_signature")?,
        None => None,
    };
    extra.omit_rest();
    Ok(signature)
}

fn parse_content(fields: &mut Fields<'_>) -> Result<Vec<Part>, Error> {
    match fields.take_node("content") {
        None => Ok(Vec::new()),
        Some(value) if value.raw.starts_with('[') => {
            let mut parts = Vec::new();
            for element in value.elements()? {
                let mut fields = element.fields()?;
                let mark = fields.take("cache_control").map(|raw| Part::CacheBreakpoint(raw.to_owned()));
                parts.push(parse_part(fields)?);
                parts.extend(mark);
            }
            Ok(parts)
        }
        Some(value) => Ok(vec![Part::Text(value.content_text()?)]),
    }
}

fn parse_part(mut fields: Fields<'_>) -> Result<Part, Error> {
    fields.ignore(&["prompt_cache_breakpoint"]);
    let kind = fields.require_text("type")?;
    let part = match kind.as_str() {
        "text" => Part::Text(fields.require_raw_text("text")?),
        "refusal" => Part::Refusal(fields.require_raw_text("refusal")?),
        // Mistral and Databricks return reasoning as a content part, which no other provider can read.
        "thinking" | "reasoning" => {
            fields.ignore(&["thinking", "summary", "closed"]);
            Part::Thinking { text: String::new(), signature: None }
        }
        "image_url" => {
            let mut image = fields.object("image_url")?.ok_or_else(|| fields.missing_error("image_url"))?;
            // The image detail setting is specific to OpenAI.
            image.ignore(&["detail"]);
            let source = Source::from_url(image.require_text("url")?);
            image.omit_rest();
            Part::Media(Media { kind: MediaKind::Image, source, name: None })
        }
        "input_audio" => {
            let mut audio = fields.object("input_audio")?.ok_or_else(|| fields.missing_error("input_audio"))?;
            let mime = format!("audio/{}", audio.require_text("format")?);
            let source = Source::Inline { mime, data: audio.require_text("data")? };
            audio.omit_rest();
            Part::Media(Media { kind: MediaKind::Audio, source, name: None })
        }
        "file" => {
            let mut file = fields.object("file")?.ok_or_else(|| fields.missing_error("file"))?;
            let name = file.text("filename")?;
            let source = match file.text("file_data")? {
                Some(data) if data.starts_with("data:") => Source::from_url(data),
                Some(data) => Source::Inline { mime: "application/pdf".to_owned(), data },
                None => return Err(file.unsupported_error("file_id")),
            };
            file.omit_rest();
            Part::Media(Media { kind: MediaKind::Document, source, name })
        }
        kind => return Err(fields.unsupported_type(kind)),
    };
    fields.omit_rest();
    Ok(part)
}

pub(crate) fn parse_tool(tool: &JsonNode<'_>) -> Result<Tool, Error> {
    let mut fields = tool.fields()?;
    if fields.require_text("type")? != "function" {
        return Err(fields.unsupported_error("type"));
    }
    let mut function = fields.object("function")?.ok_or_else(|| fields.missing_error("function"))?;
    let tool = parse_function_tool(&mut function)?;
    function.omit_rest();
    fields.omit_rest();
    Ok(tool)
}

/// Parses a function tool's `name`, `description`, `parameters` and `strict` fields, which are the same in the Chat
/// Completions and Responses APIs.
pub(crate) fn parse_function_tool(function: &mut Fields<'_>) -> Result<Tool, Error> {
    Ok(Tool {
        name: function.require_text("name")?,
        description: function.raw_text("description")?,
        schema: function.take("parameters").map(str::to_owned),
        strict: function.flag("strict")?,
    })
}

pub(crate) fn parse_tool_choice(top: &mut Fields<'_>) -> Result<Option<ToolChoice>, Error> {
    let Some(value) = top.take_node("tool_choice") else { return Ok(None) };
    if let Some(word) = value.text() {
        return Ok(Some(parse_choice_keyword(&word).ok_or_else(|| crate::fields::unsupported_error(value.path()))?));
    }
    let mut fields = value.fields()?;
    let chosen = match fields.require_text("type")?.as_str() {
        "function" => {
            let mut function = fields.object("function")?.ok_or_else(|| fields.missing_error("function"))?;
            let name = function.require_text("name")?;
            function.omit_rest();
            ToolChoice::Any(vec![name])
        }
        _ => return Err(fields.unsupported_error("type")),
    };
    fields.omit_rest();
    Ok(Some(chosen))
}

/// Parses a `tool_choice` keyword of the Chat Completions and Responses APIs, such as `auto`, `none` or `required`.
/// Returns `None` for an unknown keyword.
pub(crate) fn parse_choice_keyword(word: &str) -> Option<ToolChoice> {
    Some(match word {
        // Copilot CLI sends Gemini's `VALIDATED` mode, which lets the model decide whether to call a tool.
        "auto" | "validated" => ToolChoice::Auto,
        "none" => ToolChoice::None,
        "required" => ToolChoice::Any(Vec::new()),
        _ => return None,
    })
}

fn parse_format(mut fields: Fields<'_>) -> Result<Format, Error> {
    let format = match fields.require_text("type")?.as_str() {
        "text" => Format::Text,
        "json_object" => Format::Json,
        "json_schema" => {
            let mut schema = fields.object("json_schema")?.ok_or_else(|| fields.missing_error("json_schema"))?;
            let format = parse_schema_format(&mut schema)?;
            schema.omit_rest();
            format
        }
        _ => return Err(fields.unsupported_error("type")),
    };
    fields.omit_rest();
    Ok(format)
}

/// Parses the `name`, `schema` and `strict` fields of a JSON Schema output format, which are the same in the Chat
/// Completions and Responses APIs.
pub(crate) fn parse_schema_format(fields: &mut Fields<'_>) -> Result<Format, Error> {
    fields.ignore(&["description"]);
    let schema = fields.take("schema").ok_or_else(|| fields.missing_error("schema"))?.to_owned();
    Ok(Format::Schema { name: fields.text("name")?, schema, strict: fields.flag("strict")? })
}
