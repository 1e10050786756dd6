//! Finds the tools in a request that the provider runs and bills, and limits the number of calls to those tools.
//!
//! Sources, 2026-12: the SDKs of OpenAI (`types/responses/tool_param.py`, `max_tool_calls`), Anthropic (`types/beta/beta_*_tool_*_param.py`,
//! `max_uses`) and Google (`Tool`).

use crate::Wire;
pub use crate::chat::ToolKind;
use crate::chat::{ImageOptions, valid_model_name};
use crate::fields::Members;
use crate::json;
use crate::json_writer::object_text;
use crate::request_outline::RequestOutline;
use aho_corasick::packed::Searcher;
use simdutf8::basic::from_utf8;
use std::sync::LazyLock;

/// The tools that providers run themselves, as pairs of a name prefix and the tool's kind. The prefix is matched
/// against the tool's `type`, or its field name in Google's format. A kind of `None` means that the tool has no fee
/// beyond the tokens of its results.
const TYPES: [(&str, Option<ToolKind>); 21] = [
    ("web_search", Some(ToolKind::WebSearch)),
    ("x_search", Some(ToolKind::WebSearch)),
    ("enterpriseWebSearch", Some(ToolKind::WebSearch)),
    ("enterprise_web_search", Some(ToolKind::WebSearch)),
    ("googleMaps", Some(ToolKind::MapsSearch)),
    ("google_maps", Some(ToolKind::MapsSearch)),
    ("google", Some(ToolKind::WebSearch)),
    ("file_search", Some(ToolKind::FileSearch)),
    ("fileSearch", Some(ToolKind::FileSearch)),
    ("retrieval", Some(ToolKind::FileSearch)),
    ("code_interpreter", Some(ToolKind::CodeExecution)),
    ("code_execution_", Some(ToolKind::CodeExecution)),
    ("code_execution", None),
    ("codeExecution", None),
    ("image_generation", Some(ToolKind::ImageGeneration)),
    ("advisor", Some(ToolKind::Advisor)),
    ("web_fetch", None),
    ("mcp", None),
    ("url_context", None),
    ("urlContext", None),
    ("video_read", None),
];

/// The start of the ID of a search that Anthropic did not run, and therefore rejects in a history.
pub(crate) const SEARCH_ID_PREFIX: &str = "srvtoolu_gateway_";

/// The maximum number of provider-run tools of one kind that are read from one request. Each kind is counted
/// separately, so that repeating a cheap tool cannot hide an expensive one.
const TOOLS_MAX: usize = 32;

/// A provider-run tool in a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProviderTool {
    /// The tool's type name exactly as it appears in the request, such as `web_search`.
    pub name: String,
    /// The kind of tool, which determines the fee for a call. `None` if a call costs only tokens.
    pub kind: Option<ToolKind>,
    /// Whether the API has a request field, such as `max_uses`, that limits the number of billed calls to this tool.
    pub supports_cap: bool,
    /// The maximum number of calls to this tool that the client set in the request, if any.
    pub client_cap: Option<u32>,
    /// The model that the tool calls, if the request names one.
    pub model: Option<Box<str>>,
    /// The output token limit for each call to Anthropic's advisor tool, which consults another model.
    pub max_tokens: Option<u64>,
    /// The options of the image generation tool.
    pub image_options: ImageOptions,
    /// The memory size in GB of the container that a code execution tool runs in, if the request sets it. The tool's
    /// fee scales with this size.
    pub container_gb: Option<u32>,
}

/// Returns the provider-run tools of a request.
pub fn find(outline: &RequestOutline, body: &[u8]) -> Vec<ProviderTool> {
    let lists = outline
        .tool_lists(body)
        .filter(|list| may_name_tool(list))
        .flat_map(|list| json::iter_elements(from_utf8(list).unwrap_or_default()));
    let mut counts = [0; ToolKind::ALL.len() + 1];
    let is_read = |tool: &ProviderTool| {
        let count = &mut counts[tool.kind.map_or(ToolKind::ALL.len(), |kind| kind as usize)];
        *count += 1;
        *count <= TOOLS_MAX
    };
    let mut tools: Vec<_> = lists.flat_map(|raw| parse_tool_entry(outline.wire, raw)).filter(is_read).collect();
    if outline.wire == Wire::Responses {
        let client_cap = outline.member(body, "max_tool_calls").and_then(parse_count);
        tools.iter_mut().for_each(|tool| tool.client_cap = client_cap);
    }
    for (name, kind) in [("web_search_options", Some(ToolKind::WebSearch)), ("mcp_servers", None)] {
        if outline.member(body, name).is_some_and(|raw| !["null", "[]"].contains(&raw)) {
            tools.push(ProviderTool { name: name.to_owned(), kind, ..ProviderTool::default() });
        }
    }
    tools
}

