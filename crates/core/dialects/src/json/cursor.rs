//! A zero-copy JSON scanner that finds value boundaries and skips long strings quickly. It accepts the same input as
//! `serde_json`.

use std::borrow::Cow;

/// The whitespace characters that JSON allows between tokens.
pub(super) const WHITESPACE: [u8; 4] = [b' ', b'\n', b'\t', b'\r'];

/// A JSON parser that advances through a text one token or value at a time, without copying.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    text: &'a str,
    offset: usize,
}

/// A JSON string as it appears in the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RawString<'a> {
    /// A string without escapes. The quotes are excluded.
    Plain(&'a str),
    /// A string with escapes. The quotes are included.
    Escaped(&'a str),
}

impl<'a> RawString<'a> {
    /// Returns the decoded string, or `None` if it contains an unpaired surrogate escape.
    pub(crate) fn decode(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Plain(text) => Some(Cow::Borrowed(text)),
            Self::Escaped(raw) => json_string::decode(raw.strip_prefix('"')?.strip_suffix('"')?).map(Cow::Owned),
        }
    }
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, offset: 0 }
    }

    /// Skips whitespace and returns the next byte without consuming it.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let rest = self.rest();
        // Fast path: tokens are rarely preceded by whitespace.
        if let Some(&byte) = rest.first().filter(|byte| **byte > b' ') {
            return Some(byte);
        }
        let blanks = rest.iter().position(|byte| !WHITESPACE.contains(byte))?;
        self.offset += blanks;
        Some(rest[blanks])
    }

    /// Checks that the input has been fully read. Returns `Some(())` if only whitespace remains, and `None` otherwise.
    pub(crate) fn expect_end(mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }

    /// Parses a JSON object and calls `member` with each field name. `member` must consume the field's value. Returns
    /// `None` if the JSON is invalid or `member` fails.
    pub(crate) fn object(&mut self, mut member: impl FnMut(&mut Self, RawString<'a>) -> Option<()>) -> Option<()> {
        self.parse_container(b'{', |cursor| {
            let name = cursor.field_name()?;
            member(cursor, name)
        })
    }

    /// Parses a JSON array and calls `element` for each element, which it must consume. Returns `None` if the JSON is
    /// invalid or `element` fails.
    pub(crate) fn array(&mut self, element: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.parse_container(b'[', element)
    }

    fn parse_container(&mut self, open: u8, mut each: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.expect_byte(open)?;
        if self.peek()? != closing_bracket(open) {
            loop {
                each(self)?;
                match self.peek()? {
                    b',' => self.offset += 1,
                    byte if byte == closing_bracket(open) => break,
                    _ => return None,
                }
            }
        }
        self.offset += 1;
        Some(())
    }

    /// Consumes the next JSON value, including any nested values, and returns its raw text. Returns `None` if the value
    /// is invalid.
    pub(crate) fn value(&mut self) -> Option<&'a str> {
        self.value_with(|_, at| at)
    }

    /// Consumes a JSON value and returns its raw text, like [`Self::value`], but lets the caller skip array elements
    /// that it knows to be valid.
    ///
    /// If the value is an array, the callback `comma` is called at each comma between its direct elements, with the
    /// byte offsets of the array's start and of that comma. The callback returns the offset of the same or a later
    /// comma, where parsing resumes. The skipped text is not validated.
    pub(crate) fn value_with(&mut self, mut comma: impl FnMut(usize, usize) -> usize) -> Option<&'a str> {
        self.peek()?;
        let start = self.offset;
        let mut lists = ContainerStack::default();
        loop {
            match self.peek()? {
                b'"' => {
                    self.string()?;
                }
                open @ (b'{' | b'[') => {
                    self.offset += 1;
                    if self.peek()? != closing_bracket(open) {
                        lists.open(open);
                        if open == b'{' {
                            self.field_name()?;
                        }
                        continue;
                    }
                    self.offset += 1;
                }
                b'-' | b'0'..=b'9' => self.number()?,
                _ => self.keyword()?,
            }
            loop {
                let Some(close) = lists.closing_bracket() else { return Some(&self.text[start..self.offset]) };
                match self.peek()? {
                    b',' => {
                        if close == b']' && lists.depth == 1 {
                            self.offset = comma(start, self.offset);
                        }
                        self.offset += 1;
                        if close == b'}' {
                            self.field_name()?;
                        }
                        break;
                    }
                    byte if byte == close => {
                        self.offset += 1;
                        lists.close();
                    }
                    _ => return None,
                }
            }
        }
    }

    /// Calls `read`, and returns the text that it consumed.
    pub(crate) fn span(&mut self, read: impl FnOnce(&mut Self) -> Option<()>) -> Option<&'a str> {
        self.peek()?;
        let start = self.offset;
        read(self)?;
        Some(&self.text[start..self.offset])
    }

    /// Consumes the next token if it is a comma, and returns whether it was.
    pub(crate) fn skip_comma(&mut self) -> bool {
        self.expect_byte(b',').is_some()
    }

    /// Consumes a JSON string and returns it without decoding its escapes. Returns `None` if the next token is not a
    /// valid string.
    #[inline]
    pub(crate) fn string(&mut self) -> Option<RawString<'a>> {
        self.expect_byte(b'"')?;
        let start = self.offset;
        let Some(length) = short_string_len(self.rest()) else { return self.finish_long_string() };
        self.offset += length + 1;
        Some(RawString::Plain(&self.text[start..start + length]))
    }

    /// Consumes the rest of a string that is long or has escapes, starting after its opening quote. This is a separate
    /// function so that the common case in [`Self::string`] stays small enough to be inlined.
    #[inline(never)]
    fn finish_long_string(&mut self) -> Option<RawString<'a>> {
        let start = self.offset;
        self.offset += plain_prefix_len(self.rest());
        if self.rest().first() == Some(&b'"') {
            self.offset += 1;
            return Some(RawString::Plain(&self.text[start..self.offset - 1]));
        }
        self.offset += json_string::find_end(self.rest())? + 1;
        Some(RawString::Escaped(&self.text[start - 1..self.offset]))
    }

    #[inline]
    fn field_name(&mut self) -> Option<RawString<'a>> {
        let name = self.string()?;
        self.expect_byte(b':')?;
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
        self.offset += count;
        (count > 0).then_some(())
    }

    fn keyword(&mut self) -> Option<()> {
        let word = ["null", "true", "false"].into_iter().find(|word| self.rest().starts_with(word.as_bytes()))?;
        self.offset += word.len();
        Some(())
    }

    fn expect_byte(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.offset += 1)
    }

    /// Consumes the next byte if it is one of `bytes`, and returns whether it was.
    fn skip(&mut self, bytes: &[u8]) -> bool {
        let is_match = self.rest().first().is_some_and(|byte| bytes.contains(byte));
        self.offset += usize::from(is_match);
        is_match
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.offset..]
    }
}

