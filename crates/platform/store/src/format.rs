//! Formats times and tenants consistently for responses, logs and alerts.

pub use tenants::fields::parse_id;

use ledger::model::{Scope, ScopeKind};
use std::borrow::Cow;

/// Formats a time in microseconds since the Unix epoch as an RFC 3339 timestamp.
pub fn rfc3339(wall_us: u64) -> String {
    let at = i64::try_from(wall_us).ok().and_then(|us| jiff::Timestamp::from_microsecond(us).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}

/// Formats a number of days since the Unix epoch as a date, e.g. `2026-12-21`.
pub fn format_day(days: u64) -> String {
    let at = i64::try_from(days.saturating_mul(86_400)).ok().and_then(|s| jiff::Timestamp::from_second(s).ok());
    at.map(|at| at.strftime("%F").to_string()).unwrap_or_default()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_no_trailing_zeros_and_days_are_dates() {
        let times = ["1970-01-01T00:00:00Z", "1970-01-01T00:00:01.5Z", "1970-01-01T00:00:00.000001Z", ""];
        assert_eq!([0, 1_500_000, 1, u64::MAX].map(rfc3339), times);
        assert_eq!([0, 20_808, u64::MAX].map(format_day), ["1970-01-01", "2026-12-21", ""]);
    }

    #[test]
    fn a_name_is_formatted_as_one_shell_word() {
        let names = ["gpt-4.1", "user:Tom Weiß", "gpt-*", "O'Brien & Co", ""];
        let words = ["gpt-4.1", "'user:Tom Weiß'", "'gpt-*'", r"'O'\''Brien & Co'", "''"];
        assert_eq!(names.map(shell_quote), words);
    }
}
