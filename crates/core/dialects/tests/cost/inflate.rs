//! Turns a small JSON text into an expensive one by repeating one of its elements. The cost tests and the fuzz targets share this file.

use std::ops::Range;

/// Returns the position of every array element and object member. The text does not have to be valid.
pub(crate) fn elements(text: &[u8]) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut starts = Vec::new();
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (at, &byte) in text.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'[' | b'{' => starts.push(at + 1),
            b',' | b']' | b'}' => {
                found.extend(starts.pop().map(|start| start..at).filter(|element| !element.is_empty()));
                starts.extend((byte == b',').then_some(at + 1));
            }
            _ => {}
        }
    }
    found
}

/// Returns the text with `count` copies of `element`. Each `~` outside the element becomes `length` letters, and each inside it one letter.
pub(crate) fn inflate(text: &[u8], element: &Range<usize>, count: usize, length: usize) -> Vec<u8> {
    let fill =
        |part: &[u8], length: usize| part.split(|byte| *byte == b'~').collect::<Vec<_>>().join(&vec![b'x'; length][..]);
    let copies = vec![fill(&text[element.clone()], 1); count].join(&b',');
    [fill(&text[..element.start], length), copies, fill(&text[element.end..], length)].concat()
}
