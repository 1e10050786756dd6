//! The Anthropic Messages format.

pub(crate) mod read;
pub(crate) mod repair;
pub(crate) mod reply;
pub(crate) mod stream;
mod usage;
pub(crate) mod write;

use super::Wire;
use super::request_outline::{self, Names, RequestOutline, Top};
use crate::error::Error;

struct Messages;

impl Names for Messages {
    const PROMPT: &'static str = "messages";

    fn named(name: &str) -> Option<Top> {
        Some(match name {
            "model" => Top::Model,
            "messages" => Top::Prompt("messages"),
            "system" => Top::Prompt("system"),
            "stream" => Top::Stream,
            "max_tokens" => Top::Cap("max_tokens"),
            "tools" => Top::Schema("tools"),
            "output_config" => Top::Schema("output_config"),
            "speed" => Top::Other("speed"),
            "inference_geo" => Top::Other("inference_geo"),
            "mcp_servers" => Top::Other("mcp_servers"),
            "metadata" => Top::Other("metadata"),
            "thinking" => Top::Other("thinking"),
            _ => return None,
        })
    }
}

/// Parses the outline of a Messages request.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub(crate) fn head(body: &[u8]) -> Result<RequestOutline, Error> {
    let asked = head_to_count(body)?;
    if asked.head.output_max.is_none() {
        return Err(Error::invalid("max_tokens", "Missing required parameter: 'max_tokens'."));
    }
    Ok(asked)
}

/// Parses the outline of a token counting request, which does not require `max_tokens`.
///
/// # Errors
/// Returns [`Error::Invalid`] if a field is missing or has the wrong type. The error names the field.
pub fn head_to_count(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<Messages>(Wire::Anthropic, body)
}
