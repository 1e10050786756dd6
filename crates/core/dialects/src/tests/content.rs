//! Tests that translation drops no content silently: generated images, reasoning details, forced tools, and response
//! parts that have no equivalent.

use super::adaptation::sent;
use super::*;
use crate::models::Profile;
use crate::tokens::{Meter, Tokenizer};

const PNG: &str = "iVBORw0KGgoAAAANSUhEUg==";
const ROUTER_MODEL: &str = "google/gemini-3-pro-preview";

/// Returns the field that the error names when a request is translated for `model`.
fn rejected_field(from: Wire, to: Wire, model: &str, body: &Value) -> String {
    let (outline, body) = asked(from, body).unwrap();
    let profile = Profile::lookup(to, None, model);
    let changes = RequestChanges { model, output_max: None, output_field: "", profile, caching: PromptCaching::Off };
    let Error::Invalid { param, .. } = build_upstream_body(&outline, &body, to, changes).unwrap_err();
    param.unwrap().into_owned()
}

fn question(client: Wire) -> Value {
    match client {
        Wire::Anthropic => anthropic(json!({})),
        Wire::Gemini => gemini(json!({})),
        Wire::Responses => json!({"model": "m", "input": [{"role": "user", "content": "hi"}]}),
        _ => openai(json!({})),
    }
}

fn reader_for(client: Wire, upstream: Wire) -> Reader {
    Reader::new(upstream, "s").with_rewrites(sent(client, upstream, ROUTER_MODEL, &question(client)).1.rewrites)
}

/// Translates a non-streaming response. Returns the client's response, or the part that cannot be translated.
fn received(client: Wire, upstream: Wire, body: &Value) -> Result<Value, &'static str> {
    let mut reader = reader_for(client, upstream);
    let mut events = Vec::new();
    reader.parse_response(body.to_string().as_bytes(), &mut events).unwrap();
    let response = write_response(client, &ModelResponse::from_events(events), &meta());
    reader.untranslatable_part().map_or_else(|| Ok(serde_json::from_slice(&response).unwrap()), Err)
}

fn from_gemini(parts: Value) -> Value {
    json!({"candidates": [{"content": {"role": "model", "parts": parts}, "finishReason": "STOP"}]})
}

fn from_chat(message: Value) -> Value {
    json!({"choices": [{"message": message, "finish_reason": "stop"}]})
}

fn from_responses(output: Value) -> Value {
    json!({"status": "completed", "output": output})
}

fn from_claude(content: Value) -> Value {
    json!({"type": "message", "content": content, "stop_reason": "end_turn"})
}

#[test]
fn an_image_from_any_upstream_reaches_every_client_that_can_receive_images() {
    let url = format!("data:image/png;base64,{PNG}");
    let draft = json!({"inlineData": {"mimeType": "image/png", "data": "ZHJhZnQ="}, "thought": true});
    let part = json!({"type": "image_url", "image_url": {"url": url}});
    for (upstream, body) in [
        (Wire::Gemini, from_gemini(json!([draft, {"inlineData": {"mimeType": "image/png", "data": PNG}}]))),
        (Wire::Chat, from_chat(json!({"content": "", "images": [part]}))),
        (Wire::Chat, from_chat(json!({"content": [part]}))),
        (Wire::Responses, from_responses(json!([{"type": "image_generation_call", "result": PNG}]))),
    ] {
        for (client, pointer, expected) in [
            (Wire::Chat, "/choices/0/message/images/0/image_url/url", url.as_str()),
            (Wire::Responses, "/output/0/result", PNG),
            (Wire::Gemini, "/candidates/0/content/parts/0/inlineData/data", PNG),
        ] {
            if client != upstream {
                let got = received(client, upstream, &body).unwrap();
                assert_eq!(got.pointer(pointer), Some(&json!(expected)), "{upstream:?} to {client:?}: {got}");
            }
        }
        assert_eq!(received(Wire::Anthropic, upstream, &body), Err("an image"), "{upstream:?}");
    }
}

