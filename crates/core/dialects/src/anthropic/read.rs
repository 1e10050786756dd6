//! Parses an Anthropic Messages request into the intermediate representation for translation.

use crate::chat::{
    Effort, Format, Media, MediaKind, Part, Reasoning, Request, Role, Sampling, Source, Thinking, Tool, ToolChoice,
    ToolUse, Turn,
};
use crate::error::Error;
use crate::fields::{Fields, JsonNode, type_error, type_field};

/// Parses a complete Anthropic Messages request into the format-independent `Request`, for translation to another API
/// format.
pub(crate) fn parse_request(body: &str) -> Result<Request, Error> {
    let mut top = JsonNode::root(body).fields()?;
    // Settings for Anthropic's own processing speed and caching do not apply to other providers.
    top.ignore(&["model", "max_tokens", "stream", "service_tier", "speed"]);
    top.ignore(&["diagnostics", "workspace_id", "user_profile_id"]);
    reject_provider_features(&mut top)?;
    let mut request = Request::default();
    if top.take("mcp_servers").is_some_and(|servers| servers != "[]") {
        request.omit_provider_tools("mcp_servers");
    }
    for part in parse_content(&mut top, "system")? {
        request.push_part(Role::System, part);
    }
    for message in top.array("messages")? {
        let Turn { role, parts } = parse_message(&message)?;
        parts.into_iter().for_each(|part| request.push_part(role, part));
    }
    // At the top level, `cache_control` marks the end of the conversation.
    if let Some(control) = top.take("cache_control")
        && let Some(turn) = request.turns.last_mut()
    {
        turn.parts.push(Part::CacheBreakpoint(control.to_owned()));
    }
    for tool in top.array("tools")? {
        // These tools are run by Anthropic.
        if type_field(&tool).is_some_and(|kind| {
            ["web_search_", "web_fetch_", "tool_search_"].iter().any(|prefix| kind.starts_with(prefix))
        }) {
            request.omit_provider_tools("tools");
        } else {
            request.tools.push(self::parse_tool(&tool)?);
        }
    }
    if let Some(choice) = top.object("tool_choice")? {
        self::parse_tool_choice(&mut request, choice)?;
    }
    request.sampling = Sampling {
        temperature: top.number("temperature")?,
        top_p: top.number("top_p")?,
        top_k: top.integer("top_k")?,
        ..Sampling::default()
    };
    request.stop = top.texts("stop_sequences")?;
    request.reasoning = top.object("thinking")?.map(parse_thinking).transpose()?.flatten();
    if let Some(config) = top.object("output_config")? {
        parse_output_config(&mut request, config)?;
    }
    // `output_format` is the older name of `output_config.format`.
    if let Some(format) = top.object("output_format")? {
        request.format = parse_schema_format(format)?;
    }
    if let Some(mut metadata) = top.object("metadata")? {
        request.user = metadata.text("user_id")?;
        metadata.omit_rest();
    }
    if let Some(mut context) = top.object("context_management")? {
        for edit in context.array("edits")? {
            // `clear_thinking_*` edits select the earlier thinking blocks that Anthropic shows to its model. Other
            // providers never see those blocks.
            if !edit.fields()?.require_text("type")?.starts_with("clear_thinking_") {
                top.omit("context_management");
            }
        }
        context.omit_rest();
    }
    request.omitted.extend(top.into_omitted());
    Ok(request)
}

pub(crate) fn parse_message(message: &JsonNode<'_>) -> Result<Turn, Error> {
    let mut fields = message.fields()?;
    let role = match fields.require_text("role")?.as_str() {
        "user" => Role::User,
        "assistant" => Role::Assistant,
        "system" => Role::System,
        _ => return Err(fields.unsupported_role("'user', 'assistant' and 'system'")),
    };
    let parts = parse_content(&mut fields, "content")?;
    fields.omit_rest();
    Ok(Turn { role, parts })
}

/// Rejects the settings that only Anthropic can honor, and that cannot be omitted safely.
fn reject_provider_features(top: &mut Fields<'_>) -> Result<(), Error> {
    // No other provider lets the request choose an inference region.
    top.reject_unless("inference_geo", "\"global\"")?;
    // A container is a code execution environment, and the client may depend on its files.
    top.reject_unless("container", "{}")?;
    // The client would rely on a safety check, a stored conversation or a summary that does not exist.
    for name in ["safeguards", "thread", "compaction"] {
        top.reject_unless(name, "[]")?;
    }
    Ok(())
}

