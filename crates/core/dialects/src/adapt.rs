//! Adapts a request to the capabilities of its model.
//!
//! An unsupported feature that has an equivalent is rewritten, and the rewrite is reversed in the response. A feature
//! that is only a hint is omitted and reported. A feature that the client depends on causes the request to be rejected.

use crate::chat::{Block, Event, Format, Part, Request, Role, StopReason, Thinking, Tool, ToolChoice, ToolUse, Turn};
use crate::error::Error;
use crate::models::{Profile, SamplingSupport, ThinkingStyle};
use crate::reasoning_details::Exchange;
use crate::valid_name::sanitize_name;
use crate::{Family, Wire, converse, history_repair, part_repair, schema, signatures};
use std::borrow::Cow;
use std::collections::HashSet;

/// The maximum total size, in bytes, of the stop sequences that the gateway enforces itself for a model that does not
/// support them. The size is limited because every response chunk is searched for each sequence.
const STOP_BYTES_MAX: usize = 1_024;

/// The maximum length of a tool name in an error message, in bytes.
const NAME_IN_ERROR_MAX: usize = 128;

/// The instruction that requests JSON output from a model that has no JSON mode.
const JSON_INSTRUCTION: &str = "Answer with one JSON object and nothing else.";

/// The text of a user message that tells the model to continue its previous response. It is appended when a request
/// ends with an assistant message (prefill) and the model does not support prefill.
const CONTINUE_PROMPT: &str =
    "<system-reminder>\nGo on right where your last message ends, and repeat nothing of it.\n</system-reminder>";

/// The text that replaces the content of a tool result that contained only images or documents. Some providers reject
/// media in tool results, so the media is moved out, and this text keeps the result from being empty.
const ATTACHMENT_PLACEHOLDER: &str = "See the attachment below.";

/// The changes that were made to a request to suit its model, such as renamed tools, and that must be reversed in the
/// response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rewrites {
    /// The renamed tools, as pairs of the upstream name and the client's name.
    renamed_tools: Vec<(String, String)>,
    /// The `(provider name, client's API family)` with which to tag the signatures of reasoning blocks in the response,
    /// so that the gateway can later tell which provider issued them. `None` if the client and the provider use the
    /// same API family.
    signed_by: Option<(Cow<'static, str>, Family)>,
    /// The name of the tool that the client required the model to call, if the model does not support forced tool use.
    /// The model then generates the tool's arguments as structured output, which the gateway converts to a call of this
    /// tool.
    forced_tool: Option<String>,
    /// The stop sequences that the model does not support and that the gateway enforces itself.
    pub(crate) stop_sequences: Vec<String>,
    /// The upstream model and the client, if the request was translated to Chat Completions.
    pub(crate) chat_exchange: Option<Exchange>,
    /// Whether a client of the images endpoint requested a stream, which the gateway creates from a complete response.
    pub(crate) streams_images: bool,
    /// Whether the client requested log probabilities. Responses are searched for them only in that case.
    pub(crate) wants_logprobs: bool,
}

impl Rewrites {
    /// Creates the rewrites of a translated request to the images endpoint.
    pub(crate) fn for_images(streams_images: bool) -> Self {
        Self { streams_images, ..Self::default() }
    }

    /// Returns whether there are no rewrites to reverse.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the response is translated to a format that cannot contain images.
    pub(crate) fn rejects_images(&self) -> bool {
        matches!(self.signed_by, Some((_, Family::Anthropic)))
    }

    /// Reverses the rewrites in a response event, so that the event matches the client's original request. `seed` is
    /// used to build the ID of an emulated tool call.
    pub(crate) fn revert(&self, event: &mut Event, seed: &str) {
        match event {
            Event::Open(Block::Tool { name, .. }) => {
                if let Some((_, original)) = self.renamed_tools.iter().find(|(short, _)| short == name) {
                    name.clone_from(original);
                }
            }
            Event::Open(block @ Block::Text) => {
                if let Some(name) = &self.forced_tool {
                    *block = Block::Tool { id: format!("call_{seed}"), name: name.clone() };
                }
            }
            Event::Signature(signature) | Event::Open(Block::Redacted(signature)) => {
                if let Some((vendor, client)) = &self.signed_by {
                    *signature = signatures::tag_signature(vendor, signature, *client);
                }
            }
            Event::Stop(stop @ StopReason::End) if self.forced_tool.is_some() => *stop = StopReason::Tool,
            _ => {}
        }
    }
}

/// The result of adapting a request to its model.
#[derive(Debug, Default)]
pub(crate) struct Adaptation {
    /// The rewrites to reverse in the response.
    pub(crate) rewrites: Rewrites,
    /// The names of the request fields that were dropped because the model does not support them. Fields whose values
    /// were modified instead, without being reversed in the response, are listed in `changed`.
    pub(crate) omitted: Vec<Cow<'static, str>>,
    pub(crate) changed: Vec<&'static str>,
}

