//! Parses durations in command-line arguments.

use std::time::Duration;

/// Parses a duration such as `90m`. Unlike `humantime`'s own errors, the error message shows examples of the expected
/// format.
pub(crate) fn parse(text: &str) -> Result<Duration, &'static str> {
    humantime::parse_duration(text).map_err(|_| "expected a duration with a unit, such as 30s, 90m, 24h or 7d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_duration_is_rejected_with_examples() {
        assert_eq!(parse("90m"), Ok(Duration::from_secs(5_400)));
        assert!(parse("forever").unwrap_err().contains("such as 30s"));
    }
}
