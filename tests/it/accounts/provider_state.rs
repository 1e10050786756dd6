//! Tests that reasoning, items, files and caches reach the provider account that created them.

use super::provider::Provider;
use crate::rig::{GATEWAYD, app};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, ClusterBuilder, GatewayClient, PostgresServer, TestApp, TestAppBuilder};

const ACCOUNTS: [&str; 2] = ["east", "west"];
const RESPONSES: &str = "/v1/responses";
const MESSAGES: &str = "/v1/messages";

fn app_with_targets(targets: toml::Value) -> TestAppBuilder {
    app().pool("m", |pool| pool.set("targets", targets)).set("circuit.failures", 0)
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

fn user(text: &str) -> Value {
    json!({"role": "user", "content": text})
}

/// Returns the output items of a Responses API response, which can be streamed.
fn output_items(reply: &ChatReply) -> Vec<Value> {
    let text = String::from_utf8_lossy(&reply.body);
    let mut events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    let response = events.next_back().map_or_else(|| reply.json(), |event| event["response"].clone());
    response["output"].as_array().unwrap_or_else(|| panic!("{text}")).clone()
}

fn stateless_request(model: &str, input: &[Value], stream: bool) -> Value {
    json!({"model": model, "input": input, "store": false, "stream": stream})
}

#[tokio::test]
async fn a_later_turn_goes_straight_to_its_account_on_any_node() {
    let provider = Provider::start().await;
    let cluster = ClusterBuilder::new(GATEWAYD, 2)
        .set("provider.local.gpt.targets", provider.targets("responses", &ACCOUNTS, false))
        .set("provider.local.claude.targets", provider.targets("anthropic", &ACCOUNTS, false));
    let cluster = cluster.start().await.unwrap();
    let [one, other] = &cluster.clients[..] else { unreachable!() };
    let mut served = Vec::new();
    let mut assert_same_account = |case: &str| {
        let calls = provider.take_calls();
        assert!(calls.len() == 2 && calls[0] == calls[1] && calls[0].ends_with("200"), "{case}: {calls:?}");
        served.extend(calls);
    };
    for round in 0..6 {
        // Identical first turns are load balanced, so the first message does not determine the account.
        let first = post(one, RESPONSES, &json!({"model": "gpt", "input": "Hello"})).await;
        let next = json!({"model": "gpt", "input": "More", "previous_response_id": first.json()["id"]});
        post(other, RESPONSES, &next).await;
        assert_same_account("previous_response_id");

        for (model, stream) in [("gpt", false), ("gpt", true), ("claude", false), ("claude", true)] {
            let first = post(one, RESPONSES, &stateless_request(model, &[user(&format!("Hi {round}"))], stream)).await;
            let reasoning = output_items(&first).remove(0);
            let trimmed = [user(&format!("Summary {round}")), reasoning, user("More")];
            let next = post(other, RESPONSES, &stateless_request(model, &trimmed, stream)).await;
            assert_eq!(next.header("x-tokligence-left-out"), "");
            assert_same_account(&format!("{model}, stream: {stream}"));
        }
    }
    assert!(ACCOUNTS.iter().all(|account| served.contains(&format!("{account} 200"))));
}

#[tokio::test]
async fn routing_rules_leave_a_conversation_where_its_state_is() {
    use crate::routing_rules::cli;
    let provider = Provider::start().await;
    let other = provider.targets("responses", &["north"], false);
    let builder = app_with_targets(provider.targets("responses", &ACCOUNTS, false));
    let app = builder.pool("other", |pool| pool.set("targets", other)).start().await.unwrap();
    let turn = async |input: &[Value]| {
        let reply = post(&app.client, RESPONSES, &stateless_request("m", input, false)).await;
        let next = [input, &output_items(&reply), &[user("More")]].concat();
        (provider.take_calls().join(", "), next)
    };
    let mut conversations = Vec::new();
    for (rule, account) in [
        ("a --prefer-targets east", "east 200"),
        ("a --prefer-targets west", "west 200"),
        ("b --use-model other --max-input-tokens 100 --position 1", "north 200"),
    ] {
        cli(&app, &format!("model rule set m {rule} --over-file")).await;
        let (calls, next) = turn(&[user("Hello")]).await;
        assert_eq!(calls, account);
        conversations.push((account, next));
    }
    for (account, mut next) in conversations {
        assert_eq!(turn(&next).await.0, account);
        next.push(user(&"long ".repeat(200)));
        assert_eq!(turn(&next).await.0, account, "the prompt no longer matches the rule");
    }
}

#[tokio::test]
async fn state_without_a_record_is_searched_for_once() {
    let provider = Provider::start().await;
    let accounts = ["north", "east", "south", "west"];
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let builder = app_with_targets(provider.targets("responses", &accounts, false));
    let mut app = builder.set("identity.database_url", url).start().await.unwrap();
    let request = |account: &str, text: &str| {
        let reasoning = json!({"type": "reasoning", "summary": [], "encrypted_content": format!("gAAAA{account}")});
        stateless_request("m", &[user(text), reasoning, user("More")], account.starts_with(['n', 'w']))
    };
    let mut call_counts = Vec::new();
    for account in accounts {
        let reply = post(&app.client, RESPONSES, &request(account, "Hello")).await;
        let headers = (reply.header("x-tokligence-provider"), reply.header("x-tokligence-left-out"));
        assert_eq!((reply.status, headers), (200, (account, "")));
        call_counts.push(provider.take_calls().len());
    }
    assert!(call_counts.iter().any(|count| *count > 1), "{call_counts:?}");
    app.restart().await.unwrap();
    for account in accounts {
        post(&app.client, RESPONSES, &request(account, "Summary")).await;
        assert_eq!(provider.take_calls(), [format!("{account} 200")]);
    }
}

#[tokio::test]
async fn a_conversation_leaves_a_failed_account_and_keeps_its_new_reasoning() {
    for has_labels in [false, true] {
        let provider = Provider::start().await;
        let app = app_with_targets(provider.targets("responses", &ACCOUNTS, has_labels)).start().await.unwrap();
        let mut input = Vec::new();
        let mut turn = async || {
            input.push(user("More"));
            let reply = post(&app.client, RESPONSES, &stateless_request("m", &input, false)).await;
            input.extend(output_items(&reply));
            assert_eq!(reply.header("x-tokligence-left-out"), if input.len() == 3 { "" } else { "earlier_reasoning" });
            provider.take_calls()
        };
        provider.fail("west");
        assert_eq!(turn().await.last().unwrap(), "east 200");
        provider.fail("east");
        let expected = if has_labels { &["east 500", "west 200"][..] } else { &["east 500", "west 400", "west 200"] };
        assert_eq!(turn().await, expected);
        provider.fail("");
        assert_eq!(turn().await, ["west 200"]);
        assert_eq!(turn().await, ["west 200"]);
        let sent = provider.last_body()["input"].to_string();
        assert_eq!((sent.matches("east").count(), sent.matches("gAAAAwest").count()), (0, 2), "{sent}");
        assert_eq!(sent.matches("\"Hi\"").count(), 3, "{sent}");
    }
}

#[tokio::test]
async fn reasoning_from_a_removed_account_is_omitted_but_compacted_history_is_an_error() {
    let provider = Provider::start().await;
    let app = app_with_targets(provider.targets("responses", &["east"], false)).start().await.unwrap();
    let item = |item_type: &str| json!({"type": item_type, "summary": [], "encrypted_content": "gAAAAwest"});
    let request = stateless_request("m", &[user("Hello"), item("reasoning"), user("More")], false);
    for expected in [&["east 400", "east 200"][..], &["east 200"]] {
        let reply = post(&app.client, RESPONSES, &request).await;
        assert_eq!((reply.status, reply.header("x-tokligence-left-out")), (200, "earlier_reasoning"));
        assert_eq!(provider.take_calls(), expected);
    }
    let other_key = app.client.with_key(&app.client.create_key(&json!({"name": "other"})).await.unwrap());
    post(&other_key, RESPONSES, &request).await;
    assert_eq!(provider.take_calls(), ["east 400", "east 200"], "each key has its own records");

    let reply = post(&app.client, RESPONSES, &stateless_request("m", &[item("compaction"), user("More")], false)).await;
    assert_eq!((reply.status, reply.error_code().as_str()), (400, "invalid_encrypted_content"));
    let message = reply.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(message.starts_with("No available target of model \"m\" can access"), "{message}");
    assert!(message.ends_with("The provider's error was: This content cannot be read."), "{message}");
    assert_eq!(provider.take_calls(), ["east 400"]);
}

#[tokio::test]
async fn history_that_a_fallback_compacted_returns_to_that_fallback() {
    let provider = Provider::start().await;
    let targets = |account: &str| {
        let mut targets = provider.targets("responses", &[account], false);
        targets[0].as_table_mut().unwrap().insert("takes".into(), vec![r#"of = "openai""#].into());
        targets
    };
    let east = targets("east");
    let west = targets("west");
    let builder = app().pool("m", |pool| pool.set("targets", east).set("fallback", vec!["spare"]));
    let app = builder.pool("spare", |pool| pool.set("targets", west)).set("circuit.failures", 0).start().await.unwrap();
    provider.fail("east");
    let trigger = stateless_request("m", &[user("Hello"), json!({"type": "compaction_trigger"})], false);
    let mut input = output_items(&post(&app.client, RESPONSES, &trigger).await);
    assert_eq!(input[0]["type"], "compaction");
    provider.fail("");
    provider.take_calls();
    for _ in 0..2 {
        input.push(user("More"));
        let reply = post(&app.client, RESPONSES, &stateless_request("m", &input, false)).await;
        assert_eq!(provider.take_calls(), ["east 400", "west 200"]);
        assert_eq!(provider.last_body()["input"], json!(input));
        input.extend(output_items(&reply));
    }
}

#[tokio::test]
async fn a_provider_conversation_is_used_in_its_account() {
    let provider = Provider::start().await;
    let app = app_with_targets(provider.targets("responses", &ACCOUNTS, false)).start().await.unwrap();
    for account in ["east", "east", "east", "west", "west", "west"] {
        let body = json!({"model": "m", "input": "Hello", "conversation": format!("conv_{account}")});
        let reply = post(&app.client, RESPONSES, &body).await;
        assert_eq!((reply.status, reply.header("x-tokligence-provider")), (200, account));
    }
}

async fn use_cache(client: &GatewayClient, name: &str) -> ChatReply {
    let body = json!({"contents": [{"parts": [{"text": "Hi"}]}], "cachedContent": format!("cachedContents/{name}")});
    post(client, "/v1beta/models/m:generateContent", &body).await
}

#[tokio::test]
async fn a_cache_is_used_in_its_account_or_reported_as_missing() {
    let provider = Provider::start().await;
    let app = app_with_targets(provider.targets("gemini", &ACCOUNTS, false)).start().await.unwrap();
    for account in ACCOUNTS {
        assert_eq!(use_cache(&app.client, account).await.header("x-tokligence-provider"), account);
    }
    // Repeated 403 errors from several callers would otherwise count against the provider API key.
    for name in ["a", "b", "c", "d"] {
        let client = app.client.with_key(&app.client.create_key(&json!({"name": name})).await.unwrap());
        provider.take_calls();
        let reply = use_cache(&client, "expired").await;
        let error = reply.json()["error"].take();
        assert_eq!((reply.status, &error["status"]), (403, &json!("PERMISSION_DENIED")), "{error}");
        assert!(error["message"].as_str().unwrap().starts_with("No available target"), "{error}");
        assert_eq!(provider.take_calls().len(), 2);
    }
    provider.fail("east");
    assert_eq!(use_cache(&app.client, "east").await.status, 500, "the client can retry while the account is down");
}

async fn send_messages(app: &TestApp, messages: Value, thinking: Value) -> ChatReply {
    post(&app.client, MESSAGES, &json!({"model": "m", "max_tokens": 9, "messages": messages, "thinking": thinking}))
        .await
}

#[tokio::test]
async fn a_provider_file_is_used_in_its_account() {
    let provider = Provider::start().await;
    let app = app_with_targets(provider.targets("anthropic", &ACCOUNTS, true)).start().await.unwrap();
    for account in ["east", "west", "west", "east"] {
        let document = json!({"type": "document", "source": {"type": "file", "file_id": format!("file_{account}")}});
        let messages = json!([{"role": "user", "content": [document]}]);
        let reply = send_messages(&app, messages, json!({"type": "adaptive"})).await;
        assert_eq!((reply.status, reply.header("x-tokligence-provider")), (200, account));
    }
}

#[tokio::test]
async fn thinking_after_an_edited_message_is_omitted_unless_the_client_wants_the_error() {
    let provider = Provider::start().await;
    let app = app_with_targets(provider.targets("anthropic", &ACCOUNTS, false)).start().await.unwrap();
    let content = json!([{"type": "thinking", "thinking": "hm", "signature": "EqQB"}, {"type": "text", "text": "Hi"}]);
    let messages = json!([user("edited"), {"role": "assistant", "content": content}, user("More")]);
    let strict = json!({"type": "adaptive", "block_binding": {"prefix_mismatch_behavior": "error"}});
    let reply = send_messages(&app, messages.clone(), strict).await;
    assert_eq!((reply.status, provider.take_calls().len()), (400, 1));
    let reply = send_messages(&app, messages, json!({"type": "adaptive"})).await;
    assert_eq!((reply.status, provider.take_calls().len()), (200, 2));
    assert_eq!(provider.last_body()["messages"][1]["content"], json!([content[1]]));
}
