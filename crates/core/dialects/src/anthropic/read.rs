//! Parses an Anthropic Messages request into the intermediate representation for translation.

use crate::chat::{
    Choice, Effort, Format, Kind, Media, Part, Reasoning, Request, Role, Sampling, Source, Thinking, Tool, ToolUse,
};
use crate::error::Error;
use crate::fields::{At, Fields, of_type, wrong};

/// Parses a complete request.
///
/// # Errors
/// Returns an error that names the first field that cannot be translated.
pub(crate) fn request(body: &str) -> Result<Request, Error> {
    let mut top = At::request(body).fields()?;
    // Settings for Anthropic's own processing speed and caching do not apply to other providers.
    top.ignore(&["model", "max_tokens", "stream", "cache_control", "service_tier", "speed"]);
    top.ignore(&["diagnostics", "workspace_id", "user_profile_id"]);
    // No other provider lets the request choose an inference region.
    top.refuse_unless("inference_geo", "\"global\"")?;
    // A container is a code execution environment, and the client may depend on its files.
    top.refuse_unless("container", "{}")?;
    let mut request = Request::default();
    for part in content(&mut top, "system")? {
        request.say(Role::System, part);
    }
    for message in top.array("messages")? {
        let mut fields = message.fields()?;
        let role = match fields.need_text("role")?.as_str() {
            "user" => Role::User,
            "assistant" => Role::Assistant,
            "system" => Role::System,
            _ => return Err(fields.unsupported_role("'user', 'assistant' and 'system'")),
        };
        content(&mut fields, "content")?.into_iter().for_each(|part| request.say(role, part));
        fields.leave_rest();
    }
    for tool in top.array("tools")? {
        // These tools are run by Anthropic.
        if of_type(&tool)
            .is_some_and(|kind| ["web_search_", "web_fetch_", "tool_search_"].iter().any(|own| kind.starts_with(own)))
        {
            request.left_out.push("tools".into());
        } else {
            request.tools.push(self::tool(&tool)?);
        }
    }
    if let Some(choice) = top.object("tool_choice")? {
        self::choice(&mut request, choice)?;
    }
    request.sampling = Sampling {
        temperature: top.number("temperature")?,
        top_p: top.number("top_p")?,
        top_k: top.whole("top_k")?,
        ..Sampling::default()
    };
    request.stop = top.texts("stop_sequences")?;
    request.reasoning = top.object("thinking")?.map(thinking).transpose()?.flatten();
    if let Some(config) = top.object("output_config")? {
        output_config(&mut request, config)?;
    }
    // `output_format` is the older name of `output_config.format`.
    if let Some(format) = top.object("output_format")? {
        request.format = schema_format(format)?;
    }
    if let Some(mut metadata) = top.object("metadata")? {
        request.user = metadata.text("user_id")?;
        metadata.leave_rest();
    }
    if let Some(mut context) = top.object("context_management")? {
        for edit in context.array("edits")? {
            // `clear_thinking_*` edits select the earlier thinking blocks that Anthropic shows to its model. Other
            // providers never see those blocks.
            if !edit.fields()?.need_text("type")?.starts_with("clear_thinking_") {
                top.leave("context_management");
            }
        }
        context.leave_rest();
    }
    request.left_out.extend(top.rest_left_out());
    Ok(request)
}

fn content(fields: &mut Fields<'_>, name: &str) -> Result<Vec<Part>, Error> {
    let Some(value) = fields.value(name) else { return Ok(Vec::new()) };
    if !value.raw.starts_with('[') {
        return Ok(vec![Part::Text(value.content()?)]);
    }
    let mut parts = Vec::new();
    for element in value.elements()? {
        let mut inner = element.fields()?;
        let kind = inner.need_text("type")?;
        if is_hosted(&kind) {
            fields.leave(name);
        } else {
            parts.push(block(&kind, inner)?);
        }
    }
    Ok(parts)
}

/// Returns whether a block type is a step of a tool that Anthropic runs. The text blocks contain the outcome of such
/// steps.
fn is_hosted(kind: &str) -> bool {
    ["server_tool_use", "mcp_tool_use"].contains(&kind) || kind.ends_with("_tool_result")
}

/// Rejects a block that enables citations, because no other provider reports which passages a response relies on.
fn refuse_citations(fields: &mut Fields<'_>) -> Result<(), Error> {
    fields.object("citations")?.map_or(Ok(()), |mut citations| citations.refuse_unless("enabled", "false"))
}

/// Converts a `search_result` block to a text part.
fn search_result(fields: &mut Fields<'_>) -> Result<Part, Error> {
    refuse_citations(fields)?;
    let mut lines = vec![fields.need_text("title")?, fields.need_text("source")?];
    for part in fields.array("content")? {
        lines.push(part.fields()?.need_text("text")?);
    }
    Ok(Part::Text(lines.join("\n").into()))
}

