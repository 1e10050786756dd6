//! Stand-ins as models write them again: for a web page, for an address, for Markdown, without their brackets, in other letters.

use crate::stand_in::StandIns;
use std::borrow::Cow;

/// What a text begins with.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Begins<'a> {
    /// No stand-in.
    Other,
    /// What may become one.
    Open,
    /// This one, in so many bytes.
    StandIn(&'a str, usize, Escapes),
}

/// How the text around a stand-in says signs, and so how its value has to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Escapes {
    None,
    Html,
    Percent,
}

/// What stands before and behind the name of a stand-in.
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

/// Whether one may begin with this byte.
pub(crate) fn may_begin(byte: u8, is_in_word: bool) -> bool {
    matches!(byte, b'<' | b'&' | b'%' | b'\\') || !is_in_word && byte.is_ascii_alphanumeric()
}

/// What a text begins with, of which more may come unless it `is_whole`.
pub(crate) fn begins<'a>(values: &'a StandIns, text: &[u8], is_whole: bool) -> Begins<'a> {
    let each = BRACKETS.into_iter().map(|brackets| within(values, text, brackets));
    each.into_iter().find(|one| *one != Begins::Other && !(is_whole && *one == Begins::Open)).unwrap_or_else(|| {
        // Only the end of the text could say that one without brackets is over.
        let ended = (is_whole && text.len() <= NAME_MAX)
            .then(|| within(values, &[text, b" "].concat(), ("", "", Escapes::None)));
        ended.filter(|one| *one != Begins::Open).unwrap_or(Begins::Other)
    })
}

/// No name is longer, with a `\` before each `_`.
const NAME_MAX: usize = 256;

fn within<'a>(values: &'a StandIns, text: &[u8], (before, behind, escapes): (&str, &str, Escapes)) -> Begins<'a> {
    match has(text, before) {
        None => return Begins::Open,
        Some(false) => return Begins::Other,
        Some(true) => {}
    }
    let (mut name, mut at) = (String::new(), before.len());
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

/// Whether a text begins so; none where it ends before that is known.
fn has(text: &[u8], begin: &str) -> Option<bool> {
    let shared = text.len().min(begin.len());
    let is_alike = text[..shared].eq_ignore_ascii_case(&begin.as_bytes()[..shared]);
    (!is_alike || shared == begin.len()).then_some(is_alike)
}

impl Escapes {
    /// A value as it stands in such a text.
    pub(crate) fn of(self, value: &str) -> Cow<'_, str> {
        let in_address = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        match self {
            // One that the client wrote with such codes has them already.
            Self::Html if !value.contains(';') => {
                value.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;").into()
            }
            Self::Percent if !value.contains('%') => value.bytes().map(in_address).collect::<String>().into(),
            _ => value.into(),
        }
    }
}
