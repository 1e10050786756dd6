//! Tests sessions: one budget for an agent run and everything that it starts, exact accounting of parallel requests,
//! and a final error that is not retried.

use crate::rig::{app, join_replies, prompt_tokens, sized_body, spawn_chat};
use crate::user_management::{gateway, run_line_json};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, Reply, TestApp};

/// Starts a gateway whose model costs one dollar per token, and creates a key with the session budget given in `key`.
async fn start_with_prices(reply: Reply, key: Value) -> (TestApp, support::GatewayClient) {
    let app = app().pool("m", |pool| pool).script(reply).start().await.unwrap();
    let price = ["model", "price", "set", "m", "--input-price", "1000000", "--output-price", "1000000"];
    run_line_json(&app, &price).await;
    let client = app.client.with_key(&app.client.create_key(&key).await.unwrap());
    (app, client)
}

fn session_header(name: &str) -> Vec<(&'static str, String)> {
    vec![("x-tokligence-session", name.to_owned())]
}

async fn send_chat(client: &support::GatewayClient, name: &str, tokens: u64) -> ChatReply {
    client.chat_with(&sized_body("m", "x", tokens), &[("x-tokligence-session", name)]).await.unwrap()
}

#[tokio::test]
async fn parallel_agents_share_a_budget_to_the_last_dollar() {
    // Each response uses its full output limit.
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let key = json!({ "name": "agents", "session_budget_usd": 5_000 });
    let (app, client) = start_with_prices(reply, key).await;
    let mut charged = 0;
    for _ in 0..4 {
        let calls = (0..5).map(|_| spawn_chat(&client, sized_body("m", "x", 400), &session_header("run"))).collect();
        for reply in join_replies(calls).await {
            match reply.status {
                200 => charged += reply.json()["usage"]["total_tokens"].as_u64().unwrap(),
                402 => assert_eq!(reply.header("x-should-retry"), "false"),
                other => panic!("{other}: {}", reply.json()),
            }
        }
    }
    let shown = run_line_json(&app, &["session", "show", "run"]).await;
    let used = shown["budget_nano_usd"]["used"].as_u64().unwrap();
    assert_eq!(used, charged * 1_000_000_000);
    assert!(used <= 5_000_000_000_000 && used > 4_700_000_000_000, "{shown}");
    assert_eq!(shown["state"], "spent");
    let last = send_chat(&client, "run", 400).await;
    assert_eq!((last.status, last.error_code().as_str()), (402, "session_budget_spent"), "{}", last.json());
    assert_eq!(send_chat(&client, "other", 400).await.status, 200, "another run has a budget of its own");

    let extended = run_line_json(&app, &["session", "extend", "run", "--budget-usd", "1000"]).await;
    assert_eq!(extended["state"], "open");
    assert_eq!(send_chat(&client, "run", 400).await.status, 200);
    assert_eq!(run_line_json(&app, &["session", "stop", "run"]).await["state"], "stopped");
    let stopped = send_chat(&client, "run", 100).await;
    assert_eq!(stopped.status, 402, "{}", stopped.json());
}

#[tokio::test]
async fn a_request_waits_for_running_ones_then_gets_a_retry_hint_then_the_remainder() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x")).held();
    let (app, client) = start_with_prices(reply, json!({ "name": "agents", "session_budget_usd": 1_000 })).await;
    // The first request reserves the whole budget, but will use little of it.
    let first = spawn_chat(&client, sized_body("m", "x", 1_000), &session_header("run"));
    crate::rig::wait_until(async || app.upstream.calls().len() == 1).await;
    let mut headers = session_header("run");
    headers.push(("x-tokligence-timeout-ms", "300".to_owned()));
    let rejected = spawn_chat(&client, sized_body("m", "x", 400), &headers).await.unwrap();
    crate::rig::assert_rate_limited(&rejected);
    let second = spawn_chat(&client, sized_body("m", "x", 400), &session_header("run"));
    app.upstream.open();
    assert_eq!(first.await.unwrap().status, 200);
    let second = second.await.unwrap();
    assert_eq!(second.status, 402, "the first one used all that it held: {}", second.json());
}

#[tokio::test]
async fn a_response_is_capped_to_the_budget_and_reports_it() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let (_app, client) = start_with_prices(reply, json!({ "name": "agents", "session_budget_usd": 700 })).await;
    let whole = send_chat(&client, "run", 400).await;
    assert_eq!(whole.header("x-tokligence-output-capped-by"), "");
    assert_eq!(whole.header("x-tokligence-session-remaining-nano-usd"), "300000000000");
    let cut = send_chat(&client, "run", 400).await;
    assert_eq!((cut.status, cut.header("x-tokligence-output-capped-by")), (200, "session_budget_usd"));
    assert_eq!(cut.json()["usage"]["total_tokens"], 300);
    assert_eq!(cut.json()["choices"][0]["finish_reason"], "length");
    assert_eq!(cut.header("x-tokligence-session-remaining-nano-usd"), "0");
}

