//! What calls are reported under, as people and their programs write it: of a key, and of a request.

use super::key::is_of_name;
use std::sync::Arc;

/// Longest tag, in characters.
pub const TAG_CHARS_MAX: usize = 64;

/// A text that cannot be a tag: too long, or with characters that nobody sees or that steer a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongTag;

/// Reads a tag; an empty one is none.
pub fn read_tag(text: &str) -> Result<Option<Arc<str>>, WrongTag> {
    let text = text.trim();
    let is_seen = |c: char| c.is_ascii_graphic() || is_of_name(c);
    match text.chars().count() <= TAG_CHARS_MAX && text.chars().all(is_seen) {
        true => Ok(Some(text).filter(|text| !text.is_empty()).map(Arc::from)),
        false => Err(WrongTag),
    }
}
