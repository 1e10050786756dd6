//! Parses a Gemini `generateContent` request into the intermediate representation for translation.

use super::schema::json_schema;
use super::tool_call_ids::Calls;
use crate::chat::{
    Choice, Effort, Format, Kind, Media, Part, Reasoning, Request, Role, Sampling, Source, Text, Thinking, Tool,
    ToolUse,
};
use crate::error::Error;
use crate::fields::{At, Fields, wrong};
use crate::signatures;

/// Parses a complete request.
///
/// # Errors
/// Returns an error that names the first field that cannot be translated.
pub(crate) fn request(body: &str) -> Result<Request, Error> {
    let mut top = At::request(body).message()?;
    // These fields concern only Google's own accounting.
    top.ignore(&["model", "labels", "serviceTier", "store", "cacheControl"]);
    safety(&mut top)?;
    // `cachedContent` refers to earlier content that is stored at Google.
    top.refuse_unless("cachedContent", "\"\"")?;
    let mut request = Request::default();
    let mut calls = Calls::default();
    if let Some(system) = top.value("systemInstruction") {
        content(&mut request, &mut calls, &system, Some(Role::System))?;
    }
    if let Some(contents) = top.value("contents") {
        // Google also accepts a single turn that is not wrapped in an array.
        let turns = if contents.raw.starts_with('{') { vec![contents] } else { contents.elements()? };
        turns.iter().try_for_each(|one| content(&mut request, &mut calls, one, None))?;
    }
    for tool in top.array("tools")? {
        let mut tool = tool.message()?;
        for function in tool.array("functionDeclarations")? {
            request.tools.push(self::function(&function)?);
        }
        tool.leave_rest();
    }
    if let Some(mut config) = top.message("toolConfig")? {
        if let Some(calling) = config.message("functionCallingConfig")? {
            request.choice = choice(calling)?;
        }
        config.leave_rest();
    }
    if let Some(config) = top.message("generationConfig")? {
        generation(&mut request, config)?;
    }
    request.left_out.extend(top.rest_left_out());
    Ok(request)
}

/// Rejects safety settings that block content, because no other provider has these filters. Settings that allow all
/// content are ignored.
fn safety(top: &mut Fields<'_>) -> Result<(), Error> {
    for setting in top.array("safetySettings")? {
        let mut setting = setting.message()?;
        let threshold = setting.text("threshold")?;
        if !matches!(threshold.as_deref(), None | Some("BLOCK_NONE" | "OFF" | "HARM_BLOCK_THRESHOLD_UNSPECIFIED")) {
            return Err(setting.refused("threshold"));
        }
    }
    top.refuse_unless("modelArmorConfig", "{}")
}

fn content(request: &mut Request, calls: &mut Calls, one: &At<'_>, role: Option<Role>) -> Result<(), Error> {
    if let (Some(role), Some(text)) = (role, Text::of_value(one.raw)) {
        request.say(role, Part::Text(text));
        return Ok(());
    }
    let mut fields = one.message()?;
    let said = fields.text("role")?;
    let role = match (role, said.as_deref()) {
        (Some(role), _) => role,
        (None, None | Some("user" | "function" | "tool")) => Role::User,
        (None, Some("model")) => Role::Assistant,
        (None, Some("system")) => Role::System,
        (None, Some(_)) => return Err(fields.unsupported_role("'user', 'model' and 'system'")),
    };
    for part in fields.array("parts")? {
        if is_hosted(&part) {
            fields.leave("parts");
            continue;
        }
        let mut part = self::part(calls, &part)?;
        calls.note(&part);
        if let Part::ToolUse(call) = &mut part
            && let Some(text) = call.signature.as_deref().and_then(signatures::carried)
        {
            call.signature = None;
            request.say(role, Part::Thinking { text, signature: None });
        }
        request.say(role, part);
    }
    fields.leave_rest();
    Ok(())
}

