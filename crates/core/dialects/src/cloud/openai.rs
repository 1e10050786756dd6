//! Adapts OpenAI Chat Completions and Responses requests to cloud platforms.

use super::Cloud;
use crate::Error;
use crate::json_edit::{contains, edit_objects, member, remove, visit_objects};
use crate::json_writer::quoted;

/// Adapts a Chat Completions request for a Mistral model on Vertex AI. Sets `model` to `name` without its `@version`
/// suffix, and removes `stream_options`, because that API rejects unknown fields and always reports usage. Returns the
/// new body, or `None` if `body` is invalid or has neither field.
///
/// Sources: Google, "Mistral AI models"; LiteLLM, `vertex_ai_partner_models/main.py`.
pub(super) fn adapt_for_mistral(name: &str, body: &str) -> Option<String> {
    let bare = quoted(name.split('@').next().unwrap_or(name));
    let rest = edit_objects(body, &[], &mut |request| remove(request, "stream_options") | remove(request, "model"))?;
    let rest = rest.strip_prefix('{')?;
    Some(format!("{{\"model\":{bare}{}{rest}", if rest == "}" { "" } else { "," }))
}

/// Returns an error if a Responses API request for Bedrock uses a built-in tool that OpenAI offers but Bedrock does
/// not.
///
/// Source: OpenAI, "OpenAI on Amazon Bedrock", "Responses API feature availability", 2026-12.
pub(super) fn check_tools(cloud: Cloud, body: &str) -> Result<(), Error> {
    if !matches!(cloud, Cloud::Bedrock | Cloud::BedrockMantle) || !contains(body, "\"tools\"") {
        return Ok(());
    }
    let mut unsupported = None;
    visit_objects(body, &["tools"], &mut |tool| {
        let kind = member(tool, "type").unwrap_or_default().trim_matches('"');
        let found = match kind {
            "file_search" | "image_generation" | "code_interpreter" | "shell" => Some(format!("the `{kind}` tool")),
            "mcp" if member(tool, "server_url").is_some() => Some("the `mcp` tool with a `server_url`".to_owned()),
            _ if kind.starts_with("web_search") && cloud == Cloud::Bedrock => Some("the `web_search` tool".to_owned()),
            _ => None,
        };
        unsupported = unsupported.take().or(found);
    });
    unsupported.map_or(Ok(()), |feature| Err(super::unsupported_error(cloud, "tools", &feature)))
}