#[test]
fn a_part_without_an_equivalent_is_reported_and_tool_steps_are_reported_only_without_output() {
    let unknown = Some("a part of an unknown type");
    let only_steps = Some("only the steps of a provider-run tool");
    let text = json!({"type": "text", "text": "a"});
    let search = json!({"type": "server_tool_use", "id": "s", "name": "web_search", "input": {}});
    let link = json!({"image_url": {"url": "https://example.com/a.png"}});
    let speech = json!({"inlineData": {"mimeType": "audio/L16", "data": "AA=="}});
    let action = json!([{"type": "computer_call"}]);
    for (upstream, body, expected) in [
        (Wire::Gemini, from_gemini(json!([{"text": "a"}, speech])), Some("audio")),
        (Wire::Gemini, from_gemini(json!([{"fileData": {"fileUri": "gs://a"}}])), Some("a file reference")),
        (Wire::Gemini, from_gemini(json!([{"text": "a"}, {"hologram": {}}])), unknown),
        (Wire::Gemini, from_gemini(json!([{"executableCode": {"code": "1"}}])), only_steps),
        (Wire::Gemini, from_gemini(json!([{"executableCode": {}}, {"text": "a", "x": 1}, {}])), None),
        (Wire::Gemini, from_gemini(json!([{"thoughtSignature": "c2ln"}])), None),
        (Wire::Chat, from_chat(json!({"content": null, "audio": {"id": "a", "data": "AA=="}})), Some("audio")),
        (Wire::Chat, from_chat(json!({"images": [link]})), Some("a link to an image")),
        (Wire::Chat, from_chat(json!({"function_call": {"name": "f"}})), Some("a `function_call`")),
        (Wire::Chat, from_chat(json!({"content": [{"type": "video_url"}]})), unknown),
        (Wire::Chat, from_chat(json!({"content": {"text": "a"}})), Some("content that is not valid text")),
        (Wire::Chat, from_chat(json!({"content": "a", "audio": null, "function_call": null, "images": []})), None),
        (Wire::Anthropic, from_claude(json!([text, {"type": "hologram"}])), unknown),
        (Wire::Anthropic, from_claude(json!([search])), only_steps),
        (Wire::Anthropic, from_claude(json!([search, {"type": "web_search_tool_result"}, text])), None),
        (Wire::Responses, from_responses(action), Some("a call to a tool that is not a function")),
        (Wire::Responses, from_responses(json!([{"type": "message", "content": [{"type": "output_audio"}]}])), unknown),
        (Wire::Responses, from_responses(json!([{"type": "web_search_call"}])), only_steps),
    ] {
        let client = if upstream == Wire::Chat { Wire::Responses } else { Wire::Chat };
        assert_eq!(received(client, upstream, &body).err(), expected, "{body}");
    }
}

#[test]
fn a_request_for_images_reaches_image_models_and_is_rejected_or_reported_elsewhere() {
    let chat = openai(json!({"modalities": ["image", "text"], "image_config": {"image_size": "2K"}}));
    let (got, _) = sent(Wire::Chat, Wire::Gemini, "gemini-3-pro-image", &chat);
    let expected = json!({"responseModalities": ["TEXT", "IMAGE"], "imageConfig": {"imageSize": "2K"}});
    holds(&got["generationConfig"], &expected, "modalities");
    assert_eq!(sent(Wire::Chat, Wire::Gemini, "gemini-2.5-flash-image", &chat).1.omitted, ["image_size"]);
    assert_eq!(rejected_field(Wire::Chat, Wire::Gemini, "gemini-3-pro", &chat), "modalities");
    assert_eq!(rejected_field(Wire::Chat, Wire::Anthropic, "claude-opus-5", &chat), "modalities");

    let offered = json!({"model": "m", "input": "cat", "tools": [{"type": "image_generation", "size": "3840x2160"}]});
    let (got, written) = sent(Wire::Responses, Wire::Gemini, "gemini-3-pro", &offered);
    assert_eq!((got["generationConfig"].get("responseModalities"), written.omitted), (None, vec!["tools".into()]));
    for choice in [json!("required"), json!({"type": "image_generation"})] {
        let forced = with(offered.clone(), json!({"tool_choice": choice}));
        let (got, _) = sent(Wire::Responses, Wire::Gemini, "gemini-3-pro-image", &forced);
        let config = json!({"aspectRatio": "16:9", "imageSize": "4K"});
        holds(&got["generationConfig"], &json!({"responseModalities": ["IMAGE"], "imageConfig": config}), "tool");
        assert_eq!(rejected_field(Wire::Responses, Wire::Anthropic, "claude-opus-5", &forced), "tool_choice");
    }
}