/// Rewrites `request` so that it uses only features that the model in `profile` supports. `client` and `upstream` are
/// the API formats of the client and the provider, and `model` is the upstream model name.
///
/// # Errors
/// Returns an error that names the feature if the client depends on one that the model does not support.
pub(crate) fn adapt_request(
    request: &mut Request,
    (client, upstream): (Wire, Wire),
    profile: Profile,
    model: &str,
) -> Result<Adaptation, Error> {
    check_forced_tools(request, client.family())?;
    check_provider_tools(request)?;
    check_schema_support(request, client, profile)?;
    let mut omitted = std::mem::take(&mut request.omitted);
    let mut changed = Vec::new();
    if part_repair::repair(request, profile) | history_repair::repair(request) {
        changed.push("messages");
    }
    let mut rewrites = adapt_signatures(request, (client.family(), upstream), model);
    rewrites.wants_logprobs = request.logprobs.is_some();
    if request.reasoning.is_some_and(|reasoning| reasoning.thinking == Thinking::Off) && profile.always_reasons() {
        changed.push("reasoning_effort");
    }
    let reasoning = request.reasoning.take_if(|_| profile.thinking == ThinkingStyle::None);
    if reasoning.is_some_and(|reasoning| matches!(reasoning.thinking, Thinking::Budget(_) | Thinking::Effort(_))) {
        omitted.push("reasoning_effort".into());
    }
    adapt_sampling(request, profile, &mut omitted);
    if !profile.verbosity && request.verbosity.take().is_some_and(|word| word != "medium") {
        omitted.push("verbosity".into());
    }
    emulate_forced_tool(request, profile, &mut rewrites, &mut omitted);
    if !profile.prefill && request.turns.last().is_some_and(is_prefill) {
        request.push_part(Role::User, Part::Text(CONTINUE_PROMPT.into()));
    }
    if request.parallel_tool_calls == Some(false) && !profile.one_call && !request.tools.is_empty() {
        request.parallel_tool_calls = None;
        omitted.push("parallel_tool_calls".into());
    }
    if request.format == Format::Json && !profile.json_mode {
        request.format = Format::Text;
        add_system_text(request, JSON_INSTRUCTION);
    }
    if !profile.later_system {
        demote_late_system_turns(request);
    }
    if !profile.pictures_in_results {
        request.turns.iter_mut().for_each(|turn| hoist_result_media(&mut turn.parts));
    }
    rename_tools(request, profile.tool_name_max, &mut rewrites);
    if profile.call_id_max > 0 {
        sanitize_call_ids(request, profile.call_id_max);
    }
    for tool in &mut request.tools {
        tool.schema = tool.schema.take().map(schema::add_missing_properties);
    }
    rewrites.stop_sequences = take_unsupported_stop_sequences(request, profile)?;
    // Readers list a field once for each omitted element, and the list becomes a response header.
    let mut listed = HashSet::new();
    omitted.retain(|field| listed.insert(field.clone()));
    Ok(Adaptation { rewrites, omitted, changed })
}

/// Removes the reasoning signatures that the upstream model would reject, and returns the rewrites that tag the
/// signatures in its response.
fn adapt_signatures(request: &mut Request, (from, upstream): (Family, Wire), model: &str) -> Rewrites {
    if upstream == Wire::Converse {
        let tag = converse::signature_tag(model);
        signatures::keep_tagged(request, from, &tag);
        return Rewrites { signed_by: Some((tag.into(), from)), ..Rewrites::default() };
    }
    let to = upstream.family();
    let chat_model = (upstream == Wire::Chat).then_some(model);
    signatures::adapt(request, (from, to), chat_model);
    Rewrites {
        signed_by: (from != to).then(|| (to.vendor().name.into(), from)),
        chat_exchange: chat_model.map(|model| Exchange { model: model.to_owned(), client: from }),
        ..Rewrites::default()
    }
}

/// Removes and returns the stop sequences that the gateway must enforce because the model does not support them.
fn take_unsupported_stop_sequences(request: &mut Request, profile: Profile) -> Result<Vec<String>, Error> {
    let is_unsupported = |word: &mut String| !profile.stop_sequences || !profile.blanks && word.trim().is_empty();
    let taken: Vec<String> = request.stop.extract_if(.., is_unsupported).filter(|word| !word.is_empty()).collect();
    if taken.iter().map(String::len).sum::<usize>() > STOP_BYTES_MAX {
        let kind = if profile.stop_sequences { "whitespace-only " } else { "" };
        let message = format!(
            "The {kind}stop sequences total more than the 1,024 bytes that the gateway supports for this model. Remove \
             or shorten some of them."
        );
        return Err(Error::invalid("stop", message));
    }
    Ok(taken)
}

