//! The Gemini `generateContent` format.

pub(crate) mod read;
pub mod reply;
pub(crate) mod schema;
pub(crate) mod stream;
mod tool_call_ids;
pub(crate) mod usage;
pub(crate) mod write;

use super::Wire;
use super::request_outline::{self, Names, RequestOutline, Top};
use crate::error::Error;

struct Contents;

impl Names for Contents {
    const PROMPT: &'static str = "contents";
    const HAS_MODEL: bool = false;

    fn named(name: &str) -> Option<Top> {
        Some(match name {
            "contents" => Top::Prompt("contents"),
            "systemInstruction" | "system_instruction" => Top::Prompt("systemInstruction"),
            "generationConfig" | "generation_config" => Top::Generation,
            "tools" => Top::Schema("tools"),
            "serviceTier" | "service_tier" => Top::Other("serviceTier"),
            "cachedContent" | "cached_content" => Top::Other("cachedContent"),
            _ => return None,
        })
    }
}

struct Counted;

impl Names for Counted {
    const PROMPT: &'static str = "contents";
    const IS_LIST: bool = false;
    const HAS_MODEL: bool = false;

    fn named(name: &str) -> Option<Top> {
        match name {
            // This field wraps a complete request when more than `contents` is to be counted.
            "generateContentRequest" | "generate_content_request" => Some(Top::Prompt("contents")),
            name => Contents::named(name),
        }
    }
}

/// Parses the outline of a `generateContent` request.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub(crate) fn head(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<Contents>(Wire::Gemini, body)
}

/// Parses the outline of a token counting request.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub fn head_to_count(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<Counted>(Wire::Gemini, body)
}
