//! Tests request translation between API formats, and the minimal edits made when both sides use the same format.

use super::super::*;
use super::{anthropic, asked, gemini, holds, openai, refused_at, translated, with};
use crate::chat::RequestChanges;
use crate::chat::Usage;
use bytes::Bytes;
use serde_json::{Value, json};

#[test]
fn openai_requests_are_translated_to_the_other_formats() {
    let schema = json!({"type": "object", "properties": {"b": {"type": "string"}, "a": {"type": "integer"}}});
    let tool = json!({"type": "function", "function": {"name": "f", "description": "d", "parameters": schema}});
    let format = json!({"type": "json_schema", "json_schema": {"name": "s", "strict": true, "schema": schema}});
    let config = |config: Value| json!({"generationConfig": with(json!({"maxOutputTokens": 1_024}), config)});
    let none = || json!({});
    let cases = [
        (json!({"temperature": 0.7}), json!({"temperature": 0.7}), config(json!({"temperature": 0.7}))),
        (json!({"top_p": 0.5}), json!({"top_p": 0.5}), config(json!({"topP": 0.5}))),
        (json!({"stop": "x"}), json!({"stop_sequences": ["x"]}), config(json!({"stopSequences": ["x"]}))),
        (
            json!({"stop": ["x", "y"]}),
            json!({"stop_sequences": ["x", "y"]}),
            config(json!({"stopSequences": ["x", "y"]})),
        ),
        (json!({"max_tokens": 7}), json!({"max_tokens": 7}), json!({"generationConfig": {"maxOutputTokens": 7}})),
        (
            json!({"max_completion_tokens": 9}),
            json!({"max_tokens": 9}),
            json!({"generationConfig": {"maxOutputTokens": 9}}),
        ),
        (json!({"user": "u"}), json!({"metadata": {"user_id": "u"}}), none()),
        (json!({"stream": true}), json!({"stream": true}), none()),
        (
            json!({"response_format": format}),
            json!({"output_config": {"format": {"type": "json_schema", "schema": closed(&schema)}}}),
            config(json!({"responseMimeType": "application/json", "responseJsonSchema": schema})),
        ),
        (json!({"response_format": {"type": "text"}}), none(), config(none())),
        (
            json!({"tools": [tool]}),
            json!({"tools": [{"name": "f", "description": "d", "input_schema": schema}]}),
            json!({"tools": [{"functionDeclarations": [
                {"name": "f", "description": "d", "parametersJsonSchema": schema}]}]}),
        ),
        (
            json!({"tools": [tool], "tool_choice": "required", "parallel_tool_calls": true}),
            json!({"tool_choice": {"type": "any"}}),
            json!({"toolConfig": {"functionCallingConfig": {"mode": "ANY"}}}),
        ),
        (
            json!({"tools": [tool], "tool_choice": {"type": "function", "function": {"name": "f"}}}),
            json!({"tool_choice": {"type": "tool", "name": "f"}}),
            json!({"toolConfig": {"functionCallingConfig": {"mode": "ANY", "allowedFunctionNames": ["f"]}}}),
        ),
        (
            json!({"tools": [tool], "tool_choice": "none"}),
            json!({"tool_choice": {"type": "none"}}),
            json!({"toolConfig": {"functionCallingConfig": {"mode": "NONE"}}}),
        ),
        (
            json!({"tools": [tool], "tool_choice": "auto"}),
            json!({"tool_choice": {"type": "auto"}}),
            json!({"toolConfig": {"functionCallingConfig": {"mode": "AUTO"}}}),
        ),
        (
            json!({"reasoning_effort": "low", "max_tokens": 5_000}),
            json!({"thinking": {"type": "enabled", "budget_tokens": 1_024}}),
            json!({"generationConfig": {"maxOutputTokens": 5_000,
                "thinkingConfig": {"thinkingBudget": 1_024, "includeThoughts": true}}}),
        ),
        (json!({"reasoning_effort": "none"}), none(), config(json!({"thinkingConfig": {"thinkingBudget": 0}}))),
        (json!({"metadata": {"a": "b"}, "store": true, "service_tier": "auto"}), none(), none()),
        (json!({"n": 1, "logprobs": false, "logit_bias": null}), none(), none()),
    ];
    for (said, to_anthropic, to_gemini) in cases {
        let case = said.to_string();
        holds(&translated(Wire::Chat, Wire::Anthropic, &openai(said.clone())).unwrap(), &to_anthropic, &case);
        holds(&translated(Wire::Chat, Wire::Gemini, &openai(said)).unwrap(), &to_gemini, &case);
    }
}

