//! Removes base64 images and audio from a response before its text is scanned, and restores them afterward. A
//! replacement inside the encoded data would corrupt it.

use crate::strings::replaced;
use memchr::memmem;
use std::ops::Range;

/// The fields that contain base64 media.
const NAMES: [&str; 3] = ["\"b64_json\"", "\"image_base64\"", "\"audio\""];

/// Returns the response with each base64 value replaced by an empty string.
pub fn without_encoded(answer: &str) -> String {
    replaced(answer, &places(answer).into_iter().map(|at| (at, String::new())).collect::<Vec<_>>())
}

/// Restores the base64 values of the original `answer` into its edited copy `changed`.
pub fn with_encoded(changed: &str, answer: &str) -> String {
    let pairs = places(changed).into_iter().zip(places(answer));
    replaced(changed, &pairs.map(|(empty, at)| (empty, answer[at].to_owned())).collect::<Vec<_>>())
}

/// Returns the byte ranges of the base64 values, excluding their quotes.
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
