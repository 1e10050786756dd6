//! Parses an OpenAI Responses request into the intermediate representation for translation.

use crate::chat::{
    Effort, Format, GeneratedImage, ImageRequest, Media, MediaKind, Part, Reasoning, Request, Role, Sampling, Source,
    Text, Thinking, Tool, ToolChoice, ToolUse,
};
use crate::error::Error;
use crate::fields::{Fields, JsonNode, unsupported_error};
use crate::json_limits;
use crate::json_writer::object_text;
use crate::openai::custom_tools::CUSTOM_TOOL_ARG;
use crate::openai::read::{parse_choice_keyword, parse_function_tool, parse_schema_format};
use std::collections::HashSet;

/// The prefix that marks the `encrypted_content` field of a reasoning item as redacted reasoning, which only its
/// provider can read.
pub(super) const REDACTED_PREFIX: &str = "redacted:";

/// The separator that joins a tool namespace and a function name into one tool name, as in `namespace__function`.
pub(super) const NAMESPACE_SEPARATOR: &str = "__";

/// The maximum length of the name of a namespace with custom tools, in bytes.
pub(super) const NAMESPACE_BYTES_MAX: usize = 256;

/// The `type` values of the input items that record the activity of tools that OpenAI runs itself, such as web search.
/// These items are dropped during translation.
const HOSTED_ITEMS: [&str; 6] = [
    "web_search_call",
    "file_search_call",
    "code_interpreter_call",
    "image_generation_call",
    "tool_search_call",
    "mcp_list_tools",
];

/// The JSON Schema of a function tool that replaces a custom tool. Custom tools take free-form text, so translation
/// converts each to a function with one string argument.
const CUSTOM_TOOL_SCHEMA: &str = r#"{"type":"object","properties":{"input":{"type":"string"}},"required":["input"]}"#;

