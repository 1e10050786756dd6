//! Tests that requests match what the cloud platforms' own clients send.

use super::*;
use serde_json::{Value, json};

fn fitted(cloud: Cloud, wire: Wire, model: &str, body: &Value, said: &ClaudeHeaders) -> Result<Value, String> {
    let fitted =
        adapt_request(cloud, wire, model, format!(" {body:#}").as_bytes(), said).map_err(|error| error.to_string())?;
    Ok(fitted.map_or_else(|| body.clone(), |text| serde_json::from_str(&text).unwrap()))
}

#[test]
fn each_format_has_its_path() {
    let profile = "arn:aws:bedrock:us-east-1:1:application-inference-profile/abc";
    for (cloud, wire, model, is_stream, expected) in [
        (
            Cloud::Vertex,
            Wire::Anthropic,
            "claude-4@2025",
            false,
            "/publishers/anthropic/models/claude-4@2025:rawPredict",
        ),
        (Cloud::Vertex, Wire::Anthropic, "a/b?", true, "/publishers/anthropic/models/a%2Fb%3F:streamRawPredict"),
        (Cloud::Vertex, Wire::Gemini, "g", true, "/publishers/google/models/g:streamGenerateContent?alt=sse"),
        (Cloud::Vertex, Wire::Gemini, "endpoints/7", false, "/endpoints/7:generateContent"),
        (Cloud::Vertex, Wire::Chat, "meta/llama", true, "/endpoints/openapi/chat/completions"),
        (Cloud::Azure, Wire::Anthropic, "claude-v1", true, "/messages"),
        (Cloud::Bedrock, Wire::Anthropic, "us.anthropic.claude-opus-5", true, "/messages"),
        (
            Cloud::Bedrock,
            Wire::Anthropic,
            "us.claude-v1:0",
            true,
            "/model/us.claude-v1%3A0/invoke-with-response-stream",
        ),
        (
            Cloud::Bedrock,
            Wire::Anthropic,
            profile,
            false,
            "/model/arn%3Aaws%3Abedrock%3Aus-east-1%3A1%3Aapplication-inference-profile%2Fabc/invoke",
        ),
        (Cloud::Bedrock, Wire::Chat, "deepseek.v3-v1:0", false, "/chat/completions"),
    ] {
        assert_eq!(cloud.path(wire, model, is_stream), expected);
    }
}

#[test]
fn claude_gets_in_the_body_what_the_path_and_headers_do_not_carry() {
    let mark = |mark: Value| json!([{"type": "text", "text": "hi", "cache_control": mark}]);
    let scoped = mark(json!({"type": "ephemeral", "scope": "global"}));
    let plain = mark(json!({"type": "ephemeral"}));
    let asked = json!({"model": "m", "stream": true, "system": scoped, "messages": [{"content": scoped}], "new": 1});
    let said = ClaudeHeaders { version: Some("2023-06-01".into()), betas: vec!["b".into()] };
    let with = |more: Value| {
        let mut all = json!({"system": plain, "messages": [{"content": plain}], "new": 1});
        all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        Ok(all)
    };
    let at = |cloud, model, said| fitted(cloud, Wire::Anthropic, model, &asked, said);
    assert_eq!(at(Cloud::Vertex, "m", &said), with(json!({"stream": true, "anthropic_version": "vertex-2023-10-16"})));
    let invoked = with(json!({"anthropic_version": "bedrock-2023-05-31", "anthropic_beta": ["b"]}));
    assert_eq!(at(Cloud::Bedrock, "m-v1:0", &said), invoked);
    for cloud in [Cloud::Azure, Cloud::Bedrock, Cloud::BedrockMantle] {
        assert_eq!(at(cloud, "m", &said), with(json!({"model": "m", "stream": true})));
    }
    let newer = ClaudeHeaders { version: Some("2026-10-21".into()), ..said.clone() };
    assert_eq!(at(Cloud::Vertex, "m", &newer).unwrap()["anthropic_version"], "2026-10-21");
    assert_eq!(at(Cloud::Bedrock, "m-v1:0", &newer), invoked, "those models know no other");
}

#[test]
fn the_anthropic_billing_line_is_not_sent_to_any_cloud() {
    let texts =
        ["x-anthropic-billing-header: cc_version=2", "be brief"].map(|text| json!({"type": "text", "text": text}));
    let taken = fitted(Cloud::Bedrock, Wire::Anthropic, "m", &json!({"system": texts}), &ClaudeHeaders::default());
    assert_eq!(taken, Ok(json!({"system": [texts[1]]})));
}