/// Returns whether a part is a step of a tool that Google runs. The text parts contain the outcome of such steps.
fn is_hosted(part: &At<'_>) -> bool {
    let Ok(mut fields) = part.message() else { return false };
    ["executableCode", "codeExecutionResult", "toolCall", "toolResponse"].iter().any(|name| fields.take(name).is_some())
}

fn part(calls: &mut Calls, part: &At<'_>) -> Result<Part, Error> {
    let mut fields = part.message()?;
    let signature = fields.text("thoughtSignature")?;
    let is_thought = fields.flag("thought")? == Some(true);
    // The media resolution setting is specific to Google.
    fields.ignore(&["mediaResolution", "partMetadata"]);
    let part = if let Some(text) = fields.carried("text")? {
        if is_thought { Part::Thinking { text: text.said().into_owned(), signature } } else { Part::Text(text) }
    } else if let Some(mut data) = fields.message("inlineData")? {
        let mime = data.need_text("mimeType")?;
        let name = data.text("displayName")?;
        let kind = kind(&mime).ok_or_else(|| data.refused("mimeType"))?;
        let source = Source::Inline { mime, data: standard_base64(data.need_text("data")?) };
        data.leave_rest();
        Part::Media(Media { kind, source, name })
    } else if let Some(mut data) = fields.message("fileData")? {
        let mime = data.text("mimeType")?;
        let name = data.text("displayName")?;
        let kind = mime.as_deref().map_or(Some(Kind::Image), kind).ok_or_else(|| data.refused("mimeType"))?;
        let source = Source::Url { url: data.need_text("fileUri")?, mime };
        data.leave_rest();
        Part::Media(Media { kind, source, name })
    } else if let Some(call) = fields.message("functionCall")? {
        Part::ToolUse(self::call(calls, call, signature)?)
    } else if let Some(response) = fields.message("functionResponse")? {
        result(calls, response)?
    } else {
        fields.leave_rest();
        return Err(wrong(&part.path(), "a part with text, data or a function call"));
    };
    fields.leave_rest();
    Ok(part)
}

fn call(calls: &Calls, mut call: Fields<'_>, signature: Option<String>) -> Result<ToolUse, Error> {
    let name = call.need_text("name")?;
    let input = call.take("args").unwrap_or("{}").to_owned();
    let id = call.text("id")?.filter(|id| !id.is_empty()).unwrap_or_else(|| calls.next_id(&name));
    call.leave_rest();
    Ok(ToolUse { id, name, input, signature })
}

fn result(calls: &mut Calls, mut response: Fields<'_>) -> Result<Part, Error> {
    let name = response.need_text("name")?;
    let id = response.text("id")?.filter(|id| !id.is_empty()).unwrap_or_else(|| calls.open_id(&name));
    let raw = response.take("response").unwrap_or("{}");
    let mut is_error = false;
    let mut text = None;
    // Google defines a meaning for two fields of the response: the output and the error.
    if let Ok(mut fields) = Fields::of("", raw) {
        let output = fields.take("output").or(fields.take("result"));
        let error = fields.take("error");
        if fields.done().is_ok()
            && let Some(only) = output.xor(error)
        {
            is_error = error.is_some();
            text = Some(Text::of_value(only).unwrap_or_else(|| only.into()));
        }
    }
    let mut parts = vec![Part::Text(text.unwrap_or_else(|| raw.into()))];
    for media in response.array("parts")? {
        let part = part(calls, &media)?;
        // A nested result uses up its call too, so that a call's ID is not copied for every one of them.
        calls.note(&part);
        parts.push(part);
    }
    response.leave_rest();
    Ok(Part::ToolResult { id, parts, is_error })
}

fn kind(mime: &str) -> Option<Kind> {
    match mime.split('/').next() {
        Some("image") => Some(Kind::Image),
        Some("audio") => Some(Kind::Audio),
        Some("application" | "text") => Some(Kind::Document),
        _ => None,
    }
}