/// Returns whether a string in `list` may start with the type of a provider's tool. An agent sends dozens of its own
/// tools with every request, and a search rules them out faster than a parser.
fn may_name_tool(list: &[u8]) -> bool {
    static SEARCHER: LazyLock<Option<Searcher>> = LazyLock::new(|| {
        let names = TYPES.iter().map(|(prefix, _)| *prefix).chain(["shell"]).map(|name| format!("\"{name}"));
        // These escapes can hide a letter or an underscore.
        Searcher::new(names.chain((4..=7).map(|digit| format!("\\u00{digit}"))))
    });
    SEARCHER.as_ref().is_none_or(|searcher| searcher.find(list).is_some())
}

fn parse_count(raw: &str) -> Option<u32> {
    raw.parse::<f64>().ok().filter(|count| *count >= 0.0).map(|count| count as u32)
}

/// Returns the provider-run tools in `raw`, which is one element of a request's `tools` array. In Google's format, one
/// element can contain several tools.
fn parse_tool_entry(wire: Wire, raw: &str) -> Vec<ProviderTool> {
    let Some(Members(members)) = Members::parse(raw) else { return Vec::new() };
    let member = |name: &str| members.iter().rfind(|(known, _)| known == name).map(|(_, raw)| *raw);
    let text = |name: &str| member(name).and_then(json::decode_string);
    let nested = |outer: &str, name: &str| {
        let Members(inner) = Members::parse(member(outer)?)?;
        inner.iter().rfind(|(known, _)| known == name).and_then(|(_, raw)| json::decode_string(raw))
    };
    let names = match text("type") {
        Some(name) => vec![name],
        None if member("name").is_some() => Vec::new(),
        None => members.iter().map(|(name, _)| name.to_string()).collect(),
    };
    let tool = |name: String| {
        let is_hosted_shell = name == "shell" && nested("environment", "type").is_some_and(|place| place != "local");
        let kind = match TYPES.iter().find(|(prefix, _)| name.starts_with(prefix)) {
            Some((_, kind)) => *kind,
            None if is_hosted_shell => Some(ToolKind::CodeExecution),
            None => return None,
        };
        let memory = nested("container", "memory_limit").or_else(|| nested("environment", "memory_limit"));
        Some(ProviderTool {
            name,
            kind,
            // A container is billed once, however often it is called.
            supports_cap: matches!(wire, Wire::Responses | Wire::Anthropic)
                && kind.is_some_and(|kind| kind != ToolKind::CodeExecution),
            client_cap: member("max_uses").and_then(parse_count),
            model: valid_model_name(text("model").as_deref()),
            max_tokens: member("max_tokens").and_then(|raw| raw.parse().ok()),
            image_options: ImageOptions::parse(text("size").as_deref(), text("quality").as_deref()),
            container_gb: memory.and_then(|memory| parse_count(memory.strip_suffix('g')?)).map(|gb| gb.clamp(1, 1_024)),
        })
    };
    names.into_iter().filter_map(tool).collect()
}

/// Limits on how many times one request may call a provider-run tool, so that the tool fees stay within a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ToolCap {
    /// The maximum number of calls to a tool if the client did not set a limit.
    pub default: u32,
    /// The upper bound on the number of calls to a tool. It applies even if the client set a higher limit.
    pub max: u32,
}

impl ToolCap {
    /// Returns the maximum number of calls to a tool: the client's limit, or `default` if there is none, capped at
    /// `max`.
    pub fn max_calls(self, client_cap: Option<u32>) -> u32 {
        client_cap.unwrap_or(self.default).min(self.max)
    }

