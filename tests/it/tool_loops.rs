//! Tests the detection of a model that repeats the same tool call. When detection is enabled, the loop is first
//! reported in a header and then rejected.

use crate::rig::app;
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, Reply, TestApp};

async fn start(enabled: bool) -> TestApp {
    let builder = app().script(Reply::tokens(2)).set("tool_loops.enabled", enabled);
    builder.pool("m", |pool| pool).pool("a", |pool| pool.set("dialect", "anthropic")).start().await.unwrap()
}

async fn send_repeated_tool_calls(app: &TestApp, model: &str, times: usize) -> ChatReply {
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
async fn a_tool_call_gets_a_warning_the_third_time_and_is_rejected_the_fifth_time() {
    let app = start(true).await;
    for model in ["m", "a"] {
        for (times, status, header) in [(2, 200, ""), (3, 200, "3"), (4, 200, "4"), (5, 400, "")] {
            let reply = send_repeated_tool_calls(&app, model, times).await;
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
async fn loop_detection_is_off_by_default() {
    let app = start(false).await;
    let reply = send_repeated_tool_calls(&app, "m", 9).await;
    assert_eq!((reply.status, reply.header("x-tokligence-tool-loop")), (200, ""));
}
