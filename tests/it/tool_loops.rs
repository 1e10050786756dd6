//! A model that makes the same call again and again: told in a header, then refused, where that is turned on.

use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, Reply, TestApp};

async fn start(enabled: bool) -> TestApp {
    let builder = app().script(Reply::tokens(2)).set("tool_loops.enabled", enabled);
    builder.pool("m", |pool| pool).pool("a", |pool| pool.set("dialect", "anthropic")).start().await.unwrap()
}

async fn calls(app: &TestApp, model: &str, times: usize) -> ChatReply {
    let mut messages = vec![json!({"role": "user", "content": "go"})];
    for id in 0..times {
        let call =
            json!({"id": format!("c{id}"), "type": "function", "function": {"name": "f", "arguments": "{\"a\":1}"}});
        messages.push(json!({"role": "assistant", "content": null, "tool_calls": [call]}));
        messages.push(json!({"role": "tool", "tool_call_id": format!("c{id}"), "content": "x"}));
    }
    let body: Value = json!({"model": model, "messages": messages});
    app.client.send(app.client.request(Method::POST, "/v1/chat/completions").json(&body)).await.unwrap()
}

#[tokio::test]
async fn a_call_made_three_times_is_warned_of_and_one_made_five_times_refused() {
    let app = start(true).await;
    for model in ["m", "a"] {
        for (times, status, header) in [(2, 200, ""), (3, 200, "3"), (4, 200, "4"), (5, 400, "")] {
            let reply = calls(&app, model, times).await;
            assert_eq!((reply.status, reply.header("x-tokligence-tool-loop")), (status, header), "{model} {times}");
            assert_eq!(reply.error_code() == "tool_call_loop", status == 400, "{model} {times}");
        }
    }
    assert_eq!(app.upstream.stats().requests, 6);
    let metrics = app.client.metrics().await.unwrap();
    let count = |action| metrics.get("tokligence_tool_loops_total", &[("action", action)]);
    assert_eq!((count("warned"), count("refused")), (Some(4.0), Some(2.0)));
}

#[tokio::test]
async fn nobody_looks_for_loops_unless_told_to() {
    let app = start(false).await;
    let reply = calls(&app, "m", 9).await;
    assert_eq!((reply.status, reply.header("x-tokligence-tool-loop")), (200, ""));
}