pub(crate) fn parse_content(fields: &mut Fields<'_>, name: &str) -> Result<Vec<Part>, Error> {
    let Some(value) = fields.take_node(name) else { return Ok(Vec::new()) };
    if !value.raw.starts_with('[') {
        return Ok(vec![Part::Text(value.content_text()?)]);
    }
    let mut parts = Vec::new();
    for element in value.elements()? {
        let mut inner = element.fields()?;
        let kind = inner.require_text("type")?;
        if is_server_tool_block(&kind) {
            fields.omit(name);
        } else {
            let mut breakpoint = inner.take("cache_control").map(|raw| Part::CacheBreakpoint(raw.to_owned()));
            let mut part = parse_block(&kind, inner)?;
            // A breakpoint inside a tool result moves to the end of the result.
            if let Part::ToolResult { parts, .. } = &mut part {
                let nested = parts.extract_if(.., |part| matches!(part, Part::CacheBreakpoint(_))).last();
                breakpoint = breakpoint.or(nested);
            }
            parts.push(part);
            parts.extend(breakpoint);
        }
    }
    Ok(parts)
}

/// Returns whether the content block type `kind` is a call or result of a tool that runs on Anthropic's servers, such
/// as web search. These blocks can be dropped in translation, because the text blocks contain their outcome.
fn is_server_tool_block(kind: &str) -> bool {
    ["server_tool_use", "mcp_tool_use"].contains(&kind) || kind.ends_with("_tool_result")
}

/// Rejects a block that enables citations, because no other provider reports which passages a response relies on.
fn reject_citations(fields: &mut Fields<'_>) -> Result<(), Error> {
    fields.object("citations")?.map_or(Ok(()), |mut citations| citations.reject_unless("enabled", "false"))
}

/// Converts an Anthropic `search_result` block to a text part that contains its title, source and content on separate
/// lines.
fn parse_search_result(fields: &mut Fields<'_>) -> Result<Part, Error> {
    reject_citations(fields)?;
    let mut lines = vec![fields.require_text("title")?, fields.require_text("source")?];
    for part in fields.array("content")? {
        lines.push(part.fields()?.require_text("text")?);
    }
    Ok(Part::Text(lines.join("\n").into()))
}

fn parse_block(kind: &str, mut fields: Fields<'_>) -> Result<Part, Error> {
    let part = match kind {
        "text" => {
            // These are citations that the model produced itself and that the client repeats in the assistant turn.
            fields.ignore(&["citations"]);
            Part::Text(fields.require_raw_text("text")?)
        }
        "image" => Part::Media(Media { kind: MediaKind::Image, source: parse_source(&mut fields)?, name: None }),
        "document" => parse_document(&mut fields)?,
        "tool_use" => {
            fields.ignore(&["caller"]);
            let input = fields.take("input").unwrap_or("{}").to_owned();
            let id = fields.require_text("id")?;
            let name = fields.require_text("name")?;
            Part::ToolUse(ToolUse { id, name, input, signature: None })
        }
        "tool_result" => {
            let id = fields.require_text("tool_use_id")?;
            let is_error = match fields.text("status")?.as_deref() {
                None => fields.flag("is_error")?.unwrap_or(false),
                Some(word @ ("completed" | "failed")) => word == "failed",
                Some(_) => return Err(fields.unsupported_error("status")),
            };
            Part::ToolResult { id, parts: parse_content(&mut fields, "content")?, is_error }
        }
        "thinking" => Part::Thinking { text: fields.require_text("thinking")?, signature: fields.text("signature")? },
        "redacted_thinking" => Part::Redacted(fields.require_text("data")?),
        "search_result" => parse_search_result(&mut fields)?,
        // This block refers to a tool found by tool search. After translation, the model sees all tools from the start.
        "tool_reference" => Part::Text(format!("The tool {} is available.", fields.require_text("tool_name")?).into()),
        "tool_addition" => parse_tool_change(&mut fields, "is available")?,
        "tool_removal" => parse_tool_change(&mut fields, "is no longer available")?,
        _ => return Err(fields.unsupported_type(kind)),
    };
    fields.omit_rest();
    Ok(part)
}

/// Converts a block that offers or withdraws one of the request's `tools` to text. Claude Code sends it when an MCP
/// server connects or disconnects within a conversation.
fn parse_tool_change(fields: &mut Fields<'_>, state: &str) -> Result<Part, Error> {
    let mut tool = fields.object("tool")?.ok_or_else(|| fields.missing_error("tool"))?;
    let kind = tool.require_text("type")?;
    if kind != "tool_reference" {
        return Err(tool.unsupported_type(&kind));
    }
    Ok(Part::Text(format!("The tool {} {state}.", tool.require_text("name")?).into()))
}