/// Converts URL-safe base64 to standard base64. Google accepts the URL-safe alphabet and its SDK sends it, but other
/// providers do not accept it.
fn standard_base64(data: String) -> String {
    if data.contains(['-', '_']) { data.replace('-', "+").replace('_', "/") } else { data }
}

fn function(function: &At<'_>) -> Result<Tool, Error> {
    let mut fields = function.message()?;
    let name = fields.need_text("name")?;
    let description = fields.carried("description")?;
    let schema = match (fields.take("parametersJsonSchema"), fields.take("parameters")) {
        (Some(raw), _) => Some(raw.to_owned()),
        (None, Some(raw)) => Some(json_schema(&fields.path("parameters"), raw)?),
        (None, None) => None,
    };
    // The response schema is not needed, because the model receives the function's output in the tool result.
    fields.ignore(&["response", "responseJsonSchema"]);
    fields.leave_rest();
    Ok(Tool { name, description, schema, strict: None })
}

fn choice(mut calling: Fields<'_>) -> Result<Option<Choice>, Error> {
    let names = calling.texts("allowedFunctionNames")?;
    let choice = match calling.text("mode")?.as_deref() {
        None | Some("MODE_UNSPECIFIED") => None,
        Some("AUTO" | "VALIDATED") if names.is_empty() => Some(Choice::Auto),
        Some("ANY") => Some(Choice::Any(names)),
        Some("NONE") => Some(Choice::None),
        Some(_) => return Err(calling.refused("mode")),
    };
    calling.leave_rest();
    Ok(choice)
}

fn generation(request: &mut Request, mut config: Fields<'_>) -> Result<(), Error> {
    config.ignore(&["maxOutputTokens", "mediaResolution"]);
    request.sampling = Sampling {
        temperature: config.number("temperature")?,
        top_p: config.number("topP")?,
        top_k: config.number("topK")?.map(|value| value as i64),
        seed: config.whole("seed")?,
        presence_penalty: config.number("presencePenalty")?,
        frequency_penalty: config.number("frequencyPenalty")?,
    };
    request.stop = config.texts("stopSequences")?;
    let schema = match (config.take("responseJsonSchema"), config.take("responseSchema")) {
        (Some(raw), _) => Some(raw.to_owned()),
        (None, Some(raw)) => Some(json_schema("generationConfig.responseSchema", raw)?),
        (None, None) => None,
    };
    request.format = match (config.text("responseMimeType")?.as_deref(), schema) {
        (None | Some("text/plain"), None) => Format::Text,
        (_, Some(schema)) => Format::Schema { name: None, schema, strict: None },
        (Some("application/json"), None) => Format::Json,
        (Some(_), None) => return Err(config.refused("responseMimeType")),
    };
    if let Some(thinking) = config.message("thinkingConfig")? {
        request.reasoning = Some(self::thinking(thinking)?);
    }
    for (name, usual) in [
        ("candidateCount", "1"),
        ("responseModalities", r#"["TEXT"]"#),
        ("responseLogprobs", "false"),
        ("logprobs", "0"),
    ] {
        config.refuse_unless(name, usual)?;
    }
    config.leave_rest();
    Ok(())
}

fn thinking(mut config: Fields<'_>) -> Result<Reasoning, Error> {
    let is_shown = config.flag("includeThoughts")?;
    let level = config.text("thinkingLevel")?.filter(|word| word != "THINKING_LEVEL_UNSPECIFIED");
    let how = match (config.whole("thinkingBudget")?, level) {
        (Some(0), _) => Thinking::Off,
        (Some(tokens), _) => u64::try_from(tokens).map_or(Thinking::Free, Thinking::Budget),
        (None, Some(word)) => {
            let effort = Effort::of(&word.to_ascii_lowercase());
            Thinking::Effort(effort.ok_or_else(|| config.refused("thinkingLevel"))?)
        }
        (None, None) => Thinking::Free,
    };
    config.leave_rest();
    Ok(Reasoning { how, is_shown })
}
