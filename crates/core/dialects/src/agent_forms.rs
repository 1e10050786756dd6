//! Converts the nonstandard requests of coding agents to the standard form of their endpoint. This happens on arrival,
//! so that guardrails, estimates and translation see only standard requests.
//!
//! Cursor sends Responses bodies, and the tools and blocks of Responses and Messages, to the Chat Completions endpoint.
//! Sources: BerriAI/litellm#25669 and #34029, icebear0828/codex-proxy#708, openai/codex#36321.

use crate::chat::{Request, Role, Turn};
use crate::fields::{JsonNode, Members, type_field, unsupported_error};
use crate::json::{decode_string, iter_elements};
use crate::json_edit::{contains, member, replace_slices, text_at, value_at};
use crate::json_writer::{Array, Object, build_request, object_text, quoted};
use crate::openai::custom_tools::CUSTOM_TOOL_ARG;
use crate::openai::write;
use crate::request_outline::RequestOutline;
use crate::{Error, Wire, adapt, anthropic, json_limits, openai, responses};
use memchr::memmem::Finder;
use simdutf8::basic::from_utf8;
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The fields of a Responses body that mean the same in Chat Completions, and that translation does not write.
const SHARED_FIELDS: [&str; 7] =
    ["model", "stream", "stream_options", "user", "safety_identifier", "service_tier", "prompt_cache_key"];

/// The types of the content blocks that only Messages has.
const MESSAGES_BLOCKS: [&str; 6] = ["tool_use", "tool_result", "image", "document", "thinking", "redacted_thinking"];

/// The length of the shortest ciphertext that a provider can produce, in characters.
const CIPHERTEXT_LEN_MIN: usize = 64;

/// A request in the standard form of its endpoint.
#[derive(Debug, Default)]
pub struct StandardRequest {
    /// The new body.
    pub body: Vec<u8>,
    /// The tools for which the client expects plain text instead of JSON in a call's `arguments`.
    pub custom_tools: Vec<String>,
    /// The fields that the standard form lacks.
    pub omitted: Vec<Cow<'static, str>>,
}

/// Returns the standard form of a request, or `None` if it has no known deviation. `outline` is `None` if the body is
/// not valid in the format `wire`.
pub fn standardize(
    wire: Wire,
    outline: Option<&RequestOutline>,
    body: &[u8],
) -> Result<Option<StandardRequest>, Error> {
    let text = || from_utf8(body).unwrap_or_default();
    match (wire, outline) {
        (Wire::Chat, Some(outline)) if has_foreign_parts(outline, body) => from_mixed_body(text()).map(Some),
        (Wire::Chat, None) if value_at(text(), &["input"]).is_some() && value_at(text(), &["messages"]).is_none() => {
            from_responses_body(text()).map(Some)
        }
        (Wire::Responses, Some(_)) if contains(text(), "\"agent_message\"") => Ok(reveal_agent_messages(text())),
        _ => Ok(None),
    }
}

fn has_foreign_parts(outline: &RequestOutline, body: &[u8]) -> bool {
    static RESULT: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"tool_use_id\""));
    let has_flat_tool = |tools: &str| {
        // Only custom tools are mixed with standard ones, so most lists need not be parsed.
        let count = if contains(tools, "\"custom\"") { usize::MAX } else { 1 };
        iter_elements(tools).take(count).any(is_flat_tool)
    };
    let field = |name| outline.member(body, name);
    field("tools").is_some_and(has_flat_tool)
        || RESULT.find(body).is_some() && field("messages").is_some_and(|all| iter_elements(all).any(has_blocks))
}

fn is_flat_tool(raw: &str) -> bool {
    let Some(Members(tool)) = Members::parse(raw) else { return false };
    matches!(member(&tool, "type"), None | Some("\"function\"" | "\"custom\""))
        && member(&tool, "name").is_some()
        && member(&tool, "function").or(member(&tool, "custom")).is_none()
}

fn has_blocks(message: &str) -> bool {
    let parts = iter_elements(value_at(message, &["content"]).unwrap_or_default());
    parts.filter_map(|part| text_at(part, &["type"])).any(|kind| MESSAGES_BLOCKS.contains(&kind.as_str()))
}

fn from_responses_body(body: &str) -> Result<StandardRequest, Error> {
    let Members(top) = Members::parse(body).unwrap_or(Members(Vec::new()));
    if member(&top, "previous_response_id").is_some() {
        return Err(unsupported_error("previous_response_id"));
    }
    let mut request = responses::read::parse_request(body)?;
    adapt::check_forced_tools(&request, Wire::Chat.family())?;
    adapt::check_provider_tools(&request)?;
    if request.image_output.is_some() {
        return Err(unsupported_error("tools"));
    }
    let nested = |outer, name| value_at(member(&top, outer)?, &[name]);
    let renamed = [
        ("max_completion_tokens", member(&top, "max_output_tokens")),
        ("reasoning_effort", nested("reasoning", "effort")),
        ("verbosity", nested("text", "verbosity")),
    ];
    let written = build_request(body.len(), |o| {
        for (name, raw) in SHARED_FIELDS.map(|name| (name, member(&top, name))).into_iter().chain(renamed) {
            raw.into_iter().for_each(|raw| _ = o.raw(name, raw));
        }
        write::write_sampling(o, &request);
        write::write_tools(o, &request);
        write::write_format(o, &request.format);
        o.try_array("messages", std::mem::take(&mut request.turns), write_turn).map(drop)
    })?;
    let custom_tools = responses::reply::tool_names(body.as_bytes()).1;
    Ok(StandardRequest { body: wrap_custom_inputs(written, &custom_tools), custom_tools, omitted: request.omitted })
}

