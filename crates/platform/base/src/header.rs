//! Reads HTTP header values as text without discarding any of them.
//!
//! `HeaderValue::to_str` fails for a whole line if one byte is outside ASCII. A client can put such a byte into a line
//! that a proxy later extends, so code that skips the line also loses what the proxy added.

use std::borrow::Cow;

/// Decodes a header value as UTF-8, or else as Latin-1, which Python's and JavaScript's HTTP clients send. Replacing
/// the invalid bytes instead would merge different names.
pub fn text(value: &[u8]) -> Cow<'_, str> {
    str::from_utf8(value).map_or_else(|_| value.iter().copied().map(char::from).collect(), Cow::Borrowed)
}

/// Returns the trimmed elements of a list header, in order. `lines` are all values of the header.
pub fn elements<'a, V: AsRef<[u8]> + 'a>(
    lines: impl IntoIterator<Item = &'a V>,
    separator: u8,
) -> impl Iterator<Item = Cow<'a, str>> {
    let split = move |line: &'a V| line.as_ref().split(move |byte| *byte == separator);
    lines.into_iter().flat_map(split).map(|element| text(element.trim_ascii()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_the_same_in_utf_8_and_latin_1() {
        assert_eq!([text("José".as_bytes()), text(b"Jos\xe9"), text(b"Jos\xe8")], ["José", "José", "Josè"]);
    }

    #[test]
    fn a_byte_outside_ascii_hides_no_element() {
        let lines = [&b"a, \xe9,b"[..], b"\tc "];
        assert_eq!(Vec::from_iter(elements(&lines, b',')), ["a", "é", "b", "c"]);
    }
}