#[tokio::test]
async fn sub_agents_count_toward_their_parent_and_clients_can_only_lower_limits() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let (app, client) = start_with_prices(reply, json!({ "name": "agents", "session_budget_usd": 1_000 })).await;
    let child = |name: &str, budget: &str| {
        let mut headers = session_header(name);
        headers.push(("x-tokligence-session-parent", "run".to_owned()));
        headers.push(("x-tokligence-session-budget-usd", budget.to_owned()));
        headers
    };
    let call = async |headers: &[(&'static str, String)], tokens| {
        spawn_chat(&client, sized_body("m", "x", tokens), headers).await.unwrap().status
    };
    assert_eq!(call(&child("small", "350"), 300).await, 200);
    assert_eq!(call(&child("small", "350"), 300).await, 402);
    assert_eq!(call(&child("large", "9000"), 400).await, 200);
    assert_eq!(call(&session_header("run"), 300).await, 200);
    assert_eq!(call(&child("third", "500"), 300).await, 402, "their parent has spent all of its own");
    let sessions = run_line_json(&app, &["session", "list", "--key", "agents"]).await;
    let used = |name: &str| {
        let session = sessions.as_array().unwrap().iter().find(|session| session["name"] == name).unwrap();
        session["budget_nano_usd"]["used"].as_u64().unwrap() / 1_000_000_000
    };
    assert_eq!((used("run"), used("small"), used("large")), (1_000, 300, 400));
}

#[tokio::test]
async fn the_final_error_names_the_exhausted_session_and_the_command_to_resume_it() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let (app, client) = start_with_prices(reply, json!({ "name": "agents", "session_budget_usd": 500 })).await;
    let mut child = session_header("child");
    child.push(("x-tokligence-session-parent", "the whole run".to_owned()));
    assert_eq!(spawn_chat(&client, sized_body("m", "x", 500), &child).await.unwrap().status, 200);
    // Both sessions have exhausted their budgets, and the error names each session in turn.
    for name in ["child", "the whole run"] {
        let rejected = spawn_chat(&client, sized_body("m", "x", 300), &child).await.unwrap();
        let message = rejected.json()["error"]["message"].as_str().unwrap().to_owned();
        assert!(
            rejected.status == 402
                && message.contains(&format!("Session \"{name}\" has reached its `session_budget_usd` limit")),
            "{message}"
        );
        let command = message.split('`').find(|part| part.starts_with("gateway ")).expect("it has a command");
        let id = command.strip_prefix("gateway session extend ").and_then(|rest| rest.split(' ').next()).unwrap();
        assert_eq!(run_line_json(&app, &["session", "extend", id, "--budget-usd", "400"]).await["name"], name);
    }
    assert_eq!(spawn_chat(&client, sized_body("m", "x", 300), &child).await.unwrap().status, 200);
}

#[tokio::test]
async fn a_client_can_set_session_limits_that_its_key_lacks() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let (app, client) = start_with_prices(reply, json!({ "name": "agents", "session_tokens": 9_000 })).await;
    let mut headers = session_header("run");
    headers.push(("x-tokligence-session-budget-usd", "500".to_owned()));
    assert_eq!(spawn_chat(&client, sized_body("m", "x", 400), &headers).await.unwrap().status, 200);
    assert_eq!(send_chat(&client, "run", 400).await.status, 402, "also where a later request does not say so again");
    for (options, expected_text) in [(&[][..], "To resume it, add to its budget"), (&["--tokens", "500"], "")] {
        let extended = gateway(&app, &[&["session", "extend", "run"], options].concat()).await;
        let stderr = String::from_utf8_lossy(&extended.stderr).into_owned();
        assert!(
            stderr.contains(expected_text) && extended.status.success() == expected_text.is_empty(),
            "{options:?}: {stderr}"
        );
    }
    assert_eq!(send_chat(&client, "other", 600).await.status, 200, "other sessions are unaffected");
    assert_eq!(client.chat(&sized_body("m", "x", 600)).await.unwrap().status, 200, "the daily session is unaffected");

    let unlimited = gateway(&app, &["session", "extend", "other", "--budget-usd", "5"]).await;
    assert!(
        String::from_utf8_lossy(&unlimited.stderr).contains("this limit was not set when the session started"),
        "{unlimited:?}"
    );
    assert_eq!(run_line_json(&app, &["session", "stop", "other"]).await["state"], "stopped");
    let stopped = send_chat(&client, "other", 100).await;
    assert_eq!((stopped.status, stopped.error_code().as_str()), (402, "session_budget_spent"), "{}", stopped.json());
}

