//! Policy applies to the model that receives a request, and is checked again when a queued request starts. Stored responses belong
//! to their end user.

use crate::rig::{app, client_with, sized_body, spawn_chat, usage_rows, wait_for_queued, wait_until, wait_until_idle};
use crate::user_management::run_line_json;
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::{ChatReply, GatewayClient, Pool, Reply, Script, TestApp};

const EMAIL: &str = "ann.lee@example.com";

fn with_fallbacks(pool: Pool, models: &[&str]) -> Pool {
    pool.set("fallback", models.iter().map(|model| toml::Value::from(*model)).collect::<Vec<_>>())
}

async fn set_email_rule(app: &TestApp, mode: &str, scope: &str) {
    let rule = json!({"mode": mode, "for": scope, "unreadable": "pass"});
    let (status, body) = app.client.admin(Method::PUT, "/firewall/rules/email", Some(&rule)).await.unwrap();
    assert_eq!(status, 200, "{body}");
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

/// Returns the model of each upstream request since the last call, and whether the request contained [`EMAIL`].
fn take_received(app: &TestApp) -> Value {
    let calls = app.upstream.calls();
    app.upstream.clear();
    calls.iter().map(|call| json!([call.model, call.json().to_string().contains(EMAIL)])).collect()
}

#[tokio::test]
async fn firewall_rules_follow_aliases_patterns_fallbacks_and_larger_models() {
    let script =
        Script::from(Reply::tokens(2).text(format!("Contact bob.{EMAIL}"))).on_model("down", Reply::status(503));
    let app = app()
        .script(script)
        .pool("strict", |pool| pool)
        .pool("masked", |pool| pool)
        .pool("wild-*", |pool| pool)
        .pool("down", |pool| with_fallbacks(pool, &["strict", "masked"]))
        .pool("small", |pool| pool.context(100).set("larger_model", "masked"))
        .set("aliases.best", "strict")
        .set("aliases.private", "small");
    let app = app.start().await.unwrap();
    for (mode, model) in [
        ("enforce", "strict"),
        ("disabled", "best"),
        ("enforce", "wild-*"),
        ("redact", "masked"),
        ("enforce", "private"),
    ] {
        set_email_rule(&app, mode, &format!("model:{model}")).await;
    }
    let chat = async |client: &GatewayClient, model, text: &str| client.chat(&chat_body(model, text, 5)).await.unwrap();
    for model in ["strict", "best", "wild-1", "private"] {
        assert_eq!(chat(&app.client, model, EMAIL).await.error_code(), "firewall_blocked", "{model}");
    }
    assert_eq!(chat(&app.client, "small", EMAIL).await.status, 200);
    assert_eq!(take_received(&app), json!([["small", true]]));

    let reply = chat(&app.client, "small", &format!("{EMAIL} {}", "long ".repeat(100))).await;
    assert_eq!((reply.status, take_received(&app)), (200, json!([["masked", false]])));
    assert!(reply.text().starts_with("Contact <EMAIL_"), "{}", reply.text());

    let reply = chat(&app.client, "down", EMAIL).await;
    assert_eq!((reply.status, take_received(&app)), (200, json!([["down", true], ["masked", false]])));
    assert!(reply.text().starts_with("Contact <EMAIL_"), "{}", reply.text());
}

#[tokio::test]
async fn body_fields_cannot_select_a_model_that_the_key_may_not_use() {
    let app = app()
        .pool("m", |pool| pool)
        .pool("claude", |pool| pool.set("dialect", "anthropic"))
        .pool("advisor", |pool| pool.set("dialect", "anthropic").set("upstream_model", "advisor-1"));
    let app = app.start().await.unwrap();
    let restricted = client_with(&app, json!({"name": "restricted", "models": ["m", "claude", "advisor"]})).await;
    let last_sent = || app.upstream.calls().pop().unwrap().json();
    for (path, model, field) in [
        ("/v1/chat/completions", "m", "models"),
        ("/v1/chat/completions", "m", "Model"),
        ("/v1/messages", "claude", "fallbacks"),
    ] {
        let mut body = chat_body(model, "hi", 5);
        body[field] = json!(["other"]);
        let reply = post(&restricted, path, &body).await;
        assert_eq!((reply.status, reply.header("x-tokligence-left-out")), (200, field));
        assert_eq!(last_sent().get(field), None);
        assert_eq!(post(&app.client, path, &body).await.status, 200);
        assert_eq!(last_sent().get(field).is_some(), field != "Model", "an unrestricted key can use {field}");
    }

    // A budget would be charged at the price of the requested model.
    app.client.admin(reqwest::Method::PUT, "/prices/claude", Some(&json!({"free": true}))).await.unwrap();
    let budgeted = crate::rig::client_with(&app, json!({"name": "budgeted", "budget_nano_usd": 1_000_000_000})).await;
    let mut body = chat_body("claude", "hi", 5);
    body["fallbacks"] = json!(["other"]);
    let reply = post(&budgeted, "/v1/messages", &body).await;
    assert_eq!((reply.status, reply.header("x-tokligence-left-out")), (200, "fallbacks"));

    let with_advisor = async |model: &str| {
        let mut body = chat_body("claude", EMAIL, 5);
        body["tools"] = json!([{"type": "advisor_20260301", "name": "advisor", "model": model}]);
        post(&restricted, "/v1/messages", &body).await.status
    };
    assert_eq!([with_advisor("other").await, with_advisor("advisor-1").await], [403, 200]);
    set_email_rule(&app, "enforce", "model:advisor").await;
    assert_eq!([with_advisor("advisor-1").await, with_advisor("claude").await], [400, 200]);
}

#[tokio::test]
async fn a_queued_request_starts_under_the_current_policy() {
    let app = app()
        .script(Script::from(Reply::tokens(2)).on_body("blocker", Reply::tokens(2).held()))
        .pool("m", |pool| with_fallbacks(pool.concurrent(1).set("region", "us"), &["in-eu"]))
        .pool("in-eu", |pool| pool.set("region", "eu"))
        .set("scheduling.queue_timeout_ms", 60_000);
    let app = app.start().await.unwrap();
    run_line_json(&app, &["team", "create", "legal"]).await;
    let blocker = spawn_chat(&app.client, sized_body("m", "blocker", 50), &[]);
    app.upstream.wait_in_flight(1).await;
    let mut queued = Vec::new();
    for key in [
        json!({"name": "revoked"}),
        json!({"name": "narrowed"}),
        json!({"name": "blocked"}),
        json!({"name": "chat", "people_by": "user"}),
        json!({"name": "moved", "team": "legal"}),
        json!({"name": "redacted"}),
        json!({"name": "untouched"}),
    ] {
        let mut body = sized_body("m", &format!("{} {EMAIL}", key["name"].as_str().unwrap()), 80);
        body["user"] = "ann".into();
        queued.push(spawn_chat(&client_with(&app, key).await, body, &[]));
        wait_for_queued(&app.client, queued.len()).await;
    }
    run_line_json(&app, &["key", "revoke", "revoked"]).await;
    run_line_json(&app, &["key", "update", "narrowed", "--models", "in-eu"]).await;
    run_line_json(&app, &["user", "suspend", "ann (chat)"]).await;
    run_line_json(&app, &["team", "update", "legal", "--regions", "eu"]).await;
    set_email_rule(&app, "enforce", "key:blocked").await;
    set_email_rule(&app, "redact", "key:redacted").await;
    app.upstream.open();
    assert_eq!(blocker.await.unwrap().status, 200);
    let statuses: Vec<u16> = crate::rig::join_replies(queued).await.iter().map(|reply| reply.status).collect();
    assert_eq!(statuses, [401, 403, 400, 403, 200, 200, 200]);
    let describe = |call: &support::Call| {
        let body = call.json();
        let text = body["messages"][0]["content"].as_str().unwrap();
        format!("{} {} {}", text.split(' ').next().unwrap(), call.model, text.contains(EMAIL))
    };
    let mut received: Vec<String> = app.upstream.calls().iter().map(describe).collect();
    received.sort();
    assert_eq!(received, ["blocker m false", "moved in-eu true", "redacted m false", "untouched m true"]);
    assert_eq!(usage_rows(&app.client, 4).await.len(), 4);
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn stored_responses_and_request_details_belong_to_the_end_user() {
    let app = app().pool("m", |pool| pool).script(Reply::tokens(2)).start().await.unwrap();
    let client = client_with(&app, json!({"name": "webui"})).await;
    let send = async |user: &str, method, path: &str, body: Value| {
        let request = client.request(method, path).header("x-user", user);
        client.send(if body.is_null() { request } else { request.json(&body) }).await.unwrap()
    };
    let get = async |user, path: &str| send(user, Method::GET, path, Value::Null).await;
    let create = async |user, previous: &Value| {
        let body = json!({"model": "m", "input": "hi", "previous_response_id": previous});
        send(user, Method::POST, "/v1/responses", body).await
    };
    let path_of = |id: &Value| format!("/v1/responses/{}", id.as_str().unwrap());

    // This row has no end user, like those of earlier releases.
    let older = create("ann", &Value::Null).await.json()["id"].take();
    run_line_json(&app, &["key", "update", "webui", "--end-user-from", "x-user"]).await;
    let created = create("ann", &older).await;
    let id = created.json()["id"].take();
    let path = path_of(&id);
    assert_eq!(get("ann", &path_of(&older)).await.status, 200);
    assert_eq!(get("ann", &path).await.json(), created.json());
    for other in ["bob", ""] {
        assert_eq!(get(other, &path).await.status, 404);
        assert_eq!(get(other, &format!("{path}/input_items")).await.status, 404);
        assert_eq!(create(other, &id).await.error_code(), "previous_response_not_found");
        assert_eq!(send(other, Method::DELETE, &path, Value::Null).await.status, 404);
    }
    assert_eq!(create("ann", &id).await.status, 200);
    assert_eq!(send("ann", Method::DELETE, &path, Value::Null).await.status, 200);

    let why_path = format!("/api/v1/me/why?id={}", created.header("x-request-id"));
    wait_until(async || get("ann", &why_path).await.status == 200).await;
    assert_eq!(get("bob", &why_path).await.status, 404);

    let by_body = client_with(&app, json!({"name": "libre", "people_by": "user"})).await;
    let id =
        post(&by_body, "/v1/responses", &json!({"model": "m", "input": "hi", "user": "ann"})).await.json()["id"].take();
    for path in ["/v1/responses", "/v1/responses/input_tokens"] {
        for (user, status) in [("ann", 200), ("bob", 400)] {
            let body = json!({"model": "m", "input": "hi", "user": user, "previous_response_id": id});
            assert_eq!(post(&by_body, path, &body).await.status, status, "{user} at {path}");
        }
    }
    assert_eq!(by_body.send(by_body.request(Method::GET, &path_of(&id))).await.unwrap().status, 200);
}
