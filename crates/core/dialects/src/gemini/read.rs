//! Parses a Gemini `generateContent` request into the intermediate representation for translation.

use super::schema::to_json_schema;
use super::tool_call_ids::CallIdTracker;
use crate::chat::{
    Effort, Format, Media, MediaKind, Part, Reasoning, Request, Role, Sampling, Source, Text, Thinking, Tool,
    ToolChoice, ToolUse,
};
use crate::error::Error;
use crate::fields::{Fields, JsonNode, type_error};
use crate::signatures;

/// Parses a complete Gemini `generateContent` request into the format-independent `Request`, for translation to another
/// API format.
pub(crate) fn parse_request(body: &str) -> Result<Request, Error> {
    let mut top = JsonNode::root(body).proto_fields()?;
    // These fields concern only Google's own accounting.
    top.ignore(&["model", "labels", "serviceTier", "store", "cacheControl"]);
    check_safety_settings(&mut top)?;
    // `cachedContent` refers to earlier content that is stored at Google.
    top.reject_unless("cachedContent", "\"\"")?;
    let mut request = Request::default();
    let mut calls = CallIdTracker::default();
    if let Some(system) = top.take_node("systemInstruction") {
        parse_content(&mut request, &mut calls, &system, Some(Role::System))?;
    }
    if let Some(contents) = top.take_node("contents") {
        // Google also accepts a single turn that is not wrapped in an array.
        let turns = if contents.raw.starts_with('{') { vec![contents] } else { contents.elements()? };
        turns.iter().try_for_each(|one| parse_content(&mut request, &mut calls, one, None))?;
    }
    for tool in top.array("tools")? {
        let mut tool = tool.proto_fields()?;
        for function in tool.array("functionDeclarations")? {
            request.tools.push(self::parse_function(&function)?);
        }
        if tool.has_unread() {
            request.provider_tools_field = Some("tools");
        }
        tool.omit_rest();
    }
    if let Some(mut config) = top.proto_object("toolConfig")? {
        if let Some(calling) = config.proto_object("functionCallingConfig")? {
            request.tool_choice = parse_tool_choice(calling)?;
        }
        config.omit_rest();
    }
    if let Some(config) = top.proto_object("generationConfig")? {
        parse_generation_config(&mut request, config)?;
    }
    request.omitted.extend(top.into_omitted());
    Ok(request)
}

/// Returns an error if a Gemini request's `safetySettings` would block any content, because no other provider has
/// equivalent filters. Settings that allow all content are ignored.
fn check_safety_settings(top: &mut Fields<'_>) -> Result<(), Error> {
    for setting in top.array("safetySettings")? {
        let mut setting = setting.proto_fields()?;
        let threshold = setting.text("threshold")?;
        if !matches!(threshold.as_deref(), None | Some("BLOCK_NONE" | "OFF" | "HARM_BLOCK_THRESHOLD_UNSPECIFIED")) {
            return Err(setting.unsupported_error("threshold"));
        }
    }
    top.reject_unless("modelArmorConfig", "{}")
}

fn parse_content(
    request: &mut Request,
    calls: &mut CallIdTracker,
    one: &JsonNode<'_>,
    role: Option<Role>,
) -> Result<(), Error> {
    if let (Some(role), Some(text)) = (role, Text::from_json(one.raw)) {
        request.push_part(role, Part::Text(text));
        return Ok(());
    }
    let mut fields = one.proto_fields()?;
    let role_name = fields.text("role")?;
    let role = match (role, role_name.as_deref()) {
        (Some(role), _) => role,
        (None, None | Some("user" | "function" | "tool")) => Role::User,
        (None, Some("model")) => Role::Assistant,
        (None, Some("system")) => Role::System,
        (None, Some(_)) => return Err(fields.unsupported_role("'user', 'model' and 'system'")),
    };
    for part in fields.array("parts")? {
        if is_server_tool_part(&part) {
            fields.omit("parts");
            continue;
        }
        let mut part = self::parse_part(calls, &part)?;
        calls.record(&part);
        if let Part::ToolUse(call) = &mut part
            && let Some(text) = call.signature.as_deref().and_then(signatures::decode_reasoning)
        {
            call.signature = None;
            request.push_part(role, Part::Thinking { text, signature: None });
        }
        request.push_part(role, part);
    }
    fields.omit_rest();
    Ok(())
}

