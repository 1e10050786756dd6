//! Places prompt cache breakpoints in requests to Claude on any host, and to Bedrock's Converse API.
//!
//! The client's breakpoints take precedence. If there are none, the gateway marks the prefixes that are likely to be
//! sent again. Other providers detect cacheable prefixes automatically.
//!
//! A cache write costs 25% more than normal input and a cache read costs 10% of it (platform.claude.com, prompt
//! caching), so caching pays off from the second request.

use crate::Wire;
use crate::chat::{Part, PromptCaching, Request, RequestChanges, Role, Text, ToolChoice};
use crate::json::iter_elements;
use crate::json_edit::{Object, contains, edit_objects, remove, replace_slices, value_at};
use crate::models::Profile;
use highway::HighwayHasher;
use prompt_cache::Marking;
use std::hash::{Hash, Hasher};

/// The maximum number of cache breakpoints that Anthropic accepts.
const BREAKPOINTS_MAX: usize = 4;

/// The `cache_control` value that makes Anthropic cache a prompt prefix for five minutes after its last use.
const EPHEMERAL_CONTROL: &str = r#"{"type":"ephemeral"}"#;

/// The size from which a first turn that offers tools is taken to start an agent's run. Marking such turns pays if more
/// than about one in five is followed by a second turn.
const AGENT_BYTES_MIN: usize = 16 << 10;

/// The paths of the breakpoints in a request. Tool schemas and tool arguments can have fields with the same names.
const BREAKPOINT_PATHS: [&[&str]; 4] = [
    &["cache_control"],
    &["system|tools|messages", "cache_control|cachePoint"],
    &["messages|toolConfig", "content|tools", "cache_control|cachePoint"],
    &["messages", "content", "content", "cache_control"],
];

/// Returns the party that places the breakpoints of a request that arrives in the format `from` and is sent in `to`.
pub fn marking([from, to]: [Wire; 2], profile: Profile) -> Marking {
    // Other models behind the Messages API ignore breakpoints.
    if !is_supported(to, profile) || to == Wire::Anthropic && !profile.is_claude() {
        return Marking::Provider;
    }
    if [from, to] == [Wire::Anthropic; 2] { Marking::Client } else { Marking::Gateway }
}

/// Gives every breakpoint in a request to Claude a lifetime of one hour. Returns `None` if there are no breakpoints.
///
/// The client's lifetimes are replaced too, because Anthropic rejects a long lifetime that follows a short one.
pub fn extend_to_one_hour(body: &[u8]) -> Option<String> {
    let body = simdutf8::basic::from_utf8(body).ok()?;
    let mut extend = |breakpoint: &mut Object<'_>| {
        remove(breakpoint, "ttl");
        breakpoint.push(("ttl".into(), "\"1h\""));
        true
    };
    let mut edited: Option<String> = None;
    for path in BREAKPOINT_PATHS {
        edited = edit_objects(edited.as_deref().unwrap_or(body), path, &mut extend).or(edited);
    }
    edited
}

/// Returns whether the model in `profile` accepts cache breakpoints in the API format `wire`.
pub(crate) fn is_supported(wire: Wire, profile: Profile) -> bool {
    wire == Wire::Anthropic
        || wire == Wire::Chat && profile.cache_points
        || wire == Wire::Converse && (profile.cache_points || profile.is_claude())
}

/// Removes the client's prompt cache breakpoints that the upstream would reject. Models that support breakpoints allow
/// at most four, so the first (which covers the system prompt) and the last three are kept.
pub(crate) fn remove_unsupported(request: &mut Request, is_supported: bool) {
    let count = request.turns.iter().flat_map(|turn| &turn.parts).filter(|part| is_breakpoint(part)).count();
    let mut seen = 0;
    for turn in &mut request.turns {
        turn.parts.retain(|part| {
            seen += usize::from(is_breakpoint(part));
            !is_breakpoint(part) || is_supported && (seen == 1 || seen + BREAKPOINTS_MAX > count + 1)
        });
    }
}

