//! Pictures and sound in base64 are no texts: whoever looks at the texts of an answer gets it without them, since what it replaced there would break them.

use crate::strings::replaced;
use memchr::memmem;
use std::ops::Range;

/// Members that hold one.
const NAMES: [&str; 3] = ["\"b64_json\"", "\"image_base64\"", "\"audio\""];

/// The answer with empty texts in their places.
pub fn without_encoded(answer: &str) -> String {
    replaced(answer, &places(answer).into_iter().map(|at| (at, String::new())).collect::<Vec<_>>())
}

/// Puts those of `answer` back into what became of it.
pub fn with_encoded(changed: &str, answer: &str) -> String {
    let pairs = places(changed).into_iter().zip(places(answer));
    replaced(changed, &pairs.map(|(empty, at)| (empty, answer[at].to_owned())).collect::<Vec<_>>())
}

/// Where they stand, without their quotes.
fn places(text: &str) -> Vec<Range<usize>> {
    let ends = NAMES.iter().flat_map(|name| memmem::find_iter(text.as_bytes(), name).map(|at| at + name.len()));
    let mut places: Vec<_> = ends
        .filter_map(|end| {
            let value = text[end..].trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?;
            let start = text.len() - value.len();
            Some(start..start + value.find('"')?)
        })
        .collect();
    places.sort_by_key(|at| at.start);
    places
}