/// Checks that the model can follow the client's response schema, if there is one.
fn check_schema_support(request: &Request, client: Wire, profile: Profile) -> Result<(), Error> {
    if profile.json_schema || !matches!(request.format, Format::Schema { .. }) {
        return Ok(());
    }
    let field = match client {
        Wire::Anthropic => "output_config.format",
        Wire::Responses => "text.format",
        Wire::Gemini => "generationConfig.responseSchema",
        _ => "response_format",
    };
    let message = format!(
        "This model does not support structured outputs. Remove '{field}' and define a tool with the schema instead, \
         or use another model."
    );
    Err(Error::invalid(field, message))
}

/// Checks that the model receives the tools that the client requires it to call. Otherwise, the client would mistake a
/// response from the model's memory for the result of a provider-run tool, such as web search.
pub(crate) fn check_forced_tools(request: &Request, client: Family) -> Result<(), Error> {
    let Some(ToolChoice::Any(names)) = &request.tool_choice else { return Ok(()) };
    let available: HashSet<&String> = request.tools.iter().map(|tool| &tool.name).collect();
    let required = match names.iter().find(|name| !available.contains(name)) {
        Some(name) => format!("the tool '{}'", &name[..name.floor_char_boundary(NAME_IN_ERROR_MAX)]),
        None if available.is_empty() => "a tool".to_owned(),
        None => return Ok(()),
    };
    let field = if client == Family::Gemini { "toolConfig.functionCallingConfig" } else { "tool_choice" };
    let message = format!(
        "'{field}' requires a call to {required}, but this model receives no such tool. Tools that another provider \
         runs, such as web search, are not available to it. Define a function in 'tools', or use another model."
    );
    Err(Error::invalid(field, message))
}

/// Rejects a request whose only tools are run by another provider. Agents send such a request to search the web, and
/// would take the model's unaided text for search results.
pub(crate) fn check_provider_tools(request: &Request) -> Result<(), Error> {
    let has_other_purpose =
        !request.tools.is_empty() || request.image_output.is_some() || request.tool_choice == Some(ToolChoice::None);
    let Some(field) = request.provider_tools_field.filter(|_| !has_other_purpose) else { return Ok(()) };
    let message = format!(
        "'{field}' offers only tools that another provider runs, such as web search, and this model cannot use them. Use \
         a model of that provider. For web search, an administrator can set `routing.search_models` or \
         `routing.search_tool`."
    );
    Err(Error::invalid(field, message))
}

/// Removes the sampling parameters, such as `temperature`, that the model does not support, and adds their names to
/// `omitted`. A parameter that had its default value is removed without being listed, because removing it changes
/// nothing.
fn adapt_sampling(request: &mut Request, profile: Profile, omitted: &mut Vec<Cow<'static, str>>) {
    let s = &mut request.sampling;
    let support = profile.sampling;
    let mut drop = |name: &'static str, value: &mut Option<f64>, default: f64, is_supported: bool| {
        if !is_supported && value.take().is_some_and(|value| value != default) {
            omitted.push(name.into());
        }
    };
    drop("presence_penalty", &mut s.presence_penalty, 0.0, profile.penalties);
    drop("frequency_penalty", &mut s.frequency_penalty, 0.0, profile.penalties);
    drop("temperature", &mut s.temperature, 1.0, support != SamplingSupport::None);
    let has_top_p = support == SamplingSupport::Both || support == SamplingSupport::One && s.temperature.is_none();
    drop("top_p", &mut s.top_p, 1.0, has_top_p);
    for (name, value, is_supported) in [
        ("seed", &mut s.seed, profile.seed),
        ("top_k", &mut s.top_k, profile.top_k && support != SamplingSupport::None),
    ] {
        if !is_supported && value.take().is_some() {
            omitted.push(name.into());
        }
    }
    s.temperature = s.temperature.map(|value| value.min(profile.temperature_max));
}

/// Emulates forced tool use for a model that does not support it.
///
/// If the request allows only one tool, the model is made to generate that tool's arguments as structured output. If it
/// allows several, or the model has no structured outputs, the model is instructed to call one of them.
fn emulate_forced_tool(
    request: &mut Request,
    profile: Profile,
    rewrites: &mut Rewrites,
    omitted: &mut Vec<Cow<'static, str>>,
) {
    let Some(ToolChoice::Any(names)) = &request.tool_choice else { return };
    if profile.forced_tools || request.tools.is_empty() {
        return;
    }
    let named: HashSet<&String> = names.iter().collect();
    let mut wanted = request.tools.iter().filter(|tool| named.is_empty() || named.contains(&tool.name));
    let (Some(Tool { name, schema, .. }), None, true) = (wanted.next(), wanted.next(), profile.json_schema) else {
        // Append the instruction at the end so that the preceding prompt can still be read from the cache.
        request.push_part(Role::User, Part::Text(tool_call_instruction(names).into()));
        request.tool_choice = Some(ToolChoice::Auto);
        omitted.push("tool_choice".into());
        return;
    };
    let schema = schema.clone().unwrap_or_else(|| schema::NO_ARGUMENTS.to_owned());
    request.format = Format::Schema { name: None, schema, strict: None };
    rewrites.forced_tool = Some(name.clone());
    (request.tools, request.tool_choice, request.parallel_tool_calls) = (Vec::new(), None, None);
}

