//! Tests that capabilities apply with and without translation, and the repair of fields that a provider rejects.

use crate::chat::{PromptCaching, RequestChanges};
use crate::models::{ModelFacts, Profile};
use crate::profile_overrides::ProfileOverrides;
use crate::{Route, UpstreamBody, Wire, build_upstream_body};
use bytes::Bytes;
use serde_json::{Value, json};

/// Sends a request with the additional `fields` to `target`, which has the form `PRESET/MODEL`.
pub(super) fn send((from, to): (Wire, Wire), target: &str, takes: &str, fields: Value) -> (Value, UpstreamBody) {
    let mut body = json!({"model": "m", "max_tokens": 4_000, "messages": [{"role": "user", "content": "hi"}]});
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let body = Bytes::from(body.to_string());
    let (provider, model) = target.split_once('/').unwrap();
    let own = ProfileOverrides::new(&[takes.to_owned()]).unwrap();
    let mut profile = Profile::at(own.server(None, Some(provider)), to, model, from != to);
    own.apply(&mut profile);
    let changes = RequestChanges {
        model,
        output_max: Some(4_000),
        output_field: "max_tokens",
        profile,
        caching: PromptCaching::Off,
    };
    let built = build_upstream_body(&crate::parse_outline(&Route::from_wire(from), &body).unwrap(), &body, to, changes)
        .unwrap();
    (serde_json::from_slice(&built.body.to_bytes()).unwrap(), built)
}

const CHAT: (Wire, Wire) = (Wire::Chat, Wire::Chat);
const TRANSLATED: (Wire, Wire) = (Wire::Anthropic, Wire::Chat);

fn thinking(effort: &str) -> Value {
    match effort {
        "none" => json!({"thinking": {"type": "disabled"}}),
        _ => json!({"thinking": {"type": "adaptive"}, "output_config": {"effort": effort}}),
    }
}

#[test]
fn a_request_that_is_passed_through_loses_only_the_fields_that_its_model_rejects() {
    let fields = json!({"temperature": 0, "presence_penalty": 1, "stop": ["x"], "reasoning_effort": "high",
        "tool_choice": "required", "top_k": 3, "verbosity": "low", "invented": {"temperature": 1}});
    let all = "sampling = 'none'\npenalties = false\nthinking = 'none'\nforced_tools = false";
    for (target, takes, lost) in [
        ("/unknown", "", vec![]),
        ("/claude-of-next-year", "", vec![]),
        ("/gpt-5.4", "", vec![]),
        ("/unknown", all, vec!["temperature", "presence_penalty", "reasoning_effort", "tool_choice"]),
        ("moonshot/kimi-k2.6", "", vec!["temperature"]),
        ("moonshot/kimi-k2.6", "sampling = 'both'", vec![]),
        ("xai/grok-4.3", "", vec!["presence_penalty", "stop"]),
        ("deepseek/deepseek-v4-pro", "", vec!["tool_choice"]),
        ("openrouter/anthropic/claude-opus-4.7", "", vec!["temperature"]),
    ] {
        let (sent, built) = send(CHAT, target, takes, fields.clone());
        assert_eq!(built.omitted, lost, "{target}");
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(sent.get(name), Some(value).filter(|_| !lost.contains(&name.as_str())), "{target}: {name}");
        }
        assert_eq!(sent["messages"][1].to_string().contains("one of your tools"), lost.contains(&"tool_choice"));
        assert_eq!(sent["max_tokens"], 4_000);
    }
}

#[test]
fn an_effort_is_fitted_alike_for_every_client_but_is_not_added_for_an_unknown_model() {
    for (target, wanted, passed, translated) in [
        ("groq/openai/gpt-oss-20b", "none", "low", Some("low")),
        ("groq/minimax-m2.7", "max", "high", Some("high")),
        ("/gpt-6-sol", "max", "max", Some("max")),
        ("databricks/databricks-claude-sonnet-4-6", "none", "none", Some("none")),
        ("ollama/smol", "xhigh", "high", None),
        ("/unknown", "max", "max", None),
    ] {
        assert_eq!(
            send(CHAT, target, "", json!({"reasoning_effort": wanted})).0["reasoning_effort"],
            passed,
            "{target}"
        );
        let (sent, built) = send(TRANSLATED, target, "", thinking(wanted));
        assert_eq!(
            (sent["reasoning_effort"].as_str(), built.omitted.is_empty()),
            (translated, translated.is_some()),
            "{target}"
        );
    }
}

#[test]
fn mistral_gets_only_its_own_fields_and_no_user_message_after_a_tool_message() {
    let messages = json!([{"role": "assistant", "content": "a", "reasoning_content": "r", "refusal": null},
        {"role": "tool", "tool_call_id": "1", "content": "b"}, {"role": "user", "name": "ann", "content": "c"}]);
    let fields =
        json!({"messages": messages, "seed": 7, "stream": true, "stream_options": {}, "safety_identifier": "s"});
    let messages = json!([{"role": "assistant", "content": "a"}, messages[1],
        {"role": "assistant", "content": "I have received the tool results."}, {"role": "user", "content": "c"}]);
    let expected =
        json!({"model": "small", "max_tokens": 4_000, "messages": messages, "random_seed": 7, "stream": true});
    assert_eq!(send(CHAT, "mistral/small", "", fields).0, expected);
}

