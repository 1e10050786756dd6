//! Tests which IDs a request uses, and which IDs its response creates.

use super::*;
use serde_json::{Value, json};

fn used(wire: Wire, body: &str) -> Vec<String> {
    let mut ids =
        Vec::from_iter(UsedState::find(wire, body.as_bytes()).unwrap().ids.into_values().map(|id| id.1.into()));
    ids.sort();
    ids
}

/// Returns the IDs among `a` to `e` that the caller gains. The caller already owns `own`.
fn created(wire: Wire, request: &Value, response: &Value) -> String {
    let fingerprint = |id: &str| Fingerprint::from_bytes(id.bytes());
    let used = UsedState::find(wire, request.to_string().as_bytes()).unwrap();
    let claims = CreatedState::new(&used, &[fingerprint("own")].into()).read(wire, response.to_string().as_bytes());
    let is_gained = |id: &&str| {
        claims
            .iter()
            .any(|(found, claim)| *found == fingerprint(id) && !matches!(claim, Claim::Existing | Claim::Unstored))
    };
    ["a", "b", "c", "d", "e"].into_iter().filter(is_gained).collect()
}

#[test]
fn an_id_is_found_wherever_a_provider_reads_it() {
    for (wire, body) in [
        (Wire::Responses, r#"{"input":[{"type":"item_reference","id":"a"}]}"#),
        (Wire::Responses, r#"{"input":[{"id":"a"}]}"#),
        (Wire::Responses, r#"{"input":[{"type":"reasoning","\u0069d":"\u0061"}]}"#),
        (Wire::Responses, r#"{"\ud800":1,"input":[{"id":"a","id":""}]}"#),
        (Wire::Responses, r#"{"input":[{"type":"mcp_approval_response","approval_request_id":"a"}]}"#),
        (Wire::Responses, r#"{"conversation":"a"}"#),
        (Wire::Responses, r#"{"conversation":{"id":"a"}}"#),
        (Wire::Responses, r#"{"prompt":{"id":"template","variables":{"metadata":{"file_id":"a"}}}}"#),
        (Wire::Responses, r#"{"tools":[{"container":"a"}]}"#),
        (Wire::Responses, r#"{"tools":[{"container":{"type":"auto","file_ids":["a"]}}]}"#),
        (Wire::Responses, r#"{"tools":[{"environment":{"container_id":"a"}}]}"#),
        (Wire::Anthropic, r#"{"container":{"id":"a"}}"#),
        (Wire::Anthropic, r#"{"thread":{"previous_message_id":"a"}}"#),
        (Wire::Anthropic, r#"{"messages":[{"content":[{"type":"container_upload","file_id":"a"}]}]}"#),
        (Wire::Chat, r#"{"messages":[{"content":[{"file":{"file\u005fid":"a"}}]}]}"#),
        (Wire::Chat, r#"{"messages":[{"audio":{"id":"a"}}]}"#),
    ] {
        assert_eq!(used(wire, body), ["a"], "{body}");
    }
    let items = Vec::from_iter((0..1_000).map(|number| json!({"id": number.to_string()})));
    assert_eq!(used(Wire::Responses, &json!({"input": items}).to_string()).len(), 1_000);
}

#[test]
fn application_data_and_the_gateways_own_items_are_not_state() {
    for (wire, body) in [
        (Wire::Anthropic, r#"{"messages":[{"content":[{"type":"tool_use","id":"t","input":{"file_id":"a"}}]}]}"#),
        (Wire::Responses, r#"{"metadata":{"id":"a"},"tools":[{"parameters":{"container":"a"}}]}"#),
        (Wire::Responses, r#"{"input":[{"type":"message","id":"msg_01a2c270f70727a2aceae30e00000038_0"}]}"#),
    ] {
        assert_eq!(used(wire, body), [""; 0], "{body}");
    }
    assert!(!UsedState::may_be_in(
        Wire::Chat,
        br#"{"messages":[{"content":"{\"file_id\": \"container\"}","id":"a"}]}"#
    ));
}

#[test]
fn a_response_creates_only_what_its_request_did_not_lead_to() {
    let cited =
        [json!({"type": "container_file_citation", "file_id": "c"}), json!({"type": "file_citation", "file_id": "d"})];
    let response = json!({"metadata": {"container_id": "e"}, "output": [
        {"type": "code_interpreter_call", "id": "a", "container_id": "b"},
        {"type": "file_search_call", "results": [{"file_id": "d"}]},
        {"type": "message", "content": [{"annotations": cited}]}]});
    for (request, expected) in [
        (json!({}), "abc"),
        (json!({"input": [{"id": "own"}]}), "abc"),
        (json!({"input": [{"type": "message", "id": "a"}]}), "bc"),
        (json!({"tools": [{"container": "b"}]}), "a"),
        (json!({"conversation": "outside"}), "a"),
        (json!({"input": [{"id": "outside"}]}), "a"),
    ] {
        assert_eq!(created(Wire::Responses, &request, &response), expected, "{request}");
    }
    for (name, value, expected) in [("store", json!(false), "bc"), ("tools", json!([{"container": "b"}]), "a")] {
        let mut response = response.clone();
        response[name] = value;
        assert_eq!(created(Wire::Responses, &json!({}), &response), expected, "{name}");
    }
}

#[test]
fn messages_and_chat_responses_create_containers_files_threads_and_audio() {
    let result = json!({"content": {"content": [{"type": "bash_code_execution_output", "file_id": "c"}]}});
    let call = json!({"type": "tool_use", "id": "d", "input": {"container_id": "e"}});
    let message = json!({"id": "a", "container": {"id": "b"}, "content": [result, call]});
    assert_eq!(created(Wire::Anthropic, &json!({}), &message), "bc");
    assert_eq!(created(Wire::Anthropic, &json!({"thread": {"type": "create"}}), &message), "abc");
    let completion = json!({"id": "a", "choices": [{"message": {"audio": {"id": "b"}}}]});
    assert_eq!(created(Wire::Chat, &json!({"audio": {}}), &completion), "b");
}