#[tokio::test]
async fn a_response_is_never_capped_below_its_thinking_budget() {
    let response = json!({ "id": "m", "type": "message", "role": "assistant", "model": "m", "stop_reason": "end_turn",
        "content": [{ "type": "text", "text": "ok" }], "usage": { "input_tokens": 10, "output_tokens": 1_500 } });
    let reply = Reply::raw_body("application/json", &response.to_string());
    let app = app().pool("m", |pool| pool.set("dialect", "anthropic")).script(reply).start().await.unwrap();
    let request = json!({ "model": "m", "max_tokens": 4_000, "messages": [{ "role": "user", "content": "x" }],
        "thinking": { "type": "enabled", "budget_tokens": 2_000 } });
    for (limit, last) in [("session_tokens", 402), ("tokens_per_day", 429)] {
        let key = app.client.create_key(&json!({ "name": limit, (limit): 5_000 })).await.unwrap();
        let client = app.client.with_key(&key);
        for expected in [200, 200, last] {
            let reply = client.send(client.request(Method::POST, "/v1/messages").json(&request)).await.unwrap();
            assert_eq!(reply.status, expected, "{limit}: {}", reply.json());
        }
    }
    let caps: Vec<_> = app.upstream.calls().iter().map(|call| call.json()["max_tokens"].as_u64().unwrap()).collect();
    assert!(caps.len() == 4 && caps.iter().all(|cap| *cap > 2_000), "Claude refuses these: {caps:?}");
}

#[tokio::test]
async fn a_session_whose_name_looks_like_an_id_is_found() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let (app, client) = start_with_prices(reply, json!({ "name": "agents", "session_budget_usd": 500 })).await;
    for name in ["0123456789abcdef0123456789abcdef", "a b/c 100% 🚀", "../x"] {
        assert_eq!(send_chat(&client, name, 100).await.status, 200);
        let shown = run_line_json(&app, &["session", "show", name]).await;
        assert_eq!((&shown["name"], &shown["state"]), (&json!(name), &json!("open")));
        let id = shown["id"].as_str().unwrap();
        assert_eq!(run_line_json(&app, &["session", "stop", id]).await["state"], "stopped");
    }
    let unknown = gateway(&app, &["session", "show", "fedcba9876543210fedcba9876543210"]).await;
    assert_eq!(unknown.status.code(), Some(1), "there is none of that id");
}

#[tokio::test]
async fn unnamed_requests_and_those_over_the_daily_session_cap_share_one_session() {
    let reply = Reply::default().prompt_tokens(prompt_tokens("x"));
    let key = json!({ "name": "agents", "session_budget_usd": 500, "sessions_per_day": 1 });
    let (app, client) = start_with_prices(reply, key).await;
    assert_eq!(send_chat(&client, "first", 400).await.status, 200);
    assert_eq!(send_chat(&client, "second", 300).await.status, 200);
    assert_eq!(client.chat(&sized_body("m", "x", 300)).await.unwrap().status, 402, "it shares with the second");
    let sessions = run_line_json(&app, &["session", "list"]).await;
    let names: Vec<_> = sessions.as_array().unwrap().iter().map(|session| session["name"].as_str().unwrap()).collect();
    assert!(names.len() == 2 && names.contains(&"first") && names[0].starts_with("shared-20"), "{names:?}");
    let all_have = |field: &str| sessions.as_array().unwrap().iter().all(|session| session[field].is_string());
    assert!(all_have("key") && all_have("began_at"), "the shared one is of the same key: {sessions}");
}

#[tokio::test]
async fn unpriced_or_unbounded_requests_are_rejected_in_a_session_with_a_budget() {
    let app = app().pool("m", |pool| pool).pool("free", |pool| pool).script(Reply::default()).start().await.unwrap();
    run_line_json(&app, &["model", "price", "set", "m", "--input-price", "3", "--output-price", "15"]).await;
    let key = app.client.create_key(&json!({ "name": "agents", "session_budget_usd": "0.5" })).await.unwrap();
    let client = app.client.with_key(&key);
    let unpriced = client.chat(&sized_body("free", "x", 100)).await.unwrap();
    let message = unpriced.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(unpriced.status == 400 && message.contains("gateway model price set free"), "{message}");
    let mut search = sized_body("m", "x", 100);
    search["web_search_options"] = json!({});
    let rejected = client.chat(&search).await.unwrap();
    let message = rejected.json()["error"]["message"].as_str().unwrap().to_owned();
    assert!(rejected.status == 400 && message.contains("--session-reserve-usd"), "{message}");
    run_line_json(&app, &["key", "update", "agents", "--session-reserve-usd", "0.1"]).await;
    crate::rig::wait_until(async || client.chat(&search).await.unwrap().status == 200).await;
}
