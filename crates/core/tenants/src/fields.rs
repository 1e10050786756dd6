//! Validates the fields that keys, users and teams have in common.

use crate::error::SettingsError;

/// The maximum length of a key name, in characters.
pub const NAME_CHARS_MAX: usize = 64;

const PATTERNS_MAX: usize = 100;

const PATTERN_CHARS_MAX: usize = 200;

pub(crate) const PRIORITY_MAX: u8 = 9;

/// Parses an ID of 32 hexadecimal digits.
pub fn parse_id(text: &str) -> Option<[u8; 16]> {
    let mut id = [0u8; 16];
    hex::decode_to_slice(text, &mut id).ok().map(|()| id)
}

/// Trims a setting whose empty value means "none". Returns `None` if the result is empty.
pub fn non_empty(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

/// Converts a user's name from an external system to a valid name of at most `max_chars` characters.
pub fn sanitize_name(external_name: &str, max_chars: usize) -> String {
    let name: String =
        external_name.trim().chars().map(|c| if is_name_char(c) { c } else { '_' }).take(max_chars).collect();
    match check_name(name.trim()) {
        Ok(()) => name.trim().to_owned(),
        Err(_) => format!("_{name}").chars().take(max_chars).collect::<String>().trim().to_owned(),
    }
}

/// Returns the new value of a `suspended_at` field after an update. `suspend` is the requested state, or `None` for no
/// change. `now` is the field's existing value, and `wall_us` is the current time. A suspension that already exists
/// keeps its original time.
pub(crate) fn suspension_time(suspend: Option<bool>, now: Option<u64>, wall_us: u64) -> Option<u64> {
    match suspend {
        None => now,
        Some(true) => now.or(Some(wall_us)),
        Some(false) => None,
    }
}

/// Validates the name of a key, user or team.
pub fn check_name(name: &str) -> Result<(), SettingsError> {
    let chars = name.chars().count();
    if chars == 0 || chars > NAME_CHARS_MAX {
        return Err(SettingsError::invalid("name", format!("The name must be 1 to {NAME_CHARS_MAX} characters long.")));
    }
    if name.trim() != name || !without_joiners(name).all(is_name_char) {
        return Err(SettingsError::invalid(
            "name",
            "The name cannot start or end with a space, and can contain only letters, digits, spaces and these \
             characters: - _ . @ : ' , & ( ) + # !",
        ));
    }
    if name.starts_with("tok_") || parse_id(name).is_some() || name.chars().all(|c| c == '.') {
        return Err(SettingsError::invalid(
            "name",
            "The name must not look like an API key, an ID or a path. Choose a different name.",
        ));
    }
    Ok(())
}

/// Returns the characters of `name` as they are to be validated. A zero-width joiner or non-joiner (U+200C, U+200D)
/// between two non-ASCII characters is replaced by a letter, so that these invisible characters pass validation only in
/// that position.
///
/// Persian, Hindi and Sinhala names contain these characters, and they have a visible effect there. Source: RFC 5892,
/// appendix A.1 and A.2.
fn without_joiners(name: &str) -> impl Iterator<Item = char> {
    let mut before = ' ';
    let mut chars = name.chars().peekable();
    std::iter::from_fn(move || {
        let next = chars.next()?;
        let is_within = !before.is_ascii() && chars.peek().is_some_and(|after| !after.is_ascii());
        let is_joiner = matches!(next, '\u{200c}' | '\u{200d}') && is_within;
        // Substitute a letter that is valid in any name.
        before = if is_joiner { 'a' } else { next };
        Some(before)
    })
}

/// Returns whether a character is allowed in names. Letters and combining marks of any script are allowed. Invisible
/// characters and text direction controls are not.
pub(crate) fn is_name_char(c: char) -> bool {
    let is_hidden = matches!(c, '\u{ad}' | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{206f}' | '\u{feff}' | '\u{fff0}'..='\u{ffff}' | '\u{e0000}'..);
    let is_mark = !c.is_ascii() && !c.is_control() && !c.is_whitespace() && !is_hidden;
    // U+3000 is the space character of Chinese and Japanese.
    c.is_alphanumeric() || is_mark || "-_.@: ',&()+#!\u{3000}".contains(c)
}

pub(crate) fn check_models(models: &[String]) -> Result<(), SettingsError> {
    if models.len() > PATTERNS_MAX {
        return Err(SettingsError::invalid(
            "models",
            format!("The model list can contain at most {PATTERNS_MAX} names or patterns."),
        ));
    }
    for model in models {
        if model.is_empty() || model.chars().count() > PATTERN_CHARS_MAX || model.chars().any(char::is_control) {
            return Err(SettingsError::invalid(
                "models",
                format!("Each model name or pattern must contain 1 to {PATTERN_CHARS_MAX} printable characters."),
            ));
        }
        if model.matches('*').count() > 1 {
            return Err(SettingsError::invalid("models", "A model pattern can contain at most one `*`."));
        }
    }
    Ok(())
}