fn from_mixed_body(body: &str) -> Result<StandardRequest, Error> {
    let mut top = JsonNode::root(body).fields()?;
    let mut request = Request::default();
    let mut custom_tools = Vec::new();
    for tool in top.array("tools")? {
        if !is_flat_tool(tool.raw) {
            request.tools.push(openai::read::parse_tool(&tool)?);
        } else if let Some(kind) = type_field(&tool).filter(|_| value_at(tool.raw, &["input_schema"]).is_none()) {
            responses::read::parse_tool(&mut request, &tool, |_| Ok(()))?;
            custom_tools.extend(text_at(tool.raw, &["name"]).filter(|_| kind == "custom"));
        } else {
            request.tools.push(anthropic::read::parse_tool(&tool)?);
        }
    }
    let choice = value_at(body, &["tool_choice"]).unwrap_or_default();
    if value_at(choice, &["function"]).is_some() {
        request.tool_choice = openai::read::parse_tool_choice(&mut top)?;
    } else if matches!(text_at(choice, &["type"]).as_deref(), Some("auto" | "any" | "tool" | "none"))
        && let Some(choice) = top.object("tool_choice")?
    {
        anthropic::read::parse_tool_choice(&mut request, choice)?;
    } else {
        responses::read::parse_tool_choice(&mut request, &mut top)?;
    }
    request.parallel_tool_calls = top.flag("parallel_tool_calls")?.or(request.parallel_tool_calls);
    let mut system = Some(anthropic::read::parse_content(&mut top, "system")?).filter(|parts| !parts.is_empty());
    let written = build_request(body.len(), |o| {
        copy_fields_except(o, body, &["messages", "system", "tools", "tool_choice", "parallel_tool_calls"]);
        write::write_tools(o, &request);
        let messages = o.try_array("messages", top.array("messages")?, |messages, message| {
            system.take().map_or(Ok(()), |parts| write_turn(messages, Turn { role: Role::System, parts }))?;
            if has_blocks(message.raw) {
                return write_turn(messages, anthropic::read::parse_message(&message)?);
            }
            messages.raw(message.raw);
            Ok(())
        });
        messages.map(drop)
    })?;
    // The unread top-level fields were copied.
    let omitted = top.into_omitted().filter(|path| path.contains('.')).collect();
    Ok(StandardRequest { body: wrap_custom_inputs(written, &custom_tools), custom_tools, omitted })
}

fn copy_fields_except(o: &mut Object<'_>, body: &str, skipped: &[&str]) {
    let members = Members::parse(body).into_iter().flat_map(|Members(members)| members);
    members.filter(|(name, _)| !skipped.contains(&&**name)).for_each(|(name, raw)| _ = o.raw(&name, raw));
}

fn write_turn(messages: &mut Array<'_>, mut turn: Turn) -> Result<(), Error> {
    adapt::hoist_result_media(&mut turn.parts);
    write::write_turn(messages, &turn, None)
}

/// Turns the plain text in earlier calls of custom tools back into the arguments that the model wrote.
fn wrap_custom_inputs(body: Vec<u8>, custom_tools: &[String]) -> Vec<u8> {
    let Some(text) = from_utf8(&body).ok().filter(|_| !custom_tools.is_empty()) else { return body };
    let names: HashSet<&String> = custom_tools.iter().collect();
    let calls = elements_at(text, "messages").flat_map(|message| elements_at(message, "tool_calls"));
    let edits = calls.filter_map(|call| {
        text_at(call, &["function", "name"]).filter(|name| names.contains(name))?;
        let raw = value_at(call, &["function", "arguments"])?;
        let tree = json_limits::parse_tree(&decode_string(raw)?);
        let is_wrapped = tree.is_some_and(|tree| tree[CUSTOM_TOOL_ARG].is_string());
        (!is_wrapped).then(|| (raw, quoted(&object_text(|o| _ = o.raw(CUSTOM_TOOL_ARG, raw)))))
    });
    replace_slices(text, edits.collect()).into_bytes()
}

fn elements_at<'a>(object: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    iter_elements(value_at(object, &[name]).unwrap_or_default())
}

/// Codex labels a message between agents as encrypted, even if a model outside OpenAI wrote it in plain text. OpenAI
/// could not decrypt such a part, and guardrails would skip it.
fn reveal_agent_messages(body: &str) -> Option<StandardRequest> {
    let items = elements_at(body, "input").filter(|item| value_at(item, &["type"]) == Some("\"agent_message\""));
    let edits = items.flat_map(|item| elements_at(item, "content")).filter_map(|part| {
        let text = text_at(part, &["encrypted_content"])?;
        let is_plain = text.len() < CIPHERTEXT_LEN_MIN || !text.bytes().all(|byte| byte.is_ascii_graphic());
        is_plain.then(|| (part, object_text(|o| _ = o.text("type", "input_text").text("text", &text))))
    });
    let edits = Some(edits.collect::<Vec<_>>()).filter(|edits| !edits.is_empty())?;
    Some(StandardRequest { body: replace_slices(body, edits).into_bytes(), ..StandardRequest::default() })
}
