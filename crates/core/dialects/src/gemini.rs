//! The Gemini `generateContent` format.

pub(crate) mod logprobs;
pub(crate) mod read;
pub mod reply;
pub(crate) mod schema;
pub(crate) mod stream;
mod tool_call_ids;
pub(crate) mod usage;
pub(crate) mod write;

use super::Wire;
use super::request_outline::{self, FieldNames, RequestOutline, TopField};
use crate::error::Error;

struct GenerateFields;

impl FieldNames for GenerateFields {
    const PROMPT: &'static str = "contents";
    const HAS_MODEL: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        Some(match name {
            "contents" => TopField::Prompt("contents"),
            "systemInstruction" | "system_instruction" => TopField::Prompt("systemInstruction"),
            "generationConfig" | "generation_config" => TopField::Generation,
            "tools" => TopField::Schema("tools"),
            "serviceTier" | "service_tier" => TopField::Other("serviceTier"),
            "cachedContent" | "cached_content" => TopField::Other("cachedContent"),
            _ => return None,
        })
    }
}

struct CountTokensFields;

impl FieldNames for CountTokensFields {
    const PROMPT: &'static str = "contents";
    const IS_LIST: bool = false;
    const HAS_MODEL: bool = false;

    fn classify(name: &str) -> Option<TopField> {
        match name {
            // This field wraps a complete request when more than `contents` is to be counted.
            "generateContentRequest" | "generate_content_request" => Some(TopField::Prompt("contents")),
            name => GenerateFields::classify(name),
        }
    }
}

/// Parses only the parts of a Gemini `generateContent` request that the gateway needs for routing and limits, such as
/// the output token limit.
pub(crate) fn parse_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<GenerateFields>(Wire::Gemini, body)
}

/// Parses only the parts of a Gemini `countTokens` request that the gateway needs, such as the location of the prompt.
pub fn parse_count_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<CountTokensFields>(Wire::Gemini, body)
}
