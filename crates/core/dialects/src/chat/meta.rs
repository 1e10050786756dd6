//! The parts of a response that the gateway supplies.

use super::Block;

/// The metadata that a response contains in addition to the model's output.
#[derive(Clone, Debug, Default)]
pub struct ResponseMeta {
    /// The unique part of the response ID, without the prefix that each API format adds, such as `chatcmpl-`.
    pub id: String,
    /// The creation time, in wall-clock seconds since the Unix epoch.
    pub created_s: u64,
    /// The model that the client requested.
    pub model: String,
    /// The gateway's own count of input tokens, for clients that expect a count before the upstream reports usage.
    pub prompt_tokens: u64,
    /// Whether the client asked for token usage at the end of the stream. Only relevant to API formats in which usage
    /// reporting is optional.
    pub wants_usage: bool,
    /// Whether a streaming response is sent as one JSON array (a Gemini option) instead of as server-sent events.
    pub is_array: bool,
    /// The request fields that the response echoes, as names and JSON values.
    pub echoed_fields: Vec<(&'static str, String)>,
    /// The names of the tool namespaces (named groups of tools) in the request. Empty if the request's API format has
    /// no namespaces.
    pub namespaces: Vec<String>,
    /// The names of the request's custom tools, which take free-form text input, if its format supports them.
    pub custom_tools: Vec<String>,
}

impl ResponseMeta {
    /// Returns whether `block` is a call to a custom tool, which takes free-form text input.
    pub(crate) fn is_custom(&self, block: &Block) -> bool {
        matches!(block, Block::Tool { name, .. } if self.custom_tools.contains(name))
    }
}