#[test]
fn messages_of_an_openai_client_keep_their_order_and_parts() {
    let messages = json!([
        {"role": "system", "content": "be brief"},
        {"role": "developer", "content": [{"type": "text", "text": "and kind"}]},
        {"role": "user", "content": [{"type": "text", "text": "look"},
            {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA", "detail": "low"}},
            {"type": "image_url", "image_url": {"url": "https://example.com/a.png"}}]},
        {"role": "assistant", "content": null, "tool_calls": [
            {"id": "c1", "type": "function", "function": {"name": "f", "arguments": "{\"z\":1,\"a\":2}"}},
            {"id": "c2", "type": "function", "function": {"name": "g", "arguments": ""}}]},
        {"role": "tool", "tool_call_id": "c1", "content": "one"},
        {"role": "tool", "tool_call_id": "c2", "content": [{"type": "text", "text": "two"}]},
        {"role": "user", "content": "go on"},
    ]);
    let body = openai(json!({"messages": messages}));
    let got = translated(Wire::Chat, Wire::Anthropic, &body).unwrap();
    assert_eq!(got["system"], json!([{"type": "text", "text": "be brief"}, {"type": "text", "text": "and kind"}]));
    assert_eq!(
        got["messages"],
        json!([
            {"role": "user", "content": [{"type": "text", "text": "look"},
                {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "AAAA"}},
                {"type": "image", "source": {"type": "url", "url": "https://example.com/a.png"}}]},
            {"role": "assistant", "content": [
                {"type": "tool_use", "id": "c1", "name": "f", "input": {"z": 1, "a": 2}},
                {"type": "tool_use", "id": "c2", "name": "g", "input": {}}]},
            {"role": "user", "content": [
                {"type": "tool_result", "tool_use_id": "c1", "content": [{"type": "text", "text": "one"}]},
                {"type": "tool_result", "tool_use_id": "c2", "content": [{"type": "text", "text": "two"}]},
                {"type": "text", "text": "go on"}]},
        ])
    );
    let got = translated(Wire::Chat, Wire::Gemini, &body).unwrap();
    assert_eq!(got["systemInstruction"], json!({"parts": [{"text": "be brief"}, {"text": "and kind"}]}));
    assert_eq!(
        got["contents"],
        json!([
            {"role": "user", "parts": [{"text": "look"}, {"inlineData": {"mimeType": "image/png", "data": "AAAA"}},
                {"fileData": {"fileUri": "https://example.com/a.png"}}]},
            {"role": "model", "parts": [
                {"functionCall": {"id": "c1", "name": "f", "args": {"z": 1, "a": 2}},
                    "thoughtSignature": "skip_thought_signature_validator"},
                {"functionCall": {"id": "c2", "name": "g", "args": {}}}]},
            {"role": "user", "parts": [
                {"functionResponse": {"id": "c1", "name": "f", "response": {"output": "one"}}},
                {"functionResponse": {"id": "c2", "name": "g", "response": {"output": "two"}}}, {"text": "go on"}]},
        ])
    );
}

