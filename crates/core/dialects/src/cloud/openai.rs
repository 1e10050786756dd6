//! OpenAI's two dialects at a cloud.

use super::Cloud;
use super::edit::{edited, has, member, remove, visit};
use crate::Error;
use crate::build::quoted;

/// How the names of Mistral's models begin at Vertex, which has a path of their own for them.
pub(super) const MISTRAL: &str = "mistralai/";

/// A chat for Mistral at Vertex: it wants the bare name, refuses members that it does not know, and tells usage unasked.
///
/// Sources: Google, "Mistral AI models"; LiteLLM, `vertex_ai_partner_models/main.py`.
pub(super) fn for_mistral(name: &str, body: &str) -> Option<String> {
    let bare = quoted(name.split('@').next().unwrap_or(name));
    let rest = edited(body, &[], &mut |request| remove(request, "stream_options") | remove(request, "model"))?;
    let rest = rest.strip_prefix('{')?;
    Some(format!("{{\"model\":{bare}{}{rest}", if rest == "}" { "" } else { "," }))
}

/// Refuses the tools of Responses that OpenAI runs itself, and Bedrock does not.
///
/// Source: OpenAI, "OpenAI on Amazon Bedrock", "Responses API feature availability", 2026-12.
pub(super) fn check_tools(cloud: Cloud, body: &str) -> Result<(), Error> {
    if !matches!(cloud, Cloud::Bedrock | Cloud::BedrockMantle) || !has(body, "\"tools\"") {
        return Ok(());
    }
    let mut lacked = None;
    visit(body, &["tools"], &mut |tool| {
        let kind = member(tool, "type").unwrap_or_default().trim_matches('"');
        let found = match kind {
            "file_search" | "image_generation" | "code_interpreter" | "shell" => Some(format!("the tool `{kind}`")),
            "mcp" if member(tool, "server_url").is_some() => Some("the tool `mcp` with a `server_url`".to_owned()),
            _ if kind.starts_with("web_search") && cloud == Cloud::Bedrock => Some("the tool `web_search`".to_owned()),
            _ => None,
        };
        lacked = lacked.take().or(found);
    });
    lacked.map_or(Ok(()), |what| Err(cloud.lacks("tools", &what)))
}