/// The Responses request fields that are ignored during translation. They concern only OpenAI's own service or the
/// gateway's response store, and do not affect the model's output.
const SERVICE_FIELDS: [&str; 12] = [
    "client_metadata",
    "image",
    "max_tool_calls",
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

/// Parses a Responses request body into the format-independent `Request` that is used for translation.
pub(crate) fn parse_request(body: &str) -> Result<Request, Error> {
    let mut top = JsonNode::root(body).fields()?;
    top.ignore(&["model", "max_output_tokens"]);
    // The other `include` values concern provider-run tools.
    let includes_logprobs = top.texts("include")?.iter().any(|wanted| wanted == crate::openai::logprobs::INCLUDE);
    top.ignore(&SERVICE_FIELDS);
    let mut request = Request::default();
    if let Some(text) = top.raw_text("instructions")? {
        request.push_part(Role::System, Part::Text(text));
    }
    let mut tools = top.array("tools")?;
    let own_count = tools.len();
    parse_input(&mut request, &mut top, &mut tools)?;
    let mut repeated = 0;
    for tool in &tools {
        self::parse_tool(&mut request, tool, |bytes| {
            repeated += bytes;
            json_limits::check_namespace_copies(repeated, body.len())
        })?;
    }
    if tools.len() > own_count {
        // An item can define a tool again. Providers reject duplicates, so only the last definition is kept.
        let mut names = HashSet::new();
        request.tools.reverse();
        request.tools.retain(|tool| names.insert(tool.name.clone()));
        request.tools.reverse();
    }
    parse_tool_choice(&mut request, &mut top)?;
    match request.tool_choice {
        Some(ToolChoice::None) => request.image_output = None,
        Some(ToolChoice::Any(ref names)) if !names.is_empty() || !request.tools.is_empty() => {
            request.omitted.extend(request.image_output.take().map(|_| "tools".into()));
        }
        Some(ToolChoice::Any(_)) if request.image_output.is_some() => require_image(&mut request),
        _ => {}
    }
    request.parallel_tool_calls = top.flag("parallel_tool_calls")?;
    request.sampling = Sampling {
        temperature: top.number("temperature")?,
        top_p: top.number("top_p")?,
        // The Open Responses specification has the penalties, although OpenAI's API does not.
        presence_penalty: top.number("presence_penalty")?,
        frequency_penalty: top.number("frequency_penalty")?,
        ..Sampling::default()
    };
    let switch = includes_logprobs.then_some("include");
    request.logprobs = crate::chat::LogprobsRequest::parse(&mut top, "top_logprobs", switch)?;
    if let Some(fields) = top.object("text")? {
        parse_text_config(&mut request, fields)?;
    }
    request.reasoning = top.object("reasoning")?.map(parse_reasoning).transpose()?;
    request.user = top.text("user")?;
    // Reject fields that the client depends on, that exist for safety, or that control where data is stored.
    for (name, default) in [
        ("background", "false"),
        ("conversation", "{}"),
        ("prompt", "{}"),
        ("moderation", "{}"),
        ("storage_routing", "{}"),
    ] {
        top.reject_unless(name, default)?;
    }
    request.omitted.extend(top.into_omitted());
    Ok(request)
}

/// Requires the model to generate an image. An image model returns it directly, without a tool call.
fn require_image(request: &mut Request) {
    let images = request.image_output.get_or_insert_default();
    images.required_by = Some("tool_choice");
    images.is_only_output = true;
    request.tool_choice = None;
}

/// Parses one element of `tools` and adds its functions to `request`. If the element is a namespace (a named group of
/// tools), its name and description are copied into each function. The callback `repeat` receives the size in bytes of
/// each copy, and can return an error if the request grows too much.
pub(crate) fn parse_tool(
    request: &mut Request,
    tool: &JsonNode<'_>,
    mut repeat: impl FnMut(usize) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut fields = tool.fields()?;
    match fields.require_text("type")?.as_str() {
        "function" => request.tools.push(parse_function(&mut fields)?),
        "custom" => request.tools.push(parse_custom_tool(&mut fields)?),
        // These tools are run by OpenAI.
        kind if kind.starts_with("web_search") || kind == "tool_search" => {
            request.omit_provider_tools("tools");
            return Ok(());
        }
        "image_generation" => {
            let images = request.image_output.insert(ImageRequest::default());
            if fields.text("size")?.is_some_and(|size| size != "auto" && !images.set_size(&size)) {
                fields.omit("size");
            }
        }
        // Other formats have no namespaces, so the namespace becomes a prefix of each function name.
        "namespace" => {
            let name = fields.require_text("name")?;
            let about = fields.text("description")?;
            for inner in fields.array("tools")? {
                repeat(name.len() + about.as_ref().map_or(0, String::len))?;
                let mut inner = inner.fields()?;
                let mut tool = match inner.require_text("type")?.as_str() {
                    "function" => parse_function(&mut inner)?,
                    "custom" if name.len() <= NAMESPACE_BYTES_MAX => parse_custom_tool(&mut inner)?,
                    _ => return Err(inner.unsupported_error("type")),
                };
                inner.omit_rest();
                tool.name = qualified_name(Some(&name), tool.name);
                tool.description = join_paragraphs([
                    about.clone(),
                    tool.description.map(|description| description.decode().into_owned()),
                ]);
                request.tools.push(tool);
            }
        }
        _ => return Err(fields.unsupported_error("type")),
    }
    fields.omit_rest();
    Ok(())
}

/// Converts a custom tool, which takes free-form text input, to a function tool with a single string argument, `input`.
fn parse_custom_tool(fields: &mut Fields<'_>) -> Result<Tool, Error> {
    fields.ignore(&["defer_loading"]);
    let name = fields.require_text("name")?;
    let about = fields.text("description")?;
    let mut rule = None;
    if let Some(mut format) = fields.object("format")? {
        let syntax = format.text("syntax")?.unwrap_or_default();
        rule = format.text("definition")?.map(|rule| format!("Its input follows this {syntax} grammar:\n{rule}"));
        format.ignore(&["type"]);
        format.omit_rest();
    }
    Ok(Tool {
        name,
        description: join_paragraphs([about, rule]),
        schema: Some(CUSTOM_TOOL_SCHEMA.to_owned()),
        strict: None,
    })
}

fn join_paragraphs(texts: [Option<String>; 2]) -> Option<Text> {
    texts.into_iter().flatten().filter(|text| !text.is_empty()).reduce(|a, b| a + "\n\n" + &b).map(Text::from)
}

fn parse_function(fields: &mut Fields<'_>) -> Result<Tool, Error> {
    fields.reject_unless("async", "false")?;
    // Allowed callers and deferred loading do not apply. The output schema is not needed, because the model receives
    // the output in the tool result.
    fields.ignore(&["allowed_callers", "defer_loading", "output_schema"]);
    parse_function_tool(fields)
}

/// Returns the function name, prefixed with its namespace if it has one.
pub(super) fn qualified_name(namespace: Option<&str>, name: String) -> String {
    namespace.map_or_else(|| name.clone(), |namespace| format!("{namespace}{NAMESPACE_SEPARATOR}{name}"))
}

/// Adds the conversation to `request`, and the tools that its items define to `tools`.
fn parse_input<'a>(request: &mut Request, top: &mut Fields<'a>, tools: &mut Vec<JsonNode<'a>>) -> Result<(), Error> {
    let Some(input) = top.take_node("input") else { return Ok(()) };
    if !input.raw.starts_with('[') {
        let text = input.content_text()?;
        request.push_part(Role::User, Part::Text(text));
        return Ok(());
    }
    input.elements()?.iter().try_for_each(|item| self::parse_item(request, item, tools))
}