#[test]
fn anthropic_requests_are_translated_to_the_other_formats() {
    let schema = json!({"type": "object", "properties": {"q": {"type": "string"}}});
    let tools = json!([{"name": "f", "input_schema": schema, "cache_control": {"type": "ephemeral"}}]);
    let config = |config: Value| json!({"generationConfig": with(json!({"maxOutputTokens": 2_000}), config)});
    let cases = [
        (json!({"temperature": 1.0}), json!({"temperature": 1}), config(json!({"temperature": 1}))),
        (json!({"stop_sequences": ["x"]}), json!({"stop": ["x"]}), config(json!({"stopSequences": ["x"]}))),
        (json!({"metadata": {"user_id": "u"}}), json!({"user": "u"}), json!({})),
        (
            json!({"system": [{"type": "text", "text": "s", "cache_control": {"type": "ephemeral"}}]}),
            json!({"messages": [{"role": "system", "content": "s"}, {"role": "user", "content": "hi"}]}),
            json!({"systemInstruction": {"parts": [{"text": "s"}]}}),
        ),
        (
            json!({"tools": tools, "tool_choice": {"type": "any", "disable_parallel_tool_use": false}}),
            json!({"tools": [{"type": "function", "function": {"name": "f", "parameters": schema}}],
                "tool_choice": "required", "parallel_tool_calls": true}),
            json!({"toolConfig": {"functionCallingConfig": {"mode": "ANY"}}}),
        ),
        (
            json!({"thinking": {"type": "enabled", "budget_tokens": 1_500}}),
            json!({"reasoning_effort": "medium"}),
            config(json!({"thinkingConfig": {"thinkingBudget": 1_500, "includeThoughts": true}})),
        ),
        (
            json!({"thinking": {"type": "adaptive"}, "output_config": {"effort": "max"}}),
            json!({"reasoning_effort": "max"}),
            json!({}),
        ),
        (json!({"thinking": {"type": "between_tools"}}), json!({}), json!({})),
        (
            json!({"thinking": {"type": "disabled"}}),
            json!({"reasoning_effort": "none"}),
            config(json!({"thinkingConfig": {"thinkingBudget": 0}})),
        ),
        (json!({"service_tier": "auto", "inference_geo": "global", "speed": "fast"}), json!({}), json!({})),
    ];
    for (said, to_openai, to_gemini) in cases {
        let case = said.to_string();
        holds(&translated(Wire::Anthropic, Wire::Chat, &anthropic(said.clone())).unwrap(), &to_openai, &case);
        holds(&translated(Wire::Anthropic, Wire::Gemini, &anthropic(said)).unwrap(), &to_gemini, &case);
    }
}

#[test]
fn gemini_requests_are_translated_to_the_other_formats() {
    let own = json!({"type": "OBJECT", "properties": {"q": {"type": "STRING"}}});
    let schema = json!({"type": "object", "properties": {"q": {"type": "string"}}});
    let tools = json!([{"functionDeclarations": [{"name": "f", "parameters": own}]}]);
    let config = |config: Value| json!({"generationConfig": config});
    let cases = [
        (
            config(json!({"temperature": 0.2, "topP": 0.5})),
            json!({"temperature": 0.2, "top_p": 0.5}),
            json!({"temperature": 0.2, "top_p": 0.5}),
        ),
        (config(json!({"max_output_tokens": 5})), json!({"max_tokens": 5}), json!({"max_tokens": 5})),
        (config(json!({"stopSequences": ["x"]})), json!({"stop": ["x"]}), json!({"stop_sequences": ["x"]})),
        (
            config(json!({"responseMimeType": "application/json", "responseSchema": own})),
            json!({"response_format": {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}}),
            json!({"output_config": {"format": {"type": "json_schema", "schema": closed(&schema)}}}),
        ),
        (
            json!({"tools": tools, "tool_config": {"function_calling_config": {"mode": "ANY", "allowed_function_names": ["f"]}}}),
            json!({"tools": [{"type": "function", "function": {"name": "f", "parameters": schema}}],
                "tool_choice": {"type": "function", "function": {"name": "f"}}}),
            json!({"tools": [{"name": "f", "input_schema": schema}], "tool_choice": {"type": "tool", "name": "f"}}),
        ),
        (
            json!({"system_instruction": {"parts": [{"text": "s"}]}}),
            json!({"messages": [{"role": "system", "content": "s"}, {"role": "user", "content": "hi"}]}),
            json!({"system": [{"type": "text", "text": "s"}]}),
        ),
        (json!({"safetySettings": [{"category": "X", "threshold": "BLOCK_NONE"}]}), json!({}), json!({})),
        (
            config(
                json!({"candidateCount": 1, "thinkingConfig": {"thinkingLevel": "HIGH"}, "maxOutputTokens": 50_000}),
            ),
            json!({"reasoning_effort": "high"}),
            json!({"thinking": {"type": "enabled", "budget_tokens": 24_576}}),
        ),
    ];
    for (said, to_openai, to_anthropic) in cases {
        let case = said.to_string();
        holds(&translated(Wire::Gemini, Wire::Chat, &gemini(said.clone())).unwrap(), &to_openai, &case);
        holds(&translated(Wire::Gemini, Wire::Anthropic, &gemini(said)).unwrap(), &to_anthropic, &case);
    }
}

