//! Repairs the tool calls and results in a conversation, so that a strict provider accepts them.
//!
//! Each repair depends only on the conversation up to the next assistant turn. It is therefore the same in every later
//! request, and the provider's prompt cache keeps working.

mod own_items;
mod passed_through;

use crate::Wire;
use crate::chat::{Part, Request, Role, ToolUse, Turn, arguments};
use crate::converse::turns::describe_tool_block;
use crate::json_writer::object_text;
use crate::valid_name::sanitize_name;
use serde::de::IgnoredAny;
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet, VecDeque};

const MISSING_RESULT: &str = "No result was recorded for this tool call.";

/// The length of Mistral's call IDs. They cannot be shorter, and consist only of letters and digits.
const FIXED_ID_LEN: usize = 9;

/// Gives every call an object as its arguments, a unique ID, and one result at the start of the next turn. Returns
/// whether the request changed.
pub(crate) fn repair(request: &mut Request) -> bool {
    let mut is_changed = false;
    for call in request.turns.iter_mut().flat_map(calls) {
        if let Some(input) = repair_arguments(arguments(&call.input)) {
            call.input = input;
            is_changed = true;
        }
    }
    if is_paired(&request.turns) {
        return is_changed;
    }
    let mut used = HashSet::new();
    let mut turns = std::mem::take(&mut request.turns).into_iter().peekable();
    while turns.peek().is_some() {
        let mut ids = Vec::new();
        while let Some(mut turn) = turns.next_if(|turn| turn.role == Role::Assistant) {
            ids.extend(calls(&mut turn).map(|call| (make_id_unique(&mut call.id, &mut used), call.id.clone())));
            turn.parts.into_iter().for_each(|part| request.push_part(Role::Assistant, part));
        }
        let replies = std::iter::from_fn(|| turns.next_if(|turn| turn.role != Role::Assistant));
        push_replies(request, &ids, replies.collect());
    }
    true
}

/// Works like [`repair`] for a request that is not translated, and returns its new body if it needs a repair. `id_max`
/// is the maximum length of a call ID, or 0 if the provider accepts any ID.
pub(crate) fn repair_body(body: &str, wire: Wire, id_max: usize) -> Option<String> {
    let without_ids = (wire == Wire::Responses).then(|| own_items::repair(body)).flatten();
    passed_through::repair(without_ids.as_deref().unwrap_or(body), wire, id_max).or(without_ids)
}

fn calls(turn: &mut Turn) -> impl Iterator<Item = &mut ToolUse> {
    turn.parts.iter_mut().filter_map(|part| if let Part::ToolUse(call) = part { Some(call) } else { None })
}

/// Returns whether the IDs are unique, and every call has its result before anything else follows.
fn is_paired(turns: &[Turn]) -> bool {
    let mut is_open: HashMap<&str, bool> = HashMap::with_capacity(turns.len());
    let mut open_count = 0;
    turns.iter().all(|turn| {
        let are_parts_paired = turn.parts.iter().all(|part| match part {
            Part::ToolUse(call) => {
                open_count += 1;
                !call.id.is_empty() && is_open.insert(&call.id, true).is_none()
            }
            Part::ToolResult { id, .. } => {
                open_count -= 1;
                is_open.insert(id, false) == Some(true)
            }
            Part::CacheBreakpoint(_) => true,
            _ => turn.role == Role::Assistant || open_count == 0,
        });
        are_parts_paired && (turn.role == Role::Assistant || open_count == 0)
    })
}

/// Returns the replacement for arguments that are not a JSON object.
fn repair_arguments(input: &str) -> Option<String> {
    match input.trim_start() {
        "" => Some("{}".to_owned()),
        text if text.starts_with('{') && serde_json::from_str::<IgnoredAny>(text).is_ok() => None,
        // The model sees what it wrote, so that it can make sense of the error in the result.
        _ => Some(object_text(|object| _ = object.text("invalid_arguments", input))),
    }
}

/// Changes `id` if it is empty or in `used`, and returns its previous value. Some models number their calls from zero
/// in every turn.
fn make_id_unique(id: &mut String, used: &mut HashSet<String>) -> String {
    let previous = id.clone();
    while id.is_empty() || !used.insert(id.clone()) {
        *id = format!("{id}_{}", used.len());
    }
    previous
}

/// Returns the replacement for a call ID that the provider would reject. With a `max_len` of 0, it accepts any ID.
pub(crate) fn sanitize_id(id: &str, max_len: usize) -> Option<String> {
    match max_len {
        0 => None,
        1..=FIXED_ID_LEN if id.len() == max_len && id.bytes().all(|byte| byte.is_ascii_alphanumeric()) => None,
        1..=FIXED_ID_LEN => Some(hex::encode(Sha256::digest(id))[..max_len].to_owned()),
        _ => sanitize_name(id, max_len),
    }
}

/// Appends the turns that follow an assistant turn, with the results first. `ids` has the client's ID and the unique ID
/// of each of that turn's calls.
fn push_replies(request: &mut Request, ids: &[(String, String)], replies: Vec<Turn>) {
    if replies.is_empty() {
        return;
    }
    let mut open: HashMap<&str, VecDeque<&String>> = HashMap::new();
    ids.iter().for_each(|(client_id, id)| open.entry(client_id).or_default().push_back(id));
    let mut others = Vec::new();
    for Turn { role, parts } in replies {
        let mut parts = parts.into_iter().peekable();
        while let Some(mut part) = parts.next() {
            if let Part::ToolResult { id, .. } = &mut part
                && let Some(unique) = open.get_mut(id.as_str()).and_then(VecDeque::pop_front)
            {
                id.clone_from(unique);
                let breakpoint = parts.next_if(|next| matches!(next, Part::CacheBreakpoint(_)));
                [part].into_iter().chain(breakpoint).for_each(|part| request.push_part(Role::User, part));
            } else {
                // A result without a call becomes text.
                others.extend(describe_tool_block(part).into_iter().map(|part| (role, part)));
            }
        }
    }
    for id in ids.iter().filter_map(|(client_id, _)| open.get_mut(client_id.as_str())?.pop_front()) {
        let parts = vec![Part::Text(MISSING_RESULT.into())];
        request.push_part(Role::User, Part::ToolResult { id: id.clone(), parts, is_error: true });
    }
    others.into_iter().for_each(|(role, part)| request.push_part(role, part));
}