fn parse_item<'a>(request: &mut Request, item: &JsonNode<'a>, tools: &mut Vec<JsonNode<'a>>) -> Result<(), Error> {
    let mut fields = item.fields()?;
    // IDs and statuses matter only to the response store, and `phase` only labels a message.
    fields.ignore(&["id", "status", "phase"]);
    match fields.text("type")?.as_deref() {
        None | Some("message") => parse_message(request, &mut fields)?,
        Some("agent_message") => {
            // Codex repeats both names in the text.
            fields.ignore(&["author", "recipient"]);
            parse_content(&mut fields, "content")?.into_iter().for_each(|part| request.push_part(Role::User, part));
        }
        Some("additional_tools" | "tool_search_output") => {
            fields.ignore(&["role", "call_id", "execution"]);
            tools.extend(fields.array("tools")?);
        }
        Some("function_call") => {
            fields.ignore(&["caller", "async"]);
            let extra = fields.object("extra_content")?;
            let namespace = fields.text("namespace")?;
            let call = ToolUse {
                id: fields.require_text("call_id")?,
                name: qualified_name(namespace.as_deref(), fields.require_text("name")?),
                input: fields.text("arguments")?.unwrap_or_default(),
                signature: extra.map_or(Ok(None), crate::openai::read::parse_signature)?,
            };
            request.push_part(Role::Assistant, Part::ToolUse(call));
        }
        Some("custom_tool_call") => {
            fields.ignore(&["caller"]);
            let id = fields.require_text("call_id")?;
            let name = qualified_name(fields.text("namespace")?.as_deref(), fields.require_text("name")?);
            let text = fields.text("input")?.unwrap_or_default();
            let input = object_text(|o| _ = o.text(CUSTOM_TOOL_ARG, &text));
            request.push_part(Role::Assistant, Part::ToolUse(ToolUse { id, name, input, signature: None }));
        }
        Some("function_call_output" | "custom_tool_call_output") => {
            fields.ignore(&["caller", "name", "namespace"]);
            let id = fields.require_text("call_id")?;
            let parts = parse_content(&mut fields, "output")?;
            request.push_part(Role::User, Part::ToolResult { id, parts, is_error: false });
        }
        Some("reasoning") => parse_reasoning_item(request, &mut fields)?,
        Some("image_generation_call") if let Some(data) = fields.text("result")? => {
            let GeneratedImage { mime, data } =
                GeneratedImage::from_format(data, fields.text("output_format")?.as_deref());
            let image = Media { kind: MediaKind::Image, source: Source::Inline { mime, data }, name: None };
            request.push_part(Role::Assistant, Part::Media(image));
            request.history_images_field = Some("input");
            // The other fields only describe the image.
            return Ok(());
        }
        Some("compaction") => return Err(foreign_compaction_error(item)),
        // Skip the steps of tools that OpenAI ran. The messages contain their outcome.
        Some(kind) if HOSTED_ITEMS.contains(&kind) => {
            request.omitted.push("input".into());
            return Ok(());
        }
        Some(kind) => return Err(fields.unsupported_type(kind)),
    }
    fields.omit_rest();
    Ok(())
}

/// Returns the error for a provider's compaction item. The gateway's own items are converted to messages earlier.
fn foreign_compaction_error(item: &JsonNode<'_>) -> Error {
    let at = item.path();
    let message = format!(
        "'{at}' is a `compaction` item from another provider, which this model cannot read. Continue with the model \
         that created the item, or send the original conversation instead."
    );
    Error::invalid(at, message)
}

fn parse_message(request: &mut Request, fields: &mut Fields<'_>) -> Result<(), Error> {
    let role = match fields.require_text("role")?.as_str() {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => return Err(fields.unsupported_role("'system', 'developer', 'user' and 'assistant'")),
    };
    parse_content(fields, "content")?.into_iter().for_each(|part| request.push_part(role, part));
    Ok(())
}

fn parse_reasoning_item(request: &mut Request, fields: &mut Fields<'_>) -> Result<(), Error> {
    let mut texts = Vec::new();
    for name in ["summary", "content"] {
        for part in fields.array(name)? {
            let mut part = part.fields()?;
            part.ignore(&["type"]);
            texts.push(part.require_text("text")?);
            part.omit_rest();
        }
    }
    let signature = fields.text("encrypted_content")?;
    if let Some(data) = signature.as_deref().and_then(|text| text.strip_prefix(REDACTED_PREFIX)) {
        request.push_part(Role::Assistant, Part::Redacted(data.to_owned()));
    } else if signature.is_some() || !texts.is_empty() {
        request.push_part(Role::Assistant, Part::Thinking { text: texts.join("\n\n"), signature });
    }
    Ok(())
}

