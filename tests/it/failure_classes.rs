//! Tests what follows from a failure's class: failover, the client's error, health checks, findings and alerts.

mod properties;

use crate::command::gateway;
use crate::console::signed_in;
use crate::rig::{app, client_with, spawn_chat, wait_until};
use axum::routing::get;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::upstream::ReplyAction;
use support::{GatewayClient, Reply, Script, TestApp, WebhookReceiver};

pub(crate) fn error(status: u16, code: &str, message: &str) -> Reply {
    let body = json!({"error": {"message": message, "code": code}}).to_string();
    Reply { act: ReplyAction::Status { status, body: Some(body) }, ..Reply::default() }
}

/// Returns a response with `text` that ends with the finish reason `reason`.
fn ending(text: &str, reason: &str, is_stream: bool) -> Reply {
    let usage = json!({"prompt_tokens": 9, "completion_tokens": 2});
    let choice =
        |field: &str| json!({"index": 0, field: {"role": "assistant", "content": text}, "finish_reason": reason});
    let body = |field| json!({"id": "1", "choices": [choice(field)], "usage": usage});
    match is_stream {
        true => Reply::raw_body("text/event-stream", &format!("data: {}\n\ndata: [DONE]\n\n", body("delta"))),
        false => Reply::raw_body("application/json", &body("message").to_string()),
    }
}

fn toml_of(value: &Value) -> toml::Value {
    toml::Value::try_from(value).unwrap()
}

/// Sends `text` to `model` in the API format of `path`, and returns the status and the whole body.
async fn ask(client: &GatewayClient, path: &str, model: &str, text: &str, is_stream: bool) -> (u16, String) {
    let mut body = match path {
        "/v1/responses" => json!({"model": model, "input": text, "max_output_tokens": 50, "store": false}),
        _ => chat_body(model, text, 50),
    };
    body["stream"] = is_stream.into();
    let response = client.request(Method::POST, path).json(&body).send().await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap_or_default())
}

async fn findings(app: &TestApp) -> String {
    String::from_utf8(gateway(&app.gateway, &["doctor"]).await.stdout).unwrap()
}

fn calls_to(app: &TestApp, model: &str) -> usize {
    app.upstream.calls().iter().filter(|call| call.model == model).count()
}

const CHAT: &str = "/v1/chat/completions";

