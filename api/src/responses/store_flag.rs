//! What a client reads of a response that could not be kept: `"store": false`, though it was to be.

use bytes::Bytes;
use std::ops::Range;

/// The end of an answer, which holds the response, without the word that it is kept. What has gone out already stays said.
pub(super) fn without_promise(response: &[u8], last: Bytes) -> Bytes {
    let Some(place) = promise(response) else { return last };
    let Some(begin) = memchr::memmem::find(&last, response) else { return last };
    let (before, after) = (&last[..begin + place.start], &last[begin + place.end..]);
    Bytes::from([before, b"false", after].concat())
}

/// Where a JSON object says `true` for its own member `store`.
fn promise(json: &[u8]) -> Option<Range<usize>> {
    let (mut depth, mut at, mut last) = (0usize, 0, &b""[..]);
    while let Some(&byte) = json.get(at) {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b'"' => {
                let end = at + 1 + end_of_text(&json[at + 1..])?;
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

/// Where a text ends whose opening quote was read.
fn end_of_text(rest: &[u8]) -> Option<usize> {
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
    fn only_the_responses_own_promise_is_taken_back() {
        let response =
            r#"{"id":"r","metadata":{"store": true},"output":[{"text":"\"store\": true \\"}],"store" : true,"x":1}"#;
        let event = format!("event: response.completed\ndata: {{\"response\":{response}}}\n\n");
        let told = without_promise(response.as_bytes(), event.clone().into());
        assert_eq!(String::from_utf8_lossy(&told), event.replace(r#""store" : true"#, r#""store" : false"#));
        for (response, last) in
            [(r#"{"store":false}"#, r#"{"store":false}"#), ("{", "{"), (r#"{"store":true}"#, "rest")]
        {
            assert_eq!(super::without_promise(response.as_bytes(), Bytes::from_static(last.as_bytes())), last);
        }
    }
}