#[test]
fn unsupported_features_are_rejected_by_name() {
    use Cloud::{Azure, Bedrock, BedrockMantle, Vertex};
    let source = |source: Value| json!([{"type": "image", "source": source}]);
    let by_url = source(json!({"type": "url", "url": "https://a.example/b.png"}));
    let in_result = json!([{"type": "tool_result", "content": source(json!({"type": "file", "file_id": "f"}))}]);
    let own = json!([{"type": "tool_use", "input": {"source": {"type": "url"}}}]);
    for (body, name, lacking) in [
        (json!({"messages": [{"content": by_url}]}), "by URL", &[Vertex, Bedrock, BedrockMantle][..]),
        (json!({"messages": [{"content": in_result}]}), "`file_id`", &[Vertex, Bedrock, BedrockMantle]),
        (json!({"tools": [{"type": "web_search_20250305"}]}), "`web_search`", &[Bedrock, BedrockMantle]),
        (json!({"tools": [{"type": "advisor_20260301"}]}), "`advisor`", &[Vertex, Azure, Bedrock, BedrockMantle]),
        (json!({"mcp_servers": [{}]}), "`mcp_servers`", &[Vertex, Bedrock, BedrockMantle]),
        (json!({"output_config": {"format": {}}}), "`output_config.format`", &[BedrockMantle]),
        (json!({"messages": [{"content": own}], "tools": [{"name": "web_fetch"}], "container": null}), "", &[]),
    ] {
        for cloud in [Vertex, Azure, Bedrock, BedrockMantle] {
            let refusal = fitted(cloud, Wire::Anthropic, "m", &body, &ClaudeHeaders::default()).err();
            assert_eq!(refusal.is_some(), lacking.contains(&cloud), "{cloud:?} {body}");
            assert!(refusal.is_none_or(|said| said.contains(name) && said.contains(cloud.name())), "{body}");
        }
    }
}

#[test]
fn gemini_gets_roles_and_no_tool_call_ids() {
    let at_vertex = |body: Value| fitted(Cloud::Vertex, Wire::Gemini, "g", &body, &ClaudeHeaders::default());
    let asked = json!({"contents": [
        {"role": "model", "parts": [{"functionCall": {"id": "1", "name": "f", "args": {"id": 7}}, "thoughtSignature": "s"}]},
        {"parts": [{"function_response": {"id": "1", "name": "f", "response": {"id": 8}}}]},
    ]});
    let taken = json!({"contents": [
        {"role": "model", "parts": [{"functionCall": {"name": "f", "args": {"id": 7}}, "thoughtSignature": "s"}]},
        {"role": "user", "parts": [{"function_response": {"name": "f", "response": {"id": 8}}}]},
    ]});
    assert_eq!(at_vertex(asked), Ok(taken));
    let file = |uri: &str| json!({"contents": [{"role": "user", "parts": [{"fileData": {"fileUri": uri}}]}]});
    assert!(at_vertex(file("gs://a/b.pdf")).is_ok());
    assert!(
        at_vertex(file("https://generativelanguage.googleapis.com/v1beta/files/a")).unwrap_err().contains("uploaded")
    );
    assert!(at_vertex(json!({"tools": [{"fileSearch": {}}]})).unwrap_err().contains("`fileSearch`"));
}

#[test]
fn a_beta_is_forwarded_where_it_is_supported() {
    assert_eq!(Cloud::Vertex.beta_name("prompt-caching-scope-2026-01-05"), None);
    assert_eq!(Cloud::Bedrock.beta_name("advanced-tool-use-2025-11-20"), Some("tool-search-tool-2025-10-19"));
    assert_eq!(Cloud::Bedrock.beta_name("interleaved-thinking-2025-05-14"), Some("interleaved-thinking-2025-05-14"));
    assert_eq!((Cloud::Vertex.beta_name(""), Cloud::Azure.beta_name("new")), (None, Some("new")));
}

#[test]
fn mistral_gets_a_separate_path_and_its_bare_name() {
    let model = "mistralai/codestral-2@001";
    assert_eq!(
        Cloud::Vertex.path(Wire::Chat, model, true),
        "/publishers/mistralai/models/codestral-2@001:streamRawPredict"
    );
    let asked = json!({"stream_options": {"include_usage": true}, "model": model, "stream": true, "messages": []});
    let at = |cloud| fitted(cloud, Wire::Chat, model, &asked, &ClaudeHeaders::default());
    assert_eq!(at(Cloud::Vertex), Ok(json!({"model": "codestral-2", "stream": true, "messages": []})));
    assert_eq!(at(Cloud::Azure), Ok(asked.clone()));
}

#[test]
fn openai_hosted_tools_are_rejected_where_a_cloud_lacks_them() {
    use Cloud::{Azure, Bedrock, BedrockMantle};
    for (tool, lacking) in [
        (json!({"type": "function", "name": "shell"}), &[][..]),
        (json!({"type": "mcp", "connector_id": "arn:aws:lambda:a"}), &[]),
        (json!({"type": "web_search"}), &[Bedrock]),
        (json!({"type": "file_search"}), &[Bedrock, BedrockMantle]),
        (json!({"type": "mcp", "server_url": "https://a.example"}), &[Bedrock, BedrockMantle]),
    ] {
        for cloud in [Azure, Bedrock, BedrockMantle] {
            let refusal =
                fitted(cloud, Wire::Responses, "m", &json!({"tools": [tool]}), &ClaudeHeaders::default()).err();
            assert_eq!(refusal.is_some(), lacking.contains(&cloud), "{cloud:?} {tool}");
            assert!(refusal.is_none_or(|said| said.contains(tool["type"].as_str().unwrap())), "{tool}");
        }
    }
}