#[test]
fn calls_without_ids_are_matched_with_their_results_in_order() {
    let contents = json!([
        {"role": "user", "parts": [{"text": "hi"}]},
        {"role": "model", "parts": [{"functionCall": {"name": "f", "args": {"a": 1}}}, {"functionCall": {"name": "f"}}]},
        {"role": "user", "parts": [{"functionResponse": {"name": "f", "response": {"result": "x"}}},
            {"functionResponse": {"name": "f", "response": {"error": "y"}}}]},
    ]);
    let got = translated(Wire::Gemini, Wire::Anthropic, &gemini(json!({"contents": contents}))).unwrap();
    let calls = got["messages"][1]["content"].as_array().unwrap();
    let answers = got["messages"][2]["content"].as_array().unwrap();
    for (call, answer) in calls.iter().zip(answers) {
        assert_eq!(call["id"], answer["tool_use_id"]);
    }
    assert_ne!(calls[0]["id"], calls[1]["id"]);
    assert_eq!((&answers[0]["is_error"], &answers[1]["is_error"]), (&Value::Null, &json!(true)));
}

/// Returns `schema` as a closed object, which Anthropic requires.
fn closed(schema: &Value) -> Value {
    with(schema.clone(), json!({"additionalProperties": false}))
}

#[test]
fn untranslatable_fields_are_rejected_by_name() {
    use Wire::{Anthropic as A, Chat as C, Gemini as G, Responses as R};
    for (from, to, body, at) in [
        (C, A, openai(json!({"logprobs": true})), "logprobs"),
        (C, A, openai(json!({"n": 2})), "n"),
        (C, G, openai(json!({"n": 2})), "n"),
        (C, A, openai(json!({"audio": {"voice": "x"}})), "audio"),
        (C, A, openai(json!({"functions": [{"name": "f"}]})), "functions"),
        (C, A, openai(json!({"moderation": {"model": "x"}})), "moderation"),
        (C, G, openai(json!({"tools": [{"type": "custom", "custom": {"name": "f"}}]})), "tools[0].type"),
        (
            C,
            A,
            openai(json!({"messages": [{"role": "user", "content": [{"type": "file", "file": {"file_id": "f"}}]}]})),
            "messages[0].content[0].file.file_id",
        ),
        (
            C,
            A,
            openai(json!({"messages": [{"role": "user", "content": [
            {"type": "input_audio", "input_audio": {"data": "A", "format": "wav"}}]}]})),
            "messages.content.input_audio",
        ),
        (A, C, anthropic(json!({"container": "c"})), "container"),
        (A, C, anthropic(json!({"tools": [{"type": "bash_20250124", "name": "bash"}]})), "tools[0].type"),
        (A, G, anthropic(json!({"inference_geo": "us"})), "inference_geo"),
        (
            A,
            C,
            anthropic(
                json!({"messages": [{"role": "user", "content": [{"type": "document", "citations": {"enabled": true},
                "source": {"type": "text", "media_type": "text/plain", "data": "x"}}]}]}),
            ),
            "messages[0].content[0].citations.enabled",
        ),
        (
            A,
            C,
            anthropic(json!({"messages": [{"role": "user", "content": [
            {"type": "document", "source": {"type": "url", "url": "https://example.com/a.pdf"}}]}]})),
            "messages.content.source.url",
        ),
        (G, C, gemini(json!({"cachedContent": "c"})), "cachedContent"),
        (
            G,
            C,
            gemini(json!({"safetySettings": [{"category": "X", "threshold": "BLOCK_LOW_AND_ABOVE"}]})),
            "safetySettings[0].threshold",
        ),
        (
            G,
            A,
            gemini(json!({"generationConfig": {"responseModalities": ["IMAGE"]}})),
            "generationConfig.responseModalities",
        ),
        (G, A, gemini(json!({"generationConfig": {"candidateCount": 2}})), "generationConfig.candidateCount"),
        (A, R, anthropic(json!({"stop_sequences": ["x"]})), "stop_sequences"),
        (G, R, gemini(json!({"generationConfig": {"stopSequences": ["x"]}})), "generationConfig.stopSequences"),
        (
            G,
            A,
            json!({"contents": [{"parts": [{"inlineData": {"mimeType": "audio/wav", "data": "AA=="}}]}]}),
            "contents.parts.inlineData",
        ),
    ] {
        assert_eq!(refused_at(from, to, &body), at, "{body}");
    }
}

