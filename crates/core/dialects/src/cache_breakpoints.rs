//! Up to where Anthropic is to keep a prompt in its cache: what the client marked, else what will be read again, as far as is known.
//! Other vendors find that out by themselves.
//!
//! A kept prompt costs a quarter more when it is first read and a tenth from then on (platform.claude.com, prompt caching), so that the
//! second reading pays.

use crate::Family;
use crate::chat::{Caching, Changes, Part, Request, Role, Text};
use highway::HighwayHasher;
use std::hash::{Hash, Hasher};

/// The places up to which Anthropic keeps a prompt at the most.
const MARKS_MAX: usize = 4;

/// For five minutes from the last reading.
const SHORT: &str = r#"{"type":"ephemeral"}"#;

/// Keeps so many of the client's marks as are taken: the first, which is that of the system, and the last ones.
pub(crate) fn limit(request: &mut Request, to: Family) {
    let count = request.turns.iter().flat_map(|turn| &turn.parts).filter(|part| is_mark(part)).count();
    let mut seen = 0;
    for turn in &mut request.turns {
        turn.parts.retain(|part| {
            seen += usize::from(is_mark(part));
            !is_mark(part) || to == Family::Anthropic && (seen == 1 || seen + MARKS_MAX > count + 1)
        });
    }
}

/// Marks a prompt whose client has marked nothing: what the system says, and in a conversation the user's last two turns, so that the
/// next request finds what this one wrote.
pub(crate) fn keep(request: &mut Request, changes: Changes<'_>) {
    if request.turns.iter().flat_map(|turn| &turn.parts).any(is_mark) {
        return;
    }
    let is_conversation = request.turns.iter().any(|turn| turn.role == Role::Assistant);
    let (beginning, turns) = match changes.caching {
        Caching::Off => return,
        Caching::Always => (true, true),
        Caching::Auto(beginnings) => {
            let was_there = beginnings.was_there(beginning(request, changes.model));
            (was_there || is_conversation, is_conversation)
        }
    };
    let mark = || Part::Mark(SHORT.to_owned());
    if beginning && let Some(turn) = request.turns.iter_mut().rfind(|turn| turn.role == Role::System) {
        turn.parts.push(mark());
    }
    if turns {
        let users = request.turns.iter_mut().rev().filter(|turn| turn.role == Role::User);
        users.take(2).for_each(|turn| turn.parts.push(mark()));
    }
}

fn is_mark(part: &Part) -> bool {
    matches!(part, Part::Mark(_))
}

/// What other requests of the same program begin with, too: its tools, and what the system says.
fn beginning(request: &Request, model: &str) -> u64 {
    let mut hash = HighwayHasher::default();
    model.hash(&mut hash);
    for tool in &request.tools {
        (&tool.name, tool.description.as_ref().map(Text::written), &tool.schema).hash(&mut hash);
    }
    for part in request.turns.iter().take_while(|turn| turn.role == Role::System).flat_map(|turn| &turn.parts) {
        if let Part::Text(text) = part {
            text.written().hash(&mut hash);
        }
    }
    hash.finish()
}