#[tokio::test]
async fn a_problem_that_needs_an_operator_is_alerted_although_a_fallback_hides_it() {
    let problems = [
        ("capped", "provider_spend_cap", error(400, "", "You have reached your specified API usage limits.")),
        ("broke", "provider_out_of_credit", error(400, "Arrearage", "Access denied.")),
        ("retired", "provider_model_missing", error(404, "", "No such thing.").header("x-should-retry", "false")),
        ("locked", "provider_key_rejected", error(403, "", "Forbidden.")),
    ];
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let mut app = app().pool("backup", |pool| pool).set("quotas.alert_url", hook.url());
    let mut script = Script::from(Reply::tokens(1));
    for (model, _, reply) in problems.clone() {
        app = app.pool(model, |pool| pool.set("fallback", vec!["backup"]));
        script = script.on_model(model, reply);
    }
    let app = app.script(script).set("circuit.failures", 0).start().await.unwrap();
    for (model, kind, _) in &problems {
        assert_eq!(ask(&app.client, CHAT, model, "hello", false).await.0, 200, "{model}");
        wait_until(async || findings(&app).await.contains(&format!("warning  {kind}"))).await;
        for _ in 0..8 {
            assert_eq!(ask(&app.client, CHAT, model, "hello", true).await.0, 200, "{model}");
        }
        // A rejected key is left to the circuit breaker, which this test disables.
        assert_eq!(calls_to(&app, model), if *model == "locked" { 9 } else { 1 }, "{model}");
    }
    // A warning is alerted once it has lasted for a minute.
    let alerts = || format!("{:?}", hook.calls().iter().map(|call| &call.body).collect::<Vec<_>>());
    let deadline = tokio::time::Instant::now() + Duration::from_secs(100);
    while !problems.iter().all(|(_, kind, _)| alerts().contains(kind)) {
        assert!(tokio::time::Instant::now() < deadline, "{}", alerts());
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    app.upstream.set(Reply::tokens(1));
    wait_until(async || {
        ask(&app.client, CHAT, "capped", "hello", false).await;
        !findings(&app).await.contains("provider_spend_cap")
    })
    .await;
}

#[tokio::test]
async fn an_unknown_finish_reason_fails_over_without_output_and_is_incomplete_with_output() {
    let rules = toml_of(&json!([{"class": "success", "finish_reason": ["bored"]}]));
    let app = app().pool("backup", |pool| pool).pool("m", |pool| pool.set("fallback", vec!["backup"]));
    let app = app.pool("taught", |pool| pool.set("failure_rules", rules)).start().await.unwrap();
    for is_stream in [false, true] {
        app.upstream.set(Script::from(Reply::tokens(1).text("spare")).on_model("m", ending("", "bored", is_stream)));
        for path in [CHAT, "/v1/messages", "/v1/responses"] {
            let (status, body) = ask(&app.client, path, "m", "hello", is_stream).await;
            assert!(status == 200 && body.contains("spare"), "{path}: {body}");
        }
        app.upstream.set(ending("Half a", "bored", is_stream));
        for (path, model, expected) in [
            (CHAT, "m", r#""finish_reason":"bored""#),
            ("/v1/messages", "m", r#""stop_reason":"max_tokens""#),
            ("/v1/responses", "m", r#""status":"incomplete""#),
            ("/v1/messages", "taught", r#""stop_reason":"end_turn""#),
        ] {
            let (status, body) = ask(&app.client, path, model, "hello", is_stream).await;
            assert!(status == 200 && body.contains("Half a") && body.contains(expected), "{path}: {body}");
        }
    }
    let found = findings(&app).await;
    assert!(found.contains("12 responses with the finish reason \"bored\"") && !found.contains("taught"), "{found}");
    let failed = async || app.client.admin(Method::GET, "/logs?outcome=interrupted", None).await.unwrap().1;
    wait_until(async || failed().await["requests"].as_array().unwrap().len() == 6).await;
}

#[tokio::test]
async fn an_empty_stream_fails_over_and_an_empty_finish_reason_does_not_end_a_stream() {
    let app = app().pool("backup", |pool| pool).pool("m", |pool| pool.set("fallback", vec!["backup"]));
    let app = app.set("circuit.failures", 0).start().await.unwrap();
    let half = json!({"choices": [{"index": 0, "delta": {"content": "Half a"}, "finish_reason": ""}]});
    for (stream, expected) in [
        ("data: {\"choices\":[]}\n\ndata: [DONE]\n\n".to_owned(), "spare"),
        (format!("data: {half}\n\n"), r#""error":{"#),
    ] {
        let reply = Reply::raw_body("text/event-stream", &stream);
        app.upstream.set(Script::from(Reply::tokens(1).text("spare")).on_model("m", reply));
        for path in [CHAT, "/v1/messages", "/v1/responses"] {
            let (status, body) = ask(&app.client, path, "m", "hello", true).await;
            assert!(status == 200 && body.contains(expected), "{path}: {body}");
        }
    }
}

#[tokio::test]
async fn an_unclassified_error_is_shown_without_the_prompt_until_a_rule_classifies_it() {
    let app = app().pool("backup", |pool| pool).start().await.unwrap();
    let url = app.upstream.base_url();
    let run = async |line: &[&str]| assert!(gateway(&app.gateway, line).await.status.success(), "{line:?}");
    run(&["model", "create", "m", "--base-url", &url, "--fallback", "backup", "--skip-test"]).await;
    let refusal = error(400, "", "The wallet has run dry for 'project bluebird launch'");
    app.upstream.set(Script::from(Reply::tokens(1)).on_model("m", refusal));
    assert_eq!(ask(&app.client, CHAT, "m", "project bluebird launch", false).await.0, 400);
    let found = findings(&app).await;
    assert!(found.contains("HTTP status 400: The wallet has run dry") && !found.contains("bluebird"), "{found}");
    wait_until(async || signed_in(&app).await.get("/console").await.1.contains("The wallet has run dry")).await;

    let invalid = gateway(&app.gateway, &["model", "update", "m", "--set", r#"failure_rules=[{class="key"}]"#]).await;
    assert!(String::from_utf8_lossy(&invalid.stderr).contains("a rule needs"), "{invalid:?}");
    run(&["model", "update", "m", "--set", r#"failure_rules=[{class="credit",message=["run dry"]}]"#]).await;
    assert_eq!(ask(&app.client, CHAT, "m", "hello", false).await.0, 200);
    wait_until(async || findings(&app).await.contains("provider_out_of_credit")).await;
}

#[tokio::test]
async fn a_clients_wrong_model_name_reaches_no_fallback_and_raises_no_finding() {
    let app = app().pool("backup", |pool| pool).pool("any/*", |pool| pool.set("fallback", vec!["backup"]));
    let script = Script::from(Reply::tokens(1)).on_model("any/typo", Reply::status(404));
    let app = app.script(script.on_model("any/crash", Reply::status(500))).set("circuit.failures", 1);
    let app = app.start().await.unwrap();
    assert_eq!(ask(&app.client, CHAT, "any/typo", "hello", false).await.0, 404);
    assert_eq!(ask(&app.client, CHAT, "any/crash", "hello", false).await.0, 200);
    wait_until(async || app.gateway.log().contains("checked a target's health")).await;
    assert_eq!(ask(&app.client, CHAT, "any/fine", "hello", false).await.0, 200);
    assert_eq!(calls_to(&app, "any/fine"), 1);
    assert!(!findings(&app).await.contains("provider_"));
}

#[tokio::test]
async fn a_forbidden_model_or_endpoint_does_not_open_a_circuit_breaker() {
    for (pool, gated, fine) in [("any/*", "any/gated", "any/fine"), ("voice", "voice", "voice")] {
        let forbidden = error(403, "", "You don't have access to the model with the specified model ID.");
        let app = app().pool(pool, |pool| pool).script(forbidden).set("circuit.failures", 1).start().await.unwrap();
        assert_eq!(ask(&app.client, CHAT, gated, "hello", false).await.0, 403);
        wait_until(async || app.gateway.log().contains("checked a target's health")).await;
        assert!(app.gateway.log().contains("Inconclusive"), "{}", app.gateway.log());
        app.upstream.set(Reply::tokens(1));
        assert_eq!(ask(&app.client, CHAT, fine, "hello", false).await.0, 200);
    }
}

#[tokio::test]
async fn a_wildcards_missing_model_falls_back_only_if_the_operator_chose_its_name() {
    let app = app().pool("any/*", |pool| pool.set("fallback", vec!["m"])).pool("m", |pool| pool);
    let script = Script::from(error(404, "model_not_found", "No such model.")).on_model("m", Reply::tokens(1));
    let app = app.set("aliases.best", "any/old").script(script).start().await.unwrap();
    for (model, status) in [("any/old", 404), ("best", 200)] {
        assert_eq!(ask(&app.client, CHAT, model, "hello", false).await.0, status, "{model}");
    }
}

#[tokio::test]
async fn a_caller_cannot_keep_a_recovered_target_from_others_with_its_probe() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 1).set("circuit.open_ms", 300);
    let app = app.start().await.unwrap();
    let circuit = async || app.client.admin(Method::GET, "/circuits/m", None).await.unwrap().1;
    for bad_probe in [Reply::status(500), Reply::hang()] {
        app.upstream.set(Reply::status(500));
        assert_eq!(ask(&app.client, CHAT, "m", "hello", false).await.0, 500);
        wait_until(async || circuit().await["probe_in_ms"] == 0).await;
        app.upstream.set(Script::from(Reply::tokens(1)).on_body("poison", bad_probe));
        let probe = spawn_chat(&app.client, chat_body("m", "poison", 5), &[]);
        wait_until(async || circuit().await["state"] == "closed").await;
        assert_eq!(ask(&app.client, CHAT, "m", "hello", false).await.0, 200);
        probe.abort();
    }
}

#[tokio::test]
async fn a_403_is_passed_through_until_a_health_check_gets_it_too() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 0).start().await.unwrap();
    let forbidden = error(403, "not_yours", "upstream-key may not use this model");
    app.upstream.set(Script::from(Reply::tokens(1)).on_body("hello", forbidden.clone()));
    for _ in 0..2 {
        let (status, body) = ask(&app.client, CHAT, "m", "hello", false).await;
        assert!(status == 403 && body.contains("*** may not use this model"), "{body}");
        wait_until(async || app.gateway.log().contains("checked a target's health")).await;
    }
    app.upstream.set(forbidden);
    wait_until(async || ask(&app.client, CHAT, "m", "hello", false).await.1.contains("upstream_key_refused")).await;
    let found = findings(&app).await;
    assert!(found.contains("critical  provider_key_rejected") && !found.contains("upstream-key"), "{found}");
}

#[tokio::test]
async fn a_health_check_may_take_much_longer_than_the_clients_first_tokens() {
    let slow = Reply::tokens(1).head_delay(Duration::from_secs(4));
    let script = Script::from(Reply::tokens(1)).on_body("Say OK.", slow).on_body("crash", Reply::status(500));
    let app = app().pool("streamed", |pool| pool).pool("whole", |pool| pool).script(script);
    let app = app.set("circuit.failures", 1).start().await.unwrap();
    let models = [("streamed", true), ("whole", false)];
    for (model, is_stream) in models {
        assert_eq!(ask(&app.client, CHAT, model, "hello", is_stream).await.0, 200);
        assert_eq!(ask(&app.client, CHAT, model, "crash", is_stream).await.0, 500);
    }
    wait_until(async || app.gateway.log().matches("checked a target's health").count() == 2).await;
    assert_eq!(app.gateway.log().matches("Healthy").count(), 2, "{}", app.gateway.log());
    for (model, is_stream) in models {
        assert_eq!(ask(&app.client, CHAT, model, "hello", is_stream).await.0, 200);
    }
}

#[tokio::test]
async fn an_error_that_a_retry_cannot_fix_says_so() {
    let app = app().pool("m", |pool| pool).pool("backup", |pool| pool);
    let app = app.pool("flaky", |pool| pool.set("fallback", vec!["m"])).start().await.unwrap();
    app.upstream
        .set(Script::from(error(400, "", "Incorrect API key provided: xa***yz")).on_model("flaky", Reply::status(503)));
    let limited = client_with(&app, json!({"name": "limited", "models": ["backup"]})).await;
    for (client, model, status, may_retry) in [
        (&app.client.with_key("tok_revoked"), "m", 401, false),
        (&limited, "m", 403, false),
        // The main target may recover, although its fallback cannot.
        (&app.client, "flaky", 503, true),
        (&app.client, "m", 502, false),
    ] {
        let reply = client.chat(&chat_body(model, "hello", 5)).await.unwrap();
        assert_eq!((reply.status, reply.header("x-should-retry")), (status, if may_retry { "" } else { "false" }));
        assert!(!reply.json().to_string().contains("xa***"));
    }
}

#[tokio::test]
async fn an_ollama_replica_is_ready_only_while_it_has_the_model() {
    let (models, current) = tokio::sync::watch::channel(json!([{"id": "other:latest"}]));
    let list = move || std::future::ready(axum::Json(json!({"data": *current.borrow()})));
    let version = async || axum::Json(json!({"version": "0.24.0"}));
    let routes = axum::Router::new().route("/v1/models", get(list)).route("/api/version", get(version));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let replicas = toml_of(&json!({"find": "list", "addresses": [listener.local_addr().unwrap().to_string()]}));
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let app = app().pool("m", |pool| pool.set("replicas", replicas)).start().await.unwrap();
    let listed = async || app.client.admin(Method::GET, "/replicas/m", None).await.unwrap().1.to_string();
    wait_until(async || listed().await.contains("does not serve the model")).await;
    models.send_replace(json!([{"id": "other:latest"}, {"id": "m:latest"}]));
    wait_until(async || listed().await.contains(r#":"ready""#)).await;
    models.send_replace(Value::Null);
    wait_until(async || listed().await.contains("does not serve the model")).await;
}