fn parse_source(fields: &mut Fields<'_>) -> Result<Source, Error> {
    let mut source = fields.object("source")?.ok_or_else(|| fields.missing_error("source"))?;
    let read = match source.require_text("type")?.as_str() {
        "base64" => Source::Inline { mime: source.require_text("media_type")?, data: source.require_text("data")? },
        "url" => Source::Url { url: source.require_text("url")?, mime: None },
        _ => return Err(source.unsupported_error("type")),
    };
    source.omit_rest();
    Ok(read)
}

fn parse_document(fields: &mut Fields<'_>) -> Result<Part, Error> {
    let name = fields.text("title")?;
    reject_citations(fields)?;
    fields.reject_unless("context", "\"\"")?;
    let mut source = fields.object("source")?.ok_or_else(|| fields.missing_error("source"))?;
    let read = match source.require_text("type")?.as_str() {
        "base64" => Source::Inline { mime: source.require_text("media_type")?, data: source.require_text("data")? },
        "url" => Source::Url { url: source.require_text("url")?, mime: Some("application/pdf".to_owned()) },
        "text" => {
            source.ignore(&["media_type"]);
            let text = source.require_raw_text("data")?;
            source.omit_rest();
            return Ok(Part::Text(text));
        }
        _ => return Err(source.unsupported_error("type")),
    };
    source.omit_rest();
    Ok(Part::Media(Media { kind: read.file_kind(), source: read, name }))
}

pub(crate) fn parse_tool(tool: &JsonNode<'_>) -> Result<Tool, Error> {
    let mut fields = tool.fields()?;
    if fields.text("type")?.is_some_and(|kind| kind != "custom") {
        return Err(fields.unsupported_error("type"));
    }
    // These fields control how Anthropic caches, streams and loads a tool, and which callers may use it. Input examples
    // are only hints.
    fields.ignore(&["cache_control", "eager_input_streaming", "defer_loading", "allowed_callers", "input_examples"]);
    let tool = Tool {
        name: fields.require_text("name")?,
        description: fields.raw_text("description")?,
        schema: fields.take("input_schema").map(str::to_owned),
        strict: fields.flag("strict")?,
    };
    fields.omit_rest();
    Ok(tool)
}

pub(crate) fn parse_tool_choice(request: &mut Request, mut choice: Fields<'_>) -> Result<(), Error> {
    request.tool_choice = Some(match choice.require_text("type")?.as_str() {
        "auto" => ToolChoice::Auto,
        "any" => ToolChoice::Any(Vec::new()),
        "tool" => ToolChoice::Any(vec![choice.require_text("name")?]),
        "none" => ToolChoice::None,
        _ => return Err(choice.unsupported_error("type")),
    });
    request.parallel_tool_calls = choice.flag("disable_parallel_tool_use")?.map(|off| !off);
    choice.omit_rest();
    Ok(())
}

fn parse_thinking(mut fields: Fields<'_>) -> Result<Option<Reasoning>, Error> {
    let is_shown = fields.text("display")?.map(|word| word != "omitted");
    let thinking = match fields.require_text("type")?.as_str() {
        "enabled" => {
            let budget = fields.integer("budget_tokens")?.ok_or_else(|| fields.missing_error("budget_tokens"))?;
            Thinking::Budget(
                u64::try_from(budget).map_err(|_| type_error("thinking.budget_tokens", "a positive integer"))?,
            )
        }
        "disabled" => Thinking::Off,
        "adaptive" | "between_tools" => Thinking::Adaptive,
        _ => return Err(fields.unsupported_error("type")),
    };
    fields.omit_rest();
    Ok(Some(Reasoning { thinking, is_shown }))
}

fn parse_output_config(request: &mut Request, mut config: Fields<'_>) -> Result<(), Error> {
    if let Some(word) = config.text("effort")? {
        let effort = Effort::parse(&word).ok_or_else(|| config.unsupported_error("effort"))?;
        let reasoning = request.reasoning.get_or_insert_with(Reasoning::default);
        if reasoning.thinking == Thinking::Adaptive {
            reasoning.thinking = Thinking::Effort(effort);
        }
    }
    if let Some(format) = config.object("format")? {
        request.format = parse_schema_format(format)?;
    }
    config.omit_rest();
    Ok(())
}

fn parse_schema_format(mut format: Fields<'_>) -> Result<Format, Error> {
    if format.require_text("type")? != "json_schema" {
        return Err(format.unsupported_error("type"));
    }
    let schema = format.take("schema").ok_or_else(|| format.missing_error("schema"))?.to_owned();
    format.omit_rest();
    Ok(Format::Schema { name: None, schema, strict: None })
}