/// A stack of the open JSON objects and arrays, stored as one bit per nesting level: 1 for an object and 0 for an
/// array. The innermost levels are kept in one `u64`, so only very deep nesting allocates memory.
#[derive(Debug, Default)]
struct ContainerStack {
    depth: usize,
    innermost: u64,
    outer: Vec<u64>,
}

impl ContainerStack {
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

    /// Returns the bracket that closes the innermost open object or array, or `None` if the stack is empty.
    fn closing_bracket(&self) -> Option<u8> {
        (self.depth > 0).then_some(if self.innermost & 1 == 1 { b'}' } else { b']' })
    }
}

/// Returns `}` if `open` is `{`, and `]` if it is `[`. In ASCII, each closing bracket is its opening bracket plus 2.
fn closing_bracket(open: u8) -> u8 {
    open + 2
}

/// Returns the length of the string whose contents start at `bytes`, if the string is short and has no escapes.
#[inline]
fn short_string_len(bytes: &[u8]) -> Option<usize> {
    json_string::short_plain_len(bytes).filter(|&length| bytes.get(length) == Some(&b'"'))
}

/// Returns the number of bytes before the first quote, backslash or control character.
fn plain_prefix_len(bytes: &[u8]) -> usize {
    if let Some(length) = json_string::short_plain_len(bytes) {
        return length;
    }
    let rest = &bytes[..memchr::memchr2(b'"', b'\\', bytes).unwrap_or(bytes.len())];
    let control = has_control(rest).then(|| rest.iter().position(|byte| *byte < b' ')).flatten();
    control.unwrap_or(rest.len())
}

/// Returns whether `bytes` contains a control character.
///
/// The loop checks eight bytes at a time, so it is fast even if the compiler does not vectorize it. It has no early
/// exit, so that the compiler can vectorize it with wider SIMD registers.
fn has_control(bytes: &[u8]) -> bool {
    let (words, rest) = bytes.as_chunks::<8>();
    let marks = words.iter().fold(0, |marks, &word| marks | less_than_mask(u64::from_le_bytes(word), b' '));
    marks & (LOW_BITS << 7) > 0 || rest.iter().any(|byte| *byte < b' ')
}

const LOW_BITS: u64 = u64::MAX / 0xff;

/// Finds the first of the eight bytes in `word` whose value is below the threshold `than`, which must be at most 128.
/// In the returned mask, that byte is the first whose high bit is set.
///
/// The caller must ignore the high bits of later bytes, and the lower seven bits of every byte. Source: S. E. Anderson,
/// "Bit Twiddling Hacks", on finding a byte less than n.
fn less_than_mask(word: u64, than: u8) -> u64 {
    word.wrapping_sub(LOW_BITS * u64::from(than)) & !word
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde::de::IgnoredAny;

    /// Valid and invalid JSON fragments.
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
        cursor.value().and_then(|_| cursor.expect_end()).is_some()
    }

    #[test]
    fn valid_values_are_distinguished_from_invalid_ones() {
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
    fn the_end_of_a_long_string_is_found() {
        for length in 0..200 {
            for end in ["\"", "\\\"\"", "\t\"", "\u{1f} and what is behind it\""] {
                let text = format!("\"{}é{end}", "x".repeat(length));
                assert_eq!(is_passed(&text), is_json(&text), "{text:?}");
                assert_eq!(is_passed(&text), !end.as_bytes()[0].is_ascii_control());
            }
        }
    }

    #[test]
    fn each_array_of_a_deep_value_needs_its_own_closing_bracket() {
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
        fn the_cursor_accepts_what_serde_json_accepts(parts in prop::collection::vec(prop::sample::select(PARTS.to_vec()), 1..12)) {
            let text = parts.concat();
            prop_assert_eq!(is_passed(&text), is_json(&text));
            let list = format!("[{}]", parts.join(","));
            prop_assert_eq!(is_passed(&list), is_json(&list));
        }
    }
}