/// Returns whether `part` is a call or result of a tool that runs on Google's servers, such as code execution. These
/// parts can be dropped in translation, because the text parts contain their outcome.
fn is_server_tool_part(part: &JsonNode<'_>) -> bool {
    let Ok(mut fields) = part.proto_fields() else { return false };
    ["executableCode", "codeExecutionResult", "toolCall", "toolResponse"].iter().any(|name| fields.take(name).is_some())
}

fn parse_part(calls: &mut CallIdTracker, part: &JsonNode<'_>) -> Result<Part, Error> {
    let mut fields = part.proto_fields()?;
    let signature = fields.text("thoughtSignature")?;
    let is_thought = fields.flag("thought")? == Some(true);
    // The media resolution setting is specific to Google.
    fields.ignore(&["mediaResolution", "partMetadata"]);
    let part = if let Some(text) = fields.raw_text("text")? {
        if is_thought { Part::Thinking { text: text.decode().into_owned(), signature } } else { Part::Text(text) }
    } else if let Some(mut data) = fields.proto_object("inlineData")? {
        let mime = data.require_text("mimeType")?;
        let name = data.text("displayName")?;
        let kind = media_kind(&mime).ok_or_else(|| data.unsupported_error("mimeType"))?;
        let source = Source::Inline { mime, data: to_standard_base64(data.require_text("data")?) };
        data.omit_rest();
        Part::Media(Media { kind, source, name })
    } else if let Some(mut data) = fields.proto_object("fileData")? {
        let mime = data.text("mimeType")?;
        let name = data.text("displayName")?;
        let kind = mime
            .as_deref()
            .map_or(Some(MediaKind::Image), media_kind)
            .ok_or_else(|| data.unsupported_error("mimeType"))?;
        let source = Source::Url { url: data.require_text("fileUri")?, mime };
        data.omit_rest();
        Part::Media(Media { kind, source, name })
    } else if let Some(call) = fields.proto_object("functionCall")? {
        Part::ToolUse(self::parse_call(calls, call, signature)?)
    } else if let Some(response) = fields.proto_object("functionResponse")? {
        parse_result(calls, response)?
    } else {
        fields.omit_rest();
        return Err(type_error(&part.path(), "a part with text, data or a function call"));
    };
    fields.omit_rest();
    Ok(part)
}

fn parse_call(calls: &CallIdTracker, mut call: Fields<'_>, signature: Option<String>) -> Result<ToolUse, Error> {
    let name = call.require_text("name")?;
    let input = call.take("args").unwrap_or("{}").to_owned();
    let id = call.text("id")?.filter(|id| !id.is_empty()).unwrap_or_else(|| calls.next_id(&name));
    call.omit_rest();
    Ok(ToolUse { id, name, input, signature })
}

fn parse_result(calls: &mut CallIdTracker, mut response: Fields<'_>) -> Result<Part, Error> {
    let name = response.require_text("name")?;
    let id = response.text("id")?.filter(|id| !id.is_empty()).unwrap_or_else(|| calls.pending_call_id(&name));
    let raw = response.take("response").unwrap_or("{}");
    let mut is_error = false;
    let mut text = None;
    // Google defines a meaning for two fields of the response: the output and the error.
    if let Ok(mut fields) = Fields::parse("", raw) {
        let output = fields.take("output").or(fields.take("result"));
        let error = fields.take("error");
        if fields.finish().is_ok()
            && let Some(only) = output.xor(error)
        {
            is_error = error.is_some();
            text = Some(Text::from_json(only).unwrap_or_else(|| only.into()));
        }
    }
    let mut parts = vec![Part::Text(text.unwrap_or_else(|| raw.into()))];
    for media in response.array("parts")? {
        let part = parse_part(calls, &media)?;
        // A nested result uses up its call too, so that a call's ID is not copied for every one of them.
        calls.record(&part);
        parts.push(part);
    }
    response.omit_rest();
    Ok(Part::ToolResult { id, parts, is_error })
}

fn media_kind(mime: &str) -> Option<MediaKind> {
    match mime.split('/').next() {
        Some("image") => Some(MediaKind::Image),
        Some("audio") => Some(MediaKind::Audio),
        Some("application" | "text") => Some(MediaKind::Document),
        _ => None,
    }
}