#[test]
fn haiku_gets_none_of_the_settings_that_need_adaptive_thinking() {
    let mut fields = thinking("high");
    fields["context_management"] =
        json!({"edits": [{"type": "clear_thinking_20251015"}, {"type": "clear_tool_uses_20250919"}]});
    let sent = |model| send((Wire::Anthropic, Wire::Anthropic), model, "", fields.clone()).0;
    let settings = |body: Value| json!([body["thinking"], body["output_config"], body["context_management"]]);
    let expected = json!([{"type": "disabled"}, {}, {"edits": [{"type": "clear_tool_uses_20250919"}]}]);
    assert_eq!(settings(sent("/claude-haiku-4-5")), expected);
    assert_eq!(settings(sent("/claude-sonnet-4-6")), settings(fields.clone()));
}

#[test]
fn an_older_claude_gets_no_system_message_within_the_conversation() {
    let fields = json!({"messages": [{"role": "user", "content": "system"}, {"role": "system", "content": "b"}]});
    for (model, role) in [("/claude-haiku-4-5", "user"), ("/claude-opus-5", "system"), ("/glm-5", "system")] {
        let sent = send((Wire::Anthropic, Wire::Anthropic), model, "", fields.clone()).0;
        assert_eq!(sent["messages"], json!([fields["messages"][0], {"role": role, "content": "b"}]), "{model}");
    }
}

#[test]
fn a_public_source_cannot_lower_a_reservation_or_make_reasoning_free() {
    let facts =
        ModelFacts { output: Some(2_000), context: Some(4_000), efforts: Some(Default::default()), sampling: None };
    for (model, limit, reserved) in [("gpt-6-sol", 128_000, 128_000), ("unknown", 2_000, 32_768)] {
        let mut profile = Profile::lookup(Wire::Chat, None, model);
        profile.add_listed(facts);
        assert_eq!((profile.clamp_output_cap(500_000), profile.output_to_reserve(32_768)), (limit, reserved));
        assert!(profile.may_reason());
    }
}

/// The errors follow the forms of OpenAI, Groq, xAI, Ollama, Mistral, Databricks and Bedrock.
#[test]
fn the_one_field_that_an_error_rejects_is_removed_or_replaced() {
    for (effort, error, expected) in [
        ("high", "`reasoning_effort` is not supported with this model", Some(("reasoning_effort", Value::Null))),
        ("high", "Model grok-4 does not support parameter reasoningEffort.", Some(("reasoning_effort", Value::Null))),
        ("high", "\"smol:135m\" does not support thinking", Some(("reasoning_effort", Value::Null))),
        ("high", "`reasoning_effort` must be one of `none` or `default`", Some(("reasoning_effort", Value::Null))),
        ("xhigh", "invalid reasoning value: 'xhigh'", Some(("reasoning_effort", json!("high")))),
        (
            "low",
            "reasoning_effort low is not supported, use: ['high', 'none']",
            Some(("reasoning_effort", json!("high"))),
        ),
        (
            "none",
            "Unsupported value: 'reasoning_effort' does not support 'none'",
            Some(("reasoning_effort", json!("low"))),
        ),
        ("low", "json: unknown field \"stream_options\"", Some(("stream_options", Value::Null))),
        ("low", "`temperature` and `top_p` cannot both be specified", Some(("top_p", Value::Null))),
        ("low", "Argument not supported on this model: stop", Some(("stop", Value::Null))),
        ("low", "Unsupported parameter: 'max_tokens'", None),
        ("low", "Unsupported parameter: 'seed'", None),
        ("low", "Unknown fields: stop, stream_options", None),
        ("low", "Please stop", None),
    ] {
        let mut fields = thinking(effort);
        let more = json!({"stream": true, "temperature": 0.5, "top_p": 0.5, "stop_sequences": ["x"]});
        fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let (mut first, built) = send(TRANSLATED, "/glm", "", fields.clone());
        let body = json!({"error": {"message": error, "type": "invalid_request_error"}}).to_string();
        let repair = built.written.repair(body.as_bytes());
        assert_eq!(repair.is_some(), expected.is_some(), "{error}");
        let Some((repair, (field, value))) = repair.zip(expected) else { continue };
        first[field] = value;
        first.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        assert_eq!(send(TRANSLATED, "/glm", &repair.setting, fields).0, first, "{error}");
    }
}

#[test]
fn a_field_that_the_client_wrote_is_not_repaired() {
    let fields = json!({"stream": true, "stream_options": {}, "temperature": 9, "reasoning_effort": "high"});
    let written = send(CHAT, "/glm", "", fields).1.written;
    for field in ["stream_options", "temperature", "reasoning_effort"] {
        assert!(written.repair(format!("unsupported: {field}").as_bytes()).is_none(), "{field}");
    }
}

#[test]
fn a_reasoning_part_from_databricks_is_reasoning() {
    let content = json!([{"type": "reasoning", "summary": [{"type": "summary_text", "text": "Hm.", "signature": "c2ln"}]},
        {"type": "text", "text": "Yes."}]);
    let body = json!({"choices": [{"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": content}}]});
    let mut events = Vec::new();
    crate::Reader::new(Wire::Chat, "s").parse_response(body.to_string().as_bytes(), &mut events).unwrap();
    let response =
        crate::write_response(Wire::Anthropic, &crate::chat::ModelResponse::from_events(events), &super::meta());
    let content = &serde_json::from_slice::<Value>(&response).unwrap()["content"];
    assert_eq!([&content[0]["thinking"], &content[1]["text"]], ["Hm.", "Yes."]);
}
