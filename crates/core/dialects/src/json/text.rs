//! Request text in the intermediate representation.
//!
//! The text is a JSON string in both the source and the target format and is rarely inspected, so it is stored in its
//! escaped form.

use super::unescape;
use crate::json_writer::quoted;
use memchr::memmem::Finder;
use std::borrow::Cow;
use std::sync::LazyLock;

/// A text stored as a JSON string literal, with its quotes and escapes, so that it can be forwarded without being
/// decoded. Two values are equal if their decoded text is equal.
#[derive(Clone, Debug, Eq)]
pub(crate) struct Text(String);

impl Text {
    /// Creates a `Text` from a valid JSON value. Returns `None` if the value is not a string or contains an unpaired
    /// surrogate escape.
    pub(crate) fn from_json(raw: &str) -> Option<Self> {
        static UNICODE_ESCAPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\\u"));
        let inside = raw.strip_prefix('"')?.strip_suffix('"')?;
        let may_be_half = |at: usize| matches!(inside.as_bytes().get(at + 2), Some(b'd' | b'D'));
        if UNICODE_ESCAPE.find_iter(inside.as_bytes()).any(may_be_half) {
            json_string::decode(inside)?;
        }
        Some(Self(raw.to_owned()))
    }

    /// Returns the JSON string literal.
    pub(crate) fn as_json(&self) -> &str {
        &self.0
    }

    /// Returns the decoded text.
    pub(crate) fn decode(&self) -> Cow<'_, str> {
        unescape(&self.0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 2
    }

    /// Returns whether the text is non-empty and contains only whitespace.
    pub(crate) fn is_blank(&self) -> bool {
        let mut rest = &self.0.as_bytes()[1..];
        while let [b' ', tail @ ..] | [b'\\', b'n' | b'r' | b't', tail @ ..] = rest {
            rest = tail;
        }
        // An escape or a non-ASCII character may be another kind of whitespace.
        matches!(rest, [b'"' | b'\\' | 0x80.., ..]) && !self.is_empty() && self.decode().trim().is_empty()
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.decode() == other.decode()
    }
}

impl<T: AsRef<str>> From<T> for Text {
    fn from(text: T) -> Self {
        Self(quoted(text.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_decodes_to_the_same_value_however_it_is_escaped() {
        for (raw, said, is_blank) in [
            (r#""""#, "", false),
            (r#"" \n\t""#, " \n\t", true),
            (r#"" \u00a0\f\u0020""#, " \u{a0}\u{c} ", true),
            ("\"\u{2003}\"", "\u{2003}", true),
            (r#"" \"""#, " \"", false),
            (r#""   1\tcode""#, "   1\tcode", false),
            (r#""\uD83D\ude00 \\ud800\/""#, "😀 \\ud800/", false),
        ] {
            let text = Text::from_json(raw).unwrap();
            assert_eq!((text.as_json(), &*text.decode(), text.is_blank()), (raw, said, is_blank));
            assert_eq!((text.is_empty(), &text), (said.is_empty(), &Text::from(said)));
        }
        for raw in [r#""\ud83d""#, r#""a\uDE00""#, "1", "[\"a\"]"] {
            assert_eq!(Text::from_json(raw), None, "{raw}");
        }
    }
}
