//! Goes through JSON as it stands: where its values begin and end. Copies nothing, and takes no more than a look at long strings. Takes what
//! serde_json takes.

use super::Ends;
use std::borrow::Cow;

/// What may stand between two values.
const BLANKS: [u8; 4] = [b' ', b'\n', b'\t', b'\r'];

/// A place in a JSON text.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

/// A string as it stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written<'a> {
    /// What it says; its quotes are left out.
    Plain(&'a str),
    /// With its quotes.
    Escaped(&'a str),
}

impl<'a> Written<'a> {
    /// What it says, unless an escape in it is half of a character.
    pub(crate) fn text(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Plain(text) => Some(Cow::Borrowed(text)),
            Self::Escaped(raw) => escapes::read(raw.strip_prefix('"')?.strip_suffix('"')?).map(Cow::Owned),
        }
    }
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    /// The byte that the next value, or the end of this one, begins with.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let rest = self.rest();
        // Nearly always there is no blank.
        if let Some(&byte) = rest.first().filter(|byte| **byte > b' ') {
            return Some(byte);
        }
        let blanks = rest.iter().position(|byte| !BLANKS.contains(byte))?;
        self.at += blanks;
        Some(rest[blanks])
    }

    /// Whether nothing is left.
    pub(crate) fn end(mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }

    /// Goes through an object; `member` goes through the value behind each name.
    pub(crate) fn object(&mut self, mut member: impl FnMut(&mut Self, Written<'a>) -> Option<()>) -> Option<()> {
        self.list(b'{', |cursor| {
            let name = cursor.name()?;
            member(cursor, name)
        })
    }

    /// Goes through an array; `element` goes through each value.
    pub(crate) fn array(&mut self, element: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.list(b'[', element)
    }

    fn list(&mut self, open: u8, mut each: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.take(open)?;
        if self.peek()? != closing(open) {
            loop {
                each(self)?;
                match self.peek()? {
                    b',' => self.at += 1,
                    byte if byte == closing(open) => break,
                    _ => return None,
                }
            }
        }
        self.at += 1;
        Some(())
    }

    /// Goes past a value, however deep it is; gives it as it stands.
    pub(crate) fn value(&mut self) -> Option<&'a str> {
        self.value_with(|_, at| at)
    }

    /// The same, in one step where its end is known.
    pub(crate) fn value_by(&mut self, ends: &Ends) -> Option<&'a str> {
        self.peek()?;
        let Some(length) = ends.length(self.rest()) else { return self.value() };
        self.at += length;
        self.text.get(self.at - length..self.at)
    }

    /// The same. Of an array, `comma` is told where that starts and where each comma between its own elements stands; it gives the comma to
    /// go on from, and vouches for what lies between.
    pub(crate) fn value_with(&mut self, mut comma: impl FnMut(usize, usize) -> usize) -> Option<&'a str> {
        self.peek()?;
        let start = self.at;
        let mut lists = OpenLists::default();
        loop {
            match self.peek()? {
                b'"' => {
                    self.string()?;
                }
                open @ (b'{' | b'[') => {
                    self.at += 1;
                    if self.peek()? != closing(open) {
                        lists.open(open);
                        if open == b'{' {
                            self.name()?;
                        }
                        continue;
                    }
                    self.at += 1;
                }
                b'-' | b'0'..=b'9' => self.number()?,
                _ => self.word()?,
            }
            loop {
                let Some(close) = lists.closing() else { return Some(&self.text[start..self.at]) };
                match self.peek()? {
                    b',' => {
                        if close == b']' && lists.depth == 1 {
                            self.at = comma(start, self.at);
                        }
                        self.at += 1;
                        if close == b'}' {
                            self.name()?;
                        }
                        break;
                    }
                    byte if byte == close => {
                        self.at += 1;
                        lists.close();
                    }
                    _ => return None,
                }
            }
        }
    }

    /// Goes past a comma, if one is next.
    pub(crate) fn comma(&mut self) -> bool {
        self.take(b',').is_some()
    }

    /// Goes past a string.
    #[inline]
    pub(crate) fn string(&mut self) -> Option<Written<'a>> {
        self.take(b'"')?;
        let start = self.at;
        self.at += plain(self.rest());
        if self.rest().first() == Some(&b'"') {
            self.at += 1;
            return Some(Written::Plain(&self.text[start..self.at - 1]));
        }
        self.at += escapes::end(self.rest())? + 1;
        Some(Written::Escaped(&self.text[start - 1..self.at]))
    }

    #[inline]
    fn name(&mut self) -> Option<Written<'a>> {
        self.peek()?;
        let name = self.string()?;
        self.take(b':')?;
        Some(name)
    }

    fn number(&mut self) -> Option<()> {
        self.skip(b"-");
        if !self.skip(b"0") {
            self.digits()?;
        }
        if self.skip(b".") {
            self.digits()?;
        }
        if self.skip(b"eE") {
            self.skip(b"+-");
            self.digits()?;
        }
        Some(())
    }

    fn digits(&mut self) -> Option<()> {
        let rest = self.rest();
        let count = rest.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(rest.len());
        self.at += count;
        (count > 0).then_some(())
    }

    fn word(&mut self) -> Option<()> {
        let word = ["null", "true", "false"].into_iter().find(|word| self.rest().starts_with(word.as_bytes()))?;
        self.at += word.len();
        Some(())
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    /// Goes past one of these bytes, if it is the next.
    fn skip(&mut self, bytes: &[u8]) -> bool {
        let is_there = self.rest().first().is_some_and(|byte| bytes.contains(byte));
        self.at += usize::from(is_there);
        is_there
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }
}