/// Converts URL-safe base64 to standard base64. Google accepts the URL-safe alphabet and its SDK sends it, but other
/// providers do not accept it.
fn to_standard_base64(data: String) -> String {
    if data.contains(['-', '_']) { data.replace('-', "+").replace('_', "/") } else { data }
}

fn parse_function(function: &JsonNode<'_>) -> Result<Tool, Error> {
    let mut fields = function.proto_fields()?;
    let name = fields.require_text("name")?;
    let description = fields.raw_text("description")?;
    let schema = match (fields.take("parametersJsonSchema"), fields.take("parameters")) {
        (Some(raw), _) => Some(raw.to_owned()),
        (None, Some(raw)) => Some(to_json_schema(&fields.path("parameters"), raw)?),
        (None, None) => None,
    };
    // The response schema is not needed, because the model receives the function's output in the tool result.
    fields.ignore(&["response", "responseJsonSchema"]);
    fields.omit_rest();
    Ok(Tool { name, description, schema, strict: None })
}

fn parse_tool_choice(mut calling: Fields<'_>) -> Result<Option<ToolChoice>, Error> {
    let names = calling.texts("allowedFunctionNames")?;
    let choice = match calling.text("mode")?.as_deref() {
        None | Some("MODE_UNSPECIFIED") => None,
        Some("AUTO" | "VALIDATED") if names.is_empty() => Some(ToolChoice::Auto),
        Some("ANY") => Some(ToolChoice::Any(names)),
        Some("NONE") => Some(ToolChoice::None),
        Some(_) => return Err(calling.unsupported_error("mode")),
    };
    calling.omit_rest();
    Ok(choice)
}

fn parse_generation_config(request: &mut Request, mut config: Fields<'_>) -> Result<(), Error> {
    config.ignore(&["maxOutputTokens", "mediaResolution"]);
    request.sampling = Sampling {
        temperature: config.number("temperature")?,
        top_p: config.number("topP")?,
        top_k: config.number("topK")?.map(|value| value as i64),
        seed: config.integer("seed")?,
        presence_penalty: config.number("presencePenalty")?,
        frequency_penalty: config.number("frequencyPenalty")?,
    };
    let switch = (config.flag("responseLogprobs")? == Some(true)).then_some("responseLogprobs");
    request.logprobs = crate::chat::LogprobsRequest::parse(&mut config, "logprobs", switch)?;
    request.stop = config.texts("stopSequences")?;
    let schema = match (config.take("responseJsonSchema"), config.take("responseSchema")) {
        (Some(raw), _) => Some(raw.to_owned()),
        (None, Some(raw)) => Some(to_json_schema("generationConfig.responseSchema", raw)?),
        (None, None) => None,
    };
    request.format = match (config.text("responseMimeType")?.as_deref(), schema) {
        (None | Some("text/plain"), None) => Format::Text,
        (_, Some(schema)) => Format::Schema { name: None, schema, strict: None },
        (Some("application/json"), None) => Format::Json,
        (Some(_), None) => return Err(config.unsupported_error("responseMimeType")),
    };
    if let Some(thinking) = config.proto_object("thinkingConfig")? {
        request.reasoning = Some(self::parse_thinking(thinking)?);
    }
    for (name, default) in [("candidateCount", "1"), ("responseModalities", r#"["TEXT"]"#)] {
        config.reject_unless(name, default)?;
    }
    config.omit_rest();
    Ok(())
}

fn parse_thinking(mut config: Fields<'_>) -> Result<Reasoning, Error> {
    let is_shown = config.flag("includeThoughts")?;
    let level = config.text("thinkingLevel")?.filter(|word| word != "THINKING_LEVEL_UNSPECIFIED");
    let thinking = match (config.integer("thinkingBudget")?, level) {
        (Some(0), _) => Thinking::Off,
        (Some(tokens), _) => u64::try_from(tokens).map_or(Thinking::Adaptive, Thinking::Budget),
        (None, Some(word)) => {
            let effort = Effort::parse(&word.to_ascii_lowercase());
            Thinking::Effort(effort.ok_or_else(|| config.unsupported_error("thinkingLevel"))?)
        }
        (None, None) => Thinking::Adaptive,
    };
    config.omit_rest();
    Ok(Reasoning { thinking, is_shown })
}