fn parse_content(fields: &mut Fields<'_>, name: &str) -> Result<Vec<Part>, Error> {
    match fields.take_node(name) {
        None => Ok(Vec::new()),
        Some(value) if value.raw.starts_with('[') => value.elements()?.iter().map(parse_part).collect(),
        Some(value) => Ok(vec![Part::Text(value.content_text()?)]),
    }
}

fn parse_part(part: &JsonNode<'_>) -> Result<Part, Error> {
    let mut fields = part.fields()?;
    // These fields are metadata from the provider's own cache, tools and sampling.
    fields.ignore(&["prompt_cache_breakpoint", "annotations", "logprobs"]);
    let part = match fields.require_text("type")?.as_str() {
        "input_text" | "output_text" | "text" => Part::Text(fields.require_raw_text("text")?),
        "refusal" => Part::Refusal(fields.require_raw_text("refusal")?),
        "input_image" => {
            // The image detail setting is specific to OpenAI.
            fields.ignore(&["detail"]);
            let url = fields.text("image_url")?.ok_or_else(|| fields.unsupported_error("file_id"))?;
            Part::Media(Media { kind: MediaKind::Image, source: Source::from_url(url), name: None })
        }
        "input_file" => {
            fields.ignore(&["detail"]);
            let name = fields.text("filename")?;
            let source = match (fields.text("file_data")?, fields.text("file_url")?) {
                (Some(data), _) if data.starts_with("data:") => Source::from_url(data),
                (Some(data), _) => Source::Inline { mime: "application/pdf".to_owned(), data },
                (None, Some(url)) => Source::Url { url, mime: Some("application/pdf".to_owned()) },
                (None, None) => return Err(fields.unsupported_error("file_id")),
            };
            Part::Media(Media { kind: source.file_kind(), source, name })
        }
        kind => return Err(fields.unsupported_type(kind)),
    };
    fields.omit_rest();
    Ok(part)
}

pub(crate) fn parse_tool_choice(request: &mut Request, top: &mut Fields<'_>) -> Result<(), Error> {
    let Some(value) = top.take_node("tool_choice") else { return Ok(()) };
    if let Some(word) = value.text() {
        request.tool_choice = Some(parse_choice_keyword(&word).ok_or_else(|| unsupported_error(value.path()))?);
        return Ok(());
    }
    let mut fields = value.fields()?;
    request.tool_choice = Some(match fields.require_text("type")?.as_str() {
        "function" | "custom" => ToolChoice::Any(vec![fields.require_text("name")?]),
        "image_generation" if request.image_output.is_some() => {
            request.tools.clear();
            ToolChoice::Any(Vec::new())
        }
        "allowed_tools" => {
            let is_required = fields.require_text("mode")? == "required";
            let names = fields.array("tools")?.iter().map(parse_allowed_tool).collect::<Result<HashSet<_>, _>>()?;
            request.tools.retain(|tool| names.contains(&tool.name));
            request.image_output = None;
            if is_required { ToolChoice::Any(Vec::new()) } else { ToolChoice::Auto }
        }
        _ => return Err(fields.unsupported_error("type")),
    });
    fields.omit_rest();
    Ok(())
}

fn parse_allowed_tool(tool: &JsonNode<'_>) -> Result<String, Error> {
    let mut fields = tool.fields()?;
    if !matches!(fields.require_text("type")?.as_str(), "function" | "custom") {
        return Err(fields.unsupported_error("type"));
    }
    let name = fields.require_text("name")?;
    fields.omit_rest();
    Ok(name)
}

fn parse_text_config(request: &mut Request, mut fields: Fields<'_>) -> Result<(), Error> {
    if let Some(mut format) = fields.object("format")? {
        request.format = match format.require_text("type")?.as_str() {
            "text" => Format::Text,
            "json_object" => Format::Json,
            "json_schema" => parse_schema_format(&mut format)?,
            _ => return Err(format.unsupported_error("type")),
        };
        format.omit_rest();
    }
    request.verbosity = fields.text("verbosity")?;
    fields.omit_rest();
    Ok(())
}

fn parse_reasoning(mut fields: Fields<'_>) -> Result<Reasoning, Error> {
    let thinking = match fields.text("effort")?.as_deref() {
        None => Thinking::Adaptive,
        Some("none") => Thinking::Off,
        Some(word) => Thinking::Effort(Effort::parse(word).ok_or_else(|| fields.unsupported_error("effort"))?),
    };
    let summaries = [fields.text("summary")?, fields.text("generate_summary")?];
    let is_shown = summaries.iter().any(Option::is_some).then_some(true);
    // `context` selects the earlier reasoning that OpenAI's own models see again.
    fields.ignore(&["context"]);
    fields.omit_rest();
    Ok(Reasoning { thinking, is_shown })
}
