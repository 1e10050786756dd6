//! Tests what coding agents depend on: their tools, their cache marks, and histories that another model has written.

use super::capabilities::send;
use super::*;
use proptest::prelude::*;
use std::collections::HashSet;

fn codex(more_items: &[Value]) -> Value {
    let tools = json!([{"type": "custom", "name": "exec"}, {"type": "function", "name": "wait"}]);
    let tools = json!([{"type": "namespace", "name": "functions", "description": "", "tools": tools}]);
    let start = [
        json!({"type": "additional_tools", "id": "at_1", "role": "developer", "tools": tools}),
        json!({"role": "user", "content": "hi"}),
    ];
    let input = [&start, more_items].concat();
    json!({"model": "m", "input": input})
}

#[test]
fn a_custom_tool_in_a_namespace_of_an_input_item_can_be_called_and_sent_back() {
    let (namespaces, custom_tools) = responses::reply::tool_names(codex(&[]).to_string().as_bytes());
    let response = ModelResponse::from_events(said(tool("c1", "functions__exec"), r#"{"input":"ls"}"#));
    let written = write_response(Wire::Responses, &response, &ResponseMeta { namespaces, custom_tools, ..meta() });
    let call = serde_json::from_slice::<Value>(&written).unwrap()["output"][0].take();
    holds(&call, &json!({"type": "custom_tool_call", "namespace": "functions", "name": "exec", "input": "ls"}), "call");

    let result = json!({"type": "custom_tool_call_output", "call_id": "c1", "output": "a.txt"});
    let mut redefined = codex(&[])["input"][0].take();
    redefined["tools"][0]["tools"] = json!([{"type": "custom", "name": "exec", "description": "Newer."}]);
    let sent = translated(Wire::Responses, Wire::Anthropic, &codex(&[call, result, redefined])).unwrap();
    let tools: Value =
        sent["tools"].as_array().unwrap().iter().map(|tool| json!([tool["name"], tool["description"]])).collect();
    assert_eq!(tools, json!([["functions__wait", null], ["functions__exec", "Newer."]]));
    holds(&sent["messages"][1]["content"][0], &json!({"name": "functions__exec", "input": {"input": "ls"}}), "history");
}

#[test]
fn a_tool_that_claude_code_adds_or_removes_within_a_conversation_is_announced_as_text() {
    let body = |kind: &str, tool: &str| {
        let change = json!({"role": "system", "content": [{"type": kind, "tool": {"type": tool, "name": "f"}}]});
        anthropic(json!({"tools": [{"name": "f"}], "messages": [{"role": "user", "content": "hi"}, change]}))
    };
    for (kind, text) in [("tool_addition", "f is available"), ("tool_removal", "f is no longer available")] {
        let sent = translated(Wire::Anthropic, Wire::Chat, &body(kind, "tool_reference")).unwrap();
        assert!(sent["messages"].to_string().contains(text), "{sent}");
    }
    let defined = body("tool_addition", "tool_definition");
    assert_eq!(refused_at(Wire::Anthropic, Wire::Chat, &defined), "messages[1].content[0].tool.type");
}

#[test]
fn a_provider_tool_in_an_input_item_is_found_for_budgets_and_model_access() {
    let free = r#"{"type":"mcp"},"#.repeat(40);
    for name in ["tools", r"t\u006Fols", r"\u0074ools"] {
        let body = format!(
            r#"{{"model":"m","input":[{{"type":"additional_tools","{name}":[{free}{{"type":"web_search"}}]}}]}}"#
        );
        let outline = crate::parse_outline(&Route::from_wire(Wire::Responses), body.as_bytes()).unwrap();
        assert_eq!(provider_tools::find(&outline, body.as_bytes()).last().unwrap().name, "web_search", "{name}");
        assert_eq!(cacheability::uncacheable_reason(&outline, body.as_bytes()), Some("tools"));
    }
}

#[test]
fn a_feature_that_the_client_would_believe_in_is_rejected() {
    let search = json!({"type": "web_search_20250305", "name": "web_search"});
    let responses = |tools: Value| json!({"model": "m", "input": "hi", "tools": tools});
    for (from, body, field) in [
        (Wire::Anthropic, anthropic(json!({"tools": [search], "tool_choice": {"type": "auto"}})), "tools"),
        (Wire::Responses, responses(json!([{"type": "web_search"}])), "tools"),
        (Wire::Gemini, gemini(json!({"tools": [{"googleSearch": {}}]})), "tools"),
        (Wire::Chat, openai(json!({"web_search_options": {}})), "web_search_options"),
        (Wire::Chat, openai(json!({"data_sources": [{}]})), "data_sources"),
        (Wire::Chat, openai(json!({"guided_regex": "a+"})), "guided_regex"),
        (Wire::Anthropic, anthropic(json!({"mcp_servers": [{"name": "a"}]})), "mcp_servers"),
        (Wire::Anthropic, anthropic(json!({"safeguards": [{"type": "a"}]})), "safeguards"),
        (Wire::Anthropic, anthropic(json!({"thread": {"type": "create"}})), "thread"),
        (Wire::Anthropic, anthropic(json!({"compaction": {}})), "compaction"),
    ] {
        assert_eq!(refused_at(from, Wire::Converse, &body), field, "{body}");
    }
    for (from, body) in [
        (Wire::Anthropic, anthropic(json!({"tools": [search, {"name": "f"}]}))),
        (Wire::Anthropic, anthropic(json!({"tools": [search], "tool_choice": {"type": "none"}}))),
        (Wire::Responses, with(codex(&[]), json!({"tools": [{"type": "web_search"}]}))),
    ] {
        assert!(!translated(from, Wire::Chat, &body).unwrap().to_string().contains("web_search"), "{body}");
    }
}

#[test]
fn cache_marks_reach_claude_on_a_compatible_host_and_no_other_model() {
    let mark = json!({"type": "ephemeral", "ttl": "1h"});
    let marked = |text: &str| json!([{"type": "text", "text": text, "cache_control": mark}]);
    let fields = json!({"system": marked("a"), "messages": [{"role": "user", "content": marked("b")},
        {"role": "assistant", "content": [{"type": "tool_use", "id": "1", "name": "f", "input": {}}]},
        {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "1", "content": "c", "cache_control": mark}]}]});
    let contents = |target: &str, takes: &str| {
        let (sent, built) = send((Wire::Anthropic, Wire::Chat), target, takes, fields.clone());
        (
            sent["messages"].as_array().unwrap().iter().map(|message| message["content"].clone()).collect::<Value>(),
            built,
        )
    };
    for target in ["openrouter/anthropic/claude-sonnet-4.6", "databricks/databricks-claude-opus-5-6"] {
        let (sent, built) = contents(target, "");
        assert_eq!(sent, json!([marked("a"), marked("b"), null, marked("c")]));
        let repair = built.written.repair(b"unknown field: cache_control").unwrap();
        assert_eq!(contents(target, &repair.setting).0, json!(["a", "b", null, "c"]));
    }
    assert_eq!(contents("openrouter/openai/gpt-6-sol", "").0, json!(["a", "b", null, "c"]));
}

