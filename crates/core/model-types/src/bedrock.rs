//! The paths of Amazon Bedrock's own API.

use crate::percent_encode;

/// The path prefix of Bedrock's own API, relative to the host.
pub const INVOKE_PATH: &str = "/model/";
/// The last path segment of a non-streaming request.
pub const OPERATION: &str = "converse";
/// The last path segment of a streaming request.
pub const STREAM_OPERATION: &str = "converse-stream";
/// The last path segment of an embeddings request, which uses `InvokeModel`.
pub const EMBED_OPERATION: &str = "invoke";

/// Returns the path of `operation` for `model`, relative to the host.
pub(crate) fn path(model: &str, operation: &str) -> String {
    format!("{INVOKE_PATH}{}/{operation}", percent_encode(model).replace('/', "%2F").replace('@', "%40"))
}
