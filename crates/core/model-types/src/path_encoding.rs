//! Encodes model names for the paths of upstream requests.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Gemini's resource names contain `/`, and Vertex AI's versions follow an `@`.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/').remove(b'@');

pub(crate) fn percent_encode(model: &str) -> String {
    utf8_percent_encode(model, ESCAPED).to_string()
}