#[test]
fn a_gemini_request_is_capped_wherever_its_cap_belongs() {
    for (sent, expected) in [
        (r#"{"contents":[1]}"#, r#"{"generationConfig":{"maxOutputTokens":1024},"contents":[1]}"#),
        (
            r#"{"contents":[1],"generationConfig":{}}"#,
            r#"{"contents":[1],"generationConfig":{"maxOutputTokens":1024}}"#,
        ),
        (
            r#"{"contents":[1],"generation_config":{"topK":1}}"#,
            r#"{"contents":[1],"generation_config":{"maxOutputTokens":1024,"topK":1}}"#,
        ),
        (
            r#"{"contents":[1],"generationConfig":{"max_output_tokens":7}}"#,
            r#"{"contents":[1],"generationConfig":{"max_output_tokens":7}}"#,
        ),
    ] {
        let body = Bytes::from(sent);
        let asked =
            crate::parse_outline(&Route { model: Some("m".into()), ..Route::from_wire(Wire::Gemini) }, &body).unwrap();
        let changes = RequestChanges {
            model: "up",
            output_max: Some(1_024),
            output_field: "max_tokens",
            profile: models::Profile::lookup(Wire::Gemini, None, "up"),
            caching: chat::PromptCaching::Off,
        };
        assert_eq!(build_upstream_body(&asked, &body, Wire::Gemini, changes).unwrap().body.to_bytes(), expected);
    }
}

#[test]
fn embeddings_are_translated_with_their_values() {
    let sent = json!({"model": "m", "input": ["a", "b"], "dimensions": 3, "encoding_format": "base64"});
    let (asked, body) = asked(Wire::Embeddings, &sent).unwrap();
    let changes = RequestChanges {
        model: "up",
        output_max: None,
        output_field: "max_tokens",
        profile: models::Profile::lookup(Wire::GeminiEmbedBatch, None, "up"),
        caching: chat::PromptCaching::Off,
    };
    let got: Value = serde_json::from_slice(
        &build_upstream_body(&asked, &body, Wire::GeminiEmbedBatch, changes).unwrap().body.to_bytes(),
    )
    .unwrap();
    assert_eq!(
        got["requests"][1],
        json!({"model": "models/up", "content": {"parts": [{"text": "b"}]}, "outputDimensionality": 3})
    );
    let reply = br#"{"embeddings":[{"values":[0.5,-1]},{"values":[2]}]}"#;
    let usage = Usage { prompt: 4, ..Usage::default() };
    let plain = embed::translate_response(Wire::Embeddings, Wire::GeminiEmbedBatch, reply, "m", &usage, false).unwrap();
    let plain: Value = serde_json::from_slice(&plain).unwrap();
    assert_eq!((&plain["data"][0]["embedding"], &plain["usage"]["prompt_tokens"]), (&json!([0.5, -1]), &json!(4)));
    let packed = embed::translate_response(Wire::Embeddings, Wire::GeminiEmbedBatch, reply, "m", &usage, true).unwrap();
    let packed: Value = serde_json::from_slice(&packed).unwrap();
    assert_eq!(packed["data"][1]["embedding"], "AAAAQA==");
}
