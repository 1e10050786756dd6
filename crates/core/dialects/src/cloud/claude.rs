//! Adapts Anthropic Messages requests to cloud platforms.
//!
//! Sources: the "Features not supported" sections of Anthropic's pages "Claude on Google Cloud", "Claude in Amazon
//! Bedrock" and "Claude in Microsoft Foundry", 2026-12.

use super::{ClaudeHeaders, Cloud};
use crate::Error;
use crate::fields::Members;
use crate::json_edit::{Object, contains, edit_objects, member, remove, to_json, visit_objects};
use crate::json_writer::{array_text, quoted};

/// The default value of the `anthropic-version` header. Vertex AI and Bedrock's `InvokeModel` API require it to be
/// replaced with their own version strings.
const FIRST_VERSION: &str = "2023-06-01";

/// The JSON paths at which a Messages request can contain content blocks: directly in a message, or nested in a tool
/// result.
const BLOCK_PATHS: [&[&str]; 2] = [&["messages", "content"], &["messages", "content", "content"]];

pub(super) fn adapt_request(
    cloud: Cloud,
    model: &str,
    body: &str,
    headers: &ClaudeHeaders,
) -> Result<Option<String>, Error> {
    // Bedrock has been seen to reject Claude Code's billing header line (anthropics/claude-code#24168), and no platform
    // needs it.
    let unbilled =
        crate::billing_header::strip_from_body(body.as_bytes()).and_then(|bytes| String::from_utf8(bytes).ok());
    let cleaned = strip_cache_scopes(unbilled.as_deref().unwrap_or(body)).or(unbilled);
    let body = cleaned.as_deref().unwrap_or(body);
    let Members(mut members) = serde_json::from_str(body).map_err(|cause| crate::invalid_json_error(&cause))?;
    if let Some((member, feature)) = unsupported_field(cloud, &members).or_else(|| unsupported_tool(cloud, &members)) {
        return Err(super::unsupported_error(cloud, member, &feature));
    }
    if let Some(feature) = unsupported_source(cloud, body) {
        return Err(super::unsupported_error(cloud, "messages", feature));
    }
    let version = match headers.version.as_deref() {
        _ if cloud.uses_invoke_model(model) => "bedrock-2023-05-31",
        _ if cloud != Cloud::Vertex => return Ok(cleaned),
        None | Some(FIRST_VERSION) => "vertex-2023-10-16",
        Some(newer) => newer,
    };
    let version = quoted(version);
    let betas = array_text(|array| headers.betas.iter().for_each(|beta| array.text(beta)));
    // The model is specified in the path.
    remove(&mut members, "model");
    remove(&mut members, "anthropic_version");
    members.push(("anthropic_version".into(), &version));
    if cloud.uses_invoke_model(model) {
        remove(&mut members, "stream");
        if !headers.betas.is_empty() {
            remove(&mut members, "anthropic_beta");
            members.push(("anthropic_beta".into(), &betas));
        }
    }
    Ok(Some(to_json(&members)))
}

/// Returns `body` with the `scope` field removed from its `cache_control` objects, or `None` if there is nothing to
/// remove. Claude Code may set this field to control cache sharing, but no cloud platform accepts it. Source: LiteLLM,
/// `_remove_scope_from_cache_control`.
fn strip_cache_scopes(body: &str) -> Option<String> {
    if !contains(body, "\"scope\"") {
        return None;
    }
    let without = |body: &str, path: &[&str]| edit_objects(body, path, &mut |mark| remove(mark, "scope"));
    let of_head = without(body, &["system|tools", "cache_control"]);
    without(of_head.as_deref().unwrap_or(body), &["messages", "content", "cache_control"]).or(of_head)
}

fn unsupported_field(cloud: Cloud, request: &Object<'_>) -> Option<(&'static str, String)> {
    let unsupported: &[&str] = match cloud {
        // Support for other features depends on who hosts the deployment, and Azure itself names the feature when it
        // rejects one.
        Cloud::Azure => &["fallbacks"],
        _ => &["fallbacks", "mcp_servers", "container", "inference_geo"],
    };
    if let Some(name) = unsupported.iter().find(|name| member(request, name).is_some_and(|raw| raw != "[]")) {
        return Some((name, format!("`{name}`")));
    }
    let mut has_format = false;
    if let Some(config) = member(request, "output_config").filter(|_| cloud == Cloud::BedrockMantle) {
        visit_objects(config, &[], &mut |config| has_format |= member(config, "format").is_some());
    }
    has_format.then(|| ("output_config", "structured outputs (`output_config.format`)".to_owned()))
}

fn unsupported_tool(cloud: Cloud, request: &Object<'_>) -> Option<(&'static str, String)> {
    let unsupported: &[&str] = match cloud {
        Cloud::Azure => &["advisor"],
        Cloud::Vertex => &["advisor", "code_execution", "web_fetch", "mcp_toolset"],
        Cloud::Bedrock | Cloud::BedrockMantle => {
            &["advisor", "code_execution", "web_fetch", "mcp_toolset", "web_search"]
        }
    };
    let mut found = None;
    visit_objects(member(request, "tools")?, &[], &mut |tool| {
        let kind = member(tool, "type").unwrap_or_default().trim_matches('"');
        found = found.or(unsupported.iter().find(|name| kind.starts_with(**name)));
    });
    found.map(|name| ("tools", format!("the `{name}` tool")))
}

fn unsupported_source(cloud: Cloud, body: &str) -> Option<&'static str> {
    if cloud == Cloud::Azure || !contains(body, "\"url\"") && !contains(body, "\"file_id\"") {
        return None;
    }
    let mut found = None;
    for blocks in BLOCK_PATHS {
        visit_objects(body, &[blocks, &["source"]].concat(), &mut |source| {
            found = found.or(match member(source, "type") {
                Some("\"url\"") => Some("images and documents passed by URL (only inline data)"),
                Some("\"file\"") => Some("files passed by `file_id` (only inline data)"),
                _ => None,
            });
        });
    }
    found
}
