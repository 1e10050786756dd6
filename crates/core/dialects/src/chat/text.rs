//! A text of a request on its way through the hub. It is a string of JSON on both sides, and few are looked into, so it stays as it was written.

use crate::build::quoted;
use crate::json::unescaped;
use memchr::memmem::Finder;
use std::borrow::Cow;
use std::sync::LazyLock;

/// A string of JSON, with its quotes. Two are equal that say the same.
#[derive(Clone, Debug, Eq)]
pub(crate) struct Text(String);

impl Text {
    /// The text that a sound value of JSON is; none of another type, or where an escape is half of a character.
    pub(crate) fn of_value(raw: &str) -> Option<Self> {
        static NUMBERED: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\\u"));
        let inside = raw.strip_prefix('"')?.strip_suffix('"')?;
        let may_be_half = |at: usize| matches!(inside.as_bytes().get(at + 2), Some(b'd' | b'D'));
        if NUMBERED.find_iter(inside.as_bytes()).any(may_be_half) {
            escapes::read(inside)?;
        }
        Some(Self(raw.to_owned()))
    }

    /// As it stands in JSON.
    pub(crate) fn written(&self) -> &str {
        &self.0
    }

    /// What it says.
    pub(crate) fn said(&self) -> Cow<'_, str> {
        unescaped(&self.0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 2
    }

    /// Whether it has nothing but white space, and some of that.
    pub(crate) fn is_blank(&self) -> bool {
        let mut rest = &self.0.as_bytes()[1..];
        while let [b' ', behind @ ..] | [b'\\', b'n' | b'r' | b't', behind @ ..] = rest {
            rest = behind;
        }
        // What is no plain ASCII may be white space of another kind.
        matches!(rest, [b'"' | b'\\' | 0x80.., ..]) && !self.is_empty() && self.said().trim().is_empty()
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.said() == other.said()
    }
}

impl<T: AsRef<str>> From<T> for Text {
    fn from(said: T) -> Self {
        Self(quoted(said.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_what_it_says_however_that_is_written() {
        for (raw, said, is_blank) in [
            (r#""""#, "", false),
            (r#"" \n\t""#, " \n\t", true),
            (r#"" \u00a0\f\u0020""#, " \u{a0}\u{c} ", true),
            ("\"\u{2003}\"", "\u{2003}", true),
            (r#"" \"""#, " \"", false),
            (r#""   1\tcode""#, "   1\tcode", false),
            (r#""\uD83D\ude00 \\ud800\/""#, "😀 \\ud800/", false),
        ] {
            let text = Text::of_value(raw).unwrap();
            assert_eq!((text.written(), &*text.said(), text.is_blank()), (raw, said, is_blank));
            assert_eq!((text.is_empty(), &text), (said.is_empty(), &Text::from(said)));
        }
        for raw in [r#""\ud83d""#, r#""a\uDE00""#, "1", "[\"a\"]"] {
            assert_eq!(Text::of_value(raw), None, "{raw}");
        }
    }
}
