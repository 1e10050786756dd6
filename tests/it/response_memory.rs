//! Upstream responses are counted and reserved before they are parsed, so that no response can abort a node.

use crate::access::company::{GROUPS, employee};
use crate::access::issuer::{Issuer, merged};
use crate::command::cli_json;
use crate::mcp::setup::{McpClient, add_server, grant};
use crate::rig::{TEST_TIMEOUT, app, usage_rows, wait_until};
use crate::websockets::{Socket, voice};
use futures_util::future::join_all;
use reqwest::Method;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::json;
use support::client::chat_body;
use support::mcp::Generation;
use support::{ChatReply, Reply, ReplyAction, Script, TestApp};

/// The default memory budget of a node with 2 GiB, in MiB.
const BUDGET_MB: i64 = 512;

/// Limits the node to 2 GiB, as the Helm chart does, and makes a guardrail scan every response.
async fn cap_and_guard(app: &TestApp) {
    let pid = Pid::from_raw(app.gateway.pid().unwrap().cast_signed());
    prlimit(pid, Resource::Data, Rlimit { current: Some(2 << 30), maximum: None }).unwrap();
    cli_json(&app.gateway, &["guardrail", "set", "email", "monitor"]).await;
}

async fn wait_for_empty_budget(app: &TestApp) {
    let is_empty = |metrics: &support::Metrics| metrics.sum("tokligence_request_body_bytes", &[]) == 0.0;
    app.client.metrics_until(TEST_TIMEOUT, is_empty).await.unwrap();
}

fn rows(count: usize) -> String {
    format!("[{}{{}}]", "{},".repeat(count - 1))
}

fn body_text(reply: &ChatReply) -> String {
    String::from_utf8_lossy(&reply.body[..reply.body.len().min(500)]).into_owned()
}

#[tokio::test]
#[ignore = "long"]
async fn no_tool_result_ends_a_node_or_opens_a_circuit_breaker() {
    let app = app().set("http.max_bodies_mb", BUDGET_MB).start().await.unwrap();
    let server = add_server(&app.client, "db", Generation::Both, json!({})).await;
    grant(&app.client, "db", "key:test", &[]).await;
    cap_and_guard(&app).await;
    let client = McpClient::modern(&app.client, "/mcp/db");
    for is_stream in [false, true] {
        server.script(|script| script.streams = is_stream);
        for (count, error) in [(10_000_000, "has too many JSON values"), (1_000_000, "can use at most 256 MiB")] {
            client.call("large", json!({ "rows": count })).await.assert_error(error);
        }
        // Together, these results need more than the key's share of the budget.
        for reply in join_all((0..4).map(|_| client.call("large", json!({ "rows": 150_000 })))).await {
            assert_eq!(reply.result()["structuredContent"]["rows"].as_array().map(Vec::len), Some(150_000));
        }
    }
    wait_for_empty_budget(&app).await;
}

