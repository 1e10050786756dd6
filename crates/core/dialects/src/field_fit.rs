//! Removes and renames the fields of a finished request body that its model or provider is known to reject.
//!
//! Translation has already applied the model's capabilities, so only a request that is passed through needs them here.
//! All other fields are kept, including unknown ones.

use crate::adapt::tool_call_instruction;
use crate::chat::{Effort, RequestChanges};
use crate::converse::turns::ACKNOWLEDGMENT;
use crate::fields::Members;
use crate::json_edit::{contains, edit_objects, member, remove, replace_slices, text_at, to_json, value_at};
use crate::json_writer::{array_text, object_text, quoted};
use crate::models::{Profile, SamplingSupport, ThinkingStyle};
use crate::request_outline::RequestOutline;
use crate::{UpstreamBody, Wire, cache_breakpoints, json};
use memchr::memmem;

/// An optional field: its reported name, its paths in Chat Completions, Responses, Messages and Gemini requests, and
/// the test of whether a model accepts it.
type OptionalField = (&'static str, [&'static str; 4], fn(&Profile) -> bool);

const OPTIONAL_FIELDS: [OptionalField; 9] = [
    ("temperature", ["temperature", "temperature", "temperature", "generationConfig.temperature"], has_sampling),
    ("top_p", ["top_p", "top_p", "top_p", "generationConfig.topP"], has_sampling),
    ("top_k", ["", "", "top_k", "generationConfig.topK"], |model| model.top_k && has_sampling(model)),
    ("presence_penalty", ["presence_penalty", "", "", "generationConfig.presencePenalty"], |model| model.penalties),
    ("frequency_penalty", ["frequency_penalty", "", "", "generationConfig.frequencyPenalty"], |model| model.penalties),
    ("seed", ["seed", "", "", "generationConfig.seed"], |model| model.seed),
    ("stop", ["stop", "", "stop_sequences", "generationConfig.stopSequences"], |model| model.stop_sequences),
    ("stream_options", ["stream_options", "", "", ""], |model| model.stream_options),
    (
        "reasoning_effort",
        ["reasoning_effort", "reasoning", "thinking", "generationConfig.thinkingConfig"],
        has_thinking,
    ),
];

fn has_sampling(profile: &Profile) -> bool {
    profile.sampling != SamplingSupport::None
}

fn has_thinking(profile: &Profile) -> bool {
    profile.thinking != ThinkingStyle::None
}

/// A request whose body is copied only if it changes.
struct Editor<'a> {
    request: &'a mut UpstreamBody,
    edited: Option<String>,
}

/// Returns the new body of `request`, or `None` if it needs no change, and records what the client loses. `client` is
/// the request as the client sent it.
pub(crate) fn fit(
    request: &mut UpstreamBody,
    client: (&RequestOutline, &[u8]),
    to: Wire,
    changes: &RequestChanges<'_>,
) -> Option<String> {
    let profile = &changes.profile;
    let mut editor = Editor { request, edited: None };
    if client.0.wire == to {
        editor.apply_capabilities(client, profile);
        if to == Wire::Chat && profile.cache_points && editor.edit(|text| cache_breakpoints::mark_chat(text, changes)) {
            editor.request.written.add("cache_control");
        }
    }
    if to == Wire::Chat {
        editor.apply_provider_rules(profile);
    }
    editor.edited
}