/// Returns the text that instructs a model to call one of the tools in `names`, or any tool if there are none.
pub(crate) fn tool_call_instruction(names: &[String]) -> String {
    let tool_list = if names.is_empty() { String::new() } else { format!(": {}", names.join(", ")) };
    format!("<system-reminder>\nAnswer with a call of one of your tools{tool_list}.\n</system-reminder>")
}

/// Returns whether `turn` is an assistant message without tool calls. At the end of a request, such a message is a
/// prefill: the start of a response for the model to continue.
fn is_prefill(turn: &Turn) -> bool {
    turn.role == Role::Assistant && !turn.parts.iter().any(|part| matches!(part, Part::ToolUse(_)))
}

fn add_system_text(request: &mut Request, text: &str) {
    let part = Part::Text(text.into());
    match request.turns.first_mut() {
        Some(first) if first.role == Role::System => first.parts.push(part),
        _ => request.turns.insert(0, Turn { role: Role::System, parts: vec![part] }),
    }
}

/// Converts system messages that appear after the start of the conversation to user messages, for providers that accept
/// a system prompt only at the start. They stay in place, so that the prompt prefix remains stable for the provider's
/// cache.
fn demote_late_system_turns(request: &mut Request) {
    let turns = std::mem::take(&mut request.turns);
    let mut has_started = false;
    for turn in turns {
        has_started |= turn.role != Role::System;
        for part in turn.parts {
            match part {
                Part::Text(text) if has_started && turn.role == Role::System => {
                    let reminder = format!("<system-reminder>\n{}\n</system-reminder>", text.decode());
                    request.push_part(Role::User, Part::Text(reminder.into()));
                }
                // A cache breakpoint must stay with the text that it follows.
                part if has_started && turn.role == Role::System => request.push_part(Role::User, part),
                part => request.push_part(turn.role, part),
            }
        }
    }
}

/// Moves images and documents out of the tool results in `parts` and inserts them after the last tool result, for
/// providers that reject media in tool results.
pub(crate) fn hoist_result_media(parts: &mut Vec<Part>) {
    let mut images = Vec::new();
    for part in parts.iter_mut() {
        let Part::ToolResult { parts, .. } = part else { continue };
        let (media, mut rest): (Vec<Part>, Vec<Part>) =
            std::mem::take(parts).into_iter().partition(|part| matches!(part, Part::Media(_)));
        if rest.is_empty() && !media.is_empty() {
            rest.push(Part::Text(ATTACHMENT_PLACEHOLDER.into()));
        }
        *parts = rest;
        images.extend(media);
    }
    let after_results = parts.iter().rposition(|part| matches!(part, Part::ToolResult { .. })).map_or(0, |at| at + 1);
    // Chat Completions can mark only text for caching, so a result keeps its mark.
    let at = after_results + usize::from(matches!(parts.get(after_results), Some(Part::CacheBreakpoint(_))));
    parts.splice(at..at, images);
}

/// Renames tools whose names the provider would reject, and records the original names in `rewrites`. The new names are
/// deterministic, so they stay the same across the requests of a conversation.
fn rename_tools(request: &mut Request, max_len: usize, rewrites: &mut Rewrites) {
    for tool in &mut request.tools {
        if let Some(short) = sanitize_name(&tool.name, max_len) {
            rewrites.renamed_tools.push((short.clone(), std::mem::replace(&mut tool.name, short)));
        }
    }
    let rename = |name: &mut String| {
        if let Some(short) = sanitize_name(name, max_len) {
            *name = short;
        }
    };
    if let Some(ToolChoice::Any(names)) = &mut request.tool_choice {
        names.iter_mut().for_each(rename);
    }
    for part in request.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        if let Part::ToolUse(call) = part {
            rename(&mut call.name);
        }
    }
}

/// Replaces tool call IDs that the provider would reject, in both the calls and their results. Valid IDs, which include
/// those that the provider generated, are unchanged.
fn sanitize_call_ids(request: &mut Request, max_len: usize) {
    for part in request.turns.iter_mut().flat_map(|turn| &mut turn.parts) {
        if let Part::ToolUse(ToolUse { id, .. }) | Part::ToolResult { id, .. } = part
            && let Some(short) = history_repair::sanitize_id(id, max_len)
        {
            *id = short;
        }
    }
}