#[test]
fn an_earlier_image_goes_back_to_gemini_and_counts_as_one_image() {
    let data = format!("iVBORw0KGgo{}", "A".repeat(400_001));
    let image = json!({"type": "image_url", "index": 0, "image_url": {"url": format!("data:image/png;base64,{data}")}});
    let user = json!({"role": "user", "content": "cat"});
    let reply = json!({"role": "assistant", "content": "Here"});
    let chat = openai(json!({"messages": [user, with(reply.clone(), json!({"images": [image]})), user]}));
    let item = json!({"type": "image_generation_call", "id": "ig_1", "status": "completed", "result": data});
    let responses = json!({"model": "m", "input": [user, reply, item, user]});
    let placeholder = "skip_thought_signature_validator";
    let signed = json!([
        {"text": "Here", "thoughtSignature": placeholder},
        {"inlineData": {"mimeType": "image/png", "data": data}, "thoughtSignature": placeholder},
    ]);
    for (client, body, field) in [(Wire::Chat, chat, "messages.images"), (Wire::Responses, responses, "input")] {
        assert!(sent(client, Wire::Gemini, "gemini-3-pro-image", &body).0["contents"][1]["parts"] == signed);
        let (got, written) = sent(client, Wire::Anthropic, "claude-opus-5", &body);
        assert_eq!(got["messages"][1]["content"], json!([{"type": "text", "text": "Here"}]));
        assert_eq!(written.omitted, [field]);
        let (outline, body) = asked(client, &body).unwrap();
        let tokens = outline.count_prompt(&body, Meter::new(Tokenizer::Bytes));
        assert!((500..5_000).contains(&tokens), "{client:?}: {tokens}");
    }
}

#[test]
fn guardrails_neither_scan_nor_change_a_generated_image() {
    struct Redactor(usize);
    impl text_visitor::TextVisitor for Redactor {
        fn visit_text(&mut self, _: &text_visitor::TextContext<'_>, _: &str) -> Option<String> {
            Some("redacted".to_owned())
        }

        fn visit_unreadable(&mut self, _: text_visitor::Unreadable, _: bool) -> bool {
            self.0 += 1;
            false
        }
    }
    let mut redactor = Redactor(0);
    let item = |result: &str| json!({"type": "image_generation_call", "result": result}).to_string();
    assert_eq!((text_visitor::visit(&item(PNG), &mut redactor), redactor.0), (None, 1));
    assert_eq!(text_visitor::visit(&item("iVBORw0KGgo ann@example.com"), &mut redactor), Some(item("redacted")));
    let detail = json!({"type": "reasoning.encrypted", "data": "c2ln", "format": "google-gemini-v1"});
    assert_eq!((text_visitor::visit(&detail.to_string(), &mut redactor), redactor.0), (None, 1));
}

#[test]
fn a_forced_tool_that_the_model_does_not_receive_is_rejected() {
    let search = json!({"type": "web_search_20250305", "name": "web_search"});
    let function = json!({"name": "tide", "input_schema": {"type": "object"}});
    let by_name = json!({"tools": [search, function], "tool_choice": {"type": "tool", "name": "web_search"}});
    let only_search = json!({"tools": [search], "tool_choice": {"type": "any"}});
    let hosted = json!({"model": "m", "input": "hi", "tools": [{"type": "web_search"}], "tool_choice": "required"});
    let grounded = json!({"tools": [{"googleSearch": {}}], "toolConfig": {"functionCallingConfig": {"mode": "ANY"}}});
    for (from, body, field) in [
        (Wire::Anthropic, anthropic(by_name), "tool_choice"),
        (Wire::Anthropic, anthropic(only_search), "tool_choice"),
        (Wire::Responses, hosted, "tool_choice"),
        (Wire::Gemini, gemini(grounded), "toolConfig.functionCallingConfig"),
    ] {
        for to in WIRES.into_iter().filter(|to| *to != from) {
            assert_eq!(refused_at(from, to, &body), field, "{to:?}: {body}");
        }
    }
    let any = anthropic(json!({"tools": [search, function], "tool_choice": {"type": "any"}}));
    let (got, written) = sent(Wire::Anthropic, Wire::Chat, "up", &any);
    assert_eq!((&got["tool_choice"], written.omitted), (&json!("required"), vec!["tools".into()]));
}