impl Editor<'_> {
    fn apply_capabilities(&mut self, (outline, body): (&RequestOutline, &[u8]), profile: &Profile) {
        let wire = outline.wire;
        let formats = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini];
        let Some(column) = formats.iter().position(|format| *format == wire) else { return };
        // Most requests have none of these fields, and a search shows that faster than a parser.
        let settings = std::cell::LazyCell::new(|| outline.setting_parts(body));
        let mentions = |word: &str| settings.iter().any(|part| memmem::find(part, word.as_bytes()).is_some());
        let may_have = |path: &str| match path {
            // This is checked for every model that cannot reason, and the outline has already located it.
            "reasoning_effort" => outline.member(body, path).is_some(),
            _ => path.split('.').all(mentions),
        };
        for (name, paths, is_accepted) in &OPTIONAL_FIELDS {
            let path = paths[column];
            if !path.is_empty() && !is_accepted(profile) && may_have(path) {
                self.omit(path, name);
            }
        }
        if profile.sampling == SamplingSupport::One && mentions("top_p") && mentions("\"temperature\"") {
            self.omit("top_p", "top_p");
        }
        if !profile.forced_tools && mentions("tool_choice") && self.edit(|text| instruct_tool_call(text, wire)) {
            self.request.omitted.push("tool_choice".into());
        }
        if wire == Wire::Anthropic && profile.is_claude() {
            self.fit_claude_reasoning(outline.member(body, "output_config"), profile);
            let has_system = || outline.member(body, "messages").is_some_and(|all| contains(all, "\"system\""));
            if !profile.later_system && has_system() && self.edit(demote_system_messages) {
                self.report_change("messages");
            }
        }
    }

    /// Fits the settings that accompany `thinking`, which an agent sends to every model of a fallback chain.
    fn fit_claude_reasoning(&mut self, output_config: Option<&str>, profile: &Profile) {
        let is_turned_off =
            profile.thinking != ThinkingStyle::Effort && self.request.changed.contains(&"reasoning_effort");
        if is_turned_off && self.edit(remove_thinking_edits) {
            self.request.changed.push("context_management");
        }
        let Some(word) = output_config.and_then(|config| text_at(config, &["effort"])) else { return };
        match Effort::parse(&word).map(|wanted| profile.efforts.nearest(wanted)) {
            Some(None) => self.omit("output_config.effort", "reasoning_effort"),
            Some(Some(nearest)) if nearest != word => {
                self.edit(|text| replace(text, &["output_config", "effort"], &quoted(nearest)));
                self.report_change("reasoning_effort");
            }
            _ => {}
        }
    }

    fn apply_provider_rules(&mut self, profile: &Profile) {
        let is_strict = profile.provider_rules().is_some_and(|provider| !provider.omitted.is_empty());
        if is_strict && self.edit(remove_empty_responses) {
            self.report_change("messages");
        }
        if !profile.mixed_turns && self.edit(separate_tool_results) {
            self.report_change("messages");
        }
        let Some(provider) = profile.provider_rules() else { return };
        if provider.needs_reasoning && self.edit(add_blank_reasoning) {
            self.report_change("messages");
        }
        provider.omitted.iter().for_each(|path| self.omit(path, path));
        for (from, to) in &provider.renamed {
            self.edit(|text| {
                let Members(mut members) = Members::parse(text).filter(|top| member(&top.0, to).is_none())?;
                members.iter_mut().find(|(name, _)| name == from)?.0 = to.into();
                Some(to_json(&members))
            });
        }
    }

    /// Applies `change` to the body, and returns whether it made a change.
    fn edit(&mut self, change: impl FnOnce(&str) -> Option<String>) -> bool {
        let changed = match &self.edited {
            Some(text) => change(text),
            None => simdutf8::basic::from_utf8(&self.request.body.to_bytes()).ok().and_then(change),
        };
        changed.map(|text| self.edited = Some(text)).is_some()
    }

    /// Removes the field at `path`, and reports it as `name`.
    fn omit(&mut self, path: &str, name: &'static str) {
        let mut parents: Vec<&str> = path.split('.').collect();
        let field = parents.pop().unwrap_or_default();
        let without = |text: &str| edit_objects(text, &parents, &mut |object| remove(object, field));
        // The providers that reject `stream_options` report usage without it.
        if self.edit(|text| contains(text, &quoted(field)).then(|| without(text))?) && name != "stream_options" {
            self.request.omitted.push(name.into());
        }
    }

    fn report_change(&mut self, name: &'static str) {
        if !self.request.changed.contains(&name) {
            self.request.changed.push(name);
        }
    }
}

fn replace(text: &str, path: &[&str], value: &str) -> Option<String> {
    Some(replace_slices(text, vec![(value_at(text, path)?, value.to_owned())]))
}

fn message(role: &str, content_json: &str) -> String {
    object_text(|message| _ = message.text("role", role).raw("content", content_json))
}

