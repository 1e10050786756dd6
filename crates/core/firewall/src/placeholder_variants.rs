//! Recognizes placeholders that a model has rewritten: escaped for HTML, URLs or Markdown, without brackets, or in a
//! different case.

use crate::placeholder::StandIns;
use std::borrow::Cow;

/// The result of looking for a placeholder at the start of a text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Begins<'a> {
    /// The text does not start with a placeholder.
    Other,
    /// More input is needed to decide.
    Open,
    /// The text starts with this placeholder, with this length in bytes and this escaping.
    StandIn(&'a str, usize, Escapes),
}

/// The escaping of the text around a placeholder, which must also be applied to the restored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Escapes {
    None,
    Html,
    Percent,
}

/// The opening and closing delimiters that can surround a placeholder's name.
const BRACKETS: [(&str, &str, Escapes); 9] = [
    ("<", ">", Escapes::None),
    ("&lt;", "&gt;", Escapes::Html),
    ("&#60;", "&#62;", Escapes::Html),
    ("&#x3c;", "&#x3e;", Escapes::Html),
    ("%3c", "%3e", Escapes::Percent),
    ("\\<", "\\>", Escapes::None),
    ("\\<", ">", Escapes::None),
    ("\\u003c", "\\u003e", Escapes::None),
    ("", "", Escapes::None),
];

/// Returns whether a placeholder can start with `byte`.
pub(crate) fn may_begin(byte: u8, is_in_word: bool) -> bool {
    matches!(byte, b'<' | b'&' | b'%' | b'\\') || !is_in_word && byte.is_ascii_alphanumeric()
}

/// Looks for a placeholder at the start of `text`. More input can follow unless `is_whole` is set.
pub(crate) fn begins<'a>(values: &'a StandIns, text: &[u8], is_whole: bool) -> Begins<'a> {
    let each = BRACKETS.into_iter().map(|brackets| within(values, text, brackets));
    each.into_iter().find(|one| *one != Begins::Other && !(is_whole && *one == Begins::Open)).unwrap_or_else(|| {
        // A placeholder without brackets can be terminated by the end of the text, so simulate that end with a space.
        let ended = (is_whole && text.len() <= NAME_MAX)
            .then(|| within(values, &[text, b" "].concat(), ("", "", Escapes::None)));
        ended.filter(|one| *one != Begins::Open).unwrap_or(Begins::Other)
    })
}

/// The maximum length of a placeholder's name, including a `\` before each `_`.
const NAME_MAX: usize = 256;

fn within<'a>(values: &'a StandIns, text: &[u8], (before, behind, escapes): (&str, &str, Escapes)) -> Begins<'a> {
    match has(text, before) {
        None => return Begins::Open,
        Some(false) => return Begins::Other,
        Some(true) => {}
    }
    let mut name = String::new();
    let mut at = before.len();
    loop {
        let letter = match text[at..] {
            [] | [b'\\'] => return Begins::Open,
            [b'\\', b'_', ..] => {
                at += 1;
                b'_'
            }
            [letter, ..] => letter,
        };
        name.push(char::from(letter.to_ascii_uppercase()));
        at += 1;
        let (stand_in, may_go_on) = values.named(&name);
        if let Some(stand_in) = stand_in {
            let is_over = match behind {
                "" => text.get(at).map(|next| !next.is_ascii_alphanumeric()),
                _ => has(&text[at..], behind),
            };
            match is_over {
                None => return Begins::Open,
                Some(true) => return Begins::StandIn(stand_in, at + behind.len(), escapes),
                Some(false) => {}
            }
        }
        if !may_go_on {
            return Begins::Other;
        }
    }
}

/// Returns whether `text` starts with `begin`, ignoring ASCII case. Returns `None` if `text` is too short to decide.
fn has(text: &[u8], begin: &str) -> Option<bool> {
    let shared = text.len().min(begin.len());
    let is_alike = text[..shared].eq_ignore_ascii_case(&begin.as_bytes()[..shared]);
    (!is_alike || shared == begin.len()).then_some(is_alike)
}

impl Escapes {
    /// Applies this escaping to `value`.
    pub(crate) fn of(self, value: &str) -> Cow<'_, str> {
        let in_address = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        match self {
            // Do not escape a value that the client has already escaped.
            Self::Html if !value.contains(';') => {
                value.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;").into()
            }
            Self::Percent if !value.contains('%') => value.bytes().map(in_address).collect::<String>().into(),
            _ => value.into(),
        }
    }
}