fn completion(count: usize) -> String {
    let choices = r#"[{"index":0,"message":{"role":"assistant","content":"Hi"},"finish_reason":"stop"}]"#;
    format!(r#"{{"choices":{choices},"usage":{{"prompt_tokens":3,"completion_tokens":1}},"rows":{}}}"#, rows(count))
}

#[tokio::test]
#[ignore = "long"]
async fn no_model_response_ends_a_node_or_opens_a_circuit_breaker() {
    let whole = |count| Reply::raw_body("application/json", &completion(count));
    let stream =
        |count| Reply::raw_body("text/event-stream", &format!("data: {}\n\ndata: [DONE]\n\n", completion(count)));
    let not_json = ReplyAction::Status { status: 400, body: Some(format!("error: {}", rows(10_000_000))) };
    let script = Script::default()
        .on_body("huge whole", whole(1_000_000))
        .on_body("huge stream", stream(1_000_000))
        .on_body("large whole", whole(150_000))
        .on_body("large stream", stream(150_000))
        .on_body("huge error", Reply { act: not_json, ..Reply::default() });
    let app = app().pool("m", |pool| pool).script(script).set("http.max_bodies_mb", BUDGET_MB);
    let app = app.set("prices.m.output_nano_usd_per_1k", 1_000_000).start().await.unwrap();
    cap_and_guard(&app).await;
    let chat = async |prompt: &str| {
        let mut body = chat_body("m", prompt, 50);
        body["stream"] = prompt.ends_with("stream").into();
        app.client.send(app.client.request(Method::POST, "/v1/chat/completions").json(&body)).await.unwrap()
    };
    for _ in 0..4 {
        let reply = chat("huge whole").await;
        assert_eq!((reply.status, reply.header("x-should-retry")), (502, "false"), "{}", body_text(&reply));
        assert_eq!(reply.json()["error"]["code"], "response_too_large");
    }
    for row in usage_rows(&app.client, 4).await {
        assert_eq!(row["cost_nano_usd"], 50_000, "an unread response is charged its reservation: {row}");
    }
    for _ in 0..4 {
        let text = body_text(&chat("huge stream").await);
        assert!(text.contains("response_too_large") && !text.contains("[DONE]"), "{text}");
    }
    // Together, these responses need more than the key's share of the budget.
    let served = join_all((0..4).map(|_| chat("large whole"))).await;
    for reply in served.iter().chain([&chat("large stream").await]) {
        assert!(reply.status == 200 && reply.body.len() > 450_000, "{}", body_text(reply));
    }
    assert_eq!(chat("huge error").await.status, 400);
    wait_for_empty_budget(&app).await;
}

#[tokio::test]
async fn an_oversized_response_is_not_retried_and_an_abandoned_one_frees_its_memory() {
    let event = format!("data: {}\n\ndata: [DONE]\n\n", completion(1_000_000));
    let script = Script::default()
        .on_body("huge whole", Reply::raw_body("application/json", &completion(1_000_000)))
        .on_body("huge stream", Reply::raw_body("text/event-stream", &event))
        .on_body("long text", Reply::giant_line(20 << 20));
    let app = app().pool("m", |pool| pool.set("fallback", vec!["spare"])).pool("spare", |pool| pool).script(script);
    let app = app.set("http.max_bodies_mb", BUDGET_MB).start().await.unwrap();
    cli_json(&app.gateway, &["model", "alias", "set", "short", "m"]).await;
    cli_json(&app.gateway, &["team", "create", "blue"]).await;
    let blue = crate::rig::client_with(&app, json!({ "name": "other", "team": "blue" })).await;
    let request = |prompt: &str| {
        let mut body = chat_body("short", prompt, 50);
        body["stream"] = prompt.ends_with("stream").into();
        app.client.request(Method::POST, "/v1/chat/completions").json(&body)
    };
    for prompt in ["huge whole", "huge stream"] {
        let text = body_text(&app.client.send(request(prompt)).await.unwrap());
        assert!(text.contains("response_too_large"), "{text}");
    }
    assert_eq!(app.upstream.stats().requests, 2, "a fallback would be charged for the same response again");

    let unread = request("long text").send().await.unwrap();
    assert!(app.client.metrics().await.unwrap().sum("tokligence_request_body_bytes", &[]) >= f64::from(20 << 20));
    assert_eq!(blue.chat(&chat_body("short", "Hello", 5)).await.unwrap().status, 200);
    drop(unread);
    wait_for_empty_budget(&app).await;
}

#[tokio::test]
async fn a_realtime_event_that_does_not_fit_ends_only_its_session() {
    let (url, _) = voice::start_provider(std::time::Duration::ZERO).await;
    let app = app().pool("voice", |pool| pool.set("base_url", url)).set("http.max_bodies_mb", 8);
    let app = app.start().await.unwrap();
    for (bytes, expected) in [(2 << 20, "can use at most 4 MiB"), (6 << 20, "short of memory"), (500_000, "xxx")] {
        let mut socket = Socket::open(&app.client, "/v1/realtime?model=voice").await.unwrap();
        socket.wait_for("session.created").await;
        socket.send(json!({ "type": "send_padding", "bytes": bytes })).await;
        let event: String = socket.wait_for("padding").await.to_string().chars().take(500).collect();
        assert!(event.contains(expected), "{bytes}: {event}");
    }
    wait_for_empty_budget(&app).await;
}

#[tokio::test]
async fn the_responses_of_guardrail_services_and_identity_providers_are_counted() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let document = format!(r#"{{"action":"NONE","issuer":"{url}","rows":{}}}"#, rows(300_000));
    let router = axum::Router::new().fallback(async move || document.clone());
    tokio::spawn(async move { axum::serve(listener, router).await });
    let issuer = Issuer::start().await;
    let app = app().pool("m", |pool| pool).set("http.max_bodies_mb", 64).set("issuers.company", issuer.table(GROUPS));
    let app = app.set("issuers.company.issuer", url.as_str()).start().await.unwrap();
    let body = chat_body("m", "Hello", 5);
    let is_logged = |subject: &str| {
        let log = app.gateway.log();
        log.lines().any(|line| line.contains(subject) && line.contains("one response can use at most 32 MiB"))
    };

    let token = issuer.token(&merged(employee("adam", &["platform"]), &json!({ "iss": url })));
    assert_eq!(app.client.with_key(&token).chat(&body).await.unwrap().status, 503);
    wait_until(async || is_logged("issuer")).await;

    cli_json(&app.gateway, &["guardrail", "set", "outside", "enforce", "--guardrail", &url, "--unreadable", "pass"])
        .await;
    assert_eq!(app.client.chat(&body).await.unwrap().status, 503);
    wait_until(async || is_logged("external guardrail")).await;
    wait_for_empty_budget(&app).await;
}