#[test]
fn a_tool_result_with_an_image_keeps_its_cache_mark() {
    let mark = json!({"type": "ephemeral"});
    let image = json!({"type": "image", "source": {"type": "url", "url": "https://a.test/a.png"}});
    let result = json!({"type": "tool_result", "tool_use_id": "1", "content": [image], "cache_control": mark});
    let fields = json!({"messages": [
        {"role": "assistant", "content": [{"type": "tool_use", "id": "1", "name": "f", "input": {}}]},
        {"role": "user", "content": [result]}]});
    let sent = send((Wire::Anthropic, Wire::Chat), "openrouter/anthropic/claude-sonnet-4.6", "", fields).0;
    assert_eq!(sent["messages"][1]["content"][0]["cache_control"], mark, "{sent}");
}

#[test]
fn deepseek_gets_reasoning_with_another_models_tool_call() {
    let call = json!({"role": "assistant", "tool_calls": [{"id": "1", "function": {"name": "f", "arguments": "{}"}}]});
    let messages =
        json!([call, with(call.clone(), json!({"reasoning_content": "Own."})), {"role": "user", "content": "a"}]);
    let sent = send((Wire::Chat, Wire::Chat), "deepseek/deepseek-flash", "", json!({"messages": messages})).0;
    assert_eq!(json!([0, 1, 2].map(|at| &sent["messages"][at]["reasoning_content"])), json!([" ", "Own.", null]));
}

