//! One request has a bounded cost: structure over a limit is rejected before it is parsed, and large real requests are still served.

use crate::batches;
use crate::rig::{app, client_with, wait_until_idle};
use crate::user_management::run_line_json;
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, GatewayClient};

fn list(element: &str, count: usize) -> String {
    format!("[{}{element}]", format!("{element},").repeat(count - 1))
}

async fn post(client: &GatewayClient, path: &str, body: String) -> ChatReply {
    let request = client.request(Method::POST, path).header("content-type", "application/json");
    client.send(request.body(body)).await.unwrap()
}

fn assert_rejected(reply: &ChatReply, status: u16, message: &str) {
    let body = String::from_utf8_lossy(&reply.body);
    assert!(reply.status == status && body.contains(message), "{message}: {} {body}", reply.status);
}

#[tokio::test]
async fn requests_over_a_limit_are_rejected_and_large_real_requests_are_served() {
    let app = app().pool("m", |pool| pool).pool("claude", |pool| pool.set("dialect", "anthropic"));
    let embeddings = crate::endpoint_types::provider::Provider::start().await.url;
    let app = app.pool("tokens", move |pool| pool.set("base_url", embeddings));
    let app = app.set("http.max_bodies_mb", 128).start().await.unwrap();
    let client = &app.client;
    let request = |field: &str, count: usize| format!(r#"{{"model":"m","{field}":{}}}"#, list("{}", count));
    for (path, field, count, limit) in [
        ("/v1/chat/completions", "messages", 100_001, "100,000 messages"),
        ("/v1/messages/count_tokens", "tools", 10_001, "10,000 tools"),
        ("/v1/responses", "input", 100_001, "100,000 messages"),
        ("/v1beta/models/m:generateContent", "tools", 10_001, "10,000 tools"),
        ("/v1/embeddings", "input", 100_001, "100,000 inputs"),
        ("/v1/rerank", "documents", 100_001, "100,000 inputs"),
    ] {
        assert_rejected(&post(client, path, request(field, count)).await, 400, limit);
    }
    assert_rejected(
        &post(client, "/v1/chat/completions", request("messages", 99_000)).await,
        413,
        "http.max_bodies_mb",
    );
    let line = format!(r#"{{"custom_id":"a","body":{}}}"#, request("tools", 10_001));
    let batch = batches::wait_for_end(client, &batches::create(client, &line).await).await;
    let errors = format!("/v1/files/{}/content", batch["error_file_id"].as_str().unwrap());
    assert_rejected(&client.send(client.request(Method::GET, &errors)).await.unwrap(), 200, "10,000 tools");
    assert_eq!(app.upstream.stats().requests, 0);

    let turns = list(r#"{"role":"user","content":"a"},{"role":"assistant","content":"b"}"#, 2_000);
    let fields: Value = (0..40).map(|field| (format!("field_{field}"), json!({"type": "string"}))).collect();
    let tool = |tool| json!({"type": "function", "function": {"name": format!("tool_{tool}"), "parameters": {"properties": fields}}});
    let tools: Value = (0..128).map(tool).collect();
    let agent = format!(r#"{{"model":"claude","max_tokens":5,"messages":{turns},"tools":{tools}}}"#);
    let reply = post(client, "/v1/chat/completions", agent).await;
    assert_eq!(reply.status, 200, "{}", reply.json());
    assert_eq!(app.upstream.calls().pop().unwrap().json()["tools"].as_array().map(Vec::len), Some(128));
    let token_ids = format!(r#"{{"model":"tokens","input":{}}}"#, list(&list("17", 8_000), 16));
    let reply = post(client, "/v1/embeddings", token_ids).await;
    assert_eq!(reply.status, 200, "{}", reply.json());

    run_line_json(&app, &["guardrail", "set", "email", "redact"]).await;
    let addresses = |count: usize| support::client::chat_body("m", &"a@corp.de ".repeat(count), 5).to_string();
    assert_rejected(&post(client, "/v1/chat/completions", addresses(100_001)).await, 400, "100,000 matches");
    assert_eq!(post(client, "/v1/chat/completions", addresses(100)).await.status, 200);
    wait_until_idle(client).await;
    client
        .metrics_until(crate::rig::TEST_TIMEOUT, |metrics| metrics.sum("tokligence_request_body_bytes", &[]) == 0.0)
        .await
        .unwrap();
}

#[tokio::test]
async fn console_forms_and_sign_ins_have_limits() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let submit = async |path: &str, cookie: &str, form: String| {
        let request =
            browser.post(app.client.url(path)).header("sec-fetch-site", "same-origin").header("cookie", cookie);
        request.header("content-type", "application/x-www-form-urlencoded").body(form).send().await.unwrap()
    };
    let sign_in = async |key: &str| submit("/console/sign-in", "", format!("key={key}")).await;
    let session = sign_in(app.client.key()).await;
    let cookie = session.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap();
    for (form, status) in [
        ("a=1&a.b=2".to_owned(), 400),
        ("a.b=2&a=1".to_owned(), 400),
        (format!("a:json={}", list("0", 40_000)), 400),
        ("a=1&".repeat(1_000), 413),
    ] {
        let response = submit("/console/call", cookie, format!("_call=post+/me/keys&{form}")).await;
        assert_eq!(response.status(), status, "{}", &form[..9]);
    }
    assert_eq!(sign_in(&"a".repeat(70_000)).await.status(), 413);

    for _ in 1..100 {
        assert_eq!(sign_in(app.client.key()).await.status(), 303);
    }
    let limited = sign_in(app.client.key()).await;
    assert!(limited.status() == 429 && limited.headers().contains_key("retry-after"));
    assert_eq!(sign_in(client_with(&app, json!({"name": "other"})).await.key()).await.status(), 303);
    assert_eq!(submit("/console/sign-out", cookie, String::new()).await.status(), 303, "signing out has no limit");
    let page = browser.get(app.client.url("/console/me")).header("cookie", cookie).send().await.unwrap();
    assert_eq!(page.status(), 401);
}
