//! Validates the reporting tags that users and clients set on keys and requests.

use crate::error::SettingsError;
use crate::fields::is_name_char;
use std::sync::Arc;

/// The maximum length of a tag, in characters.
pub const TAG_CHARS_MAX: usize = 64;

/// The error for a tag that is too long or contains invisible or terminal control characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidTag;

/// Validates `text` as a tag for grouping requests in usage reports. Returns `Ok(None)` if it is empty.
pub fn read_tag(text: &str) -> Result<Option<Arc<str>>, InvalidTag> {
    let text = text.trim();
    let is_seen = |c: char| c.is_ascii_graphic() || is_name_char(c);
    match text.chars().count() <= TAG_CHARS_MAX && text.chars().all(is_seen) {
        true => Ok(Some(text).filter(|text| !text.is_empty()).map(Arc::from)),
        false => Err(InvalidTag),
    }
}

pub(crate) fn check_tag(tag: &str) -> Result<(), SettingsError> {
    let problem = || format!("The tag must contain at most {TAG_CHARS_MAX} printable characters.");
    read_tag(tag).map(|_| ()).map_err(|_| SettingsError::invalid("tag", problem()))
}