/// Returns one response with any tool calls, and whatever a client sends after it, as Responses items.
fn exchange() -> impl Strategy<Value = Vec<Value>> {
    let id = || prop::sample::select(vec!["a", "b", "a_1", "", "functions.f:0"]);
    let arguments = prop::sample::select(vec!["{}", "", r#"{"a": 1}"#, r#"{"a": "#, "[1]", "null", "{}{}"]);
    let call = (id(), arguments)
        .prop_map(|(id, text)| json!({"type": "function_call", "call_id": id, "name": "f", "arguments": text}));
    let reply = prop_oneof![
        4 => id().prop_map(|id| json!({"type": "function_call_output", "call_id": id, "output": "KEPT"})),
        1 => prop::sample::select(vec!["user", "developer"]).prop_map(|role| json!({"role": role, "content": "KEPT"})),
    ];
    let text = vec![json!({"role": "assistant", "content": "KEPT"})];
    (prop::collection::vec(call, 0..3), prop::collection::vec(reply, 1..4))
        .prop_map(move |(calls, replies)| [text.clone(), calls, replies].concat())
}

/// Checks the strictest rules of any provider: objects as arguments, unique IDs, and all results before anything else.
fn assert_accepted(turns: &[Value]) {
    let mut seen = HashSet::new();
    let mut open = HashSet::new();
    for turn in turns {
        let is_model = turn["role"] == "assistant" || turn["role"] == "model";
        assert!(!is_model || open.is_empty(), "{turns:?}");
        let list = ["tool_calls", "content", "parts"].iter().find_map(|name| turn[name].as_array());
        for part in list.map_or(std::slice::from_ref(turn), Vec::as_slice) {
            let find = |paths: [&str; 4]| paths.iter().find_map(|path| part.pointer(path));
            if let Some(input) = find(["/function/arguments", "/input", "/functionCall/args", "/toolUse/input"]) {
                assert!(input.as_str().map_or(input.clone(), |text| serde_json::from_str(text).unwrap()).is_object());
                let id = find(["/id", "/id", "/functionCall/id", "/toolUse/toolUseId"]).unwrap();
                assert!(id != "" && seen.insert(id) && open.insert(id), "{turns:?}");
            } else if let Some(id) =
                find(["/tool_call_id", "/tool_use_id", "/functionResponse/id", "/toolResult/toolUseId"])
            {
                assert!(open.remove(id), "{turns:?}");
            } else {
                assert!(is_model || open.is_empty(), "{turns:?}");
            }
        }
    }
    assert!(open.is_empty(), "{turns:?}");
}

/// Returns Responses items as the turns that a client of the format `wire` would send, with all their faults.
fn native_body(wire: Wire, items: &[Value]) -> Value {
    let mut turns = vec![json!({"role": "user", "content": "hi"})];
    for item in items {
        let id = &item["call_id"];
        let (field, part) = match (wire, item["type"].as_str()) {
            (Wire::Chat, Some("function_call")) => {
                ("tool_calls", json!({"id": id, "function": {"name": "f", "arguments": item["arguments"]}}))
            }
            (_, Some("function_call")) => ("content", json!({"type": "tool_use", "id": id, "name": "f", "input": {}})),
            (Wire::Chat, Some(_)) => ("", json!({"role": "tool", "tool_call_id": id, "content": "KEPT"})),
            (_, Some(_)) => {
                let content = json!([{"type": "text", "text": "a"}, {"type": "tool_result", "tool_use_id": id, "content": "KEPT"}]);
                ("", json!({"role": "user", "content": content}))
            }
            (_, None) => {
                ("", json!({"role": item["role"], "content": [{"type": "text", "text": "KEPT"}], "new": "KEPT"}))
            }
        };
        match turns.last_mut().unwrap().as_object_mut().filter(|_| !field.is_empty()) {
            Some(turn) => turn.entry(field).or_insert(json!([])).as_array_mut().unwrap().push(part),
            None => turns.push(part),
        }
    }
    json!({"messages": turns})
}

fn repaired(wire: Wire, body: &Value) -> Option<Value> {
    crate::history_repair::repair_body(&body.to_string(), wire, 9).map(|text| serde_json::from_str(&text).unwrap())
}

#[test]
fn a_chat_response_of_one_provider_is_accepted_as_history_by_another() {
    let user = json!({"role": "user", "content": "hi"});
    let plain = json!({"role": "assistant", "content": "a"});
    let unfinished = json!({"role": "assistant", "content": null, "reasoning_content": "Hm."});
    let messages = json!([user, with(plain.clone(), json!({"annotations": []})), user, unfinished, user]);
    for target in ["mistral/small", "groq/openai/gpt-oss-20b"] {
        let sent = send((Wire::Chat, Wire::Chat), target, "", json!({"messages": messages})).0;
        assert_eq!(sent["messages"], json!([user, plain, user, user]), "{target}");
    }
    let parts = json!([{"type": "thinking", "thinking": []}, {"type": "text", "text": "KEPT"}]);
    let body = openai(json!({"messages": [user, {"role": "assistant", "content": parts}, user]}));
    let sent = translated(Wire::Chat, Wire::Anthropic, &body).unwrap()["messages"].to_string();
    assert!(sent.contains("KEPT") && !sent.contains("thinking"), "{sent}");
}

#[test]
fn a_missing_result_is_added_unless_the_provider_may_have_it() {
    let call = json!({"type": "custom_tool_call", "call_id": "abcdefghi", "name": "f", "input": "a"});
    let body = json!({"input": [call, {"role": "user", "content": "Stop."}]});
    let added = &repaired(Wire::Responses, &body).unwrap()["input"][1];
    holds(added, &json!({"type": "custom_tool_call_output", "call_id": "abcdefghi"}), "result");
    assert_eq!(repaired(Wire::Responses, &with(body, json!({"previous_response_id": "resp_1"}))), None);
    let call = json!({"role": "model", "parts": [{"functionCall": {"name": "f"}}]});
    let turns =
        &repaired(Wire::Gemini, &json!({"contents": [call, {"parts": [{"text": "Stop."}]}]})).unwrap()["contents"];
    assert_eq!([&turns[1]["parts"][0]["functionResponse"]["name"], &turns[2]["parts"][0]["text"]], ["f", "Stop."]);
}

#[test]
fn a_message_between_agents_is_translated_unless_it_is_really_encrypted() {
    let body = |text: &str| {
        codex(&[
            json!({"type": "agent_message", "author": "/root", "content": [{"type": "encrypted_content", "encrypted_content": text}]}),
        ])
    };
    let standard = |text: &str| {
        let body = body(text).to_string().into_bytes();
        let outline = crate::parse_outline(&Route::from_wire(Wire::Responses), &body).unwrap();
        crate::agent_forms::standardize(Wire::Responses, Some(&outline), &body).unwrap()
    };
    let plain = serde_json::from_slice(&standard("Count the files.").unwrap().body).unwrap();
    assert_eq!(
        translated(Wire::Responses, Wire::Chat, &plain).unwrap()["messages"][0]["content"][1]["text"],
        "Count the files."
    );
    let ciphertext = "gAAAA".repeat(20);
    assert!(standard(&ciphertext).is_none());
    assert_eq!(refused_at(Wire::Responses, Wire::Chat, &body(&ciphertext)), "input[2].content[0].type");
}

proptest! {
    #[test]
    fn any_passed_through_history_is_accepted_and_extends_the_previous_one(exchanges in prop::collection::vec(exchange(), 1..5)) {
        for wire in [Wire::Chat, Wire::Anthropic] {
            let mut earlier = Vec::new();
            // A history without any call is not inspected.
            let first = exchanges.iter().position(|items| items[1]["type"] == "function_call").unwrap_or(exchanges.len());
            for count in first + 1..=exchanges.len() {
                let body = native_body(wire, &exchanges[..count].concat());
                let sent = repaired(wire, &body).unwrap();
                let turns = sent["messages"].as_array().unwrap();
                assert_accepted(turns);
                prop_assert!(turns.starts_with(&earlier), "{wire:?}");
                prop_assert_eq!(sent.to_string().matches("KEPT").count(), body.to_string().matches("KEPT").count());
                prop_assert_eq!(repaired(wire, &sent), None);
                earlier.clone_from(turns);
            }
        }
    }

    #[test]
    fn any_translated_history_is_accepted_and_extends_the_previous_one(exchanges in prop::collection::vec(exchange(), 1..5)) {
        for to in [Wire::Chat, Wire::Anthropic, Wire::Gemini, Wire::Converse] {
            let mut earlier = Vec::new();
            for count in 1..=exchanges.len() {
                let body = codex(&exchanges[..count].concat());
                let sent = translated(Wire::Responses, to, &body).unwrap();
                let turns = sent[to.turns_field().unwrap()].as_array().unwrap();
                assert_accepted(turns);
                prop_assert!(turns.starts_with(&earlier), "{to:?}");
                prop_assert_eq!(sent.to_string().matches("KEPT").count(), body.to_string().matches("KEPT").count());
                earlier.clone_from(turns);
            }
        }
    }
}