#[test]
fn every_version_of_openais_web_search_is_reported_as_omitted() {
    for kind in ["web_search", "web_search_2025_08_26", "web_search_preview", "web_search_preview_2025_03_11"] {
        let body = json!({"model": "m", "input": "hi", "tools": [{"type": kind}, {"type": "function", "name": "f"}]});
        let (got, written) = sent(Wire::Responses, Wire::Chat, "up", &body);
        assert_eq!((got["tools"].as_array().unwrap().len(), written.omitted), (1, vec!["tools".into()]), "{kind}");
    }
}

#[test]
fn no_reasoning_becomes_a_setting_that_each_model_accepts() {
    let body = openai(json!({"reasoning_effort": "none"}));
    for (model, thinking, effort) in [
        ("claude-haiku-4-5", Value::Null, Value::Null),
        ("claude-opus-5", json!("disabled"), Value::Null),
        ("claude-haiku-5-5", json!("disabled"), Value::Null),
        ("claude-sonnet-5-5", json!("between_tools"), Value::Null),
        ("claude-opus-5-5", json!("adaptive"), json!("low")),
        ("claude-fable-5-1", json!("adaptive"), json!("low")),
    ] {
        let (got, written) = sent(Wire::Chat, Wire::Anthropic, model, &body);
        assert_eq!((&got["thinking"]["type"], &got["output_config"]["effort"]), (&thinking, &effort), "{model}");
        assert_eq!(written.changed.contains(&"reasoning_effort"), !effort.is_null(), "{model}");
    }
    for (model, budget) in [("gemini-2.5-flash", 0), ("gemini-2.5-pro", 128)] {
        let (got, _) = sent(Wire::Chat, Wire::Gemini, model, &body);
        assert_eq!(got["generationConfig"]["thinkingConfig"]["thinkingBudget"], budget, "{model}");
    }
}

/// Translates a Chat Completions stream that consists of `deltas`, and assembles the response.
fn streamed(client: Wire, deltas: &[Value]) -> Value {
    let mut reader = reader_for(client, Wire::Chat);
    let mut events = Vec::new();
    let chunks = deltas.iter().map(|delta| json!({"choices": [{"delta": delta}]}).to_string());
    for data in chunks.chain([from_chat(json!({})).to_string(), "[DONE]".to_owned()]) {
        reader.parse_event(data.as_bytes(), &mut events).unwrap();
    }
    serde_json::from_slice(&write_response(client, &ModelResponse::from_events(events), &meta())).unwrap()
}

/// Returns the request in which a client sends `response` back, with the result of its tool call.
fn next_turn(client: Wire, response: &Value) -> Value {
    let mut request = question(client);
    let turns = request[client.turns_field().unwrap()].as_array_mut().unwrap();
    if client == Wire::Anthropic {
        turns.push(json!({"role": "assistant", "content": response["content"]}));
        turns.push(json!({"role": "user", "content": [{"type": "tool_result", "tool_use_id": "c1", "content": "a"}]}));
    } else if client == Wire::Responses {
        turns.extend(response["output"].as_array().unwrap().clone());
        turns.push(json!({"type": "function_call_output", "call_id": "c1", "output": "a"}));
    } else {
        // Gemini agents send back the tool call without the reasoning.
        let call = response["candidates"][0]["content"]["parts"].as_array().unwrap().last();
        turns.push(json!({"role": "model", "parts": [call]}));
        turns.push(json!({"role": "user", "parts": [{"functionResponse": {"id": "c1", "name": "f", "response": {}}}]}));
    }
    request
}

