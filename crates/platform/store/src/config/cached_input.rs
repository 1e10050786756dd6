//! How much a token of a prompt counts in limits that its provider reads out of its cache.

use super::Dialect;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// `auto`, or so many percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CachedInput {
    /// As the vendor counts.
    #[default]
    Auto,
    /// So much.
    Percent(u8),
}

impl CachedInput {
    /// How much it is where this dialect is spoken, in percent. Groq speaks OpenAI's, and counts none: console.groq.com/docs/rate-limits.
    pub fn of(self, dialect: Dialect, host: Option<&str>) -> u8 {
        match self {
            Self::Percent(percent) => percent,
            Self::Auto if host == Some("api.groq.com") => 0,
            Self::Auto => dialect.family().vendor().cached_input_percent,
        }
    }
}

impl Serialize for CachedInput {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Auto => serializer.serialize_str("auto"),
            Self::Percent(percent) => serializer.serialize_u8(*percent),
        }
    }
}

impl<'de> Deserialize<'de> for CachedInput {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Word(String),
            Percent(u64),
        }
        let problem = || D::Error::custom("must be auto, or percent from 0 to 100");
        let percent = match Written::deserialize(deserializer).map_err(|_| problem())? {
            Written::Word(word) if word.eq_ignore_ascii_case("auto") => return Ok(Self::Auto),
            // Variables of the environment are texts.
            Written::Word(word) => word.trim_end_matches('%').trim().parse().map_err(|_| problem())?,
            Written::Percent(percent) => percent,
        };
        u8::try_from(percent).ok().filter(|percent| *percent <= 100).map(Self::Percent).ok_or_else(problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_word_or_percent() {
        let read = |text: &str| serde_json::from_str::<CachedInput>(text).ok();
        assert_eq!((read(r#""Auto""#), read("10"), read(r#""10 %""#)), {
            let ten = Some(CachedInput::Percent(10));
            (Some(CachedInput::Auto), ten, ten)
        });
        assert_eq!([read("101"), read("0.1"), read(r#""some""#)], [None; 3]);
        assert_eq!([Dialect::Anthropic, Dialect::Openai].map(|dialect| CachedInput::Auto.of(dialect, None)), [0, 100]);
        assert_eq!(CachedInput::Auto.of(Dialect::Openai, Some("api.groq.com")), 0);
    }
}
