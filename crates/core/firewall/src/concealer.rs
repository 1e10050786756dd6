//! Puts placeholders back into a response whose original values were restored for the client, so that a stored copy
//! contains none of the values that were redacted from the request.

use crate::placeholder::Placeholders;
use crate::placeholder_variants::EscapeStyle;
use aho_corasick::{AhoCorasick, MatchKind};
use std::collections::BTreeMap;

/// The error for values that are too large to search for.
#[derive(Debug, thiserror::Error)]
#[error("the redacted values are too large to search for")]
pub struct ValuesTooLarge;

/// Replaces redacted values with their placeholders.
pub struct Concealer {
    values: AhoCorasick,
    placeholders: Vec<String>,
}

impl Concealer {
    /// Creates a concealer for the redacted values in `all`, in each form in which a response can contain them. Returns
    /// `None` if nothing was redacted.
    pub fn new<'a>(all: impl IntoIterator<Item = &'a Placeholders>) -> Result<Option<Self>, ValuesTooLarge> {
        let mut spellings = BTreeMap::new();
        for (placeholder, value) in all.into_iter().flat_map(Placeholders::redacted_values) {
            for style in [EscapeStyle::None, EscapeStyle::Html, EscapeStyle::Percent] {
                let text = style.escape(value);
                // Tool arguments are JSON inside a string.
                let json = serde_json::Value::from(&*text).to_string();
                spellings.insert(json[1..json.len() - 1].to_owned(), placeholder.to_owned());
                spellings.insert(text.into_owned(), placeholder.to_owned());
            }
        }
        spellings.remove("");
        if spellings.is_empty() {
            return Ok(None);
        }
        let values = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(spellings.keys());
        Ok(Some(Self { values: values.map_err(|_| ValuesTooLarge)?, placeholders: spellings.into_values().collect() }))
    }

    /// Returns `text` with each value replaced by its placeholder, or `None` if it contains no value.
    pub fn conceal(&self, text: &str) -> Option<String> {
        self.values.is_match(text).then(|| self.values.replace_all(text, &self.placeholders))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builtin::DataClass;

    #[test]
    fn every_restored_form_of_a_value_is_concealed() {
        let mut all = Placeholders::new([1; 32]);
        assert!(Concealer::new([&all]).unwrap().is_none());
        let short = all.redact("name", DataClass::Personal, "A&B").to_owned();
        let long = all.redact("name", DataClass::Personal, "A&B \"Ltd\"").to_owned();
        all.escape_literal("<NAME_000000>");
        let concealer = Concealer::new([&all]).unwrap().unwrap();
        assert_eq!(
            concealer.conceal(r#"A&B, A&amp;B, A%26B, A&B "Ltd", A&B \"Ltd\""#),
            Some(format!("{short}, {short}, {short}, {long}, {long}"))
        );
        assert_eq!(concealer.conceal("A and B typed <NAME_000000>"), None);
    }
}
