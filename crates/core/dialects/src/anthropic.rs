//! The Anthropic Messages format.

pub(crate) mod read;
pub(crate) mod repair;
pub(crate) mod reply;
pub(crate) mod stream;
mod usage;
pub(crate) mod write;

use super::Wire;
use super::request_outline::{self, FieldNames, RequestOutline, TopField};
use crate::error::Error;

struct MessagesFields;

impl FieldNames for MessagesFields {
    const PROMPT: &'static str = "messages";

    fn classify(name: &str) -> Option<TopField> {
        Some(match name {
            "model" => TopField::Model,
            "messages" => TopField::Prompt("messages"),
            "system" => TopField::Prompt("system"),
            "stream" => TopField::Stream,
            "max_tokens" => TopField::Cap("max_tokens"),
            "tools" => TopField::Schema("tools"),
            "output_config" => TopField::Schema("output_config"),
            "speed" => TopField::Other("speed"),
            "inference_geo" => TopField::Other("inference_geo"),
            "mcp_servers" => TopField::Other("mcp_servers"),
            "metadata" => TopField::Other("metadata"),
            "thinking" => TopField::Other("thinking"),
            "thread" => TopField::Other("thread"),
            _ => return None,
        })
    }
}

/// Parses only the parts of an Anthropic Messages request that the gateway needs for routing and limits, such as the
/// model and `max_tokens`.
pub(crate) fn parse_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    let outline = parse_count_outline(body)?;
    if outline.params.output_max.is_none() {
        return Err(Error::invalid("max_tokens", "Missing required parameter: 'max_tokens'."));
    }
    Ok(outline)
}

/// Parses only the parts of an Anthropic token counting request that the gateway needs for routing and limits. Unlike a
/// Messages request, it does not require `max_tokens`.
pub fn parse_count_outline(body: &[u8]) -> Result<RequestOutline, Error> {
    request_outline::read::<MessagesFields>(Wire::Anthropic, body)
}