    /// Sets the tool call limits in a request body. Returns the new body and the name of the field that was set
    /// (`max_tool_calls` or `max_uses`), or `None` if the body needs no change.
    pub fn apply(self, wire: Wire, body: &[u8]) -> Option<(String, &'static str)> {
        let Members(members) = Members::from_body(body)?;
        if wire == Wire::Responses {
            return Some((self.with_limit(&members, "max_tool_calls")?, "max_tool_calls"));
        }
        let mut is_changed = false;
        let written = object_text(|o| {
            for (name, raw) in &members {
                if name != "tools" || !raw.starts_with('[') {
                    o.raw(name, raw);
                    continue;
                }
                o.array("tools", |array| {
                    for tool in json::iter_elements(raw) {
                        let has_cap = parse_tool_entry(wire, tool).iter().any(|tool| tool.supports_cap);
                        let limited = Members::parse(tool).filter(|_| has_cap);
                        let limited = limited.and_then(|Members(tool)| self.with_limit(&tool, "max_uses"));
                        is_changed |= limited.is_some();
                        array.raw(limited.as_deref().unwrap_or(tool));
                    }
                });
            }
        });
        is_changed.then_some((written, "max_uses"))
    }

    /// Serializes the JSON object `members` with its call limit `field`, e.g. `max_uses`, set to the number of tool
    /// calls that this cap allows. Duplicates of `field` are removed. Returns `None` if the object needs no change.
    fn with_limit(self, members: &[(std::borrow::Cow<'_, str>, &str)], field: &str) -> Option<String> {
        let set: Vec<_> = members.iter().filter(|(name, _)| name == field).map(|(_, raw)| parse_count(raw)).collect();
        let limit = self.max_calls(set.last().copied().flatten());
        (set != [Some(limit)]).then(|| {
            object_text(|o| {
                for (name, raw) in members.iter().filter(|(name, _)| name != field) {
                    o.raw(name, raw);
                }
                o.integer(field, limit.into());
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Route;
    use serde_json::{Value, json};

    fn found(wire: Wire, tools: &Value) -> Vec<(Option<ToolKind>, bool)> {
        let body =
            json!({"model": "m", "messages": [{}], "max_tokens": 9, "input": "x", "contents": [{}], "tools": tools})
                .to_string();
        let asked = crate::parse_outline(&Route::from_wire(wire), body.as_bytes()).unwrap();
        find(&asked, body.as_bytes()).iter().map(|tool| (tool.kind, tool.supports_cap)).collect()
    }

    #[test]
    fn provider_tools_are_found_and_client_tools_are_not() {
        let search = Some(ToolKind::WebSearch);
        let schema = json!({"type": "web_search"});
        let anthropic = json!([{"type": "web_search_20250305", "name": "web_search"}, {"name": "web_search", "input_schema": schema},
            {"type": "bash_20250124", "name": "bash"}, {"type": "web_fetch_20250910"}]);
        assert_eq!(found(Wire::Anthropic, &anthropic), [(search, true), (None, false)]);
        let openai = json!([{"type": "function", "name": "web_search"}, {"type": "shell", "environment": {"type": "local"}},
            {"type": "shell", "environment": {"type": "container_auto"}}, {"type": "image_generation"}]);
        let expected = [(Some(ToolKind::CodeExecution), false), (Some(ToolKind::ImageGeneration), true)];
        assert_eq!(found(Wire::Responses, &openai), expected);
        assert!(may_name_tool(br#"[{"type":"web\u005Fsearch"}]"#));
        let google = json!([{"codeExecution": {}, "functionDeclarations": [], "googleSearch": {}}]);
        assert_eq!(found(Wire::Gemini, &google), [(None, false), (search, false)]);
    }

    #[test]
    fn a_cap_is_added_or_lowered_and_never_raised() {
        let cap = ToolCap { default: 5, max: 8 };
        for (client, sent) in [
            ("", Some(5)),
            (r#","max_tool_calls":null"#, Some(5)),
            (r#","max_tool_calls":7"#, None),
            (r#","max_tool_calls":0"#, None),
            (r#","max_tool_calls":2.0"#, None),
            (r#","max_tool_calls":9"#, Some(8)),
            (r#","max_tool_calls":900,"max_tool_calls":2"#, Some(2)),
        ] {
            let written = cap.apply(Wire::Responses, format!(r#"{{"input":"x"{client}}}"#).as_bytes());
            let expected = sent.map(|calls| format!(r#"{{"input":"x","max_tool_calls":{calls}}}"#));
            assert_eq!(written.map(|(body, _)| body), expected, "{client}");
        }
        let tools =
            br#"{"tools":[{"name":"f"},{"type":"web_search_20250305"},{"type":"advisor_20260301","max_uses":1}]}"#;
        let expected = r#"{"tools":[{"name":"f"},{"type":"web_search_20250305","max_uses":5},{"type":"advisor_20260301","max_uses":1}]}"#;
        assert_eq!(cap.apply(Wire::Anthropic, tools), Some((expected.to_owned(), "max_uses")));
    }
}
