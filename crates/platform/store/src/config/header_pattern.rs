//! The name of a header, or how several begin.

use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// A name as `X-Title`, or a beginning as `Helicone-*`; capitals and small letters are alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HeaderPattern(String);

impl HeaderPattern {
    /// Whether a name in small letters is meant.
    pub fn fits(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |start| name.starts_with(start))
    }
}

impl FromStr for HeaderPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().trim_end_matches(':').to_ascii_lowercase();
        let start = name.strip_suffix('*').unwrap_or(&name);
        // A beginning of nothing stands for every header.
        let is_name = !start.contains('*') && http::HeaderName::from_bytes(start.as_bytes()).is_ok();
        if name != "*" && !is_name {
            return Err(format!("`{text}` is no name of a header, as X-Title, nor a beginning, as Helicone-*"));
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
    fn names_and_beginnings_are_read_as_people_write_them() {
        let pattern = |text: &str| text.parse::<HeaderPattern>().unwrap();
        assert!(pattern("X-Title").fits("x-title") && !pattern("X-Title").fits("x-title-2"));
        assert!(pattern(" Helicone-*").fits("helicone-auth") && pattern("Referer:").fits("referer"));
        assert!(pattern("*").fits("anything"));
        for text in ["", "a b", "x-*-y"] {
            assert!(text.parse::<HeaderPattern>().is_err(), "{text}");
        }
    }
}