/// Replaces a forced tool call with an instruction at the end of the conversation.
fn instruct_tool_call(text: &str, wire: Wire) -> Option<String> {
    let choice = value_at(text, &["tool_choice"])?;
    let kind = text_at(choice, &["type"]).or_else(|| json::decode_string(choice))?;
    let field = wire.turns_field().filter(|_| ["required", "function", "any", "tool"].contains(&kind.as_str()))?;
    let name = text_at(choice, &["name"]).or_else(|| text_at(choice, &["function", "name"]));
    let turns = value_at(text, &[field])?;
    let extended = array_text(|array| {
        match turns.starts_with('[') {
            true => json::iter_elements(turns).for_each(|turn| array.raw(turn)),
            false => array.raw(&message("user", turns)),
        }
        array.raw(&message("user", &quoted(&tool_call_instruction(name.as_slice()))));
    });
    edit_objects(&replace(text, &[field], &extended)?, &[], &mut |top| remove(top, "tool_choice"))
}

/// Gives system messages the user's role. An agent sends them for a newer model, and a fallback may be an older one.
fn demote_system_messages(text: &str) -> Option<String> {
    let roles = json::iter_elements(value_at(text, &["messages"])?).filter_map(|raw| value_at(raw, &["role"]));
    let edits: Vec<_> = roles.filter(|role| *role == "\"system\"").map(|role| (role, quoted("user"))).collect();
    (!edits.is_empty()).then(|| replace_slices(text, edits))
}

/// Removes the context edits that Anthropic rejects while thinking is off.
fn remove_thinking_edits(text: &str) -> Option<String> {
    let path = ["context_management", "edits"];
    let edits = value_at(text, &path).filter(|edits| contains(edits, "clear_thinking"))?;
    let is_kept = |edit: &&str| !text_at(edit, &["type"]).is_some_and(|kind| kind.starts_with("clear_thinking"));
    replace(
        text,
        &path,
        &array_text(|array| json::iter_elements(edits).filter(is_kept).for_each(|edit| array.raw(edit))),
    )
}

/// Adds the shortest accepted reasoning to the tool calls that have none, e.g. because another model made them.
fn add_blank_reasoning(text: &str) -> Option<String> {
    const FIELD: &str = "reasoning_content";
    edit_objects(text, &["messages"], &mut |message| {
        let is_missing =
            member(message, "tool_calls").is_some() && matches!(member(message, FIELD), None | Some("\"\""));
        if is_missing {
            remove(message, FIELD);
            message.push((FIELD.into(), "\" \""));
        }
        is_missing
    })
}

/// Removes the assistant messages that have neither content nor calls, e.g. because the model stopped while reasoning.
fn remove_empty_responses(text: &str) -> Option<String> {
    let is_empty = |raw: &str| {
        Members::parse(raw).is_some_and(|Members(message)| {
            let lacks = |name: &str| matches!(member(&message, name), None | Some("\"\"" | "[]"));
            member(&message, "role") == Some("\"assistant\"")
                && ["content", "tool_calls", "function_call"].into_iter().all(lacks)
        })
    };
    let messages = value_at(text, &["messages"]).filter(|all| json::iter_elements(all).any(is_empty))?;
    let kept = json::iter_elements(messages).filter(|raw| !is_empty(raw));
    replace(text, &["messages"], &array_text(|array| kept.for_each(|raw| array.raw(raw))))
}

/// Inserts an assistant message wherever a user message directly follows a tool message.
fn separate_tool_results(text: &str) -> Option<String> {
    let messages = value_at(text, &["messages"])?;
    let mut follows_tool = false;
    let mut is_changed = false;
    let separated = array_text(|array| {
        for raw in json::iter_elements(messages) {
            let role = value_at(raw, &["role"]);
            if follows_tool && role == Some("\"user\"") {
                array.raw(&message("assistant", &quoted(ACKNOWLEDGMENT)));
                is_changed = true;
            }
            follows_tool = role == Some("\"tool\"");
            array.raw(raw);
        }
    });
    is_changed.then(|| replace(text, &["messages"], &separated))?
}
