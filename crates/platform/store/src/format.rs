//! Moments and tenants as people read them: the same in answers, logs and alerts.

use ledger::model::{Scope, ScopeKind};
use std::borrow::Cow;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A moment of the wall clock, in microseconds, as RFC 3339 has it.
pub fn moment(wall_us: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(wall_us) * 1_000).ok();
    at.and_then(|at| at.format(&Rfc3339).ok()).unwrap_or_default()
}

/// A tenant by its id, as in addresses: `key:ID`.
pub fn scope(scope: Scope) -> String {
    format!("{}:{}", kind(scope.kind), hex::encode(scope.id))
}

/// A name as one word of a command that is pasted into a shell.
pub fn word(name: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_alphanumeric() || "_-.:@/+,%=".contains(c);
    if !name.is_empty() && name.chars().all(is_plain) {
        return name.into();
    }
    format!("'{}'", name.replace('\'', r"'\''")).into()
}

/// The name of a kind of tenant.
pub fn kind(kind: ScopeKind) -> &'static str {
    match kind {
        ScopeKind::Key => "key",
        ScopeKind::User => "user",
        ScopeKind::Team => "team",
        ScopeKind::Session => "session",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_word_of_a_shell() {
        let names = ["gpt-4.1", "user:Tom Weiß", "gpt-*", "O'Brien & Co", ""];
        let words = ["gpt-4.1", "'user:Tom Weiß'", "'gpt-*'", r"'O'\''Brien & Co'", "''"];
        assert_eq!(names.map(word), words);
    }
}