fn block(kind: &str, mut fields: Fields<'_>) -> Result<Part, Error> {
    fields.ignore(&["cache_control"]);
    let part = match kind {
        "text" => {
            // These are citations that the model produced itself and that the client repeats in the assistant turn.
            fields.ignore(&["citations"]);
            Part::Text(fields.need_carried("text")?)
        }
        "image" => Part::Media(Media { kind: Kind::Image, source: source(&mut fields)?, name: None }),
        "document" => document(&mut fields)?,
        "tool_use" => {
            fields.ignore(&["caller"]);
            let input = fields.take("input").unwrap_or("{}").to_owned();
            let id = fields.need_text("id")?;
            let name = fields.need_text("name")?;
            Part::ToolUse(ToolUse { id, name, input, signature: None })
        }
        "tool_result" => {
            let id = fields.need_text("tool_use_id")?;
            let is_error = match fields.text("status")?.as_deref() {
                None => fields.flag("is_error")?.unwrap_or(false),
                Some(word @ ("completed" | "failed")) => word == "failed",
                Some(_) => return Err(fields.refused("status")),
            };
            Part::ToolResult { id, parts: content(&mut fields, "content")?, is_error }
        }
        "thinking" => Part::Thinking { text: fields.need_text("thinking")?, signature: fields.text("signature")? },
        "redacted_thinking" => Part::Redacted(fields.need_text("data")?),
        "search_result" => search_result(&mut fields)?,
        // This block refers to a tool found by tool search. After translation, the model sees all tools from the start.
        "tool_reference" => Part::Text(format!("The tool {} is available.", fields.need_text("tool_name")?).into()),
        _ => return Err(fields.refused("type")),
    };
    fields.leave_rest();
    Ok(part)
}

fn source(fields: &mut Fields<'_>) -> Result<Source, Error> {
    let mut source = fields.object("source")?.ok_or_else(|| fields.missing("source"))?;
    let read = match source.need_text("type")?.as_str() {
        "base64" => Source::Inline { mime: source.need_text("media_type")?, data: source.need_text("data")? },
        "url" => Source::Url { url: source.need_text("url")?, mime: None },
        _ => return Err(source.refused("type")),
    };
    source.leave_rest();
    Ok(read)
}

fn document(fields: &mut Fields<'_>) -> Result<Part, Error> {
    let name = fields.text("title")?;
    refuse_citations(fields)?;
    fields.refuse_unless("context", "\"\"")?;
    let mut source = fields.object("source")?.ok_or_else(|| fields.missing("source"))?;
    let read = match source.need_text("type")?.as_str() {
        "base64" => Source::Inline { mime: source.need_text("media_type")?, data: source.need_text("data")? },
        "url" => Source::Url { url: source.need_text("url")?, mime: Some("application/pdf".to_owned()) },
        "text" => {
            source.ignore(&["media_type"]);
            let text = source.need_carried("data")?;
            source.leave_rest();
            return Ok(Part::Text(text));
        }
        _ => return Err(source.refused("type")),
    };
    source.leave_rest();
    Ok(Part::Media(Media { kind: Kind::Document, source: read, name }))
}

fn tool(tool: &At<'_>) -> Result<Tool, Error> {
    let mut fields = tool.fields()?;
    if fields.text("type")?.is_some_and(|kind| kind != "custom") {
        return Err(fields.refused("type"));
    }
    // These fields control how Anthropic caches, streams and loads a tool, and which callers may use it. Input examples
    // are only hints.
    fields.ignore(&["cache_control", "eager_input_streaming", "defer_loading", "allowed_callers", "input_examples"]);
    let tool = Tool {
        name: fields.need_text("name")?,
        description: fields.carried("description")?,
        schema: fields.take("input_schema").map(str::to_owned),
        strict: fields.flag("strict")?,
    };
    fields.leave_rest();
    Ok(tool)
}

fn choice(request: &mut Request, mut choice: Fields<'_>) -> Result<(), Error> {
    request.choice = Some(match choice.need_text("type")?.as_str() {
        "auto" => Choice::Auto,
        "any" => Choice::Any(Vec::new()),
        "tool" => Choice::Any(vec![choice.need_text("name")?]),
        "none" => Choice::None,
        _ => return Err(choice.refused("type")),
    });
    request.parallel = choice.flag("disable_parallel_tool_use")?.map(|off| !off);
    choice.leave_rest();
    Ok(())
}

fn thinking(mut fields: Fields<'_>) -> Result<Option<Reasoning>, Error> {
    let is_shown = fields.text("display")?.map(|word| word != "omitted");
    let how = match fields.need_text("type")?.as_str() {
        "enabled" => {
            let budget = fields.whole("budget_tokens")?.ok_or_else(|| fields.missing("budget_tokens"))?;
            Thinking::Budget(u64::try_from(budget).map_err(|_| wrong("thinking.budget_tokens", "a positive integer"))?)
        }
        "disabled" => Thinking::Off,
        "adaptive" | "between_tools" => Thinking::Free,
        _ => return Err(fields.refused("type")),
    };
    fields.leave_rest();
    Ok(Some(Reasoning { how, is_shown }))
}

fn output_config(request: &mut Request, mut config: Fields<'_>) -> Result<(), Error> {
    if let Some(word) = config.text("effort")? {
        let effort = Effort::of(&word).ok_or_else(|| config.refused("effort"))?;
        let reasoning = request.reasoning.get_or_insert_with(Reasoning::default);
        if reasoning.how == Thinking::Free {
            reasoning.how = Thinking::Effort(effort);
        }
    }
    if let Some(format) = config.object("format")? {
        request.format = schema_format(format)?;
    }
    config.leave_rest();
    Ok(())
}

fn schema_format(mut format: Fields<'_>) -> Result<Format, Error> {
    if format.need_text("type")? != "json_schema" {
        return Err(format.refused("type"));
    }
    let schema = format.take("schema").ok_or_else(|| format.missing("schema"))?.to_owned();
    format.leave_rest();
    Ok(Format::Schema { name: None, schema, strict: None })
}