#[test]
fn reasoning_details_return_unchanged_to_their_model_and_reach_no_other() {
    let text = |text: &str| json!({"type": "reasoning.text", "text": text, "format": "google-gemini-v1", "index": 0});
    let chunk = |words: &str| json!({"reasoning": words, "reasoning_details": [text(words)]});
    let encrypted = json!({"type": "reasoning.encrypted", "id": "c1", "data": "c2ln", "index": 0});
    let signed = with(text("one two"), json!({"signature": "c2ln"}));
    let calls = json!({"tool_calls": [{"id": "c1", "function": {"name": "f", "arguments": "{}"}}]});
    let complete = from_chat(with(calls.clone(), json!({"reasoning_details": [text("one "), text("two"), encrypted]})));
    let after_call = [chunk("one "), chunk("two"), calls.clone(), json!({"reasoning_details": [encrypted]})];
    let signature = json!({"reasoning_details": [with(text(""), json!({"signature": "c2ln"}))]});
    let before_call = [chunk("one "), chunk("two"), signature, calls];
    for client in [Wire::Anthropic, Wire::Responses, Wire::Gemini] {
        for (response, expected) in [
            (received(client, Wire::Chat, &complete).unwrap(), json!([text("one "), text("two"), encrypted])),
            (streamed(client, &after_call), json!([text("one two"), encrypted])),
            (streamed(client, &before_call), json!([signed])),
        ] {
            assert_eq!(response.to_string().matches("\"one two\"").count(), 1, "{response}");
            let request = next_turn(client, &response);
            let (got, _) = sent(client, Wire::Chat, ROUTER_MODEL, &request);
            assert_eq!(got["messages"][1]["reasoning_details"], expected, "{client:?}: {response}");
            assert_eq!(got["messages"][1]["tool_calls"][0].get("extra_content"), None);
            for to in WIRES {
                let got = sent(client, to, "other", &request).0.to_string();
                let marks = ["reasoning_details", "openrouter:", "b3BlbmFpO"];
                assert!(!marks.iter().any(|mark| got.contains(mark)), "{client:?} to {to:?}: {got}");
            }
        }
    }
    let last_block = streamed(Wire::Anthropic, &[json!({"content": "a"}), json!({"reasoning_details": [encrypted]})]);
    assert_eq!(last_block["content"].as_array().unwrap().last().unwrap()["type"], "text");
}

#[test]
fn a_forged_signature_cannot_add_fields_to_the_upstream_request() {
    use base64::Engine;
    let details = json!({"reasoning_details": [{"type": "reasoning.encrypted", "data": "c2ln"}]});
    let mut response = streamed(Wire::Anthropic, &[details, json!({"content": "a"})]);
    let prefix = response["content"][0]["signature"].as_str().unwrap().split_once('.').unwrap().0.to_owned();
    let forged = base64::engine::general_purpose::STANDARD.encode(r#"[{}]}],"model":"expensive","x":[{"y":[]"#);
    response["content"][0]["signature"] = json!(format!("{prefix}.{forged}"));
    let (got, _) = sent(Wire::Anthropic, Wire::Chat, ROUTER_MODEL, &next_turn(Wire::Anthropic, &response));
    assert_eq!((&got["model"], got["messages"][1].get("reasoning_details")), (&json!(ROUTER_MODEL), None));
}

#[test]
fn googles_compatible_endpoint_gets_its_tool_call_signature_back() {
    let extra = json!({"google": {"thought_signature": "c2ln"}});
    let call = json!({"id": "c1", "function": {"name": "f", "arguments": "{}"}, "extra_content": extra});
    for client in [Wire::Responses, Wire::Gemini] {
        let request = next_turn(client, &streamed(client, &[json!({"tool_calls": [call]})]));
        let (got, _) = sent(client, Wire::Chat, "gemini-3-pro", &request);
        assert_eq!(got["messages"][1]["tool_calls"][0]["extra_content"], extra, "{client:?}");
    }
}
