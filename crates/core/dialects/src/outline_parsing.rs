//! Selects the parser that reads the outline of a request, by API format.

use crate::request_outline::RequestOutline;
use crate::{Error, Route, Wire, anthropic, embed, endpoints, gemini, openai, responses};

/// Parses a request body into a `RequestOutline`, a shallow summary of its top-level fields such as the model and
/// the stream flag. `route` selects the API format.
pub fn parse_outline(route: &Route, body: &[u8]) -> Result<RequestOutline, Error> {
    if let Some(kind) = route.kind {
        return endpoints::parse_outline(kind, body);
    }
    let mut outline = match route.wire {
        Wire::Converse | Wire::BedrockEmbed => unreachable!("no route has a format that only upstreams use"),
        Wire::Chat => openai::parse_outline(body)?,
        Wire::Responses => responses::parse_outline(body)?,
        Wire::Anthropic => anthropic::parse_outline(body)?,
        Wire::Gemini => gemini::parse_outline(body)?,
        Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => embed::parse_outline(route.wire, body)?,
    };
    if let Some(model) = &route.model {
        outline.params.model.clone_from(model);
    }
    outline.params.stream |= route.stream;
    Ok(outline)
}

/// Parses the body of a token counting request into a `RequestOutline`, a shallow summary of its top-level fields.
pub fn parse_count_outline(wire: Wire, body: &[u8]) -> Result<RequestOutline, Error> {
    match wire {
        Wire::Anthropic => anthropic::parse_count_outline(body),
        Wire::Responses => responses::parse_outline(body),
        // Of these formats, only Gemini has a token counting route.
        _ => gemini::parse_count_outline(body),
    }
}

/// Returns the response body for a token counting request.
pub fn token_count_body(wire: Wire, tokens: u64) -> String {
    match wire {
        Wire::Anthropic => format!(r#"{{"input_tokens":{tokens}}}"#),
        Wire::Responses => format!(r#"{{"object":"response.input_tokens","input_tokens":{tokens}}}"#),
        _ => embed::token_count_body(tokens),
    }
}