/// Adds Anthropic prompt cache breakpoints to a request that has none, if the policy `changes.caching` calls for them.
///
/// The breakpoints are placed after the system prompt and, in a conversation, after each of the last two user turns.
/// The next request can then read the cache entry that this request writes.
pub(crate) fn insert_defaults(request: &mut Request, changes: RequestChanges<'_>) {
    if request.turns.iter().flat_map(|turn| &turn.parts).any(is_breakpoint) {
        return;
    }
    let may_call_tools = !request.tools.is_empty() && matches!(request.tool_choice, None | Some(ToolChoice::Auto));
    let is_agent = may_call_tools && request.bytes >= AGENT_BYTES_MIN;
    let is_conversation = is_agent || request.turns.iter().any(|turn| turn.role == Role::Assistant);
    let (beginning, turns) = placement(changes.caching, is_conversation, || prefix_hash(request, changes.model));
    let mark = || Part::CacheBreakpoint(EPHEMERAL_CONTROL.to_owned());
    if beginning && let Some(turn) = request.turns.iter_mut().rfind(|turn| turn.role == Role::System) {
        turn.parts.push(mark());
    }
    if turns {
        let users = request.turns.iter_mut().rev().filter(|turn| turn.role == Role::User);
        users.take(2).for_each(|turn| turn.parts.push(mark()));
    }
}

/// Works like [`insert_defaults`] for a Chat Completions request that is not translated. Returns its new body.
pub(crate) fn mark_chat(body: &str, changes: &RequestChanges<'_>) -> Option<String> {
    let messages = (!contains(body, "\"cache_control\"")).then(|| value_at(body, &["messages"]))??;
    let role = |message| match value_at(message, &["role"]) {
        Some("\"system\"" | "\"developer\"") => Role::System,
        Some("\"assistant\"") => Role::Assistant,
        _ => Role::User,
    };
    let messages: Vec<(Role, &str)> = iter_elements(messages).map(|message| (role(message), message)).collect();
    let turns = || messages.chunk_by(|a, b| a.0 == b.0);
    let system = turns().next().filter(|turn| turn[0].0 == Role::System);
    let is_agent = || {
        body.len() >= AGENT_BYTES_MIN
            && value_at(body, &["tools"]).is_some_and(|tools| iter_elements(tools).next().is_some())
            && matches!(value_at(body, &["tool_choice"]), None | Some("\"auto\""))
    };
    let is_conversation = messages.iter().any(|(role, _)| *role == Role::Assistant) || is_agent();
    let (beginning, later) = placement(changes.caching, is_conversation, || {
        let mut hash = HighwayHasher::default();
        (changes.model, value_at(body, &["tools"])).hash(&mut hash);
        system.into_iter().flatten().for_each(|(_, message)| message.hash(&mut hash));
        hash.finish()
    });
    let users = turns().rev().filter(|turn| later && turn[0].0 == Role::User).take(2);
    let marked = system.filter(|_| beginning).into_iter().chain(users);
    let edits: Vec<_> = marked.filter_map(|turn| turn.iter().rev().find_map(|(_, raw)| mark_last_text(raw))).collect();
    (!edits.is_empty()).then(|| replace_slices(body, edits))
}

/// Returns the edit that adds a breakpoint to the last text of a message. Blank text cannot have one.
fn mark_last_text(message: &str) -> Option<(&str, String)> {
    let is_text = |raw| Text::from_json(raw).is_some_and(|text| raw != "\"\"" && !text.is_blank());
    let content = value_at(message, &["content"])?;
    if is_text(content) {
        return Some((content, format!(r#"[{{"type":"text","text":{content},"cache_control":{EPHEMERAL_CONTROL}}}]"#)));
    }
    let part = iter_elements(content).filter(|part| value_at(part, &["text"]).is_some_and(is_text)).last()?;
    Some((&part[part.len() - 1..], format!(r#","cache_control":{EPHEMERAL_CONTROL}}}"#)))
}

/// Returns whether to mark the system prompt, and whether to mark the last user turns.
fn placement(policy: PromptCaching<'_>, is_conversation: bool, prefix_hash: impl FnOnce() -> u64) -> (bool, bool) {
    match policy {
        PromptCaching::Off => (false, false),
        PromptCaching::Always => (true, true),
        PromptCaching::Auto(recent) => (recent.check_and_record(prefix_hash()) || is_conversation, is_conversation),
    }
}

fn is_breakpoint(part: &Part) -> bool {
    matches!(part, Part::CacheBreakpoint(_))
}

/// Hashes the model, tools and system prompt of a request. Requests from the same application share these, so a
/// repeated hash means that the prefix is worth caching.
fn prefix_hash(request: &Request, model: &str) -> u64 {
    let mut hash = HighwayHasher::default();
    model.hash(&mut hash);
    for tool in &request.tools {
        (&tool.name, tool.description.as_ref().map(Text::as_json), &tool.schema).hash(&mut hash);
    }
    for part in request.turns.iter().take_while(|turn| turn.role == Role::System).flat_map(|turn| &turn.parts) {
        if let Part::Text(text) = part {
            text.as_json().hash(&mut hash);
        }
    }
    hash.finish()
}