/// The lists that are open: a bit for each, which is set for an object. Few values need more than one word.
#[derive(Debug, Default)]
struct OpenLists {
    depth: usize,
    innermost: u64,
    outer: Vec<u64>,
}

impl OpenLists {
    fn open(&mut self, open: u8) {
        if self.depth > 0 && self.depth.is_multiple_of(64) {
            self.outer.push(self.innermost);
        }
        self.depth += 1;
        self.innermost = self.innermost << 1 | u64::from(open == b'{');
    }

    fn close(&mut self) {
        self.depth -= 1;
        self.innermost =
            if self.depth.is_multiple_of(64) { self.outer.pop().unwrap_or(0) } else { self.innermost >> 1 };
    }

    /// What closes the innermost one.
    fn closing(&self) -> Option<u8> {
        (self.depth > 0).then_some(if self.innermost & 1 == 1 { b'}' } else { b']' })
    }
}

/// What closes a list, by what opens it: both stand two apart in ASCII.
fn closing(open: u8) -> u8 {
    open + 2
}

/// How many bytes there are before a quote, a backslash or a control character.
fn plain(bytes: &[u8]) -> usize {
    /// Most strings end within so many words, which is sooner than a call of `memchr` returns.
    const WORDS: usize = 8;
    let words = bytes.as_chunks::<8>().0.iter().take(WORDS);
    for (at, &word) in words.enumerate() {
        let found = special(u64::from_le_bytes(word));
        if found > 0 {
            return at * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let start = (bytes.len() / 8).min(WORDS) * 8;
    let rest = &bytes[start..];
    let rest = &rest[..memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len())];
    let control = has_control(rest).then(|| rest.iter().position(|byte| *byte < b' ')).flatten();
    start + control.unwrap_or(rest.len())
}

/// Whether there is a control character. Eight bytes at once, since not every build makes more than that of a loop over single ones; and
/// without an early end, so that those that can take even more.
fn has_control(bytes: &[u8]) -> bool {
    let (words, rest) = bytes.as_chunks::<8>();
    let marks = words.iter().fold(0, |marks, &word| marks | less(u64::from_le_bytes(word), b' '));
    marks & (EACH << 7) > 0 || rest.iter().any(|byte| *byte < b' ')
}

const EACH: u64 = u64::MAX / 0xff;

/// Marks the first quote, backslash or control character of eight bytes by its highest bit; later marks may be wrong.
fn special(word: u64) -> u64 {
    let is = |byte: u8| less(word ^ (EACH * u64::from(byte)), 1);
    (less(word, b' ') | is(b'"') | is(b'\\')) & (EACH << 7)
}

/// Has the highest bit of the first byte that is less than `than`, which is at most 128; later ones, and all other bits, may be wrong.
/// ("Bit Twiddling Hacks", S. E. Anderson: a byte less than n.)
fn less(word: u64, than: u8) -> u64 {
    word.wrapping_sub(EACH * u64::from(than)) & !word
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde::de::IgnoredAny;

    /// Parts of JSON, whole and broken.
    const PARTS: [&str; 40] = [
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        "\"",
        "\\",
        " ",
        "\n",
        "\"a\"",
        "\"a\":",
        "\"\"",
        "\"\\n\"",
        "\\u00e9",
        "\\ud800",
        "\\u12g4",
        "\\x",
        "0",
        "-0",
        "01",
        "1.5",
        "1.",
        ".5",
        "-",
        "1e9",
        "1E-9",
        "1e",
        "true",
        "false",
        "null",
        "nul",
        "\t",
        "\u{1}",
        "\u{7f}",
        "\u{a0}",
        "é€",
        "a long text that has more than sixty-four bytes, so that it is searched in both ways",
        "\u{feff}",
        "{\"a\":[1,{}],\"b\":\"c\"}",
    ];

    fn is_json(text: &str) -> bool {
        serde_json::from_str::<IgnoredAny>(text).is_ok()
    }

    fn is_passed(text: &str) -> bool {
        let mut cursor = Cursor::new(text);
        cursor.value().and_then(|_| cursor.end()).is_some()
    }

    #[test]
    fn values_are_told_from_what_is_none() {
        for text in ["{}", " [ ] ", "[1,2]", "{\"a\" : [null, -0.5e+3, \"\\u00E9\\\"\"] , \"\":{}}", "\"\u{7f}\""] {
            assert!(is_passed(text) && is_json(text), "{text}");
        }
        for text in [
            "",
            "{",
            "[1,]",
            "{\"a\":1,}",
            "{\"a\"}",
            "{1:2}",
            "[1 2]",
            "01",
            "[}",
            "\"\t\"",
            "\"\\u12\"",
            "truer",
            "1 1",
            "\u{a0}1",
        ] {
            assert!(!is_passed(text) && !is_json(text), "{text}");
        }
    }

    #[test]
    fn a_long_string_ends_where_it_ends() {
        for length in 0..200 {
            for end in ["\"", "\\\"\"", "\t\"", "\u{1f} and what is behind it\""] {
                let text = format!("\"{}é{end}", "x".repeat(length));
                assert_eq!(is_passed(&text), is_json(&text), "{text:?}");
                assert_eq!(is_passed(&text), !end.as_bytes()[0].is_ascii_control());
            }
        }
    }

    #[test]
    fn each_list_of_a_deep_value_needs_its_own_end() {
        for depth in [63, 64, 65, 128, 129, 200] {
            let is_object = |level: &usize| level.is_multiple_of(3);
            let opens: String = (0..depth).map(|level| if is_object(&level) { "{\"a\":" } else { "[" }).collect();
            for wrong in (0..depth).map(Some).chain([None]) {
                let close = |level| if is_object(&level) == (wrong != Some(level)) { '}' } else { ']' };
                let text = format!("{opens}1{}", (0..depth).rev().map(close).collect::<String>());
                assert_eq!(is_passed(&text), wrong.is_none(), "{depth} {wrong:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn it_takes_what_serde_json_takes(parts in prop::collection::vec(prop::sample::select(PARTS.to_vec()), 1..12)) {
            let text = parts.concat();
            prop_assert_eq!(is_passed(&text), is_json(&text));
            let list = format!("[{}]", parts.join(","));
            prop_assert_eq!(is_passed(&list), is_json(&list));
        }
    }
}
