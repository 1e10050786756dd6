//! Sets `"store": false` in a response that should have been stored but could not be.

use bytes::Bytes;
use std::ops::Range;

/// Changes `"store": true` to `"store": false` in the JSON object `response` where it appears in `last`, the final
/// bytes to send to the client. Returns `last` unchanged if it does not contain the whole object.
pub(super) fn clear_store_flag(response: &[u8], last: Bytes) -> Bytes {
    let Some(place) = find_store_flag(response) else { return last };
    let Some(begin) = memchr::memmem::find(&last, response) else { return last };
    let before = &last[..begin + place.start];
    let after = &last[begin + place.end..];
    Bytes::from([before, b"false", after].concat())
}

/// Returns the byte range of `true` in a JSON object's top-level `"store": true`, or `None` if the field is missing or
/// has another value.
fn find_store_flag(json: &[u8]) -> Option<Range<usize>> {
    let mut depth = 0usize;
    let mut at = 0;
    let mut last = &b""[..];
    while let Some(&byte) = json.get(at) {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b'"' => {
                let end = at + 1 + find_closing_quote(&json[at + 1..])?;
                last = &json[at + 1..end];
                at = end;
            }
            b':' if depth == 1 && last == b"store" => {
                let value = at + 1 + json[at + 1..].iter().position(|byte| !byte.is_ascii_whitespace())?;
                return json[value..].starts_with(b"true").then_some(value..value + 4);
            }
            _ => {}
        }
        at += 1;
    }
    None
}

/// Returns the offset of the closing quote of a JSON string whose opening quote has been read.
fn find_closing_quote(rest: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += memchr::memchr2(b'"', b'\\', &rest[at..])?;
        if rest[at] == b'"' {
            return Some(at);
        }
        at += 2;
        if at > rest.len() {
            return None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_top_level_store_flag_is_cleared() {
        let response =
            r#"{"id":"r","metadata":{"store": true},"output":[{"text":"\"store\": true \\"}],"store" : true,"x":1}"#;
        let event = format!("event: response.completed\ndata: {{\"response\":{response}}}\n\n");
        let told = clear_store_flag(response.as_bytes(), event.clone().into());
        assert_eq!(String::from_utf8_lossy(&told), event.replace(r#""store" : true"#, r#""store" : false"#));
        for (response, last) in
            [(r#"{"store":false}"#, r#"{"store":false}"#), ("{", "{"), (r#"{"store":true}"#, "rest")]
        {
            assert_eq!(super::clear_store_flag(response.as_bytes(), Bytes::from_static(last.as_bytes())), last);
        }
    }
}
