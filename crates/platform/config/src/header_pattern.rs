//! Patterns that match a header by name or by prefix.

use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// A header name such as `X-Title`, or a prefix such as `Helicone-*`. Matching is case-insensitive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HeaderPattern(String);

impl HeaderPattern {
    /// Returns whether a lowercase header name matches the pattern.
    pub fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |start| name.starts_with(start))
    }
}

impl FromStr for HeaderPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().trim_end_matches(':').to_ascii_lowercase();
        let start = name.strip_suffix('*').unwrap_or(&name);
        // An empty prefix matches every header.
        let is_name = !start.contains('*') && http::HeaderName::from_bytes(start.as_bytes()).is_ok();
        if name != "*" && !is_name {
            return Err(format!("`{text}` is not a header name or a header prefix, e.g. X-Title or Helicone-*"));
        }
        Ok(Self(name))
    }
}

impl TryFrom<String> for HeaderPattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<HeaderPattern> for String {
    fn from(pattern: HeaderPattern) -> Self {
        pattern.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_prefixes_are_parsed_as_users_write_them() {
        let pattern = |text: &str| text.parse::<HeaderPattern>().unwrap();
        assert!(pattern("X-Title").matches("x-title") && !pattern("X-Title").matches("x-title-2"));
        assert!(pattern(" Helicone-*").matches("helicone-auth") && pattern("Referer:").matches("referer"));
        assert!(pattern("*").matches("anything"));
        for text in ["", "a b", "x-*-y"] {
            assert!(text.parse::<HeaderPattern>().is_err(), "{text}");
        }
    }
}
