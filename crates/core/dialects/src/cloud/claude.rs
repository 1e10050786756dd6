//! Anthropic's messages at a cloud. Sources: Anthropic's pages "Claude on Google Cloud", "Claude in Amazon Bedrock" and "Claude in Microsoft
//! Foundry", each under "Features not supported", 2026-12.

use super::edit::{Object, edited, has, member, remove, visit, written};
use super::{ClaudeHeaders, Cloud};
use crate::Error;
use crate::build::{array_text, quoted};
use crate::fields::Members;

/// The version of Anthropic's API that the clouds have names of their own for.
const FIRST_VERSION: &str = "2023-06-01";

/// Where blocks stand in a request.
const BLOCKS: [&[&str]; 2] = [&["messages", "content"], &["messages", "content", "content"]];

pub(super) fn fitted(cloud: Cloud, model: &str, body: &str, said: &ClaudeHeaders) -> Result<Option<String>, Error> {
    // Bedrock has refused Claude Code's line for Anthropic's books (anthropics/claude-code#24168), and no cloud needs it.
    let unbilled = crate::billing::without(body.as_bytes()).and_then(|bytes| String::from_utf8(bytes).ok());
    let cleaned = without_scopes(unbilled.as_deref().unwrap_or(body)).or(unbilled);
    let body = cleaned.as_deref().unwrap_or(body);
    let Members(mut members) = serde_json::from_str(body).map_err(|cause| crate::not_json(&cause))?;
    if let Some((member, what)) = lacked_member(cloud, &members).or_else(|| lacked_tool(cloud, &members)) {
        return Err(cloud.lacks(member, &what));
    }
    if let Some(what) = lacked_source(cloud, body) {
        return Err(cloud.lacks("messages", what));
    }
    let version = match said.version.as_deref() {
        _ if cloud.invokes(model) => "bedrock-2023-05-31",
        _ if cloud != Cloud::Vertex => return Ok(cleaned),
        None | Some(FIRST_VERSION) => "vertex-2023-10-16",
        Some(newer) => newer,
    };
    let (version, betas) = (quoted(version), array_text(|array| said.betas.iter().for_each(|beta| array.text(beta))));
    // The path has the model.
    remove(&mut members, "model");
    remove(&mut members, "anthropic_version");
    members.push(("anthropic_version".into(), &version));
    if cloud.invokes(model) {
        remove(&mut members, "stream");
        if !said.betas.is_empty() {
            remove(&mut members, "anthropic_beta");
            members.push(("anthropic_beta".into(), &betas));
        }
    }
    Ok(Some(written(&members)))
}

/// Claude Code's cache marks may say whom a cache is shared with, which no cloud takes. Source: LiteLLM, `_remove_scope_from_cache_control`.
fn without_scopes(body: &str) -> Option<String> {
    if !has(body, "\"scope\"") {
        return None;
    }
    let without = |body: &str, path: &[&str]| edited(body, path, &mut |mark| remove(mark, "scope"));
    let of_head = without(body, &["system|tools", "cache_control"]);
    without(of_head.as_deref().unwrap_or(body), &["messages", "content", "cache_control"]).or(of_head)
}

fn lacked_member(cloud: Cloud, request: &Object<'_>) -> Option<(&'static str, String)> {
    let lacked: &[&str] = match cloud {
        // What else it has depends on who hosts the deployment, and it refuses that by name itself.
        Cloud::Azure => &["fallbacks"],
        _ => &["fallbacks", "mcp_servers", "container", "inference_geo"],
    };
    if let Some(name) = lacked.iter().find(|name| member(request, name).is_some_and(|raw| raw != "[]")) {
        return Some((name, format!("`{name}`")));
    }
    let mut has_format = false;
    if let Some(config) = member(request, "output_config").filter(|_| cloud == Cloud::BedrockMantle) {
        visit(config, &[], &mut |config| has_format |= member(config, "format").is_some());
    }
    has_format.then(|| ("output_config", "a schema of the answer (`output_config.format`)".to_owned()))
}

fn lacked_tool(cloud: Cloud, request: &Object<'_>) -> Option<(&'static str, String)> {
    let lacked: &[&str] = match cloud {
        Cloud::Azure => &["advisor"],
        Cloud::Vertex => &["advisor", "code_execution", "web_fetch", "mcp_toolset"],
        Cloud::Bedrock | Cloud::BedrockMantle => {
            &["advisor", "code_execution", "web_fetch", "mcp_toolset", "web_search"]
        }
    };
    let mut found = None;
    visit(member(request, "tools")?, &[], &mut |tool| {
        let kind = member(tool, "type").unwrap_or_default().trim_matches('"');
        found = found.or(lacked.iter().find(|name| kind.starts_with(**name)));
    });
    found.map(|name| ("tools", format!("the tool `{name}`")))
}

fn lacked_source(cloud: Cloud, body: &str) -> Option<&'static str> {
    if cloud == Cloud::Azure || !has(body, "\"url\"") && !has(body, "\"file_id\"") {
        return None;
    }
    let mut found = None;
    for blocks in BLOCKS {
        visit(body, &[blocks, &["source"]].concat(), &mut |source| {
            found = found.or(match member(source, "type") {
                Some("\"url\"") => Some("pictures and documents by URL, but only as data"),
                Some("\"file\"") => Some("files by `file_id`, but only as data"),
                _ => None,
            });
        });
    }
    found
}
