//! The line that Claude Code puts before what the system says, for Anthropic's books. In front of any Claude it stays as it is, first and
//! whole (code.claude.com, llm-gateway-protocol). Others take it for a part of the prompt; and since it is another one in each
//! conversation, nothing behind it would be found in a provider's cache.

use crate::build::object_text;
use crate::chat::{Part, Request, Role};
use crate::fields::{Fields, Members, elements};
use memchr::memmem::Finder;
use std::sync::LazyLock;

const START: &str = "x-anthropic-billing-header:";

/// Takes it out of a request.
pub(crate) fn take_out(request: &mut Request) {
    for turn in request.turns.iter_mut().filter(|turn| turn.role == Role::System) {
        turn.parts.retain(|part| !matches!(part, Part::Text(text) if is_started(text.written())));
    }
    request.turns.retain(|turn| turn.role != Role::System || !turn.parts.is_empty());
}

/// Whether a request that passes as it is can have the line.
pub(crate) fn may_have(body: &[u8]) -> bool {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(START));
    FINDER.find(body).is_some()
}

/// A request that passes as it is, without the line; nothing where there is none.
pub(crate) fn without(body: &[u8]) -> Option<Vec<u8>> {
    if !may_have(body) {
        return None;
    }
    let Members(members) = Members::of_body(body)?;
    let is_line = |raw: &str| Fields::of("", raw).ok().and_then(|mut part| part.take("text")).is_some_and(is_started);
    let written = object_text(|o| {
        for (name, raw) in &members {
            match elements("system", raw) {
                Ok(parts) if name == "system" => o.array("system", |array| {
                    parts.iter().filter(|part| !is_line(part.raw)).for_each(|part| array.raw(part.raw));
                }),
                _ => o.raw(name, raw),
            };
        }
    });
    Some(written.into_bytes())
}

/// Whether a JSON text begins with it.
fn is_started(raw: &str) -> bool {
    raw.strip_prefix('"').is_some_and(|text| text.starts_with(START))
}
