//! Formats times and tenants consistently for responses, logs and alerts.

use ledger::model::{Scope, ScopeKind};
use std::borrow::Cow;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Formats a time in microseconds since the Unix epoch as an RFC 3339 timestamp.
pub fn rfc3339(wall_us: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(wall_us) * 1_000).ok();
    at.and_then(|at| at.format(&Rfc3339).ok()).unwrap_or_default()
}

/// Formats a tenant (a key, user, team or session) as it appears in URLs, e.g. `key:ID`.
pub fn scope(scope: Scope) -> String {
    format!("{}:{}", kind(scope.kind), hex::encode(scope.id))
}

/// Quotes a name, if necessary, so that it is a single word in a shell command.
pub fn shell_quote(name: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_alphanumeric() || "_-.:@/+,%=".contains(c);
    if !name.is_empty() && name.chars().all(is_plain) {
        return name.into();
    }
    format!("'{}'", name.replace('\'', r"'\''")).into()
}

/// Returns the name of a tenant type, e.g. `key` or `team`.
pub fn kind(kind: ScopeKind) -> &'static str {
    match kind {
        ScopeKind::Key => "key",
        ScopeKind::User => "user",
        ScopeKind::Team => "team",
        ScopeKind::Session => "session",
    }
}

/// Parses an ID of 32 hexadecimal digits.
pub fn parse_id(text: &str) -> Option<[u8; 16]> {
    let mut id = [0u8; 16];
    hex::decode_to_slice(text, &mut id).ok().map(|()| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_formatted_as_one_shell_word() {
        let names = ["gpt-4.1", "user:Tom Weiß", "gpt-*", "O'Brien & Co", ""];
        let words = ["gpt-4.1", "'user:Tom Weiß'", "'gpt-*'", r"'O'\''Brien & Co'", "''"];
        assert_eq!(names.map(shell_quote), words);
    }
}
